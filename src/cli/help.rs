//! Headings for the list of commands in `--help`, which clap cannot group.

/// Each heading, and the first of its commands in the order of their declaration.
const HEADINGS: [(&str, &str); 7] = [
    ("Broker commands", "serve"),
    ("Record commands", "produce"),
    ("Administration commands", "topics"),
    ("Diagnostic commands", "explain"),
    ("Security commands", "secure"),
    ("Data directory commands", "backup"),
    ("Other commands", "completions"),
];

/// Inserts the headings into the program's help. That of a subcommand stays as it is.
pub(super) fn with_headings(help: String) -> String {
    if !help.contains("\nCommands:\n  serve ") {
        return help;
    }
    let mut help = help.replacen("\n\nCommands:", "", 1);
    for (heading, first) in HEADINGS {
        let line = format!("\n  {first} ");
        help = help.replacen(&line, &format!("\n\n{heading}:{line}"), 1);
    }
    help
}
