//! The data directories, backups and container volume that 7dacb1f wrote; see `make.py` beside them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::{BINARY, Client, Server, TIMEOUT};
use crate::setup::{Dir, str, tool};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/0.5.0");

/// The variables that the volume's container had.
const CONTAINER: [(&str, &str); 3] = [
    ("CLUSTER_ID", "4L6g3nShT-eMCtK--X86sw"),
    ("KAFKA_LISTENERS", "PLAINTEXT://127.0.0.1:0"),
    ("KAFKA_LOG_RETENTION_HOURS", "-1"),
];

fn fixture(name: &str) -> Dir {
    let (source, dir) = (format!("{FIXTURES}/{name}"), Dir::new());
    let status = Command::new("cp")
        .args(["-R", &source, str(&dir.data)])
        .status();
    assert!(status.unwrap().success());
    dir
}

fn succeed(args: &[&str]) -> String {
    let (code, out, err) = tool(args);
    assert_eq!(code, 0, "{args:?}: {out}{err}");
    out
}

fn restore(copy: &Path) -> Dir {
    let dir = Dir::new();
    succeed(&["restore", str(copy), str(&dir.data)]);
    dir
}

/// The copies of a series, sorted by name.
fn copies(series: &Dir) -> Vec<PathBuf> {
    let entries = fs::read_dir(&series.data).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.is_dir());
    paths.sort();
    paths
}

/// The last field of each row.
fn values(client: &mut Client, request: &str) -> Vec<String> {
    let (_, rows) = client.list(request);
    let last = |row: &String| row.rsplit('\t').next().unwrap().to_owned();
    rows.iter().map(last).collect()
}

/// Starts a broker, and checks all that `fill` wrote. `later` are the records that follow in `orders`.
fn open_whole(data: &Path, later: &[&str]) -> Server {
    let server = Server::start(data, &["--config=retention.ms=-1"]);
    let client = &mut server.client();
    let orders = values(client, "READ orders earliest");
    assert_eq!(orders[..4], [1, 2, 3, 4].map(|n| format!("{n:0400}")));
    assert_eq!(orders[4..], *later);
    assert_eq!(
        values(client, "READ expired earliest"),
        [format!("{:0600}", 2)]
    );
    assert_eq!(values(client, "READ jobs earliest"), ["done", "waiting"]);
    let (_, committed) = client.list("COMMITTED readers jobs/0");
    assert!(committed[0].starts_with("0\t1\t"), "{committed:?}");
    assert_eq!(values(client, "TAKE workers jobs max=9"), ["waiting"]);
    let address = server.address.to_string();
    let decoded = succeed(&["consume", "avro", "--decode", "--connect", &address]);
    assert_eq!(decoded, "{\"age\":7}\n");
    server
}

#[test]
fn stopped_and_killed_directories_open_whole_and_accept_records() {
    for name in ["stopped", "killed"] {
        let dir = fixture(name);
        let server = open_whole(&dir.data, &["late"]);
        let all = values(&mut server.client(), "READ jobs 0 isolation=uncommitted");
        assert_eq!(all, ["aborted", "done", "waiting", "open"], "{name}");
        assert_eq!(server.client().ask("PUT orders new"), "OK 0 6", "{name}");
        server.kill();
        assert!(open_whole(&dir.data, &["late", "new"]).stop().success());
        succeed(&["verify", str(&dir.data)]);
    }
}

#[test]
fn stopped_and_killed_directories_restore_as_snapshots() {
    for name in ["stopped", "killed"] {
        open_whole(&restore(&fixture(name).data).data, &["late"]).kill();
    }
}

#[test]
fn each_copy_restores_its_own_moment_and_opens_in_place() {
    let series = fixture("series");
    let [first, second]: [PathBuf; 2] = copies(&series).try_into().unwrap();
    for (copy, later) in [(first, &[][..]), (second, &["late"])] {
        open_whole(&restore(&copy).data, later).kill();
        open_whole(&copy, later).kill();
    }
}

/// The series, as if it had been made from the path of `dir`.
fn series_of(dir: &Dir) -> Dir {
    let (series, path) = (fixture("series"), dir.data.canonicalize().unwrap());
    for copy in copies(&series) {
        let text = fs::read_to_string(copy.join("backup-copy")).unwrap();
        let mark: serde_json::Value = serde_json::from_str(&text).unwrap();
        let source = mark["series"]["source"].as_str().unwrap();
        let (_cluster_id, old_path) = source.split_once(' ').unwrap();
        fs::write(copy.join("backup-copy"), text.replace(old_path, str(&path))).unwrap();
    }
    series
}

#[test]
fn an_upgraded_broker_continues_its_series() {
    let dir = fixture("stopped");
    let series = series_of(&dir);
    let [first, second]: [PathBuf; 2] = copies(&series).try_into().unwrap();
    let server = open_whole(&dir.data, &["late"]);
    assert_eq!(server.client().ask("PUT orders new"), "OK 0 6");
    succeed(&["backup", str(&dir.data), str(&series.data), "--keep=2"]);
    assert!(!first.exists() && second.exists());
    let third = copies(&series)
        .into_iter()
        .find(|copy| *copy != second)
        .unwrap();
    let sealed = third.join("orders-0/00000000000000000002.log");
    assert_eq!(sealed.metadata().unwrap().nlink(), 2);
    open_whole(&restore(&second).data, &["late"]).kill();
    open_whole(&restore(&third).data, &["late", "new"]).kill();
}

fn assert_protected(volume: &Path) {
    // The shell drops the harness's `--listen`, so that clients reach the listener that is declared as PLAINTEXT.
    let mut command = Command::new("sh");
    command.args(["-c", "exec \"$0\" serve --container", BINARY]);
    command.envs(CONTAINER).env("DATA_DIR", volume);
    let server = Server::start_command(command, volume);
    for (request, error) in [
        ("READ orders 0", "ERR AUTH_REQUIRED"),
        ("AUTH ann wrong", "ERR AUTH_FAILED"),
    ] {
        let response = server.client().ask(request);
        assert!(response.starts_with(error), "{request}: {response}");
    }
    let ann = &mut server.client();
    assert_eq!(ann.ask("AUTH ann password-of-ann"), "OK ann");
    assert_eq!(values(ann, "READ orders 0"), ["shoes"]);
    for request in ["READ salaries 0", "PUT orders hat"] {
        assert!(
            ann.ask(request).starts_with("ERR NOT_AUTHORIZED"),
            "{request}"
        );
    }
    let admin = Command::new(BINARY)
        .args([
            "consume",
            "salaries",
            "--connect",
            &format!("tls://{}", server.address),
        ])
        .env("MINI_BROKER_CA", format!("{FIXTURES}/volume/tls/ca.pem"))
        .env("MINI_BROKER_USER", "admin")
        .env("MINI_BROKER_PASSWORD", "password-of-admin")
        .output()
        .unwrap();
    assert_eq!(admin.stdout, b"secret\n", "{admin:?}");
}

#[test]
fn a_secured_volume_stays_protected_after_restarts_and_a_restore() {
    let (volume, copy) = (fixture("volume"), Dir::new());
    // The second start reads what the first one wrote.
    for _ in 0..2 {
        assert_protected(&volume.data);
    }
    succeed(&["backup", str(&volume.data), str(&copy.data)]);
    assert_protected(&restore(&copy.data).data);
}

#[test]
fn a_secured_volume_does_not_start_without_its_users_or_certificates() {
    for name in ["security", "tls"] {
        let volume = fixture("volume");
        let lost = volume.data.join(name);
        fs::rename(&lost, volume.data.with_file_name("lost")).unwrap();
        let output = Command::new(TIMEOUT)
            .args(["60", BINARY, "serve", "--container"])
            .envs(CONTAINER)
            .env("DATA_DIR", &volume.data)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.contains(str(&lost)), "{error}");
    }
}
