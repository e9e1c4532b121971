//! `mini-broker shell`: the lines of nc, with history, and replies that are read to their end.

#![forbid(unsafe_code)]

use std::collections::VecDeque;
use std::ffi::OsString;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::PathBuf;
use std::process::ExitCode;

use rustyline::DefaultEditor;
use rustyline::error::ReadlineError;

use crate::api::{counted, escape};
use crate::client::Endpoint;
use crate::client::wire::Connection;
use crate::protocol::http::{First, first_line};
use crate::protocol::line::table::{self, VerbSpec};

use super::client::{Payload, Rest, connect, has_password, held_back, is_idle, rest_of, verb};
use super::failure::{Failure, Stop, with_cli_advice};
use super::online::Connect;
use super::spoken::{Argument, Spoken, Stdin, Takes};
use super::start_words;
use super::tail::{Interrupt, Stream, println_quietly};

/// Bytes of a FETCH that a terminal gets in a line.
const FETCH_LINE_BYTES: usize = 64;

/// Send commands to a broker: from the arguments, from stdin, or typed at a prompt.
///
/// Exits with 1 if a reply is ERR.
#[derive(Debug, clap::Args)]
#[command(after_long_help = EXAMPLES)]
pub struct Args {
    /// Commands to send, in order; without any, the shell shows a prompt, or reads stdin if that is not a terminal
    #[arg(value_name = "COMMAND")]
    commands: Vec<OsString>,

    #[command(flatten)]
    connect: Connect,
}

const EXAMPLES: &str = "\
Examples:
  mini-broker shell                                    a prompt; HELP lists the verbs
  mini-broker shell 'CREATE orders' 'PUT orders hello' 'READ orders 0'
  mini-broker shell 'PRODUCE orders -1 5' hello        the next argument is the payload
  mini-broker shell 'TAIL orders -10'                  until Ctrl-C (at the prompt, or Enter)
  mini-broker shell 'CONSUME billing orders'           the same; typed ACK and PING lines are sent
  printf 'PUT orders %s\\n' one two | mini-broker shell";

/// Talks until the commands, stdin or the patience of the person end.
///
/// # Errors
/// The broker cannot be reached, or the connection is lost.
pub fn run(args: &Args) -> Result<ExitCode, Failure> {
    start_words();
    check_quotes(&args.commands)?;
    let endpoint = args.connect.endpoint()?;
    let client = connect(&endpoint)?;
    let mut source = Source::of(args)?;
    // Behind the editor, which takes Ctrl-C for itself when it is made.
    let interrupt =
        Interrupt::new().map_err(|e| Failure::Failed(format!("cannot catch Ctrl-C: {e}")))?;
    let mut shell = Shell {
        client,
        interrupt,
        out: BufWriter::new(super::stdio::stdout()),
        is_terminal: io::stdout().is_terminal(),
        had_error: false,
        next: None,
    };
    let is_interactive = matches!(source, Source::Editor(..));
    let done = if is_interactive {
        shell.interact(&mut source, &endpoint)
    } else {
        shell.lines(&mut source)
    };
    match done {
        Err(Stop::Failed(failure)) => Err(failure),
        Ok(()) if shell.had_error && !is_interactive => Ok(ExitCode::FAILURE),
        // Quiet: whoever read the output has gone, and there is nobody to talk to any more.
        Ok(()) | Err(Stop::Quiet) => Ok(ExitCode::SUCCESS),
    }
}

/// Refuses `shell READ orders 0`, whose words would be sent as three commands.
fn check_quotes(commands: &[OsString]) -> Result<(), Failure> {
    let [first, second, ..] = commands else {
        return Ok(());
    };
    let needs_words = |verb: &VerbSpec| verb.usage.contains(" <");
    if table::find(first.as_bytes()).is_ok_and(needs_words) && verb(second.as_bytes()).is_none() {
        return Err(Failure::Usage(
            "each argument is a whole command: quote it, as in `mini-broker shell 'READ orders 0'`"
                .to_owned(),
        ));
    }
    Ok(())
}

/// Where lines come from.
#[derive(Debug)]
enum Source {
    Arguments(VecDeque<Argument>, Stdin, Inside),
    Stdin(Stdin),
    Editor(Box<DefaultEditor>, Stdin),
}

impl Source {
    /// Where the arguments say.
    fn of(args: &Args) -> Result<Self, Failure> {
        if !args.commands.is_empty() {
            let lines = args.commands.iter().flat_map(|command| {
                let bytes = command.clone().into_vec();
                let lines = bytes.split(|byte| *byte == b'\n');
                let argument = |line: &[u8]| Argument {
                    line: line.to_vec(),
                    is_last: false,
                };
                let mut lines: Vec<Argument> = lines.map(argument).collect();
                if let Some(last) = lines.last_mut() {
                    last.is_last = true;
                }
                lines
            });
            return Ok(Self::Arguments(
                lines.collect(),
                Stdin::default(),
                Inside(false),
            ));
        }
        if !io::stdin().is_terminal() {
            return Ok(Self::Stdin(Stdin::default()));
        }
        let editor = DefaultEditor::new()
            .map_err(|e| Failure::Failed(format!("cannot use the terminal: {e}")))?;
        Ok(Self::Editor(Box::new(editor), Stdin::default()))
    }

    /// The next line; `None` at the end.
    fn next(&mut self, prompt: &str) -> Result<Option<Vec<u8>>, Stop> {
        match self {
            Self::Arguments(lines, _, inside) => {
                let next = lines.pop_front();
                *inside = Inside(next.as_ref().is_some_and(|argument| !argument.is_last));
                Ok(next.map(|argument| argument.line))
            }
            Self::Stdin(stdin) => stdin.line(),
            // What was typed ahead, while a stream ran.
            Self::Editor(_, stdin) if stdin.has_line() => stdin.line(),
            Self::Editor(editor, _) => loop {
                match editor.readline(prompt) {
                    Ok(line) => {
                        if !line.lines().any(has_password) {
                            // A history that cannot be kept is no reason to stop.
                            let _ = editor.add_history_entry(line.as_str());
                        }
                        return Ok(Some(line.into_bytes()));
                    }
                    Err(ReadlineError::Interrupted | ReadlineError::Signal(_)) => {}
                    Err(ReadlineError::Eof) => return Ok(None),
                    Err(error) => {
                        return Err(
                            Failure::Failed(format!("cannot read the terminal: {error}")).into(),
                        );
                    }
                }
            },
        }
    }

    /// After a QUIT: commands that follow it can no longer be sent.
    fn check_end(&self) -> Result<(), Stop> {
        let Self::Arguments(lines, ..) = self else {
            return Ok(());
        };
        let lines = lines.iter().map(|argument| &argument.line);
        let mut left = lines.filter(|line| !is_idle(line));
        let Some(first) = left.next() else {
            return Ok(());
        };
        let mut shown = Vec::new();
        escape(first, &mut shown);
        let more = match left.count() {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        Err(Failure::Failed(format!(
            "QUIT ended the connection, and what follows it was not sent: {}{more}; put QUIT last",
            String::from_utf8_lossy(&shown)
        ))
        .into())
    }

    /// Who speaks while a stream runs, beside Ctrl-C. A TAIL that stands in the arguments is ended by no stdin: it may have none.
    fn spoken(&mut self, takes: Takes) -> Spoken<'_> {
        let (arguments, stdin) = match self {
            Self::Arguments(lines, stdin, _) => (
                Some(lines),
                Some(stdin).filter(|_| takes == Takes::Requests),
            ),
            Self::Stdin(stdin) => (None, Some(stdin)),
            Self::Editor(_, stdin) => {
                stdin.reopen();
                (None, Some(stdin))
            }
        };
        Spoken {
            arguments,
            stdin,
            is_typed: io::stdin().is_terminal(),
            takes,
            begun: None,
        }
    }

    /// Whether the next line stands in the same argument as the one before.
    fn is_in_argument(&self) -> bool {
        matches!(self, Self::Arguments(_, _, Inside(true)))
    }
}

/// Whether an argument was begun and not ended.
#[derive(Debug, Clone, Copy)]
struct Inside(bool);

/// A conversation.
struct Shell<W: Write> {
    client: Connection,
    interrupt: Interrupt,
    out: W,
    /// Whether a person looks at the output.
    is_terminal: bool,
    had_error: bool,
    /// A line that ended a TAIL and is to be carried out now.
    next: Option<Vec<u8>>,
}

/// What comes after a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Next {
    Line,
    End,
}

impl<W: Write> Shell<W> {
    fn interact(&mut self, source: &mut Source, endpoint: &Endpoint) -> Result<(), Stop> {
        let history = history_file();
        if let (Source::Editor(editor, _), Some(path)) = (&mut *source, &history) {
            // A missing history is an empty one.
            let _ = editor.load_history(path);
        }
        println_quietly(&format!(
            "{endpoint}: HELP lists the verbs, HELP <verb> says more, Ctrl-D ends"
        ));
        let done = self.lines(source);
        if let (Source::Editor(editor, _), Some(path)) = (&mut *source, &history) {
            let kept = path.parent().map_or(Ok(()), std::fs::create_dir_all);
            if let Err(error) = kept
                .map_err(ReadlineError::from)
                .and_then(|()| editor.save_history(path))
            {
                println_quietly(&format!(
                    "the history was not saved to {}: {error}",
                    path.display()
                ));
            }
        }
        done
    }

    fn lines(&mut self, source: &mut Source) -> Result<(), Stop> {
        while let Some(line) = self.next(source, "mini-broker> ")? {
            if self.line(&line, source)? == Next::End {
                return source.check_end();
            }
        }
        Ok(())
    }

    /// The next line. While the editor has the terminal, an interrupt is its business: ending the process would leave the terminal
    /// without echo.
    fn next(&mut self, source: &mut Source, prompt: &str) -> Result<Option<Vec<u8>>, Stop> {
        if let Some(line) = self.next.take() {
            return Ok(Some(line));
        }
        self.interrupt
            .set_caught(matches!(source, Source::Editor(..)));
        let line = source.next(prompt);
        self.interrupt.set_caught(false);
        line
    }

    /// Sends a line, with its payload where it has one, and prints the reply.
    fn line(&mut self, line: &[u8], source: &mut Source) -> Result<Next, Stop> {
        if is_idle(line) {
            return Ok(Next::Line);
        }
        let mut request = [line, b"\n"].concat();
        if let Some(payload) = Payload::of(line) {
            match self.payload(payload, source)? {
                Ok(payload) => request.extend_from_slice(&payload),
                Err(words) => return self.wrong_payload(words, source),
            }
        }
        if first_line(&request) == First::Http {
            // In front of a connection it would be the beginning of an HTTP request, whose rest never comes.
            request.insert(0, b'\n');
        }
        self.client.expect(held_back(line));
        self.client.send(&request)?;
        let reply = self.client.line()?.to_vec();
        // What is neither is no reply of this protocol: the connection ends with it.
        self.had_error |= !reply.starts_with(b"OK");
        match std::str::from_utf8(&reply) {
            Ok(text) => self.print(with_cli_advice(&text).as_bytes())?,
            Err(_) => self.print(&reply)?,
        }
        self.rest(rest_of(line, &reply), line, source)
    }

    fn rest(&mut self, rest: Rest, line: &[u8], source: &mut Source) -> Result<Next, Stop> {
        match rest {
            Rest::Lines(lines) => {
                for _ in 0..lines {
                    let line = self.client.line()?.to_vec();
                    self.print(&line)?;
                }
            }
            Rest::Bytes(bytes) => self.bytes(bytes, verb(line) == Some("FETCH"))?,
            Rest::Stream { are_values } => {
                self.out.flush().map_err(Stop::stdout)?;
                let Self {
                    client,
                    interrupt,
                    out,
                    ..
                } = self;
                let takes = match verb(line) {
                    Some("CONSUME") => Takes::Requests,
                    Some(_) | None => Takes::Nothing,
                };
                let stream = Stream::new(client, are_values, out);
                let ended = stream.follow(source.spoken(takes), interrupt)?;
                self.had_error |= ended.was_error;
                self.next = ended.next;
                self.out.flush().map_err(Stop::stdout)?;
                return Ok(if ended.is_quit { Next::End } else { Next::Line });
            }
        }
        self.out.flush().map_err(Stop::stdout)?;
        Ok(if verb(line) == Some("QUIT") {
            Next::End
        } else {
            Next::Line
        })
    }

    /// The payload that a line announces, from the lines that follow, and in an argument to its end.
    fn payload(
        &mut self,
        mut payload: Payload,
        source: &mut Source,
    ) -> Result<Result<Vec<u8>, String>, Stop> {
        loop {
            let missing = payload.missing();
            if missing.is_none() && !source.is_in_argument() {
                break;
            }
            let left = missing.unwrap_or(0);
            let prompt = format!("payload, {}; Ctrl-D cancels> ", counted(left, "byte"));
            let Some(line) = self.next(source, &prompt)? else {
                break;
            };
            payload.push(&line);
        }
        Ok(payload.finish())
    }

    /// Where the payload is not as long as its request says, nobody can tell where the next request of a file begins.
    fn wrong_payload(&mut self, words: String, source: &Source) -> Result<Next, Stop> {
        if matches!(source, Source::Stdin(_)) {
            let more = "; nor was anything after it, which may belong to the payload";
            return Err(Failure::Failed(words + more).into());
        }
        self.had_error = true;
        println_quietly(&words);
        Ok(Next::Line)
    }

    fn print(&mut self, line: &[u8]) -> Result<(), Stop> {
        self.out
            .write_all(line)
            .and_then(|()| self.out.write_all(b"\n"))
            .map_err(Stop::stdout)
    }

    /// Prints counted bytes: as they stand, but stored records on a terminal with escapes.
    fn bytes(&mut self, bytes: u64, are_records: bool) -> Result<(), Stop> {
        let Self { client, out, .. } = self;
        if !(are_records && self.is_terminal) {
            return client.pass(bytes, &mut |part| out.write_all(part).map_err(Stop::stdout));
        }
        let mut text = Vec::new();
        client.pass(bytes, &mut |part| {
            text.clear();
            for line in part.chunks(FETCH_LINE_BYTES) {
                escape(line, &mut text);
                text.push(b'\n');
            }
            out.write_all(&text).map_err(Stop::stdout)
        })
    }
}

/// Where the history is kept; `None` for in memory only.
fn history_file() -> Option<PathBuf> {
    let state = PathBuf::from(std::env::var_os("XDG_STATE_HOME")?);
    state
        .is_absolute()
        .then(|| state.join("mini-broker").join("history"))
}
