//! Parses a filter, such as `payment.status = FAILED and amount > 100`.

use crate::api::quoted;

use super::cells::is_reserved;
use super::condition::{Condition, Operator, Subject};
use super::decoder::Part;
use super::filter::Filter;
use super::literal::{Kind, Literal};
use super::path::{DEPTH_MAX, value_length};

pub(super) const CONDITIONS_MAX: usize = 16;

/// Each comes before its prefixes.
const OPERATORS: [(&str, Operator); 13] = [
    ("==", Operator::Equal),
    ("=", Operator::Equal),
    ("!=", Operator::NotEqual),
    (">=", Operator::AtLeast),
    (">", Operator::Greater),
    ("<=", Operator::AtMost),
    ("<", Operator::Less),
    ("~", Operator::Contains),
    ("!~", Operator::NotContains),
    ("contains", Operator::Contains),
    ("not contains", Operator::NotContains),
    ("exists", Operator::Exists),
    ("missing", Operator::Missing),
];

const AND: [&str; 2] = ["and", "&&"];
const OR: [&str; 2] = ["or", "||"];

const QUOTE_ADVICE: &str = "; put a value that contains 'and' or 'or' in double quotes";

/// The characters of operators, which no name or value contains without quotes.
const RESERVED: [char; 7] = ['=', '!', '<', '>', '~', '(', ')'];

/// An age such as `-1h` counts back from `now_ms`.
pub(crate) fn parse(text: &str, now_ms: i64) -> Result<Filter, String> {
    let mut parser = Parser { rest: text.trim() };
    let (mut alternatives, mut conditions) = (Vec::new(), Vec::new());
    for _ in 0..CONDITIONS_MAX {
        let is_first = conditions.is_empty() && alternatives.is_empty();
        let advice = if is_first { "" } else { QUOTE_ADVICE };
        conditions.push(parser.condition(now_ms).map_err(|error| error + advice)?);
        if parser.take_any(AND) {
            continue;
        }
        alternatives.push(std::mem::take(&mut conditions));
        if parser.rest.is_empty() {
            return Ok(Filter { alternatives });
        }
        if !parser.take_any(OR) {
            return Err(parser.expected("'and' or 'or', or quotes around the value,"));
        }
    }
    Err(format!(
        "the filter exceeds the limit of {CONDITIONS_MAX} conditions"
    ))
}

/// The left side of a condition, if that is all of the text.
pub(super) fn parse_subject(text: &str) -> Option<Subject> {
    let mut parser = Parser { rest: text };
    parser.subject().ok().filter(|_| parser.rest.is_empty())
}

/// Splits quoted names, so that an export's heading such as `"to.zip code"` finds its field.
fn split_at_dots(names: &[String]) -> Vec<String> {
    let steps = names.iter().flat_map(|name| name.split('.'));
    let mut steps: Vec<_> = steps.map(str::to_owned).collect();
    if names.first().is_some_and(|name| name.starts_with("value."))
        && let Some(field) = steps.get_mut(1).filter(|field| is_reserved(field))
    {
        field.insert_str(0, "value.");
        steps.remove(0);
    }
    steps
}

/// Whether the text looks like a regular expression, a glob or a pattern of SQL's `LIKE`.
fn resembles_pattern(text: &str) -> bool {
    let stem = text.strip_suffix(['$', '%']);
    text.len() > 1
        && (text.contains(['|', '*'])
            || text.starts_with(['^', '%'])
            || stem.is_some_and(|stem| stem.ends_with(char::is_alphabetic)))
}

#[derive(Clone, Copy)]
struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn expected(self, what: &str) -> String {
        let place = match self.rest.trim_start() {
            "" => "its end".to_owned(),
            rest => format!("'{}'", quoted(rest.as_bytes())),
        };
        format!(
            "the filter needs {what} at {place}; an example is: payment.status = FAILED and amount > 100"
        )
    }

    /// Consumes a symbol or a whole keyword, if it comes next.
    fn take(&mut self, token: &str) -> bool {
        let Some((start, rest)) = self.rest.trim_start().split_at_checked(token.len()) else {
            return false;
        };
        let splits_word =
            token.ends_with(char::is_alphabetic) && rest.starts_with(|c: char| !c.is_whitespace());
        let is_next = start.eq_ignore_ascii_case(token) && !splits_word;
        if is_next {
            self.rest = rest;
        }
        is_next
    }

    fn take_any(&mut self, tokens: [&str; 2]) -> bool {
        tokens.iter().any(|token| self.take(token))
    }

    /// Consumes up to the next whitespace or character for which `ends` is true.
    fn word(&mut self, ends: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest.trim_start();
        let length = rest.find(|c: char| c.is_whitespace() || ends(c));
        let (word, rest) = rest.split_at(length.unwrap_or(rest.len()));
        self.rest = rest;
        word
    }

    /// Consumes a JSON string or text in single quotes, if one comes next.
    fn string(&mut self) -> Result<Option<String>, String> {
        self.rest = self.rest.trim_start();
        let parsed = if let Some(inner) = self.rest.strip_prefix('\'') {
            inner
                .split_once('\'')
                .map(|(text, rest)| (text.to_owned(), rest))
        } else if self.rest.starts_with('"') {
            value_length(self.rest.as_bytes()).and_then(|length| {
                let (json, rest) = self.rest.split_at_checked(length)?;
                Some((serde_json::from_str(json).ok()?, rest))
            })
        } else {
            return Ok(None);
        };
        let (text, rest) =
            parsed.ok_or_else(|| self.expected("a closing quote and valid escapes"))?;
        self.rest = rest;
        Ok(Some(text))
    }

    fn name(&mut self) -> Result<String, String> {
        if let Some(name) = self.string()? {
            return Ok(name);
        }
        match self.word(|c| RESERVED.contains(&c) || ".[]".contains(c)) {
            "" => Err(self.expected("the name of a field")),
            name => Ok(name.to_owned()),
        }
    }

    fn subject(&mut self) -> Result<Subject, String> {
        let (root, mut path) = (self.name()?, Vec::new());
        loop {
            if self.take(".") {
                path.push(self.name()?);
            } else if self.take("[]") || self.take("[*]") {
                // An array stands for its elements anyway.
            } else if self.take("[") {
                path.push(self.name()?);
                if !self.take("]") {
                    return Err(self.expected("']'"));
                }
            } else {
                break;
            }
        }
        let part = match &*root {
            "header" | "headers" if path.is_empty() => {
                return Err(self.expected("a header's name, as in header.trace-id,"));
            }
            "header" | "headers" => return Ok(Subject::Header(path.join("."))),
            "key" => Part::Key,
            "value" | "$" => Part::Value,
            _ => {
                path.insert(0, root);
                Part::Value
            }
        };
        let path = split_at_dots(&path);
        if path.len() > DEPTH_MAX {
            return Err(format!(
                "a field of the filter exceeds the limit of {DEPTH_MAX} levels"
            ));
        }
        Ok(Subject::Field(part, path))
    }

    /// A value without quotes may have several words, as in `city = New York`. Also returns
    /// whether it has quotes.
    fn literal(&mut self) -> Result<(String, bool), String> {
        if let Some(text) = self.string()? {
            return Ok((text, true));
        }
        if self.rest.is_empty() || self.rest.starts_with(RESERVED) {
            return Err(self.expected("a value"));
        }
        let start = self.rest;
        self.word(|_| false);
        loop {
            let mut ahead = *self;
            if ahead.take_any(AND) || ahead.take_any(OR) {
                break;
            }
            let word = ahead.word(|_| false);
            if word.is_empty() || word.contains(RESERVED) {
                break;
            }
            *self = ahead;
        }
        let text = start.strip_suffix(self.rest).unwrap_or(start);
        Ok((text.to_owned(), false))
    }

    fn condition(&mut self, now_ms: i64) -> Result<Condition, String> {
        let start = self.rest;
        let subject = self.subject()?;
        let written = start.strip_suffix(self.rest).unwrap_or(start).trim();
        let name = written.replace(['"', '\''], "");
        let Some(&(token, operator)) = OPERATORS.iter().find(|(token, _)| self.take(token)) else {
            let mut error =
                self.expected("=, !=, <, <=, >, >=, contains, not contains, exists or missing");
            if self.rest.contains(RESERVED) {
                error.push_str("; put a name with spaces or brackets in double quotes");
            }
            return Err(error);
        };
        let (text, is_quoted) = if operator.tests_presence() {
            (String::new(), true)
        } else {
            self.literal()?
        };
        // In other languages, `~` takes a regular expression in quotes.
        let is_pattern = (!is_quoted || token.ends_with('~')) && resembles_pattern(&text);
        let kind = match operator {
            _ if is_pattern && !operator.is_ordering() => Kind::Pattern,
            Operator::Equal | Operator::NotEqual if !is_quoted => Kind::of(&text),
            _ if operator.is_ordering() => Kind::of_bound(&text, now_ms),
            _ => Kind::Verbatim,
        };
        let literal = Literal::new(text, kind, is_quoted);
        Ok(Condition::new(name, subject, operator, literal))
    }
}
