//! Tunnels, and links whose traffic costs money.

use std::io::Write;
use std::net::{SocketAddr, TcpListener};

use super::link::read_frame;
use super::{Pair, Running, produce, run, wait_until};
use crate::harness::Server;

fn mirror(from: SocketAddr, to: SocketAddr, flags: &str) -> Running {
    Running::start(&format!("mirror --from {from} --to {to} {flags}"))
}

#[test]
fn brokers_that_advertise_one_address_are_told_apart_even_if_one_was_restored_from_the_other() {
    let directory = tempfile::tempdir().unwrap();
    let [data, backup] = ["data", "backup"].map(|name| directory.path().join(name));
    let near = Server::start(&data, &["--create-topic=old"]);
    Running::start(&format!("backup {} {}", data.display(), backup.display())).output(0);
    let far = Server::start(&backup, &["--advertise", &near.address.to_string()]);
    produce(&far, "old", 0..3);
    produce(&far, "new", 0..2);
    mirror(far.address, near.address, "--verify").fails_with("has not been copied");
    for flags in ["--finish", "--verify"] {
        let counts = mirror(far.address, near.address, flags).output(0);
        assert_eq!(counts, "new\t2\nold\t3\n");
    }
    mirror(near.address, far.address, "--topic new --prefix back.").output(0);
    assert_eq!(run(&far, "consume back.new"), "value-0\nvalue-1\n");
}

/// An empty cluster whose two nodes advertise `port`. It serves only `ApiVersions` and `Metadata`.
fn cluster_of_two(port: u16) -> SocketAddr {
    let versions = [0, 0, 1, 3, 2, 2].map(i16::to_be_bytes).concat();
    let mut metadata = 2_i32.to_be_bytes().to_vec();
    for node in [0_i32, 1] {
        metadata.extend(node.to_be_bytes());
        metadata.extend(b"\0\x09127.0.0.1");
        metadata.extend(i32::from(port).to_be_bytes());
        // No rack.
        metadata.extend([0xFF; 2]);
    }
    // The cluster's id, node 0 as its controller, and no topics.
    metadata.extend(b"\0\x03far");
    metadata.extend([0; 8]);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut client in listener.incoming().map(Result::unwrap) {
            while let Ok(request) = read_frame(&mut client) {
                let body = if request[5] == 3 {
                    &metadata
                } else {
                    &versions
                };
                let size = u32::try_from(4 + body.len()).unwrap().to_be_bytes();
                let _ = client.write_all(&[&size[..], &request[8..12], &body[..]].concat());
            }
        }
    });
    address
}

#[test]
fn a_node_whose_address_leads_to_another_cluster_is_not_used() {
    let pair = Pair::start();
    let far = cluster_of_two(pair.target.address.port());
    mirror(pair.source.address, far, "")
        .wait_for_message("the address of node 0, leads to cluster");
    assert_eq!(run(&pair.target, "topics list"), "");
}

#[test]
fn a_follower_says_that_its_tunnel_now_leads_to_another_cluster() {
    let pair = Pair::start();
    let mut follower = pair.mirror("--follow");
    follower.wait_for_message("following the source");
    let other = Server::start(&pair.directory.path().join("other"), &["--fsync=never"]);
    *pair.link.target.lock().unwrap() = Some(other.address);
    pair.target.kill();
    follower.wait_for_message("is now another cluster");
}

#[test]
fn an_idle_follower_downloads_no_unrelated_topic_or_group() {
    let pair = Pair::start();
    produce(&pair.target, "unrelated", 0..1);
    produce(&pair.target, "prices", 0..1);
    run(&pair.target, "consume unrelated -g unrelated");
    run(&pair.source, "consume t -g reader");
    pair.mirror("--topic t --groups").output(0);
    let mut followers = [
        pair.mirror("--topic t --groups --follow"),
        pair.mirror_back("--topic prices --name back --follow"),
    ];
    for follower in &mut followers {
        follower.wait_for_message("following the source");
    }
    *pair.link.responses.lock().unwrap() = Some(String::new());
    let responses = || pair.link.responses.lock().unwrap().clone().unwrap();
    // Each refresh names the journal twice, or the source's topic once.
    wait_until(|| {
        let text = responses();
        text.contains("unrelated")
            || text.matches("_mirror.default").count() > 2 && text.contains("prices")
    });
    assert!(!responses().contains("unrelated"));
}

#[test]
fn a_follower_waits_for_a_missing_topic_without_a_refused_request() {
    let pair = Pair::start();
    let mut follower = pair.mirror("--topic first --topic second --follow");
    follower.wait_for_message("following the source");
    // The refresh that finds the first topic misses the second.
    for topic in ["first", "second"] {
        produce(&pair.source, topic, 0..1);
        let consume = format!("consume {topic} --follow --count 1 --timeout 120000");
        run(&pair.target, &consume);
        let status = run(&pair.source, "status");
        assert!(!status.contains("there is no topic"), "{status}");
    }
}

#[test]
fn a_follower_does_not_copy_back_a_topic_that_appeared_while_it_was_idle() {
    let pair = Pair::start();
    let mut follower = pair.mirror("--prefix east. --follow");
    follower.wait_for_message("following the source");
    produce(&pair.target, "late", 0..1);
    pair.mirror_back("--prefix west.").output(0);
    follower.wait_for_message("west.late is a copy of a topic from the target");
    assert!(!run(&pair.target, "topics list").contains("west."));
}
