//! `session` blocks.

use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::harness::{BINARY, Client, Server};
use crate::markdown::{Block, Page, matches};

/// Stands for the receipt of a job, which is random.
const RECEIPT: &str = "<receipt>";

/// Runs the blocks of a page, each on a connection of its own.
pub(crate) fn run(page: &Page, server: &Server) {
    for block in page.blocks.iter().filter(|it| it.kind() == "session") {
        if block.info == "session secured" {
            let directory = tempfile::tempdir().unwrap();
            let secured = start_secured(&directory.path().join("data"));
            run_block(block, secured.client());
        } else {
            run_block(block, server.client());
        }
    }
}

/// Starts a broker whose only user is the admin `root`, with the password `open sesame`.
fn start_secured(data_dir: &Path) -> Server {
    let server = Server::start(data_dir, &[]);
    let mut add = Command::new(BINARY)
        .args(["users", "add", "root", "--admin", "--password-stdin"])
        .arg("--data-dir")
        .arg(data_dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let stdin = add.stdin.as_mut().unwrap();
    stdin.write_all(b"open sesame\n").unwrap();
    let output = add.wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    server
}

fn run_block(block: &Block, mut client: Client) {
    let mut lines = block.text.lines().peekable();
    let mut receipt = String::new();
    while lines.peek().is_some() {
        let mut sent = Vec::new();
        while let Some(line) = lines.next_if(|line| line.starts_with('>')) {
            sent.extend(bytes_of(block, &line.replace(RECEIPT, &receipt)));
        }
        client.send(&sent);
        let mut expected = Vec::new();
        while let Some(line) = lines.next_if(|line| !line.starts_with('>')) {
            expected.push(line);
        }
        let sent = String::from_utf8_lossy(&sent);
        if let Some(latest) = expect(block, &mut client, &sent, &expected) {
            receipt = latest;
        }
    }
    client.half_close();
    let rest = client.rest();
    assert_eq!(rest, "", "{}: nothing more is expected", block.place);
}

/// What a line that begins with `>` sends.
fn bytes_of(block: &Block, line: &str) -> Vec<u8> {
    if let Some(hex) = line.strip_prefix(">x ") {
        return crate::hex::bytes(hex);
    }
    let text = line.strip_prefix('>').unwrap();
    let text = text.strip_prefix(' ').unwrap_or_else(|| {
        assert!(
            text.is_empty(),
            "{}: `>` without a space: {line}",
            block.place
        );
        text
    });
    format!("{text}\n").into_bytes()
}

/// The number in `<67 bytes>`, which stands for binary data.
fn binary_bytes(line: &str) -> Option<usize> {
    line.strip_prefix('<')?
        .strip_suffix(" bytes>")?
        .parse()
        .ok()
}

/// Reads what the page expects of one exchange, and returns its last receipt, if it has one.
fn expect(block: &Block, client: &mut Client, sent: &str, expected: &[&str]) -> Option<String> {
    // The lines that the last `OK <n>` announced and that are still to come.
    let mut owed: usize = 0;
    let mut next = |client: &mut Client| {
        let line = client.line();
        let count = line
            .strip_prefix("OK ")
            .and_then(|rest| rest.split(' ').next()?.parse().ok());
        owed = count.unwrap_or_else(|| owed.saturating_sub(1));
        (line, owed)
    };
    let mut left = 0;
    let mut receipt = None;
    let mut expected = expected.iter().peekable();
    while let Some(&wanted) = expected.next() {
        if let Some(count) = binary_bytes(wanted) {
            client.bytes(count);
            continue;
        }
        if wanted != "..." {
            let (line, owed) = next(client);
            left = owed;
            if wanted.starts_with(RECEIPT) {
                receipt = line.split('\t').next().map(str::to_owned);
            }
            assert!(
                matches(&wanted.replace(RECEIPT, "..."), &line),
                "{}: {sent}got {line:?}, not {wanted:?}",
                block.place
            );
            continue;
        }
        let behind = expected.next();
        loop {
            if behind.is_none() && left == 0 {
                break;
            }
            let (line, owed) = next(client);
            left = owed;
            if behind.is_some_and(|behind| matches(behind, &line)) {
                break;
            }
            let what = behind.unwrap_or(&"...");
            assert!(
                behind.is_none() || left > 0,
                "{}: {sent}{what:?} did not come",
                block.place
            );
        }
    }
    receipt
}
