//! Generates docs/reference/flags.md from the `--help` of every command.

use std::fmt::Write;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::harness::BINARY;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/flags.md");
const REGENERATE: &str = "UPDATE=1 cargo test --test docs flags";

const INTRODUCTION: &str = "# Flags

This page is generated from `mini-broker COMMAND --help`, which also shows examples.
[Commands](commands.md) and [Configuration](configuration.md) have further rules.

## Common flags

Each command's section says which of these it takes.
";

/// A line with more indentation continues the description of the previous entry.
const ENTRY_INDENT_MAX: usize = 6;

/// A subcommand, argument, flag or fault action.
#[derive(PartialEq)]
struct Entry {
    name: String,
    description: String,
}

impl Entry {
    /// Appends a line of help. Only a paragraph or a possible value starts a new line.
    fn append(&mut self, line: &str, follows_blank_line: bool) {
        // Notes such as `[default: 1]` stay inline, as in the short help.
        let starts_paragraph = follows_blank_line && !line.starts_with('[');
        let is_value = line.starts_with("- ") && self.description.contains("Possible values:");
        let separator = if starts_paragraph || is_value {
            '\n'
        } else {
            ' '
        };
        self.description.push(separator);
        self.description.push_str(line);
    }

    fn row(&self) -> String {
        let description = if self.description.contains("`$MINI_BROKER_CONNECT`") {
            "The [broker's address](commands.md#what-all-commands-share)".to_owned()
        } else {
            let lines: Vec<_> = self.description.trim().lines().map(prose).collect();
            lines.join("<br>").replace('|', "\\|")
        };
        let name = self.name.replace('|', "\\|");
        format!("| `{name}` | {description} |")
    }
}

struct Help {
    about: String,
    usage: String,
    subcommands: Vec<Entry>,
    flags: Vec<Entry>,
    actions: Vec<Entry>,
}

impl Help {
    /// `words` are the program's name and its subcommands.
    fn of(words: &[&str]) -> Self {
        let output = Command::new(BINARY)
            .arg0(words[0])
            .args(&words[1..])
            .arg("--help")
            .env_clear()
            .output()
            .unwrap();
        assert!(output.status.success(), "{words:?}: {output:?}");
        Self::parse(&String::from_utf8(output.stdout).unwrap())
    }

    fn parse(text: &str) -> Self {
        let (about, rest) = text.split_once("\nUsage: ").unwrap();
        let (usage, sections) = rest.split_once("\n\n").unwrap();
        let mut subcommands = Vec::new();
        let mut flags: Vec<Entry> = Vec::new();
        let mut actions = Vec::new();
        let mut heading = "";
        let mut follows_blank_line = false;
        for line in sections.lines().take_while(|line| *line != "Examples:") {
            let content = line.trim();
            let indent = line.len() - line.trim_start().len();
            let entries = match heading {
                _ if heading.to_lowercase().ends_with("commands:") => &mut subcommands,
                "Actions:" => &mut actions,
                _ => &mut flags,
            };
            match indent {
                _ if content.is_empty() => {}
                0 => heading = content,
                1..=ENTRY_INDENT_MAX => {
                    let (name, description) = content.split_once("  ").unwrap_or((content, ""));
                    entries.push(Entry {
                        name: name.to_owned(),
                        description: description.to_owned(),
                    });
                }
                _ => entries
                    .last_mut()
                    .unwrap()
                    .append(content, follows_blank_line),
            }
            follows_blank_line = content.is_empty();
        }
        subcommands.retain(|entry| entry.name != "help");
        flags.retain(|entry| entry.name != "-h, --help" && !entry.description.is_empty());
        Self {
            about: about.to_owned(),
            usage: one_line(usage),
            subcommands,
            flags,
            actions,
        }
    }
}

/// Undoes line wrapping, which depends on the terminal.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Escapes what Markdown would interpret outside code spans.
fn prose(text: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in one_line(text).chars() {
        is_code ^= character == '`';
        if !is_code && matches!(character, '<' | '*' | '\\') {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// Appends a table, unless it would be empty.
fn write_table(page: &mut String, heading: &str, entries: &[Entry]) {
    if !entries.is_empty() {
        writeln!(page, "\n| {heading} | Meaning |\n|---|---|").unwrap();
    }
    for entry in entries {
        writeln!(page, "{}", entry.row()).unwrap();
    }
}

/// The flags that many commands share, each from the help of one of them.
fn common_flags() -> Vec<Entry> {
    let select = |words: &[&str], names: &[&str]| {
        let mut flags = Help::of(words).flags;
        flags.retain(|flag| flag.name.split(' ').any(|word| names.contains(&word)));
        flags
    };
    let clients = ["--json", "--connect", "--data-dir"];
    let stores = ["--allow-http", "--instance-role"];
    let mut flags = select(&["mini-broker", "acls", "list"], &clients);
    flags.extend(select(&["mini-broker", "verify"], &stores));
    flags
}

/// Appends the table of a command's own arguments, and the names of its `common` flags.
fn write_arguments(page: &mut String, flags: Vec<Entry>, common: &[Entry]) {
    let (shared, own): (Vec<_>, Vec<_>) = flags
        .into_iter()
        .partition(|flag| common.iter().any(|other| other.row() == flag.row()));
    write_table(page, "Argument", &own);
    let names: Vec<_> = shared
        .iter()
        .filter_map(|flag| flag.name.split(' ').find(|word| word.starts_with("--")))
        .collect();
    if !names.is_empty() {
        let names = names.join("`, `");
        writeln!(page, "\n[Common flags](#common-flags): `{names}`").unwrap();
    }
}

/// Appends the section of a command, and those of its subcommands.
fn write_command(page: &mut String, words: &[&str], common: &[Entry]) {
    let mut help = Help::of(words);
    let title = words.strip_prefix(&["mini-broker"]).unwrap_or(words);
    writeln!(page, "\n#{} {}", "#".repeat(title.len()), title.join(" ")).unwrap();
    for paragraph in help.about.split("\n\n") {
        writeln!(page, "\n{}", prose(paragraph)).unwrap();
    }
    writeln!(page, "\n    {}", help.usage).unwrap();
    if title == ["run"] {
        let serve = Help::of(&["mini-broker", "serve"]);
        help.flags.retain(|flag| !serve.flags.contains(flag));
        page.push_str("\nIts other flags are those of [`serve`](#serve).\n");
    }
    if matches!(title, ["acls", "deny" | "remove" | "check"]) {
        let allow = Help::of(&["mini-broker", "acls", "allow"]);
        help.flags.retain(|flag| !allow.flags.contains(flag));
        page.push_str("\nIt takes the arguments of [`acls allow`](#acls-allow).\n");
    }
    write_arguments(page, help.flags, common);
    // The help of `faults` repeats the actions of `faults add`.
    if help.subcommands.is_empty() {
        write_table(page, "Action", &help.actions);
    }
    for subcommand in &help.subcommands {
        let mut longer = words.to_vec();
        longer.push(&subcommand.name);
        write_command(page, &longer, common);
    }
}

#[test]
fn the_flag_reference_is_current() {
    let mut page = format!("<!-- Do not edit. Regenerate with: {REGENERATE} -->\n{INTRODUCTION}");
    let common = common_flags();
    write_table(&mut page, "Flag", &common);
    for subcommand in Help::of(&["mini-broker"]).subcommands {
        write_command(&mut page, &["mini-broker", &subcommand.name], &common);
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(PAGE, &page).unwrap();
    }
    let stored = std::fs::read_to_string(PAGE).unwrap();
    assert!(
        stored.lines().eq(page.lines()),
        "{PAGE} differs from --help; run `{REGENERATE}`"
    );
}
