//! Kernel calls that std and mio lack, and the only unsafe code: the calls that `rustix` lacks too, and raw mappings.
//!
//! Every function here takes borrowed descriptors or files and returns values; none keeps a descriptor, and none is more than a
//! call and the check of its result. [`crate::fs::disk`] and [`crate::net`] build on them.

use std::fs::File;
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FallocateFlags, Mode, SeekFrom};
use rustix::io::{Errno, ReadWriteFlags, retry_on_intr};
use rustix::net::SendFlags;
use rustix::process::{Resource, getrlimit, setrlimit, umask};

mod credentials;
mod deprecated;
mod interfaces;
#[cfg(feature = "cli")]
mod jobs;
mod map;

pub(crate) use credentials::{peer_credentials, with_file_owner};
pub use deprecated::*;
#[cfg(feature = "cli")]
pub(crate) use interfaces::interface_addresses;
#[cfg(feature = "cli")]
pub(crate) use jobs::{in_new_session, stopped_groups};
pub use map::RawMap;

/// Sends up to `len` bytes of `file` from `position` to a socket, without a copy through this process; the file's own cursor does not
/// move. Returns how many; 0 means that the file ends before `position`.
///
/// # Errors
/// What the system says; `WouldBlock` where the socket is full.
pub fn sendfile(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    position: u64,
    len: usize,
) -> io::Result<usize> {
    let mut at = position;
    let sent = retry_on_intr(|| rustix::fs::sendfile(socket, file, Some(&mut at), len))?;
    Ok(sent)
}

/// Sends bytes with `MSG_NOSIGNAL`, and with `MSG_MORE` where `more` follows at once, so that a header and what sendfile sends behind it share packets.
///
/// # Errors
/// What the system says; `WouldBlock` where the socket is full.
pub fn send(socket: BorrowedFd<'_>, bytes: &[u8], more: bool) -> io::Result<usize> {
    let mut flags = SendFlags::NOSIGNAL;
    flags.set(SendFlags::MORE, more);
    Ok(retry_on_intr(|| rustix::net::send(socket, bytes, flags))?)
}

/// Whether nobody is left to read what is written to a pipe, a socket or a terminal. No where that cannot be told, as of a file.
///
/// # Errors
/// What the system says.
pub fn is_reader_gone(out: BorrowedFd<'_>) -> io::Result<bool> {
    // The kernel reports these two without being asked for them.
    let mut look = [PollFd::from_borrowed_fd(out, PollFlags::empty())];
    poll(&mut look, Some(&Timespec::default()))?;
    let gone = PollFlags::ERR | PollFlags::HUP;
    Ok(look.iter().any(|look| look.revents().intersects(gone)))
}

/// Raises the soft limit of file descriptors to the hard one, and returns it.
///
/// # Errors
/// What the system says.
pub fn raise_descriptor_limit() -> io::Result<u64> {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        limit.current = limit.maximum;
        setrlimit(Resource::Nofile, limit)?;
    }
    Ok(limit.current.unwrap_or(u64::MAX))
}

/// The soft limit of file descriptors.
#[must_use]
pub fn descriptor_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Bytes that were sent through a TCP socket and that the peer's machine has not acknowledged.
///
/// # Errors
/// What the system says.
pub fn untaken_bytes(socket: BorrowedFd<'_>) -> io::Result<u64> {
    let mut bytes = 0_i32;
    // SAFETY: the descriptor is borrowed, so open; the pointer is to a live i32, which is what the call fills.
    checked(unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) })?;
    Ok(u64::try_from(bytes).unwrap_or(0))
}

/// How long the peer's machine at a TCP socket has answered nothing, where it was asked more than once: zero for one that answers, though it may have no room.
///
/// # Errors
/// What the system says.
pub fn silence(socket: BorrowedFd<'_>) -> io::Result<Duration> {
    let mut info = std::mem::MaybeUninit::<libc::tcp_info>::zeroed();
    let mut size =
        libc::socklen_t::try_from(size_of::<libc::tcp_info>()).map_err(io::Error::other)?;
    // SAFETY: the descriptor is borrowed, so open; the pointers are to a live value and to its size, and the call fills no more than that.
    checked(unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            info.as_mut_ptr().cast(),
            &raw mut size,
        )
    })?;
    // SAFETY: it is made of integers, and was zero before the call filled what the kernel knows of.
    let info = unsafe { info.assume_init() };
    let unanswered = info.tcpi_retransmits.saturating_add(info.tcpi_probes);
    Ok(if unanswered > 1 {
        Duration::from_millis(info.tcpi_last_ack_recv.into())
    } else {
        Duration::ZERO
    })
}

/// Whether the process ignores a signal: it may have been started so.
///
/// # Errors
/// There is no such signal.
pub fn is_ignored(signal: i32) -> io::Result<bool> {
    let mut action = std::mem::MaybeUninit::<libc::sigaction>::uninit();
    // SAFETY: no new action is given, and the pointer is to memory of the type that the call fills.
    checked(unsafe { libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) })?;
    // SAFETY: the call succeeded, so it filled all of it.
    let action = unsafe { action.assume_init() };
    Ok(action.sa_sigaction == libc::SIG_IGN)
}

/// Calls with those bits of a new file's mode taken away, beside what is taken away already. The mask is the whole process's: this is for a start,
/// while nothing else makes files.
pub fn with_umask<T>(mask: u32, call: impl FnOnce() -> T) -> T {
    let before = umask(Mode::all());
    umask(before | Mode::from_bits_truncate(mask));
    let result = call();
    umask(before);
    result
}

/// Gives the process to another user for good. Only root may.
///
/// # Errors
/// What the system says.
pub fn become_user(uid: u32, gid: u32) -> io::Result<()> {
    // SAFETY: the pointer is to one live group number, as the count says.
    checked(unsafe { libc::setgroups(1, &raw const gid) })?;
    // SAFETY: the calls take numbers.
    checked(unsafe { libc::setgid(gid) })?;
    // SAFETY: as above.
    checked(unsafe { libc::setuid(uid) })
}

/// Allocates the first `len` bytes of a file for real; a shorter file grows to `len` bytes of zeros.
///
/// # Errors
/// What the system says; `StorageFull` where there is no room.
pub fn allocate(file: BorrowedFd<'_>, len: u64) -> io::Result<()> {
    if len == 0 {
        return Ok(());
    }
    match retry_on_intr(|| rustix::fs::fallocate(file, FallocateFlags::empty(), 0, len)) {
        // Not every file system has the call.
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => write_zeros(file, len),
        result => Ok(result?),
    }
}

/// Allocates by writing zeros behind a file's end, up to `len`.
fn write_zeros(file: BorrowedFd<'_>, len: u64) -> io::Result<()> {
    static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
    let file = File::from(file.try_clone_to_owned()?);
    let mut position = file.metadata()?.len();
    while position < len {
        let count = usize::try_from(len - position).unwrap_or(ZEROS.len());
        let zeros = ZEROS.get(..count).unwrap_or(&ZEROS);
        file.write_all_at(zeros, position)?;
        position += zeros.len() as u64;
    }
    Ok(())
}

/// What mapping a file ends with where its file system has no mappings.
pub const NO_MAPPINGS: i32 = libc::ENODEV;

/// Starts to write dirty pages of the range out, without waiting for them.
///
/// # Errors
/// What the system says.
pub fn start_writeback(file: BorrowedFd<'_>, position: u64, len: u64) -> io::Result<()> {
    let (at, len) = (offset(position)?, offset(len)?);
    let flags = libc::SYNC_FILE_RANGE_WRITE;
    // SAFETY: the descriptor is borrowed, so open; the call touches no memory of ours.
    checked(unsafe { libc::sync_file_range(file.as_raw_fd(), at, len, flags) })
}

/// Writes dirty pages of the range out and waits for them. What the file system keeps about the file stays where it is.
///
/// # Errors
/// What the system says; an error of the write is told once, here or by the next sync of this descriptor.
pub fn finish_writeback(file: BorrowedFd<'_>, position: u64, len: u64) -> io::Result<()> {
    let (at, len) = (offset(position)?, offset(len)?);
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
        | libc::SYNC_FILE_RANGE_WRITE
        | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the descriptor is borrowed, so open; the call touches no memory of ours.
    checked(unsafe { libc::sync_file_range(file.as_raw_fd(), at, len, flags) })
}

/// What is said to the kernel about pages of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Advice {
    /// Clean pages can go.
    DontNeed,
    /// Pages will be read soon.
    WillNeed,
    /// Nothing beyond what is read or asked for is to be read ahead.
    Random,
}

/// Advises on a range of a file; a `len` of 0 reaches to its end.
///
/// # Errors
/// What the system says.
pub fn advise(file: BorrowedFd<'_>, position: u64, len: u64, advice: Advice) -> io::Result<()> {
    let advice = match advice {
        Advice::DontNeed => rustix::fs::Advice::DontNeed,
        Advice::WillNeed => rustix::fs::Advice::WillNeed,
        Advice::Random => rustix::fs::Advice::Random,
    };
    let len = NonZeroU64::new(len);
    Ok(rustix::fs::fadvise(file, position, len, advice)?)
}

/// Whether the byte at `position` can be read without waiting for the disk. Yes behind the file's end, and where the file system
/// cannot tell.
///
/// # Errors
/// What the system says.
pub fn is_byte_resident(file: BorrowedFd<'_>, position: u64) -> io::Result<bool> {
    let mut byte = [0];
    let mut place = [IoSliceMut::new(&mut byte)];
    let nowait = ReadWriteFlags::NOWAIT;
    match retry_on_intr(|| rustix::io::preadv2(file, &mut place, position, nowait)) {
        Ok(_) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(true),
        Err(Errno::AGAIN) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Where the last hole of a file begins, if the file ends with one; else its length. Moves the file's cursor.
///
/// # Errors
/// What the system says.
pub fn data_end(file: BorrowedFd<'_>) -> io::Result<u64> {
    let mut end = 0;
    loop {
        match rustix::fs::seek(file, SeekFrom::Data(end)) {
            Ok(data) => end = rustix::fs::seek(file, SeekFrom::Hole(data))?,
            Err(Errno::NXIO) => return Ok(end),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Writes out what is dirty of the file system that holds the open file.
///
/// # Errors
/// What the system says.
pub fn sync_filesystem(file: BorrowedFd<'_>) -> io::Result<()> {
    Ok(rustix::fs::syncfs(file)?)
}

/// Whether [`sync_filesystem`] syncs the file system that holds `path` and reports each failed write. Overlays (every container without a volume)
/// hide errors of the file system below; FUSE and network file systems may do nothing at all.
///
/// # Errors
/// What the system says.
pub fn is_syncfs_reliable(path: &Path) -> io::Result<bool> {
    // The number's type differs between systems.
    let kind = i128::from(rustix::fs::statfs(path)?.f_type);
    let known = [
        libc::EXT4_SUPER_MAGIC,
        libc::XFS_SUPER_MAGIC,
        libc::BTRFS_SUPER_MAGIC,
    ];
    Ok(known.iter().any(|known| i128::from(*known) == kind))
}

/// The largest piece of a file that the page cache keeps as one: 2 MiB where a page has 4 KiB.
#[must_use]
pub fn cache_piece_bytes_max() -> u64 {
    /// Entries of a page table have 8 bytes, and a piece is no larger than what one table maps.
    const ENTRY_BYTES: u64 = 8;
    /// Nor is it more than 2 to the power of this many pages.
    const ORDER_MAX: u32 = 11;
    let page = (rustix::param::page_size() as u64).max(4096);
    page << (page / ENTRY_BYTES).ilog2().min(ORDER_MAX)
}

/// Bytes that a process without privileges can still write on the file system that holds `path`.
///
/// # Errors
/// What the system says.
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let stat = rustix::fs::statvfs(path)?;
    Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
}

/// The size of the file system that holds `path`.
pub(crate) fn total_bytes(path: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(path).ok()?;
    Some(stat.f_blocks.saturating_mul(stat.f_frsize))
}

fn offset(value: u64) -> io::Result<i64> {
    i64::try_from(value).map_err(|_| io::ErrorKind::InvalidInput.into())
}

fn checked(result: i32) -> io::Result<()> {
    if result < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}

/// How many descriptors this process has open. Newer kernels tell it as the size of the directory, older ones want it counted.
pub(crate) fn open_descriptors() -> u64 {
    const OWN: &str = "/proc/self/fd";
    match std::fs::metadata(OWN) {
        Ok(metadata) if metadata.len() > 0 => metadata.len(),
        Ok(_) => std::fs::read_dir(OWN).map_or(0, |names| names.count() as u64),
        Err(_) => 0,
    }
}

/// The name of this machine; empty if it has none. It does not need `/proc/sys`, which a sandbox may hide.
pub(crate) fn host_name() -> String {
    let mut name = [0_u8; 256];
    // SAFETY: the call writes at most the given length into the buffer, whose last byte stays zero.
    unsafe { libc::gethostname(name.as_mut_ptr().cast(), name.len() - 1) };
    let name = std::ffi::CStr::from_bytes_until_nul(&name).unwrap_or_default();
    name.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        reason = "a test may panic"
    )]

    use super::*;
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd;

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (client, listener.accept().unwrap().0)
    }

    #[test]
    fn a_header_and_a_file_range_arrive_in_order() {
        let (near, mut far) = pair();
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(b"0123456789").unwrap();
        assert_eq!(send(near.as_fd(), b"OK 4\n", true).unwrap(), 5);
        assert_eq!(sendfile(near.as_fd(), file.as_fd(), 3, 4).unwrap(), 4);
        assert_eq!(
            sendfile(near.as_fd(), file.as_fd(), 10, 4).unwrap(),
            0,
            "the end"
        );
        drop(near);
        let mut got = String::new();
        far.read_to_string(&mut got).unwrap();
        assert_eq!(got, "OK 4\n3456");
    }

    #[test]
    fn a_full_socket_would_block_and_a_closed_one_is_no_signal() {
        let (near, far) = pair();
        near.set_nonblocking(true).unwrap();
        let bytes = vec![0; 1 << 20];
        let error = loop {
            if let Err(e) = send(near.as_fd(), &bytes, false) {
                break e;
            }
        };
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
        drop(far);
        let error = loop {
            if let Err(e) = send(near.as_fd(), &bytes, false) {
                break e;
            }
        };
        assert_ne!(error.kind(), io::ErrorKind::WouldBlock);
    }

    #[test]
    fn a_reader_that_is_gone_is_seen_and_one_that_only_waits_is_not() {
        let (reader, writer) = std::io::pipe().unwrap();
        assert!(!is_reader_gone(writer.as_fd()).unwrap());
        drop(reader);
        assert!(is_reader_gone(writer.as_fd()).unwrap());
        let (near, far) = std::os::unix::net::UnixStream::pair().unwrap();
        assert!(!is_reader_gone(near.as_fd()).unwrap());
        drop(far);
        assert!(is_reader_gone(near.as_fd()).unwrap());
        let file = tempfile::tempfile().unwrap();
        assert!(!is_reader_gone(file.as_fd()).unwrap());
    }

    #[test]
    fn bytes_are_untaken_until_the_peers_machine_has_room() {
        let (near, mut far) = pair();
        near.set_nonblocking(true).unwrap();
        let mut sent = 0;
        while let Ok(some) = send(near.as_fd(), &[7; 1 << 12], false) {
            sent += some;
        }
        assert!(untaken_bytes(near.as_fd()).unwrap() > 0, "{sent} bytes fit");
        assert_eq!(silence(near.as_fd()).unwrap(), Duration::ZERO);
        far.read_exact(&mut vec![0; sent]).unwrap();
        // The last acknowledgement may be on its way.
        while untaken_bytes(near.as_fd()).unwrap() > 0 {}
    }

    #[test]
    fn the_descriptor_limit_reaches_the_hard_one() {
        let first = raise_descriptor_limit().unwrap();
        assert!(first >= 64);
        assert_eq!(raise_descriptor_limit().unwrap(), first);
    }

    #[test]
    fn a_file_is_allocated_by_zeros_where_there_is_no_call_for_it() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"kept", 0).unwrap();
        write_zeros(file.as_fd(), 200_000).unwrap();
        write_zeros(file.as_fd(), 10).unwrap();
        assert_eq!(file.metadata().unwrap().len(), 200_000);
        let mut bytes = [1; 8];
        file.read_exact_at(&mut bytes, 0).unwrap();
        assert_eq!(&bytes, b"kept\0\0\0\0");
    }

    #[test]
    fn free_bytes_are_told_and_a_missing_path_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        assert!(free_bytes(dir.path()).unwrap() > 0);
        assert!(free_bytes(&dir.path().join("missing")).is_err());
    }
}
