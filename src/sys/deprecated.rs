//! Functions of 0.1.0 that the broker no longer uses.

use std::io;
use std::os::fd::BorrowedFd;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};

/// Detects a vanished peer after about `after_secs`.
#[doc(hidden)]
#[deprecated(note = "use `socket2::SockRef::set_tcp_keepalive`")]
pub fn set_keepalive(socket: BorrowedFd<'_>, after_secs: u32) -> io::Result<()> {
    const PROBES: u32 = 3;
    let after = Duration::from_secs(after_secs.max(2).into());
    let interval = (after / 2 / PROBES).max(Duration::from_secs(1));
    let probes = TcpKeepalive::new()
        .with_time(after / 2)
        .with_interval(interval)
        .with_retries(PROBES);
    let socket = SockRef::from(&socket);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(after))?;
    socket.set_tcp_keepalive(&probes)
}

/// Sets the backlog of a listening socket.
#[doc(hidden)]
#[deprecated(note = "use `socket2::SockRef::listen`")]
pub fn set_listen_backlog(socket: BorrowedFd<'_>, connections: i32) -> io::Result<()> {
    SockRef::from(&socket).listen(connections)
}
