//! JSON that keeps the order of members and the spelling of numbers. `serde_json` can do that only with features that change all JSON in the program.

use std::fmt::{self, Write as _};

use super::limits::{self, Error, refuse};
use crate::ordered::{CollectTree, SharedSort};

#[derive(Debug, Clone)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Number(String),
    String(String),
    Array(Vec<Json>),
    /// Sorted by name, each with its position in the text.
    Object(Vec<(String, usize, Json)>),
}

/// How JSON is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Given,
    Sorted,
}

impl Json {
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        Parser::parse(text, Dialect::Plain)
    }

    /// Parses a key or value that is to be stored. It skips a byte-order mark, and refuses a repeated name, which would lose a value.
    pub(super) fn parse_record(text: &str) -> Result<Self, Error> {
        Parser::parse(text.trim_start_matches('\u{feff}'), Dialect::Record)
    }

    /// The same value for a library.
    pub(super) fn to_value(&self) -> serde_json::Value {
        match self {
            Self::Null => serde_json::Value::Null,
            Self::Bool(value) => (*value).into(),
            Self::Number(text) => text.parse().unwrap_or_default(),
            Self::String(text) => text.as_str().into(),
            Self::Array(items) => items.iter().map(Self::to_value).collect(),
            Self::Object(members) => {
                let pairs = members
                    .iter()
                    .map(|(name, _, value)| (String::from(name), value.to_value()));
                serde_json::Value::Object(pairs.collect_tree())
            }
        }
    }

    /// As Avro's Java library parses: it skips comments and respells fractions.
    pub(super) fn parse_like_java(text: &str) -> Result<Self, Error> {
        Parser::parse(text, Dialect::Java)
    }

    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        let members = self.members();
        let index = members.binary_search_by_key(&name, |member| &member.0);
        Some(&members.get(index.ok()?)?.2)
    }

    /// The members of an object, sorted; none for other values.
    pub(super) fn members(&self) -> &[(String, usize, Self)] {
        match self {
            Self::Object(members) => members,
            _ => &[],
        }
    }

    pub(super) fn members_in(&self, order: Order) -> impl Iterator<Item = (&str, &Self)> {
        let mut members: Vec<_> = self.members().iter().collect();
        if order == Order::Given {
            members.order_by_key(|member| member.1);
        }
        members.into_iter().map(|(name, _, value)| (&**name, value))
    }

    /// The items of an array; none for other values.
    pub(super) fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) => items,
            _ => &[],
        }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn number<T: std::str::FromStr>(&self) -> Option<T> {
        match self {
            Self::Number(text) => text.parse().ok(),
            _ => None,
        }
    }

    /// A number within the range of the type, or one of the values that JSON can only hold as strings.
    pub(super) fn float<T: std::str::FromStr + Into<f64> + Copy>(&self) -> Option<T> {
        match self.as_str() {
            Some(word @ ("NaN" | "Infinity" | "-Infinity")) => word.parse().ok(),
            _ => self.number().filter(|it: &T| (*it).into().is_finite()),
        }
    }

    /// The value for a message, in constant time.
    pub(super) fn describe(&self) -> String {
        match self {
            Self::Array(_) => "an array".to_owned(),
            Self::Object(_) => "an object".to_owned(),
            Self::String(text) => limits::quoted(text),
            Self::Number(text) => text.chars().take(100).collect(),
            Self::Null | Self::Bool(_) => self.to_string(),
        }
    }

    pub(super) fn print(&self, order: Order) -> String {
        let mut out = String::new();
        self.write(order, &mut out);
        out
    }

    fn write(&self, order: Order, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Self::Number(text) => out.push_str(text),
            Self::String(text) => write_string(text.chars(), out),
            Self::Array(items) => {
                out.push('[');
                for item in items {
                    separate(out);
                    item.write(order, out);
                }
                out.push(']');
            }
            Self::Object(_) => {
                out.push('{');
                for (name, value) in self.members_in(order) {
                    write_name(name, out);
                    value.write(order, out);
                }
                out.push('}');
            }
        }
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.print(Order::Given))
    }
}

/// Writes a comma unless an array or object has just begun.
pub(super) fn separate(out: &mut String) {
    if !out.ends_with(['[', '{']) {
        out.push(',');
    }
}

/// Begins a member.
pub(super) fn write_name(name: &str, out: &mut String) {
    separate(out);
    write_string(name.chars(), out);
    out.push(':');
}

/// Escapes as Java does, since the guid depends on it.
pub(super) fn write_string(text: impl Iterator<Item = char>, out: &mut String) {
    out.push('"');
    for c in text {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => out.extend(c.escape_default()),
            '\x08' => out.push_str("\\b"),
            '\x0c' => out.push_str("\\f"),
            ..' ' => _ = write!(out, "\\u{:04X}", u32::from(c)),
            _ => out.push(c),
        }
    }
    out.push('"');
}

pub(super) fn write_float(value: impl Into<f64> + fmt::Debug + Copy, out: &mut String) {
    match value.into() {
        f64::INFINITY => out.push_str("\"Infinity\""),
        f64::NEG_INFINITY => out.push_str("\"-Infinity\""),
        wide if wide.is_nan() => out.push_str("\"NaN\""),
        _ => _ = write!(out, "{value:?}"),
    }
}

/// Escapes the control characters that JSON allows, because terminals obey them.
pub(super) fn escape_controls(json: String) -> String {
    if !json.contains(char::is_control) {
        return json;
    }
    json.chars().fold(String::new(), |mut out, c| {
        if c.is_control() {
            _ = write!(out, "\\u{:04X}", u32::from(c));
        } else {
            out.push(c);
        }
        out
    })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Dialect {
    Plain,
    Record,
    Java,
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    dialect: Dialect,
}

impl Parser<'_> {
    fn parse(text: &str, dialect: Dialect) -> Result<Json, Error> {
        let mut parser = Parser {
            text,
            rest: text,
            dialect,
        };
        let value = parser.value(0)?;
        parser.skip_space();
        if !parser.rest.is_empty() {
            return parser.expected("the end");
        }
        Ok(value)
    }

    fn expected<T>(&self, what: &str) -> Result<T, Error> {
        let at = self.text.len() - self.rest.len();
        let found = limits::quoted(self.rest);
        let advice = match self.dialect {
            Dialect::Record
                if self.rest.starts_with(char::is_alphabetic)
                    || self.rest.starts_with(['\'', '“']) =>
            {
                "; text needs plain double quotes"
            }
            _ => "",
        };
        refuse!("invalid JSON at byte {at}: expected {what}, found {found}{advice}")
    }

    fn skip_space(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\n', '\r']);
            let after_comment = match self.rest.split_at_checked(2) {
                Some(("//", rest)) => Some(rest.split_once('\n').unwrap_or_default()),
                Some(("/*", rest)) => rest.split_once("*/"),
                _ => None,
            };
            match after_comment {
                Some((_, rest)) if self.dialect == Dialect::Java => self.rest = rest,
                _ => return,
            }
        }
    }

    fn eat(&mut self, token: &str) -> bool {
        self.skip_space();
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    /// Whether another item follows the `count` items of an array or object.
    fn has_item(&mut self, count: usize, end: &str) -> Result<bool, Error> {
        if self.eat(end) {
            Ok(false)
        } else if count == 0 || self.eat(",") {
            Ok(true)
        } else {
            self.expected(&format!("a comma or {end}"))
        }
    }

    fn value(&mut self, depth: usize) -> Result<Json, Error> {
        if self.eat("[") {
            limits::check_nesting(depth + 1)?;
            let mut items = Vec::new();
            while self.has_item(items.len(), "]")? {
                items.push(self.value(depth + 1)?);
            }
            items.shrink_to_fit();
            Ok(Json::Array(items))
        } else if self.eat("{") {
            limits::check_nesting(depth + 1)?;
            self.object(depth + 1)
        } else if self.rest.starts_with('"') {
            self.string().map(Json::String)
        } else if self.eat("null") {
            Ok(Json::Null)
        } else if self.eat("true") {
            Ok(Json::Bool(true))
        } else if self.eat("false") {
            Ok(Json::Bool(false))
        } else {
            self.number().map(Json::Number)
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json, Error> {
        let mut members = Vec::new();
        while self.has_item(members.len(), "}")? {
            self.skip_space();
            let name = self.string()?;
            if !self.eat(":") {
                return self.expected("a colon");
            }
            members.push((name, members.len(), self.value(depth)?));
        }
        members.order_by(|a, b| a.0.cmp(&b.0));
        if self.dialect == Dialect::Record
            && let Some([(name, ..), ..]) = members
                .chunk_by(|a, b| a.0 == b.0)
                .find(|same| same.len() > 1)
        {
            refuse!("the field {} is given twice", limits::quoted(name));
        }
        // A repeated name has its first position and its last value.
        members.dedup_by(|later, first| {
            let is_repeated = later.0 == first.0;
            if is_repeated {
                std::mem::swap(&mut later.2, &mut first.2);
            }
            is_repeated
        });
        members.shrink_to_fit();
        Ok(Json::Object(members))
    }

    fn string(&mut self) -> Result<String, Error> {
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let Some(Ok(text)) = strings.next() else {
            return self.expected("a valid string");
        };
        self.rest = self.rest.split_at(strings.byte_offset()).1;
        Ok(text)
    }

    fn number(&mut self) -> Result<String, Error> {
        let is_part = |c: char| c.is_ascii_digit() || "+-.eE".contains(c);
        let length = self.rest.len() - self.rest.trim_start_matches(is_part).len();
        let (text, rest) = self.rest.split_at(length);
        let Ok(value) = serde_json::from_str::<f64>(text) else {
            return self.expected("a value");
        };
        self.rest = rest;
        if self.dialect != Dialect::Java || !text.contains(['.', 'e', 'E']) {
            return Ok(text.to_owned());
        }
        // `serde_json` may round the last digit differently.
        let value = text.parse().unwrap_or(value);
        if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
            return Ok(format!("{value:?}"));
        }
        let text = format!("{value:E}");
        Ok(text.replace('E', if text.contains('.') { "E" } else { ".0E" }))
    }
}
