//! The standard streams, as every command uses them.
//!
//! A parent process (Node.js, or another program on the same terminal) may have made them non-blocking. Clearing that flag would change it for
//! the parent too, so these wrappers wait instead. Control characters are escaped where the stream is a terminal.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;

use super::screen::Screen;

pub(super) fn stdin() -> Blocking<io::Stdin> {
    Blocking(io::stdin())
}

pub(super) fn stdout() -> Screen<Blocking<io::Stdout>> {
    screen(io::stdout())
}

pub(super) fn stderr() -> Screen<Blocking<io::Stderr>> {
    screen(io::stderr())
}

fn screen<W: Write + AsFd + io::IsTerminal>(stream: W) -> Screen<Blocking<W>> {
    let is_terminal = stream.is_terminal();
    Screen::new(Blocking(stream), is_terminal)
}

/// A stream that never fails with `WouldBlock`.
#[derive(Debug)]
pub(super) struct Blocking<S>(S);

impl<S: AsFd> Blocking<S> {
    fn retry<T>(
        &mut self,
        ready: PollFlags,
        mut operation: impl FnMut(&mut S) -> io::Result<T>,
    ) -> io::Result<T> {
        loop {
            match operation(&mut self.0) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    retry_on_intr(|| poll(&mut [PollFd::new(&self.0, ready)], None))?;
                }
                result => return result,
            }
        }
    }
}

impl Blocking<io::Stdin> {
    /// Appends the next line with its LF; nothing at the end of the input.
    pub(super) fn read_line(&mut self, line: &mut Vec<u8>) -> io::Result<()> {
        // After an error `line` keeps what was read, so the retry continues it.
        self.retry(PollFlags::IN, |stdin| {
            io::BufRead::read_until(&mut stdin.lock(), b'\n', line).map(drop)
        })
    }
}

impl<S: Read + AsFd> Read for Blocking<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.retry(PollFlags::IN, |stream| stream.read(buffer))
    }
}

impl<S: Write + AsFd> Write for Blocking<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.retry(PollFlags::OUT, |stream| stream.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.retry(PollFlags::OUT, Write::flush)
    }
}
