//! The shell's side of a TAIL or a CONSUME: lines are printed as they come, until the person has seen enough. What is typed meanwhile ends
//! a TAIL, and is carried out behind it where it is a request; in a CONSUME it is sent, so that ACK acknowledges.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};
use signal_hook::consts::SIGINT;
use signal_hook::{flag, low_level};

use crate::client::wire::Connection;

use super::client::verb;
use super::failure::{Failure, Stop};
use super::online::check_reader;
use super::spoken::{Said, Spoken};
use super::{say, signals};

const SOCKET: Token = Token(0);
const STDIN: Token = Token(1);
const SIGNAL: Token = Token(2);

/// Answers that may be owed before more of what is typed is sent: so the lines of a long file never fill the socket.
const OWED_MAX: usize = 64;

/// How often it is seen whether anybody reads stdout, while nothing comes.
const READER_POLL: Duration = Duration::from_millis(200);

/// How a stream ended.
pub(super) enum End {
    /// The broker ended it with an ERR.
    Error,
    /// The user stopped it, perhaps with a request that is to be carried out now.
    Stop(Option<Vec<u8>>),
    Quit,
}

/// What the broker pushes on a connection.
pub(super) struct Stream<'s> {
    pub(super) client: &'s mut Connection,
    /// Whether it is values as they stand.
    pub(super) are_values: bool,
    pub(super) out: &'s mut dyn Write,
    /// Answers to requests that did not come yet; of those, to PING.
    pub(super) owed: usize,
    pub(super) pongs: usize,
    /// Set when the broker says ERR, to a line or to all.
    pub(super) had_error: &'s mut bool,
}

impl Stream<'_> {
    /// Prints what is pushed until it ends.
    ///
    /// # Errors
    /// The connection is lost, or nobody reads stdout any more.
    pub(super) fn follow(
        mut self,
        mut spoken: Spoken<'_>,
        interrupt: &Interrupt,
    ) -> Result<End, Stop> {
        self.client.set_nonblocking(true)?;
        interrupt.clear();
        interrupt.set_caught(true);
        let watched = self.watch(&mut spoken, interrupt);
        interrupt.set_caught(false);
        self.client.set_nonblocking(false)?;
        match watched {
            Ok(End::Stop(_)) => self.stop()?,
            Ok(End::Quit) => self.quit()?,
            Ok(End::Error) | Err(_) => {}
        }
        watched
    }

    fn watch(&mut self, spoken: &mut Spoken<'_>, interrupt: &Interrupt) -> Result<End, Stop> {
        let failed = |e: io::Error| Failure::Failed(format!("cannot wait for lines: {e}"));
        let mut poll = Poll::new().map_err(failed)?;
        let register = |descriptor, token| {
            let source = &mut SourceFd(&descriptor);
            poll.registry().register(source, token, Interest::READABLE)
        };
        register(self.client.as_fd().as_raw_fd(), SOCKET).map_err(failed)?;
        register(interrupt.receiver.as_raw_fd(), SIGNAL).map_err(failed)?;
        let stdin = io::stdin().as_raw_fd();
        // A plain file cannot be waited for: it is always ready.
        let is_file = spoken.stdin.is_some() && register(stdin, STDIN).is_err();
        let mut events = Events::with_capacity(8);
        let mut is_ready = is_file;
        loop {
            if self.print_what_came()? {
                return Ok(End::Error);
            }
            if let Some(end) = self.hear(spoken, is_ready, is_file)? {
                return Ok(end);
            }
            if is_ready && !is_file && !spoken.is_at_end() {
                // Where more of it is there, that is told anew.
                poll.registry()
                    .reregister(&mut SourceFd(&stdin), STDIN, Interest::READABLE)
                    .map_err(failed)?;
            }
            let is_waiting = self.owed < OWED_MAX && is_file && !spoken.is_at_end();
            let timeout = (!is_waiting).then_some(READER_POLL);
            match poll.poll(&mut events, Some(timeout.unwrap_or_default())) {
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                result => result.map_err(failed)?,
            }
            if events.iter().any(|event| event.token() == SIGNAL) {
                return Ok(End::Stop(None));
            }
            check_reader()?;
            is_ready = is_file || events.iter().any(|event| event.token() == STDIN);
        }
    }

    /// Does what was said, as far as answers to it may be owed; `Some` where that ends the stream.
    fn hear(
        &mut self,
        spoken: &mut Spoken<'_>,
        is_ready: bool,
        is_file: bool,
    ) -> Result<Option<End>, Stop> {
        // A second read might wait for what nobody typed.
        let mut may_read = is_ready;
        while self.owed < OWED_MAX || self.are_values {
            match spoken.next(is_file || std::mem::take(&mut may_read))? {
                Some(Said::Request(line)) => self.request(&line)?,
                Some(Said::Wrong(words)) => {
                    *self.had_error = true;
                    say(&words);
                }
                Some(Said::Stop(next)) => return Ok(Some(End::Stop(next))),
                Some(Said::Quit) => return Ok(Some(End::Quit)),
                None => break,
            }
        }
        Ok(None)
    }

    /// Prints the lines that came. Whether one of them ends the stream: an ERR that answers nothing.
    fn print_what_came(&mut self) -> Result<bool, Stop> {
        loop {
            while let Some(line) = self.client.buffered_line().map(<[u8]>::to_vec) {
                print_line(self.out, &line)?;
                if !self.are_values && self.is_end(&line) {
                    return Ok(true);
                }
            }
            if !self.client.fill_now()? {
                break;
            }
        }
        self.out.flush().map_err(Stop::stdout)?;
        Ok(false)
    }

    /// Takes down an answer; whether it ends the stream.
    fn is_end(&mut self, line: &[u8]) -> bool {
        let is_error = line.starts_with(b"ERR ");
        if !is_error && line != b"OK" && !line.starts_with(b"OK ") {
            return false;
        }
        *self.had_error |= is_error;
        self.pongs -= usize::from(line == b"OK PONG" && self.pongs > 0);
        if self.owed == 0 {
            return is_error;
        }
        self.owed -= 1;
        false
    }

    fn request(&mut self, line: &[u8]) -> Result<(), Stop> {
        // A line is written as a whole, or it would end in the middle where the socket is full for a moment.
        self.client.set_nonblocking(false)?;
        self.client.send(&[line, b"\n"].concat())?;
        self.client.set_nonblocking(true)?;
        self.owed += 1;
        self.pongs += usize::from(verb(line) == Some("PING"));
        Ok(())
    }

    /// Ends the connection, and prints up to the OK that says so.
    fn quit(&mut self) -> Result<(), Stop> {
        self.client.expect(Duration::ZERO);
        self.client.send(b"QUIT\n")?;
        loop {
            let line = self.client.line()?.to_vec();
            print_line(self.out, &line)?;
            if (line == b"OK" && self.owed == 0) || self.is_end(&line) {
                return Ok(());
            }
        }
    }

    /// Ends the stream and prints up to the OK that says so. A value may read like that OK, and answers may stand before it: the answer to a
    /// second request tells them apart.
    fn stop(&mut self) -> Result<(), Stop> {
        self.client.expect(Duration::ZERO);
        self.client.send(b"STOP\nPING\n")?;
        let mut before: Option<Vec<u8>> = None;
        loop {
            let line = self.client.line()?.to_vec();
            let is_last = line == b"OK PONG" && (self.are_values || self.pongs == 0);
            if is_last && before.as_deref() == Some(&b"OK"[..]) {
                return print_line(self.out, b"OK");
            }
            if !self.are_values {
                self.is_end(&line);
            }
            if let Some(before) = before.replace(line) {
                print_line(self.out, &before)?;
            }
        }
    }
}

pub(super) fn print_line(out: &mut dyn Write, line: &[u8]) -> Result<(), Stop> {
    let written = out.write_all(line).and_then(|()| out.write_all(b"\n"));
    written.map_err(Stop::stdout)
}

/// Ctrl-C as something that can be waited for during a tail; otherwise it ends the process, as ever.
#[derive(Debug)]
pub(super) struct Interrupt {
    receiver: UnixStream,
    /// Whether Ctrl-C ends the process.
    ends: Arc<AtomicBool>,
}

impl Interrupt {
    /// # Errors
    /// What the system says.
    pub(super) fn new() -> io::Result<Self> {
        let (receiver, sender) = UnixStream::pair()?;
        receiver.set_nonblocking(true)?;
        let ends = Arc::new(AtomicBool::new(true));
        flag::register_conditional_default(SIGINT, Arc::clone(&ends))?;
        low_level::pipe::register(SIGINT, sender)?;
        Ok(Self { receiver, ends })
    }

    /// Says whether Ctrl-C is caught, or ends the process.
    pub(super) fn set_caught(&self, caught: bool) {
        self.ends.store(!caught, Ordering::Relaxed);
        signals::set_interrupt_caught(caught);
    }

    /// Forgets what was caught.
    fn clear(&self) {
        // The receiver does not block; a full buffer of interrupts is as good as one.
        let _ = (&self.receiver).read(&mut [0; 64]);
    }
}
