//! Small batches that decompress to about the limit.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;

use mini_broker::format::batch::{BatchBuilder, UNPACKED_BYTES_MAX};
use mini_broker::format::compression::Codec;
use mini_broker::record::Record;

use super::transactions::tool;
use super::*;

fn batch(offset: i64, value_len: usize) -> Vec<u8> {
    let (mut bytes, value) = (Vec::new(), vec![b'v'; value_len]);
    let mut builder = BatchBuilder::new(offset, 5, &mut bytes);
    let record = Record {
        timestamp: 5,
        key: None,
        value: Some(&value),
        headers: &[],
    };
    assert!(builder.push(offset, &record, &mut bytes));
    builder.finish(Codec::Zstd, &mut Vec::new(), &mut bytes);
    bytes
}

fn request(broker: &Broker, line: &str, body: &[u8]) -> String {
    let mut stream = TcpStream::connect(broker.addr()).unwrap();
    stream
        .write_all(&[line.as_bytes(), b"\n", body, b"\n"].concat())
        .unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    BufReader::new(stream).lines().next().unwrap().unwrap()
}

#[test]
fn a_batch_just_below_the_limit_can_create_its_topic() {
    let broker = Broker::builder()
        .config("record.version", "3")
        .start()
        .unwrap();
    let bytes = batch(0, UNPACKED_BYTES_MAX - 20);
    let line = format!("BATCH t 1 {} version=3", bytes.len());
    assert_eq!(request(&broker, &line, &bytes), "OK 0 0 0");
}

#[test]
fn a_stored_batch_above_the_limit_is_not_damage() {
    let dir = tempfile::tempdir().unwrap();
    let start = || {
        Broker::builder()
            .directory(dir.path())
            .config("record.version", "3")
            .config("retention.ms", "-1")
            .start()
            .unwrap()
    };
    run_with_input(&start(), &["produce", "t"], b"first").good();
    let segment = dir.path().join("t-0/00000000000000000000.log");
    let mut file = std::fs::File::options().append(true).open(segment).unwrap();
    file.write_all(&batch(1, UNPACKED_BYTES_MAX)).unwrap();
    let broker = start();
    let refusal = request(&broker, "READ t 1", &[]);
    assert!(
        refusal.starts_with("ERR MESSAGE_TOO_LARGE the next batch"),
        "{refusal}"
    );
    broker.stop().unwrap();
    for command in [&["verify"][..], &["repair", "--yes"]] {
        let (code, output) = tool(command, dir.path());
        assert_eq!(code, 0, "{output}");
    }
    let output = run(&start(), &["consume", "t", "-n", "1"]).good();
    assert_eq!(output.len(), UNPACKED_BYTES_MAX + 1);
}
