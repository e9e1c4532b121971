//! An offset commit that races with the expiry of its group.

use crate::sim::connection::numbers;
use crate::sim::machine::Machine;
use crate::sim::world::Sim;

/// The group's retention ends `delay_ms` after it has sent a commit.
async fn commit_at_expiry(sim: Sim, delay_ms: i64, ticks_early: bool) {
    let mut client = sim.connect("committer").await;
    for line in [
        "CREATE t",
        "PUT t x",
        "COMMIT idle t/0 0",
        "COMMIT late t/0 0",
    ] {
        client.must(line).await;
    }
    sim.advance(90_000);
    sim.sleep(1000).await;
    sim.ticks_early.set(ticks_early);
    client.send_line("COMMIT late t/0 1");
    sim.sleep(delay_ms).await;
    sim.advance(61_000);
    client.read_ok().await.unwrap();
    sim.sleep(1000).await;
    sim.ticks_early.set(false);
    check_offsets(sim).await;
}

async fn check_offsets(sim: Sim) {
    let mut client = sim.connect("offset check").await;
    let error = client.listing("COMMITTED idle t/0").await.unwrap_err();
    assert!(error.has_code("UNKNOWN_GROUP"), "{error:?}");
    let rows = client.listing("COMMITTED late t/0").await.unwrap();
    assert_eq!(numbers(&rows[0])[1], 1);
}

#[test]
fn an_acknowledged_commit_survives_the_expiry_of_its_group() {
    for ticks_early in [false, true] {
        // The commit arrives in the turn of the expiry, or before it.
        for delay_ms in 0..2 {
            println!("delay_ms={delay_ms} ticks_early={ticks_early}");
            let sim = Sim::new(0);
            sim.configure("offsets.retention.minutes", "2");
            sim.spawn("committer", async move |sim| {
                commit_at_expiry(sim, delay_ms, ticks_early).await;
            });
            sim.finally("offset check", check_offsets);
            let mut machine = Machine::new(&sim);
            machine.run_clients();
            machine.finish();
        }
    }
}
