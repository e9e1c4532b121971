//! Runs of line records without a key.

use super::*;

/// The responses to several pipelines, each of which begins in a new turn.
fn responses(verb: &str) -> Vec<String> {
    let mut rig = Rig::new();
    rig.lines("CREATE t partitions=24 max.message.bytes=2000\n");
    let put = |bytes| format!("{verb} t {}\n", "v".repeat(bytes));
    let mixed = format!("{0}{0}{verb} t:a v\n{verb} t:b v\n", put(1));
    let pipelines = [
        put(1).repeat(999),
        put(1),
        put(1024).repeat(63),
        put(1024),
        mixed.repeat(500),
        [put(1), put(3000), put(1)].concat().repeat(22),
        // More than the work budget of a turn.
        put(1).repeat(17_000),
    ];
    let client = rig.connect("");
    for pipeline in pipelines {
        rig.send(&client, pipeline);
        rig.settle();
    }
    client.text().lines().map(str::to_owned).collect()
}

#[test]
fn a_run_places_its_records_as_single_requests_do() {
    // Only a verb in capitals continues a run.
    let (runs, singles) = (responses("PUT"), responses("put"));
    assert_eq!(runs[999..1001], ["OK 0 999", "OK 1 0"]);
    assert_eq!(runs[1063..1065], ["OK 1 63", "OK 2 0"]);
    assert_eq!(runs.len(), singles.len());
    for (number, (run, single)) in runs.iter().zip(&singles).enumerate() {
        assert_eq!(run, single, "request {number}");
    }
}
