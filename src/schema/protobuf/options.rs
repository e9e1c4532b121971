//! Prints options, and splits `.proto` text into tokens.

use std::fmt::Write as _;
use std::iter::Peekable;

use prost_reflect::prost_types::UninterpretedOption;

use super::super::json::Order;
use super::super::limits::{self, Error, SCHEMA_BYTES_MAX, refuse};

/// Levels in the name or the value of an option. `prost-reflect` recurses through both without a limit.
const OPTION_NESTING_MAX: usize = 16;

/// Words, strings and signs, without comments.
pub(super) fn tokens(mut rest: &str) -> impl Iterator<Item = &str> {
    let is_word = |c: char| c.is_ascii_alphanumeric() || "_.+-".contains(c);
    std::iter::from_fn(move || {
        loop {
            rest = rest.trim_start();
            let end = match rest.as_bytes() {
                [b'/', b'/', ..] | [b'#', ..] => "\n",
                [b'/', b'*', ..] => "*/",
                _ => break,
            };
            let skipped = if end == "\n" { 1 } else { 2 };
            rest = rest.get(skipped..)?.split_once(end)?.1;
        }
        let first = rest.chars().next()?;
        let length = if first == '"' || first == '\'' {
            let mut is_escaped = true;
            let mut ends = rest.char_indices().filter(|(_, c)| {
                let was_escaped = is_escaped;
                is_escaped = !was_escaped && *c == '\\';
                !was_escaped && *c == first
            });
            ends.next().map_or(rest.len(), |(at, _)| at + 1)
        } else {
            (rest.len() - rest.trim_start_matches(is_word).len()).max(first.len_utf8())
        };
        let token;
        (token, rest) = rest.split_at(length);
        Some(token)
    })
}

/// A string literal.
pub(super) fn literal(bytes: &[u8]) -> String {
    let mut out = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c.is_control() || c == '"' || c == '\\' {
                _ = write!(out, "{}", c.to_string().as_bytes().escape_ascii());
            } else {
                out.push(c);
            }
        }
        _ = write!(out, "{}", chunk.invalid().escape_ascii());
    }
    out + "\""
}

pub(super) fn indent(text: &str) -> Result<String, Error> {
    limits::check(text.len(), SCHEMA_BYTES_MAX, "bytes in the schema")?;
    Ok(text.lines().flat_map(|line| ["  ", line, "\n"]).collect())
}

/// Items between brackets, each on its own line.
pub(super) fn list(open: char, items: &[String], close: char) -> Result<String, Error> {
    Ok(format!("{open}\n{}{close}", indent(&items.join(",\n"))?))
}

pub(super) fn is_map_entry(option: &UninterpretedOption) -> bool {
    matches!(option.name.as_slice(), [part] if part.name_part == "map_entry" && !part.is_extension)
}

/// Each option as `name = value`. `map_entry` is left out: compilers refuse it.
pub(super) fn assignments(
    options: Option<&Vec<UninterpretedOption>>,
    order: Order,
) -> Result<Vec<String>, Error> {
    let options = options.into_iter().flatten();
    let mut pairs = Vec::new();
    for option in options.filter(|option| !is_map_entry(option)) {
        limits::check(
            option.name.len(),
            OPTION_NESTING_MAX,
            "parts in an option's name",
        )?;
        let parts = option.name.iter().map(|part| match &part.name_part {
            name if part.is_extension => format!("({name})"),
            name => name.clone(),
        });
        pairs.push((parts.collect::<Vec<_>>().join("."), value(option)?));
    }
    if order == Order::Sorted {
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
    }
    Ok(pairs
        .iter()
        .map(|(name, value)| format!("{name} = {value}"))
        .collect())
}

fn value(option: &UninterpretedOption) -> Result<String, Error> {
    if let Some(fields) = &option.aggregate_value {
        let text = format!("{{{fields} }}");
        let mut tokens = tokens(&text).peekable();
        let value = aggregate(&mut tokens, 0)?;
        if tokens.next().is_some() {
            refuse!(
                "the brackets of the option {} do not match",
                limits::quoted(fields)
            );
        }
        return Ok(value);
    }
    let text = option.identifier_value.clone();
    let text = text.or(option.string_value.as_deref().map(literal));
    let text = text.or(option.positive_int_value.map(|number| number.to_string()));
    let text = text.or(option.negative_int_value.map(|number| number.to_string()));
    Ok(text.unwrap_or_else(|| format!("{:?}", option.double_value())))
}

/// Lays out a value in Protobuf's text format. The compiler checks it later.
fn aggregate<'a>(
    tokens: &mut Peekable<impl Iterator<Item = &'a str>>,
    depth: usize,
) -> Result<String, Error> {
    limits::check(depth, OPTION_NESTING_MAX, "levels in an option")?;
    let (mut items, first) = (Vec::new(), tokens.next().unwrap_or_default());
    let end = match first {
        "{" => "}",
        "<" => ">",
        "[" => "]",
        "-" => return Ok(format!("-{}", tokens.next().unwrap_or_default())),
        _ => {
            let more = std::iter::from_fn(|| tokens.next_if(|token| token.starts_with('"')));
            return Ok([first]
                .into_iter()
                .chain(more)
                .collect::<Vec<_>>()
                .join(" "));
        }
    };
    while tokens.next_if_eq(&end).is_none() && tokens.peek().is_some() {
        let name = match tokens.next_if(|_| first != "[") {
            Some("[") => format!(
                "[{}]: ",
                tokens.take_while(|token| *token != "]").collect::<String>()
            ),
            Some(name) => format!("{name}: "),
            None => String::new(),
        };
        tokens.next_if_eq(&":");
        items.push(name + &aggregate(tokens, depth + 1)?);
        tokens.next_if(|token| matches!(*token, "," | ";"));
    }
    if first == "[" {
        list('[', &items, ']')
    } else {
        list('{', &items, '}')
    }
}
