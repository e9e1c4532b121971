//! `serve --backup`. The backup is a child process, so the event loop never waits for a store.

use std::io::{self, BufRead, BufReader, Read};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use log::Level;

use super::stores::{AccessFlags, LAST_POINT_TIMEOUT};
use crate::backup::objects::Location;
use crate::backup::space::Reserve;
use crate::backup::{Console, check_outside, continuous, result};
use crate::cli::failure::{Failure, failed};
use crate::cli::systemd;
use crate::storage::data_dir::last_backup::{Kind, LastBackup};

const RESTART_DELAY_MIN: Duration = Duration::from_secs(1);
const RESTART_DELAY_MAX: Duration = Duration::from_secs(10);

const LOG: Console = Console {
    print: |text| write_log(Level::Info, text),
    warn: |text| write_log(Level::Warn, text),
    // The broker has its own signal handlers. The next start removes an interrupted restore.
    before_end: |_| Ok(()),
};

fn write_log(level: Level, text: &str) {
    log::log!(target: "mini_broker::backup", level, "{}", text.trim_start_matches('\n'));
}

#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub(in crate::cli) struct BackupFlags {
    /// Store the changes every 10 s in `s3://BUCKET/PREFIX` or a directory, and restore from there if the data directory is empty
    #[arg(long, value_name = "URL")]
    backup: Option<PathBuf>,

    /// Number of days for which --backup keeps every state, including today
    #[arg(long, value_name = "DAYS", default_value_t = 7, value_parser = clap::value_parser!(u16).range(1..))]
    backup_keep: u16,

    #[command(flatten)]
    access: AccessFlags,
}

impl BackupFlags {
    pub(in crate::cli) fn location(&self) -> Result<Option<Location>, Failure> {
        let location = self.backup.as_deref().map(Location::parse).transpose();
        location.map_err(|error| Failure::Usage(format!("--backup: {error}")))
    }

    /// Must precede any use of the data directory. Returns whether it restored that.
    pub(in crate::cli) fn prepare(&self, dir: &Path) -> Result<bool, Failure> {
        let Some(location) = self.location()? else {
            return Ok(false);
        };
        if let Location::Path(path) = &location
            && let Some(advice) = systemd::write_advice(path)
        {
            write_log(Level::Warn, &advice);
        }
        let prepare = || {
            if let Location::Path(path) = &location
                && dir.exists()
            {
                check_outside(path, dir)?;
            }
            let store = location.open(self.access.into(), Reserve(0))?;
            continuous::prepare(dir, &location, store, LOG)
        };
        prepare().map_err(|error| failed(format!("--backup {location}: {error}")))
    }

    pub(in crate::cli) fn start(&self, dir: &Path) -> io::Result<Option<Running>> {
        let Some(url) = &self.backup else {
            return Ok(None);
        };
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg0("mini-broker")
            .args(["backup", "--follow", "--supervised"])
            .arg(format!("--keep={}", self.backup_keep))
            .args(self.access.allow_http.then_some("--allow-http"))
            .args(self.access.instance_role.then_some("--instance-role"))
            .arg("--")
            .args([dir, url])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let (sender, events) = mpsc::channel();
        let supervisor = Supervisor {
            command,
            dir: dir.to_owned(),
            sender: sender.clone(),
            events,
        };
        let thread = thread::Builder::new().spawn(|| supervisor.run())?;
        Ok(Some(Running {
            sender,
            thread: Some(thread),
        }))
    }
}

/// Dropping it waits for the last point.
pub(in crate::cli) struct Running {
    sender: Sender<Event>,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.sender.send(Event::Stop);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

enum Event {
    Stop,
    /// The child has ended, after this line on stderr.
    Ended(String),
}

struct Supervisor {
    command: Command,
    dir: PathBuf,
    sender: Sender<Event>,
    events: Receiver<Event>,
}

impl Supervisor {
    fn run(mut self) {
        let mut delay = RESTART_DELAY_MIN;
        loop {
            let started = Instant::now();
            let problem = match self.spawn() {
                Ok(mut child) => match self.events.recv() {
                    Ok(Event::Ended(line)) => match child.wait() {
                        Ok(status) if status.code() == Some(1) => line,
                        Ok(status) => logged(format!(
                            "the backup process ended with {status}, and is restarted"
                        )),
                        Err(error) => logged(format!("the backup process is restarted: {error}")),
                    },
                    _ => return self.stop(child),
                },
                Err(error) => logged(format!("the backup process cannot be started: {error}")),
            };
            let outcome = LastBackup {
                problem: Some(problem),
                ..LastBackup::default()
            };
            // The log has it too.
            let _ = result::record(&self.dir, Kind::Continuous, outcome);
            if started.elapsed() > RESTART_DELAY_MAX {
                delay = RESTART_DELAY_MIN;
            }
            if self.events.recv_timeout(delay).is_ok() {
                break;
            }
            delay = RESTART_DELAY_MAX.min(delay * 2);
        }
        if let Ok(child) = self.spawn() {
            self.stop(child);
        }
    }

    fn spawn(&mut self) -> io::Result<Child> {
        let mut child = self.command.spawn()?;
        if let Some((mut stdout, mut stderr)) = child.stdout.take().zip(child.stderr.take()) {
            let sender = self.sender.clone();
            let output =
                thread::Builder::new().spawn(move || drop(relay(&mut stdout, Level::Info)))?;
            thread::Builder::new().spawn(move || {
                let last = relay(&mut stderr, Level::Warn);
                let _ = output.join();
                let _ = sender.send(Event::Ended(last));
            })?;
        }
        Ok(child)
    }

    fn stop(&self, mut child: Child) {
        drop(child.stdin.take());
        if self
            .events
            .recv_timeout(LAST_POINT_TIMEOUT + Duration::from_secs(1))
            .is_err()
        {
            write_log(
                Level::Warn,
                "the backup process hangs, so the latest changes may not be stored",
            );
            let _ = child.kill();
        } else {
            let _ = child.wait();
        }
    }
}

fn logged(warning: String) -> String {
    write_log(Level::Warn, &warning);
    warning
}

/// Logs each line, and returns the last.
fn relay(output: &mut dyn Read, level: Level) -> String {
    let mut last = String::new();
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        line.trim_start_matches("mini-broker: ")
            .clone_into(&mut last);
        write_log(level, &last);
    }
    last
}
