//! Readers whose responses refer to deleted files.

use super::*;

const VALUE_BYTES: usize = 60_000;

fn hung_reader(rig: &mut Rig, topic: &str) -> Client {
    let client = rig.connect(format!("FETCH {topic} 0 max_bytes=1000000\n"));
    client.stream.borrow_mut().is_paused = true;
    rig.settle();
    client
}

#[test]
fn a_reader_keeps_a_deleted_file_for_30_seconds_and_no_longer() {
    for deletion in ["DELETE t", "TRIM t 2", "ALTER t cleanup.policy=compact"] {
        let mut rig = Rig::with(Settings {
            configs: vec![("log.cleaner.backoff.ms".into(), "1000".into())],
            ..Settings::new("/data")
        });
        for topic in ["t", "other"] {
            rig.lines(format!(
                "CREATE {topic} segment.bytes=100000 file.delete.delay.ms=0\n"
            ));
            rig.lines(format!("PUT {topic}:key {}\n", "x".repeat(VALUE_BYTES)).repeat(3));
        }
        let [hung, slow, unrelated] = ["t", "t", "other"].map(|topic| hung_reader(&mut rig, topic));
        rig.lines(format!("{deletion}\n"));
        rig.pass_seconds(29);
        assert!(!hung.is_closed(), "{deletion}");
        slow.stream.borrow_mut().is_paused = false;
        rig.send(&slow, "");
        rig.pass_seconds(6);
        assert!(slow.text().len() > VALUE_BYTES, "{deletion}");
        assert!(hung.is_closed(), "{deletion}");
        assert!(!slow.is_closed() && !unrelated.is_closed(), "{deletion}");
        assert_eq!(
            rig.server.deleted_files.next_check_at, None,
            "{deletion}: a file is still open"
        );
    }
}
