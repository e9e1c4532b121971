//! The control socket, through which commands with `--data-dir` reach the broker that holds the directory.
//!
//! It is a Unix socket outside the directory, and on Linux any local process can connect. A peer must therefore be root or the broker's own user,
//! and must prove that it can read the directory by sending the content of LOCK as its password.

use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::path::Path;
use std::{fs, io};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustix::process::geteuid;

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
    Ok((sys::local_socket(&name)?, mark.trim_end().to_owned()))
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
    let listener = UnixListener::bind_addr(&locate(data_dir)?.0)?;
    listener.set_nonblocking(true)?;
    Ok(ControlSocket(mio::net::UnixListener::from_std(listener)))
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
