//! The user at the other end of a Unix socket, and the user who owns new files.

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// The user and process id of a Unix socket's peer. The process id is 0 if it is in another namespace, which rustix cannot represent.
pub(crate) fn peer_credentials(socket: BorrowedFd<'_>) -> io::Result<(u32, i32)> {
    let mut peer = libc::ucred {
        pid: 0,
        uid: u32::MAX,
        gid: u32::MAX,
    };
    let mut len = libc::socklen_t::try_from(size_of_val(&peer)).map_err(io::Error::other)?;
    // SAFETY: both pointers are to live values, and `len` is the size of the first.
    super::checked(unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_PEERCRED,
            (&raw mut peer).cast(),
            &raw mut len,
        )
    })?;
    Ok((peer.uid, peer.pid))
}

/// Runs `call` with the file permissions of another user, who also owns what it creates. It has no effect unless the process is root.
pub(crate) fn with_file_owner<T>(uid: u32, gid: u32, call: impl FnOnce() -> T) -> T {
    // SAFETY: the calls take numbers, and affect only this thread.
    let switch = |uid, gid| unsafe { (libc::setfsuid(uid), libc::setfsgid(gid)) };
    let (old_uid, old_group) = switch(uid, gid);
    let result = call();
    switch(old_uid.cast_unsigned(), old_group.cast_unsigned());
    result
}
