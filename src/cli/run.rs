//! `mini-broker run`: a command with a temporary broker. The broker is this process, so it cannot be left behind.

use std::ffi::OsString;
use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, Command, ExitCode, ExitStatus};
use std::thread::{self, JoinHandle};

use rustix::process::{Pid, Signal, getpgid, getpgrp, kill_process};
use signal_hook::consts::{SIGCHLD, SIGINT, SIGQUIT};
use signal_hook::iterator::exfiltrator::WithOrigin;
use signal_hook::iterator::{Handle, SignalsInfo};

use crate::addr::Address;
use crate::api::quoted;

use super::failure::Failure;
use super::signals::{self, EXIT_BY_SIGNAL};
use super::stderr::say;

const ADDRESS_VARIABLES: [&str; 3] = [
    "KAFKA_BOOTSTRAP_SERVERS",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "MINI_BROKER_CONNECT",
];

/// The command, and the thread that passes signals to it.
pub(super) struct Supervisor {
    signals: Handle,
    thread: Option<JoinHandle<ExitCode>>,
}

impl Supervisor {
    /// Starts the command for a broker that listens on `addresses`. The returned socket gets a byte when the command has ended.
    pub(super) fn start(
        words: &[OsString],
        addresses: &[Address],
    ) -> Result<(Self, UnixStream), Failure> {
        let failed = |error| Failure::Failed(format!("cannot supervise the command: {error}"));
        let (Some((program, arguments)), Some(address)) =
            (words.split_first(), reachable(addresses))
        else {
            let message = "run needs a TCP address in --listen, such as 127.0.0.1:0";
            return Err(Failure::Usage(message.to_owned()));
        };
        let mut command = Command::new(program);
        command
            .args(arguments)
            .envs(ADDRESS_VARIABLES.map(|name| (name, address.to_string())))
            .env("SCHEMA_REGISTRY_URL", format!("http://{address}"));
        let (stop, mut ended) = UnixStream::pair().map_err(failed)?;
        let mut signals = signals::catch_for_child().map_err(failed)?;
        let handle = signals.handle();
        let supervise = move || {
            let code = exit_code(&mut command, &mut signals);
            // The broker may have stopped already.
            let _ = ended.write_all(&[0]);
            code
        };
        let supervisor = Self {
            signals: handle,
            thread: Some(thread::Builder::new().spawn(supervise).map_err(failed)?),
        };
        Ok((supervisor, stop))
    }

    /// Terminates the command if it still runs, and returns its exit code.
    pub(super) fn finish(&mut self) -> ExitCode {
        self.signals.close();
        let code = self.thread.take().and_then(|thread| thread.join().ok());
        code.unwrap_or(ExitCode::FAILURE)
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.finish();
    }
}

/// The first TCP address, as a client on this machine reaches it.
fn reachable(addresses: &[Address]) -> Option<SocketAddr> {
    let mut address = addresses.iter().find_map(Address::socket_addr)?;
    if address.ip().is_unspecified() {
        address.set_ip(match address {
            SocketAddr::V4(_) => Ipv4Addr::LOCALHOST.into(),
            SocketAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        });
    }
    Some(address)
}

/// Runs the command, and returns the exit code that a shell would.
fn exit_code(command: &mut Command, signals: &mut SignalsInfo<WithOrigin>) -> ExitCode {
    match command.spawn().and_then(|child| wait(child, signals)) {
        Ok(status) => {
            let code = status.signal().map(|signal| EXIT_BY_SIGNAL + signal);
            let code = code.or(status.code()).map(u8::try_from);
            code.and_then(Result::ok)
                .map_or(ExitCode::FAILURE, ExitCode::from)
        }
        Err(error) => {
            let program = quoted(command.get_program().as_encoded_bytes());
            say(&format!("mini-broker: cannot run '{program}': {error}"));
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            ExitCode::from(if is_missing { 127 } else { 126 })
        }
    }
}

fn wait(mut child: Child, signals: &mut SignalsInfo<WithOrigin>) -> io::Result<ExitStatus> {
    let pid = Pid::from_child(&child);
    for origin in signals.forever() {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        // A terminal signals the whole process group, and a second Ctrl-C makes test runners skip their cleanup.
        let is_delivered = matches!(origin.signal, SIGINT | SIGQUIT)
            && origin.process.is_none()
            && getpgid(Some(pid)) == Ok(getpgrp());
        if origin.signal != SIGCHLD
            && !is_delivered
            && let Some(signal) = Signal::from_named_raw(origin.signal)
        {
            // A setuid command may refuse it.
            let _ = kill_process(pid, signal);
        }
    }
    kill_process(pid, Signal::TERM)?;
    child.wait()
}
