//! A peer that closes. A Unix socket then reports both directions as closed, and TCP only an EOF.

use super::*;
use crate::protocol::wire::client::decode_response;
use crate::protocol::wire::messages::share_groups::{
    AcknowledgementBatch, ShareFetchRequest, ShareGroupHeartbeatRequest, SharePartition, ShareTopic,
};
use crate::protocol::wire::messages::topics::{CreatableTopic, CreateTopicsRequest};

fn hang_up(rig: &mut Rig, client: &Client) {
    let hang_up = Readiness {
        readable: true,
        writable: true,
        read_closed: true,
        write_closed: true,
        ..Readiness::default()
    };
    rig.server.notify(client.slot, hang_up);
}

fn send_eof(rig: &mut Rig, client: &Client) {
    let eof = Readiness {
        readable: true,
        read_closed: true,
        ..Readiness::default()
    };
    rig.server.notify(client.slot, eof);
}

#[test]
fn eof_ends_a_waiting_kafka_fetch_after_the_responses_before_it() {
    let mut rig = Rig::new();
    rig.lines("CREATE t\n");
    let mut fetch = super::fetch::request(0, &[(0, 1)]);
    fetch.max_wait_ms = 30_000;
    let client = rig.connect([produce(1, 10), encoded(&fetch, 12)].concat());
    send_eof(&mut rig, &client);
    rig.settle();
    client.frame();
    let connection = rig.server.table.get(client.slot).unwrap();
    assert_eq!(connection.stage, Stage::Lingering);
    assert_eq!(rig.lines("PUT t next\n"), "OK 0 1\n");
}

#[test]
fn eof_does_not_end_the_creation_of_kafka_topics() {
    let mut rig = Rig::new();
    let topic = |name| CreatableTopic {
        name,
        num_partitions: 24,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest {
        topics: vec![topic("a"), topic("b")],
        ..CreateTopicsRequest::default()
    };
    let client = rig.connect(encoded(&request, 5));
    send_eof(&mut rig, &client);
    rig.pass_seconds(1);
    client.frame();
    assert!(rig.lines("OFFSETS b\n").starts_with("OK 24\n"));
}

#[test]
fn a_hang_up_loses_no_record_that_was_sent_without_acks() {
    let mut rig = Rig::new();
    rig.lines("CREATE t\n");
    let batch = batch(1, Codec::None);
    let partition = ProducePartition {
        index: 0,
        records: Some(&batch),
    };
    let topic = ProduceTopic {
        name: "t",
        partition_data: vec![partition].into(),
        ..ProduceTopic::default()
    };
    let request = ProduceRequest {
        acks: 0,
        topic_data: vec![topic].into(),
        ..ProduceRequest::default()
    };
    let producer = rig.connect(encoded(&request, 7).repeat(5000));
    rig.turn();
    let connection = rig.server.table.get(producer.slot).unwrap();
    assert!(connection.session.has_runnable_request());
    hang_up(&mut rig, &producer);
    rig.settle();
    assert_eq!(rig.lines("PUT t last\n"), "OK 0 5000\n");
}

#[test]
fn a_hang_up_ends_a_stream_at_once() {
    let mut rig = Rig::new();
    rig.lines("CREATE t\n");
    let reader = rig.connect("TAIL t\n");
    rig.settle();
    hang_up(&mut rig, &reader);
    rig.turn();
    assert!(reader.is_closed());
}

#[test]
fn a_close_ends_a_long_poll_that_begins_after_a_flush() {
    close_during_share_fetch(hang_up);
    close_during_share_fetch(send_eof);
}

fn close_during_share_fetch(close: fn(&mut Rig, &Client)) {
    type Joined<'a> = <ShareGroupHeartbeatRequest<'a> as ApiRequest>::Response<'a>;
    let mut rig = Rig::new();
    rig.lines("PUT t job\nQUEUE q share.auto.offset.reset=earliest\n");
    let join = ShareGroupHeartbeatRequest {
        group_id: "q",
        member_id: "worker",
        subscribed_topic_names: Some(vec!["t"]),
        ..Default::default()
    };
    let worker = rig.connect(encoded(&join, 1));
    rig.settle();
    let frame = worker.frame();
    let joined: Joined<'_> = decode_response(&frame, call(1)).unwrap();
    let topic_id = joined.assignment.unwrap().topic_partitions[0].topic_id;
    let accept = AcknowledgementBatch {
        first_offset: 0,
        last_offset: 0,
        acknowledge_types: vec![1],
    };
    for (share_session_epoch, acknowledgement_batches) in [(0, vec![]), (1, vec![accept])] {
        rig.settle();
        let partitions = vec![SharePartition {
            partition_index: 0,
            acknowledgement_batches,
        }];
        let fetch = ShareFetchRequest {
            group_id: Some("q"),
            member_id: Some("worker"),
            share_session_epoch,
            max_wait_ms: 30_000,
            min_bytes: 1,
            max_bytes: 1000,
            max_records: 1,
            topics: vec![ShareTopic {
                topic_id,
                partitions,
            }],
            ..Default::default()
        };
        rig.send(&worker, encoded(&fetch, 1));
    }
    close(&mut rig, &worker);
    rig.pass_seconds(5);
    assert!(worker.is_closed());
}
