//! The control socket, through which commands with `--data-dir` reach the broker that holds the directory.
//!
//! It is a Unix socket outside the directory, and on Linux any local process can connect. A peer must therefore be root or the broker's own user,
//! and must prove that it can read the directory by sending the content of LOCK as its password.

use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::Path;
use std::{fs, io};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustix::io::Errno;
use rustix::process::{Pid, geteuid, test_kill_process};

use crate::auth::Mechanism;
use crate::sys;

/// The socket's address, and the content of LOCK. Both change with each start, so nobody can take the address beforehand.
fn locate(data_dir: &Path) -> io::Result<(SocketAddr, String)> {
    let mark = fs::read_to_string(data_dir.join("LOCK"))?;
    // A copy of the directory has the same LOCK.
    let directory = fs::metadata(data_dir)?;
    let hash = Mechanism::Sha256
        .hash(format!("{} {} {mark}", directory.dev(), directory.ino()).as_bytes());
    let name = format!("mini-broker/{}", URL_SAFE_NO_PAD.encode(hash));
    let owner = mark
        .split([' ', ','])
        .nth(1)
        .and_then(|pid| pid.parse().ok());
    Ok((
        sys::local_socket(&name, owner.unwrap_or(0))?,
        mark.trim_end().to_owned(),
    ))
}

/// The listening socket. If it has a file, that is removed with it.
#[derive(Debug)]
pub(super) struct ControlSocket(pub(super) mio::net::UnixListener);

impl Drop for ControlSocket {
    fn drop(&mut self) {
        if let Ok(address) = self.0.local_addr()
            && let Some(path) = address.as_pathname()
        {
            let _ = fs::remove_file(path);
        }
    }
}

pub(super) fn listen(data_dir: &Path) -> io::Result<ControlSocket> {
    let (address, _) = locate(data_dir)?;
    if let Some(directory) = address.as_pathname().and_then(Path::parent) {
        remove_abandoned(directory);
    }
    let listener = UnixListener::bind_addr(&address)?;
    listener.set_nonblocking(true)?;
    Ok(ControlSocket(mio::net::UnixListener::from_std(listener)))
}

/// Removes the socket files of killed brokers. A name ends with the id of its process.
fn remove_abandoned(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let own = name
            .to_str()
            .and_then(|name| name.strip_prefix("mini-broker-"));
        let owner = own.and_then(|own| own.rsplit_once('.')?.1.parse().ok());
        if let Some(owner) = owner.filter(|owner| *owner > 0).and_then(Pid::from_raw)
            && entry.file_type().is_ok_and(|kind| kind.is_socket())
            && test_kill_process(owner) == Err(Errno::SRCH)
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Whether the other end is root or this process's user.
pub(super) fn is_trusted(stream: &impl AsFd) -> bool {
    sys::peer_credentials(stream.as_fd())
        .is_ok_and(|(uid, _)| uid == 0 || uid == geteuid().as_raw())
}

/// Connects to the broker that holds a directory. Returns the socket and the password for `AUTH`.
pub(crate) fn connect(data_dir: &Path) -> io::Result<(UnixStream, String)> {
    let (address, mark) = locate(data_dir)?;
    let stream = UnixStream::connect_addr(&address)?;
    let (uid, pid) = sys::peer_credentials(stream.as_fd())?;
    // On an id-mapped mount, as systemd's DynamicUser makes, the files do not show the broker's user.
    if is_trusted(&stream)
        || uid == fs::metadata(data_dir.join("LOCK"))?.uid()
        || mark.starts_with(&format!("process {pid},"))
    {
        return Ok((stream, mark));
    }
    Err(io::Error::other(format!(
        "its control socket belongs to user {uid}, who does not own the directory"
    )))
}

#[cfg(test)]
#[expect(clippy::unwrap_used, reason = "a test may panic")]
mod tests {
    use super::*;

    #[test]
    fn only_the_sockets_of_ended_brokers_are_removed() {
        let directory = tempfile::tempdir().unwrap();
        // No system gives a process this id.
        let (ended, running) = (i32::MAX, std::process::id());
        let paths = [
            format!("mini-broker-a.{ended}"),
            format!("mini-broker-a.{running}"),
            format!("other.{ended}"),
            format!("mini-broker-file.{ended}"),
        ]
        .map(|name| directory.path().join(name));
        let [sockets @ .., file] = &paths;
        for path in sockets {
            UnixListener::bind(path).unwrap();
        }
        fs::write(file, "").unwrap();
        remove_abandoned(directory.path());
        assert_eq!(paths.map(|path| path.exists()), [false, true, true, true]);
    }
}
