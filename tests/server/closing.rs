//! Peers that close or half-close real sockets, and what the connection limits make of them.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use socket2::{Domain, SockRef, Socket, Type};
use tempfile::TempDir;

use crate::harness::{Client, Server, pause};

const PATIENCE: Duration = Duration::from_secs(30);
const REFUSED: &str = "ERR TOO_MANY_CONNECTIONS ";

fn start(args: &[&str]) -> (TempDir, Server) {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&dir.path().join("data"), args);
    (dir, server)
}

#[track_caller]
fn wait_until(mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !condition() {
        assert!(Instant::now() < deadline, "the condition never held");
        pause();
    }
}

/// Returns when the broker has read what other connections have sent so far.
fn catch_up(client: &mut Client) {
    for _ in 0..5 {
        assert_eq!(client.ask("PING"), "OK PONG");
    }
}

/// A client that has sent the requests and EOF.
fn half_closed(server: &Server, requests: &str) -> Client {
    let mut client = server.client();
    client.send(requests);
    client.half_close();
    client
}

#[test]
fn a_half_closed_reader_gets_nothing_but_its_reply() {
    let (_dir, server) = start(&[]);
    let mut writer = server.client();
    assert_eq!(writer.ask("CREATE t"), "OK");
    let mut reader = server.client();
    // This shows urgent data, at which forwarders stall.
    let socket = SockRef::from(reader.stream());
    socket.set_out_of_band_inline(true).unwrap();
    reader.send("READ t 0 wait=60000 as=value\n");
    reader.half_close();
    catch_up(&mut writer);
    assert_eq!(writer.ask("PUT t shoes"), "OK 0 0");
    assert_eq!(reader.rest(), "OK 1 1 1 6\nshoes\n");
}

#[test]
fn a_sender_that_closes_without_reading_has_its_writes_stored() {
    let (_dir, server) = start(&[]);
    let mut reader = server.client();
    for (topic, first) in [("a", ""), ("b", "CREATE b partitions=24\nSYNC\n")] {
        let puts = format!("PUT {topic}/0 x\n").repeat(3);
        server.signal("STOP");
        server
            .client()
            .send(format!("{first}{puts}PUT {topic}/0 cut"));
        server.signal("CONT");
        wait_until(|| reader.ask(&format!("READ {topic}/0 3")) == "OK 0 3 3");
    }
    assert!(!server.log().contains("may be lost"), "{}", server.log());
}

#[test]
fn a_writer_that_resets_its_connection_is_logged_once() {
    let (_dir, server) = start(&[]);
    let mut other = server.client();
    for _ in 0..3 {
        let mut writer = server.client();
        writer.send("PUT t x\n");
        // With an unread reply, the close is a reset.
        writer.stream().peek(&mut [0]).unwrap();
    }
    catch_up(&mut other);
    let warnings = || server.log().matches("last requests may be lost").count();
    wait_until(|| warnings() > 0);
    assert_eq!(warnings(), 1);
}

#[test]
fn a_failed_login_ends_the_requests_of_a_sender_that_has_closed() {
    let (_dir, server) = start(&[]);
    let mut other = server.client();
    server
        .client()
        .send("PUT t a\nSYNC\nSYNC\nAUTH ann wrong\nPUT t b\n");
    wait_until(|| other.ask("READ t 1") == "OK 0 1 1");
    wait_until(|| other.list("STATS").1.contains(&"connections\t1".to_owned()));
    assert_eq!(other.ask("PUT t c"), "OK 0 1");
}

#[test]
fn a_killed_workers_waiting_take_uses_no_delivery() {
    let (_dir, server) = start(&[]);
    let mut client = server.client();
    assert_eq!(client.ask("CREATE t"), "OK");
    client.list("QUEUE q share.delivery.count.limit=1");
    for on_close in ["keep", "release"] {
        let take = format!("TAKE q t wait=60000 on_close={on_close}\n");
        server.client().send(take);
        catch_up(&mut client);
        assert!(client.ask("PUT t job").starts_with("OK "));
        let (_, jobs) = client.list("TAKE q t wait=20000");
        let fields: Vec<_> = jobs[0].split('\t').collect();
        assert_eq!(fields[1], "1");
        assert_eq!(client.ask(&format!("ACCEPT {}", fields[0])), "OK");
    }
}

#[test]
fn a_killed_workers_waiting_take_blocks_no_reset_of_its_queue() {
    let (_dir, server) = start(&[]);
    let mut client = server.client();
    assert_eq!(client.ask("PUT t job"), "OK 0 0");
    let mut worker = server.client();
    worker.send("TAKE q t from=latest wait=600000\n");
    catch_up(&mut client);
    assert!(client.ask("COMMIT q t 0").starts_with("ERR "));
    drop(worker);
    catch_up(&mut client);
    assert_eq!(client.ask("COMMIT q t 0"), "OK");
    let (_, jobs) = client.list("TAKE q t wait=20000");
    assert_eq!(jobs[0].split('\t').nth(1), Some("1"));
}

#[test]
fn a_reset_gives_no_job_to_a_half_closed_take() {
    let (_dir, server) = start(&[]);
    let mut client = server.client();
    assert_eq!(client.ask("PUT t job"), "OK 0 0");
    let mut worker = half_closed(&server, "TAKE q t from=latest wait=600000\n");
    catch_up(&mut client);
    assert_eq!(client.ask("COMMIT q t 0"), "OK");
    assert_eq!(worker.rest(), "OK 0\n");
    let (_, jobs) = client.list("TAKE q t");
    assert_eq!(jobs[0].split('\t').nth(1), Some("1"));
}

#[test]
fn a_half_closed_take_does_not_bring_a_deleted_queue_back() {
    let (_dir, server) = start(&[]);
    let mut client = server.client();
    assert_eq!(client.ask("CREATE t"), "OK");
    let workers = [(); 3].map(|()| half_closed(&server, "TAKE q t wait=600000\n"));
    catch_up(&mut client);
    assert_eq!(client.ask("FORGET q"), "OK");
    for mut worker in workers {
        assert_eq!(worker.rest(), "OK 0\n");
    }
    assert_eq!(client.list("GROUPS").0, "OK 0");
}

#[test]
fn a_job_counts_if_its_worker_resets_the_connection_after_the_reply() {
    let (_dir, server) = start(&[]);
    let mut client = server.client();
    assert_eq!(client.ask("PUT t job"), "OK 0 0");
    let mut worker = server.client();
    // After a few exchanges, the worker's machine delays its acknowledgements.
    catch_up(&mut worker);
    worker.send("TAKE q t on_close=release\n");
    worker.stream().peek(&mut [0]).unwrap();
    drop(worker);
    let (_, jobs) = client.list("TAKE q t wait=20000");
    assert_eq!(jobs[0].split('\t').nth(1), Some("2"));
}

#[test]
fn eof_ends_the_wait_of_a_connection_that_holds_jobs_or_a_transaction() {
    let (_dir, server) = start(&[]);
    let mut client = server.client();
    assert_eq!(client.ask("PUT t job"), "OK 0 0");
    let take = "TAKE q t on_close=release lock=600000 wait=600000\n";
    let replies = half_closed(&server, &take.repeat(2)).rest();
    assert!(replies.ends_with("\tjob\nOK 0\n"), "{replies}");
    assert_eq!(client.list("TAKE q t wait=20000").0, "OK 1");
    let requests = "TXN BEGIN timeout=600000\nREAD t 1 wait=600000\n";
    assert_eq!(half_closed(&server, requests).rest(), "OK\nOK 0 1 1\n");
}

#[test]
fn a_job_that_a_half_closed_worker_got_stays_locked() {
    let (_dir, server) = start(&[]);
    let mut client = server.client();
    assert_eq!(client.ask("CREATE t"), "OK");
    let mut worker = half_closed(&server, "TAKE q t wait=60000\n");
    catch_up(&mut client);
    assert_eq!(client.ask("PUT t job"), "OK 0 0");
    let reply = worker.rest();
    drop(worker);
    assert_eq!(client.ask("TAKE q t wait=200"), "OK 0");
    let receipt = reply.split(['\n', '\t']).nth(1).unwrap();
    assert_eq!(client.ask(&format!("ACCEPT {receipt}")), "OK");
}

#[test]
fn a_new_client_displaces_the_oldest_half_closed_connection_that_only_waits() {
    let (_dir, server) = start(&["--max-connections", "4"]);
    let mut writer = server.client();
    assert_eq!(writer.ask("CREATE t"), "OK");
    let mut open = server.client();
    assert_eq!(open.ask("TAIL t"), "OK 0");
    let requests = ["TAIL t\n", "READ t 0 wait=60000\nPING\n"];
    let [mut tail, mut poll] = requests.map(|requests| {
        let client = half_closed(&server, requests);
        catch_up(&mut writer);
        client
    });
    assert_eq!(tail.line(), "OK 0");
    let mut newcomers = Vec::new();
    for displaced in [&mut tail, &mut poll] {
        assert!(displaced.is_silent());
        let mut client = server.client();
        assert_eq!(client.ask("PING"), "OK PONG");
        newcomers.push(client);
        assert!(displaced.rest().starts_with(REFUSED));
    }
    assert!(server.client().ask("PING").starts_with(REFUSED));
    assert_eq!(writer.ask("PUT t x"), "OK 0 0");
    assert!(open.line().ends_with("\tx"));
}

/// A client with a small receive buffer, from that loopback address.
fn connect_from(server: &Server, host: u8, requests: &str) -> TcpStream {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    let local = std::net::SocketAddr::from(([127, 0, 0, host], 0));
    socket.bind(&local.into()).unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    socket.connect(&server.address.into()).unwrap();
    let mut stream = TcpStream::from(socket);
    stream.write_all(requests.as_bytes()).unwrap();
    stream.peek(&mut [0]).unwrap();
    stream
}

fn rest(mut stream: &TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs several loopback addresses")]
fn at_the_limit_of_an_address_only_a_connection_from_it_is_displaced() {
    let (_dir, server) = start(&["--max-connections-per-ip", "1"]);
    let mut writer = server.client();
    assert_eq!(writer.ask("CREATE t"), "OK");
    let [older, newer] = [2, 3].map(|host| {
        let tail = connect_from(&server, host, "TAIL t\n");
        tail.shutdown(Shutdown::Write).unwrap();
        catch_up(&mut writer);
        tail
    });
    assert!(server.client().ask("PING").starts_with(REFUSED));
    assert_eq!(rest(&connect_from(&server, 3, "QUIT\n")), "OK\n");
    assert!(rest(&newer).contains(REFUSED));
    assert_eq!(writer.ask("DELETE t"), "OK");
    assert!(rest(&older).contains("ERR UNKNOWN_TOPIC "));
}

#[test]
fn closed_tails_do_not_use_up_the_file_descriptors() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_with_descriptors(&dir.path().join("data"), 64, &[]);
    assert_eq!(server.client().ask("CREATE t"), "OK");
    let tails = (0..100).map(|_| {
        let mut tail = half_closed(&server, "TAIL t\n");
        assert_eq!(tail.line(), "OK 0");
        tail
    });
    let mut tails: Vec<_> = tails.collect();
    assert!(tails[0].rest().starts_with(REFUSED));
    assert_eq!(server.client().ask("PUT t x"), "OK 0 0");
    assert!(tails[99].line().ends_with("\tx"));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs several loopback addresses")]
fn a_closing_connection_counts_until_its_output_is_delivered() {
    let (_dir, server) = start(&["--max-connections-per-ip", "1"]);
    let mut writer = server.client();
    let put = format!("PUT t {}", "x".repeat(50_000));
    assert_eq!(writer.ask(&put), "OK 0 0");
    let get =
        "GET /api/topics/t/records?from=0 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    for (host, requests) in [(2, "READ t 0\nQUIT\n"), (3, get)] {
        let ping = || rest(&connect_from(&server, host, "PING\nQUIT\n"));
        let reader = connect_from(&server, host, requests);
        catch_up(&mut writer);
        assert!(ping().starts_with(REFUSED), "{requests}");
        assert!(rest(&reader).len() > 10_000);
        drop(reader);
        // The broker may accept the next connection before it notices the close.
        wait_until(|| ping() == "OK PONG\nOK\n");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn the_control_socket_repeats_an_accept_that_failed() {
    use std::process::{Command, Stdio};

    let (_dir, server) = start(&[]);
    assert_eq!(server.client().ask("PING"), "OK PONG");
    let limit = server.limit_descriptors(3);
    let mut command = Command::new(crate::harness::BINARY)
        .args(["users", "list", "--data-dir"])
        .arg(&server.data_dir)
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    wait_until(|| server.log().contains("control socket pauses"));
    server.limit_descriptors(limit);
    assert!(command.wait().unwrap().success());
}
