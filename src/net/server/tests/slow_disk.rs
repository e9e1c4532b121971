//! Early output, the pause and the number of syncs on a slow disk.

use super::*;

const PUT: &str = "PUT t new\n";
const PAUSE: Duration = Duration::from_millis(1);

fn slow_rig() -> (Rig, MemFs) {
    let files = MemFs::new();
    let mut rig = Rig::on(FaultFs::new(files.clone()).disk(), Settings::new("/data"));
    rig.server.broker.store_mut().use_small_journal(1 << 16);
    rig.lines("CREATE t record.version=3\nPUT t old\n");
    rig.pass_seconds(2);
    rig.server.broker.store_mut().force_slow_syncs(8 * PAUSE);
    (rig, files)
}

fn begin_turn(rig: &mut Rig) -> Option<Duration> {
    rig.server.begin_turn(rig.server.now())
}

/// What a client receives before the flush of another client's requests.
fn early_response(rig: &mut Rig, request: &str, other: &str) -> String {
    let (writer, client) = (rig.connect(other), rig.connect(request));
    begin_turn(rig);
    assert_eq!(writer.text(), "");
    let early = client.text();
    rig.server.finish_turn();
    assert!(writer.text().starts_with("OK"));
    early
}

#[test]
fn reads_are_sent_before_the_sync_without_its_records() {
    for (request, expected) in [
        ("PING\n", "OK PONG"),
        ("READ t 0\n", "old"),
        ("FETCH t/0 0\n", "old"),
        ("GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n", " 200 "),
    ] {
        let early = early_response(&mut slow_rig().0, request, PUT);
        assert!(
            early.contains(expected) && !early.contains("new"),
            "{request}{early}"
        );
    }
}

#[test]
fn a_fetch_of_a_megabyte_is_sent_whole_before_the_sync() {
    let (mut rig, _) = slow_rig();
    rig.connect(produce(1, 1_000_000));
    rig.pass_seconds(1);
    assert!(early_response(&mut rig, "FETCH t/0 1\n", PUT).len() > 1_000_000);
}

#[test]
fn any_other_request_keeps_its_connection_waiting_for_the_sync() {
    for request in ["TOPICS\nPING\n", "PING\nPUT t x\n", "PING\nQUIT\n"] {
        assert_eq!(early_response(&mut slow_rig().0, request, PUT), "");
    }
}

#[test]
fn nothing_is_sent_early_on_a_fast_disk_or_while_permissions_change() {
    assert_eq!(early_response(&mut Rig::new(), "PING\n", PUT), "");
    let (mut rig, _) = slow_rig();
    rig.connect("SECURITY quota default - consumer_byte_rate 1000000\n");
    assert_eq!(early_response(&mut rig, "PING\n", PUT), "");
}

#[test]
fn a_request_that_arrives_during_the_pause_shares_the_sync() {
    let (mut rig, files) = slow_rig();
    let first = rig.connect(PUT);
    rig.turn();
    let (second, syncs) = (rig.connect(PUT), files.syncs());
    assert_eq!(begin_turn(&mut rig), Some(PAUSE));
    rig.send(&first, PUT);
    rig.server.resume_turn();
    rig.server.finish_turn();
    assert_eq!((first.text() + &second.text()).matches("OK").count(), 3);
    assert_eq!(files.syncs() - syncs, 1);
}

#[test]
fn a_lone_writer_a_reader_and_a_write_after_idle_time_get_no_pause() {
    let (mut rig, _) = slow_rig();
    let (client, two) = (rig.connect(""), &*PUT.repeat(2));
    for (idle_seconds, request, pause) in [
        (0, PUT, None),
        (0, PUT, None),
        (0, two, Some(PAUSE)),
        (0, "PING\n", None),
        (1, two, None),
    ] {
        rig.pass_seconds(idle_seconds);
        rig.send(&client, request);
        assert_eq!(begin_turn(&mut rig), pause, "{request}");
        rig.server.finish_turn();
    }
}

#[test]
fn a_commit_takes_two_journal_syncs_that_other_appends_share() {
    let (mut rig, files) = slow_rig();
    // The first commit creates the transaction log.
    rig.lines("TXN BEGIN id=b\nPUT t first\nTXN COMMIT\n");
    let client = rig.connect("TXN BEGIN id=a\nPUT t paid\n");
    rig.pass_seconds(2);
    let syncs = files.syncs();
    rig.send(&client, "TXN COMMIT\n");
    rig.connect(PUT);
    rig.turn();
    assert_eq!(client.text(), "OK\nOK 0 3\nOK\n");
    assert_eq!(files.syncs() - syncs, 2);
    let state = "/data/__transaction_state-0/00000000000000000000.log";
    assert!(
        files.fail_writeback(state.as_ref()),
        "the segment was synced"
    );
    let mut recovered = Rig::on(
        FaultFs::new(files.crash(&mut |_| 0)).disk(),
        Settings::new("/data"),
    );
    assert!(recovered.lines("READ t 3\n").contains("paid"));
}
