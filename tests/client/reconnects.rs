//! A producer that connects again while the broker still executes the requests of its old
//! connection.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use mini_broker::client::{Message, Producer, ProducerOptions};
use socket2::SockRef;

use crate::harness::Server;
use crate::{PATIENCE, values};

/// Relays one connection. If `reset` still has a sender when `marker` has been passed on, it resets
/// the connection, and reports that.
fn relay(
    mut client: TcpStream,
    broker: SocketAddr,
    marker: &str,
    reset: &Mutex<Option<Sender<()>>>,
) {
    let mut upstream = TcpStream::connect(broker).unwrap();
    upstream.set_nodelay(true).unwrap();
    let (mut from, mut to) = (upstream.try_clone().unwrap(), client.try_clone().unwrap());
    let responses = thread::spawn(move || _ = io::copy(&mut from, &mut to));
    let (mut requests, mut buffer) = (String::new(), [0; 4096]);
    while let Ok(len @ 1..) = client.read(&mut buffer) {
        upstream.write_all(&buffer[..len]).unwrap();
        requests += &String::from_utf8_lossy(&buffer[..len]);
        if requests.contains(marker)
            && let Some(report) = reset.lock().unwrap().take()
        {
            upstream.shutdown(Shutdown::Read).unwrap();
            responses.join().unwrap();
            let socket = SockRef::from(&upstream);
            socket.set_linger(Some(Duration::ZERO)).unwrap();
            return report.send(()).unwrap();
        }
    }
}

#[test]
fn a_request_of_a_lost_connection_is_not_stored_after_a_newer_record() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir.path().join("data"), &["--fsync", "never"]);
    let mut admin = server.client();
    assert_eq!(admin.ask("CREATE t partitions=2"), "OK");
    // Beyond its burst of ten seconds, the quota holds the requests in the broker.
    admin.list("SECURITY quota default - producer_byte_rate 10000");
    let debt = format!("PUT other {}", "x".repeat(60_000));
    assert_eq!(admin.ask(&debt), "OK 0 0");
    assert_eq!(admin.ask(&debt), "OK 0 1");

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let broker = server.address;
    let (report, was_reset) = mpsc::channel();
    let reset = Arc::new(Mutex::new(Some(report)));
    thread::spawn(move || {
        for client in listener.incoming() {
            let reset = Arc::clone(&reset);
            thread::spawn(move || relay(client.unwrap(), broker, "old\n", &reset));
        }
    });
    let options = ProducerOptions {
        batch_bytes: 1000,
        in_flight: 10,
        backoff: Duration::from_millis(5),
        ..ProducerOptions::default()
    };
    let producer = Producer::with_options(&address, options).unwrap();
    let send = |partition, name: &str| {
        let value = format!("{name:>2000}");
        let message = Message::to("t").partition(partition).value(&value);
        producer.send(&message).unwrap();
    };
    for name in ["1", "2", "3", "4", "5", "6"] {
        send(0, name);
    }
    send(1, "old");
    was_reset.recv_timeout(PATIENCE).unwrap();
    send(1, "new");
    producer.close().unwrap();

    let names = |partition| -> Vec<String> {
        let values = values(&broker.to_string(), "t", partition);
        values.iter().map(|value| value.trim().into()).collect()
    };
    assert_eq!(names(1), ["old", "old", "new"]);
    assert_eq!(names(0).last().unwrap(), "6");
}
