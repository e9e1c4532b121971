//! `users` and `acls` on a stopped and on a running broker, and the start of a protected one.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::harness::{BINARY, Client, Server};

/// Runs a command on the directory, checks its exit code and returns its output.
#[track_caller]
fn run(dir: &Path, line: &str, code: i32) -> String {
    let output = Command::new(BINARY)
        .args(line.split(' '))
        .arg("--data-dir")
        .arg(dir)
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {text}");
    text.trim_end().to_owned()
}

fn log_in(server: &Server, user: &str, password: &str) -> Client {
    let mut client = server.client();
    assert_eq!(
        client.ask(&format!("AUTH {user} {password}")),
        format!("OK {user}")
    );
    client
}

#[test]
fn the_first_user_protects_a_running_broker() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("data");
    let server = Server::start(dir, &["--public-metrics"]);
    let mut early = server.client();
    assert!(
        early
            .ask("SECURITY admin eve")
            .starts_with("ERR NOT_AUTHORIZED")
    );
    early.ask("CREATE orders");
    early.ask("TAIL orders");
    run(dir, "users add root --admin", 0);
    assert!(early.line().starts_with("ERR AUTH_REQUIRED"));
    let mark = fs::read_to_string(dir.join("LOCK")).unwrap();
    assert!(
        early
            .ask(&format!("AUTH owner {}", mark.trim_end()))
            .starts_with("ERR AUTH_FAILED")
    );

    let password = run(dir, "users add shop --write orders* --read orders*", 0);
    for mistyped in ["AUTH\tshop\t", "AUTH ", "AUHT shop "] {
        let mut client = server.client();
        for _ in 0..3 {
            assert!(
                !client
                    .ask(&format!("{mistyped}{password}"))
                    .contains(&password)
            );
        }
    }
    let mut shop = log_in(&server, "shop", &password);
    assert_eq!(shop.ask("PUT orders-eu x"), "OK 0 0");
    run(dir, "acls deny shop write --topic orders-eu", 0);
    assert_eq!(
        shop.ask("PUT orders-eu x"),
        "ERR NOT_AUTHORIZED shop needs write on topic orders-eu"
    );
    run(dir, "users remove shop", 0);
    assert_eq!(shop.line_or_end(), None);
    assert_eq!(run(dir, "acls list", 0), "");

    let mut monitor = server.client();
    monitor.send("GET /metrics HTTP/1.0\r\n\r\n");
    assert!(monitor.rest().contains("topic=\"orders-eu\""));
    assert!(server.stop().success());
    let log = fs::read_to_string(dir.with_extension("stderr")).unwrap();
    assert!(
        log.contains("acls allow shop write --topic orders-eu") && !log.contains(&password),
        "{log}"
    );
}

#[test]
fn users_and_acls_are_managed_while_the_broker_is_stopped() {
    let temp = tempfile::tempdir().unwrap();
    let dir = &temp.path().join("data");
    assert!(run(dir, "users add ann", 1).contains("must be an admin"));
    assert!(run(dir, "serve --listen 127.0.0.1:0 --require-auth", 1).contains("has no users"));
    assert!(!dir.exists());
    run(dir, "users add root --admin", 0);
    run(dir, "users add ann --read t*", 0);
    for refused in [
        "users add ann",
        "users add a:b",
        "users add ANONYMOUS",
        "users remove root",
        "users password bob",
        "acls remove ann read --topic t",
        "acls check ann write --topic t",
    ] {
        run(dir, refused, 1);
    }
    assert_eq!(
        run(dir, "users list --json", 0),
        "{\"user\":\"ann\",\"admin\":false}\n{\"user\":\"root\",\"admin\":true}"
    );
    assert_eq!(
        run(dir, "acls check ann describe --topic top", 0),
        "allow\tann\tread\ttopic\tt*\t*"
    );
    run(dir, "acls remove ann read,describe-configs --topic t*", 0);
    assert_eq!(run(dir, "acls list", 0), "allow\tann\tread\tgroup\tann\t*");
    let password = run(dir, "users password ann", 0);
    log_in(&Server::start(dir, &["--require-auth"]), "ann", &password);
}

#[test]
fn a_damaged_or_missing_security_file_prevents_the_start() {
    let temp = tempfile::tempdir().unwrap();
    let (dir, file) = (temp.path(), temp.path().join("security"));
    run(dir, "users add root --admin", 0);
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    assert!(
        fs::read_to_string(dir.join("broker.properties"))
            .unwrap()
            .starts_with("format=3\n")
    );
    fs::write(
        &file,
        fs::read_to_string(&file).unwrap().replace("root", "toor"),
    )
    .unwrap();
    assert!(run(dir, "serve --listen 127.0.0.1:0", 1).contains("security: the file is damaged"));
    fs::remove_file(&file).unwrap();
    assert!(run(dir, "serve --listen 127.0.0.1:0", 1).contains("security: the file is missing"));
    let verify = Command::new(BINARY)
        .arg("verify")
        .arg(dir)
        .output()
        .unwrap();
    assert_eq!(verify.status.code(), Some(1));
}
