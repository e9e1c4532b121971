//! The harness ends the processes of a test that fails.
#![cfg(target_os = "linux")]

use std::io::{BufRead, BufReader, read_to_string};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;
use std::thread;
use std::time::Duration;

use crate::harness::Server;
use crate::setup::Dir;

#[test]
fn a_failing_test_ends_its_own_processes_and_no_others() {
    let dir = Dir::new();
    let other = Server::start(&dir.data, &[]);
    let (output, writer) = UnixStream::pair().unwrap();
    output
        .set_read_timeout(Some(Duration::from_mins(1)))
        .unwrap();
    let mut output = BufReader::new(output);
    let mut shell = None;
    let failing_test = || {
        shell = Command::new("sh")
            .args(["-c", "sleep 100 & echo started; wait"])
            .stdout(OwnedFd::from(writer))
            .spawn()
            .ok();
        output.read_line(&mut String::new()).unwrap();
        panic!("this failure is intended");
    };
    assert!(thread::scope(|scope| scope.spawn(failing_test).join()).is_err());

    // The output ends only when both the shell and its child have ended.
    assert_eq!(read_to_string(output).unwrap(), "");
    assert!(!shell.unwrap().wait().unwrap().success());
    assert_eq!(other.client().ask("PING"), "OK PONG");
}
