//! Recognizes an `--exec` that reads its input with `while read`.
//!
//! `read` fails on a line without a newline. Such a loop would skip the value's last line and exit
//! with 0, which accepts a job that never ran. Any other command must get the value unchanged, so
//! a loop counts only if it reads the job's stdin.

#[cfg(test)]
mod tests;
mod tokens;

use std::collections::HashMap;
use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use tokens::{Token, tokens};

/// How much of a script file is searched.
const SCRIPT_BYTES_MAX: u64 = 1 << 20;

/// How many script files and `-c` arguments are searched. A script can name itself.
const SCRIPTS_MAX: usize = 16;

const SHELLS: [&[u8]; 9] = [
    b"sh", b"ash", b"bash", b"dash", b"ksh", b"ksh93", b"mksh", b"zsh", b"busybox",
];
/// Commands that run one of their arguments with the same stdin.
const WRAPPERS: [&[u8]; 12] = [
    b"command", b"env", b"exec", b"flock", b"ionice", b"nice", b"nohup", b"setsid", b"stdbuf",
    b"sudo", b"time", b"timeout",
];

/// Commands that run one of their arguments as a script, with the same stdin.
const EVALUATORS: [&[u8]; 5] = [b"eval", b"flock", b"runuser", b"ssh", b"su"];

const STDIN_PATHS: [&[u8]; 3] = [b"/dev/stdin", b"/dev/fd/0", b"/proc/self/fd/0"];

/// Whether the command, or a shell script that it runs, has a `while read` loop over its stdin.
pub(super) fn has_read_loop(command: &[u8]) -> bool {
    let mut search = Search {
        directory: PathBuf::new(),
        scripts_left: SCRIPTS_MAX,
        functions: Vec::new(),
        calls: HashMap::new(),
        stdin_variables: Vec::new(),
    };
    let has_loop = search.script(command, true);
    // A function without a visible call may be called through a variable.
    let may_get_stdin = |name: &Vec<u8>| search.calls.get(name) != Some(&false);
    has_loop || search.functions.iter().any(may_get_stdin)
}

/// A simple command, or a compound one after its closing word.
#[derive(Default)]
struct Command {
    words: Vec<Vec<u8>>,
    has_other_input: bool,
    /// Whether it contains a loop that reads its input.
    has_loop: bool,
    /// Whether it directly follows `while`.
    is_condition: bool,
    /// The name of the function whose body it is.
    function: Option<Vec<u8>>,
}

/// A compound command that has not ended yet.
struct Block {
    /// The command that it belongs to, which has words if this is a command substitution.
    outer: Command,
    is_subshell: bool,
    /// Whether an earlier command of the enclosing block has a loop.
    had_loop: bool,
}

struct Search {
    /// The directory after the `cd` commands so far.
    directory: PathBuf,
    scripts_left: usize,
    /// The functions that have a loop over their stdin.
    functions: Vec<Vec<u8>>,
    /// The name of each command, and whether any call of it keeps stdin.
    calls: HashMap<Vec<u8>, bool>,
    /// The variables that may be set to a name of stdin, as in `IN=${1:-/dev/stdin}`.
    stdin_variables: Vec<Vec<u8>>,
}

impl Search {
    /// Only the command itself `searches_path`: the tools that a script calls are often scripts
    /// too, and rarely get the job.
    fn script(&mut self, text: &[u8], searches_path: bool) -> bool {
        let (mut command, mut blocks) = (Command::default(), Vec::<Block>::new());
        let (mut has_loop, mut function) = (false, None);
        let mut tokens = tokens(text)
            .into_iter()
            .chain([Token::Separator])
            .peekable();
        while let Some(token) = tokens.next() {
            let keyword = match &token {
                Token::Word(word) if command.words.is_empty() => word.as_slice(),
                _ => b"",
            };
            let is_in_subshell = blocks.last().is_some_and(|block| block.is_subshell);
            match (&token, keyword) {
                // `name()` defines a function, whose body follows.
                (Token::Open, _) if tokens.next_if_eq(&Token::Close).is_some() => {
                    let name = std::mem::take(&mut command.words).pop();
                    function = name.filter(|name| !is_assignment(name)).or(function);
                }
                (Token::Open, _)
                | (_, b"while" | b"until" | b"for" | b"select" | b"if" | b"case" | b"{") => {
                    command.function = function.take();
                    blocks.push(Block {
                        outer: std::mem::take(&mut command),
                        is_subshell: token == Token::Open,
                        had_loop: std::mem::take(&mut has_loop),
                    });
                    command.is_condition = keyword == b"while";
                }
                (Token::Close, _) | (_, b"done" | b"fi" | b"esac" | b"}") => {
                    has_loop |= self.command(&std::mem::take(&mut command), searches_path);
                    // Any other `)` ends a pattern of `case`.
                    if let Some(block) = blocks.pop_if(|_| is_in_subshell || token != Token::Close)
                    {
                        command = block.outer;
                        command.has_loop |= std::mem::replace(&mut has_loop, block.had_loop);
                    }
                }
                (_, b"do" | b"then" | b"else" | b"elif" | b"!") => {}
                (_, b"function") => function = tokens.next().and_then(Token::into_word),
                (Token::Word(word), _) => {
                    self.note_assignment(word);
                    command.words.push(word.clone());
                }
                // `>(...)` reads what is written to it.
                (Token::Redirection, _) if tokens.next_if_eq(&Token::Open).is_some() => {
                    skip_parentheses(&mut tokens);
                }
                (Token::Input | Token::Redirection, _) => {
                    let target = tokens.next_if(|next| matches!(next, Token::Word(_)));
                    let is_stdin =
                        matches!(target, Some(Token::Word(name)) if self.may_be_stdin(&name));
                    command.has_other_input |= token == Token::Input && !is_stdin;
                }
                (Token::Separator | Token::Pipe, _) => {
                    let ended = std::mem::take(&mut command);
                    has_loop |= self.command(&ended, searches_path);
                    command.has_other_input = token == Token::Pipe && !copies_stdin(&ended);
                }
            }
        }
        has_loop
    }

    fn note_assignment(&mut self, word: &[u8]) {
        if is_assignment(word) && names_stdin(word) {
            let name = word.split(|byte| *byte == b'=').next();
            self.stdin_variables.extend(name.map(<[u8]>::to_vec));
        }
    }

    /// Whether a redirection from this word may keep stdin, also through a variable.
    fn may_be_stdin(&self, word: &[u8]) -> bool {
        let is_listed = |name| self.stdin_variables.iter().any(|it| it == name);
        variable_name(word).is_some_and(is_listed)
            || names_stdin(word)
            || names_stdin(expand(word).as_os_str().as_bytes())
    }

    /// Whether the command has a loop over the stdin of its block.
    fn command(&mut self, command: &Command, searches_path: bool) -> bool {
        let words = command.words.iter().map(Vec::as_slice);
        let words: Vec<_> = words.skip_while(|word| is_assignment(word)).collect();
        if let Some(name) = words.first() {
            *self.calls.entry(name.to_vec()).or_default() |= !command.has_other_input;
        }
        if command.has_other_input {
            return false;
        }
        if command.has_loop {
            self.functions.extend(command.function.clone());
            return command.function.is_none();
        }
        match words.as_slice() {
            [b"read", arguments @ ..] => command.is_condition && !has_other_descriptor(arguments),
            [b"cd", directory] => {
                self.directory.push(expand(directory));
                false
            }
            words => self.program(words, searches_path),
        }
    }

    fn program(&mut self, mut words: &[&[u8]], searches_path: bool) -> bool {
        let mut is_wrapped = false;
        while let [name, arguments @ ..] = words {
            let program = base_name(name);
            let mut scripts = arguments.iter().filter(|word| word.contains(&b' '));
            if EVALUATORS.contains(&program) && scripts.any(|text| self.nested(text, false)) {
                return true;
            }
            if SHELLS.contains(&program) || matches!(*name, b"." | b"source") {
                return self.shell(arguments, searches_path);
            }
            if self.file(name, searches_path, false) {
                return true;
            }
            is_wrapped |= WRAPPERS.contains(&program);
            // Any other program may still start a shell, as `docker exec -i app sh -c` does.
            let may_run = |word: &&[u8]| is_wrapped || SHELLS.contains(&base_name(word));
            let next = arguments.iter().position(may_run);
            words = next.and_then(|at| arguments.get(at..)).unwrap_or_default();
        }
        false
    }

    /// Searches what a shell with these arguments runs.
    fn shell(&mut self, arguments: &[&[u8]], searches_path: bool) -> bool {
        let mut is_inline = false;
        let mut arguments = arguments.iter();
        while let Some(&argument) = arguments.next() {
            match argument {
                [b'-', b'-', ..] | b"sh" => {}
                [b'-' | b'+', flags @ ..] => {
                    is_inline |= flags.contains(&b'c');
                    if flags.ends_with(b"o") {
                        arguments.next();
                    }
                }
                _ if is_inline => return self.nested(argument, searches_path),
                _ => return self.file(argument, searches_path, true),
            }
        }
        false
    }

    /// Searches the file of this name if it is a shell script, which is known if it `is_for_shell`.
    fn file(&mut self, name: &[u8], searches_path: bool, is_for_shell: bool) -> bool {
        let path = expand(name);
        let is_bare = !path.as_os_str().as_bytes().contains(&b'/');
        let local = (is_for_shell || !is_bare).then(|| self.directory.join(&path));
        let directories = env::var_os("PATH").filter(|_| is_bare && searches_path);
        let installed = directories.iter().flat_map(env::split_paths);
        let mut candidates = local.into_iter().chain(installed.map(|it| it.join(&path)));
        let text = candidates.find(|it| it.is_file());
        let text = text.and_then(|path| read_script(&path, is_for_shell));
        text.is_some_and(|text| self.nested(&text, false))
    }

    fn nested(&mut self, text: &[u8], searches_path: bool) -> bool {
        let Some(left) = self.scripts_left.checked_sub(1) else {
            return false;
        };
        self.scripts_left = left;
        let directory = self.directory.clone();
        let has_loop = self.script(text, searches_path);
        self.directory = directory;
        has_loop
    }
}

/// `None` for a binary, and for a script of another interpreter unless it `is_for_shell`.
fn read_script(path: &Path, is_for_shell: bool) -> Option<Vec<u8>> {
    let (file, mut text) = (File::open(path).ok()?, Vec::new());
    (&file).take(256).read_to_end(&mut text).ok()?;
    let first_line = text.split(|byte| *byte == b'\n').next()?;
    let names_shell = |line: &[u8]| {
        let mut words = line.split(u8::is_ascii_whitespace);
        words.any(|word| SHELLS.contains(&base_name(word)))
    };
    let is_script = is_for_shell || first_line.strip_prefix(b"#!").is_none_or(names_shell);
    if !is_script || text.contains(&0) {
        return None;
    }
    file.take(SCRIPT_BYTES_MAX).read_to_end(&mut text).ok()?;
    Some(text)
}

fn base_name(path: &[u8]) -> &[u8] {
    path.rsplit(|byte| *byte == b'/').next().unwrap_or(path)
}

/// Replaces `~`, `$NAME` or `${NAME}` as the first component of a path.
fn expand(word: &[u8]) -> PathBuf {
    let (first, rest) = word.split_at(memchr::memchr(b'/', word).unwrap_or(word.len()));
    let name = match first {
        b"~" => Some(b"HOME".as_slice()),
        _ => variable_name(first),
    };
    let value = name.and_then(|name| env::var_os(OsStr::from_bytes(name)));
    let mut path = value.unwrap_or_else(|| OsStr::from_bytes(first).to_owned());
    path.push(OsStr::from_bytes(rest));
    path.into()
}

/// The name in `$NAME` or `${NAME}`.
fn variable_name(word: &[u8]) -> Option<&[u8]> {
    match word {
        [b'$', b'{', name @ .., b'}'] | [b'$', name @ ..] => Some(name),
        _ => None,
    }
}

/// Consumes the tokens up to the `)` that matches a `(` before them.
fn skip_parentheses(tokens: &mut impl Iterator<Item = Token>) {
    let mut depth = 1_usize;
    while depth > 0 {
        match tokens.next() {
            Some(Token::Open) => depth += 1,
            Some(Token::Close) => depth -= 1,
            Some(_) => {}
            None => return,
        }
    }
}

fn is_assignment(word: &[u8]) -> bool {
    let is_name = |byte: &u8| byte.is_ascii_alphanumeric() || *byte == b'_';
    word.iter().find(|byte| !is_name(byte)) == Some(&b'=')
}

/// Whether a redirection from this word keeps stdin, as `<&0` and `< "${1:-/dev/stdin}"` do.
fn names_stdin(word: &[u8]) -> bool {
    let has_path = |path: &&[u8]| memchr::memmem::find(word, path).is_some();
    word == b"0" || STDIN_PATHS.iter().any(has_path)
}

/// Whether this is a `cat` that passes the job on.
fn copies_stdin(command: &Command) -> bool {
    let is_stdin = |word: &Vec<u8>| matches!(&word[..], b"-" | b"$@") || names_stdin(word);
    let is_copy =
        |(name, files): (&Vec<u8>, &[Vec<u8>])| name == b"cat" && files.iter().all(is_stdin);
    !command.has_other_input && command.words.split_first().is_some_and(is_copy)
}

/// Whether these arguments of `read` have `-u` with another descriptor than 0.
fn has_other_descriptor(arguments: &[&[u8]]) -> bool {
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        if let [b'-', flags @ ..] = argument
            && let Some(attached) = flags.splitn(2, |flag| *flag == b'u').nth(1)
        {
            let descriptor = Some(attached).filter(|it| !it.is_empty());
            return descriptor.or(arguments.next().copied()) != Some(b"0");
        }
    }
    false
}
