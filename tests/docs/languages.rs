//! `python` blocks with a `text` block after them: whole programs, and what they print. One that is called a `worker` gets two jobs,
//! and a third after a restart of the broker.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use mini_broker::testing::Broker;

use crate::harness::process::send_signal;
use crate::harness::{Client, Server, report_skip};
use crate::markdown::{Block, Page, all_match};

/// A language whose programs need no compiler of ours.
struct Language {
    /// The block's first word.
    kind: &'static str,
    /// The file's name, whose ending tells the runtime how to read it.
    file: &'static str,
    /// What runs the file.
    command: &'static [&'static str],
    /// What succeeds where the language is installed.
    probe: &'static [&'static str],
}

const LANGUAGES: [Language; 1] = [Language {
    kind: "python",
    file: "example.py",
    command: &["python3"],
    probe: &["python3", "--version"],
}];

/// Whether blocks of that kind are programs in one of these languages.
pub(crate) fn is_program(kind: &str) -> bool {
    LANGUAGES.iter().any(|language| language.kind == kind)
}

/// Runs the programs of a page, each against a broker with an empty data directory.
pub(crate) fn run(page: &Page) {
    for language in &LANGUAGES {
        let programs: Vec<(&Block, &Block)> = page
            .blocks
            .iter()
            .zip(page.blocks.iter().skip(1))
            .filter(|(program, _)| program.kind() == language.kind)
            .collect();
        if programs.is_empty() {
            continue;
        }
        if !is_installed(language) {
            let probe = language.probe.join(" ");
            report_skip(&format!(
                "`{probe}` fails, which {} needs",
                programs[0].0.place
            ));
            continue;
        }
        for (program, output) in programs {
            run_program(language, program, output);
        }
    }
}

fn is_installed(language: &Language) -> bool {
    let status = Command::new(language.probe[0])
        .args(&language.probe[1..])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    status.is_ok_and(|status| status.success())
}

fn restart_with_job(server: Server, data: &Path, job: &str) -> Broker {
    let address = server.address;
    server.stop();
    let builder = Broker::builder().directory(data);
    let broker = builder.start_on(&address.to_string()).unwrap();
    Client::connect(address).ask(&format!("PUT jobs:3 {job}"));
    broker
}

fn run_program(language: &Language, program: &Block, output: &Block) {
    let directory = tempfile::tempdir().unwrap();
    let server = Server::start(&directory.path().join("data"), &[]);
    let port = server.address.port().to_string();
    let text = program.text.replace("9092", &port);
    fs::write(directory.path().join(language.file), text).unwrap();
    let is_worker = program.info.ends_with(" worker");
    if is_worker {
        let mut client = server.client();
        assert_eq!(client.ask("PUT jobs:1 wash"), "OK 0 0");
        assert_eq!(client.ask("PUT jobs:2 dry"), "OK 0 1");
    }
    // A program that waits for ever fails the test.
    let mut running = Command::new(crate::harness::TIMEOUT)
        .arg("300")
        .args(language.command)
        .arg(language.file)
        .current_dir(directory.path())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let expected: Vec<&str> = output.text.lines().collect();
    let mut printed = BufReader::new(running.stdout.take().unwrap()).lines();
    let most = if is_worker {
        expected.len()
    } else {
        usize::MAX
    };
    let found: Vec<String> = printed.by_ref().take(most).map(Result::unwrap).collect();
    if is_worker {
        let _broker = restart_with_job(server, &directory.path().join("data"), "fold");
        let has_survived = printed.any(|line| line.unwrap() == "fold");
        assert!(has_survived, "{}: ended with the broker", program.place);
        // This makes `timeout` kill the worker.
        send_signal(running.id(), "ALRM").unwrap();
    }
    let ended = running.wait_with_output().unwrap();
    let lines: Vec<&str> = found.iter().map(String::as_str).collect();
    assert!(
        (is_worker || ended.status.success()) && all_match(&expected, &lines),
        "{}: printed\n{}\n{}\nand not\n{}",
        program.place,
        found.join("\n"),
        String::from_utf8_lossy(&ended.stderr),
        output.text
    );
}
