//! Avro's schema resolution: whether a reader can read every record of a writer.

use std::collections::HashMap;
use std::fmt;

use super::super::comparison::Comparison;
use super::types::{Field, Kind, Type, TypeId, Types, split_name};

pub(in crate::schema) fn reads(
    reader: &Types,
    writer: &Types,
    comparison: &mut Comparison,
) -> bool {
    let mut resolution = Resolution {
        reader,
        writer,
        comparison,
        verdicts: HashMap::new(),
    };
    resolution.reads(reader.root, writer.root, &"the top-level type")
}

struct Resolution<'a> {
    reader: &'a Types,
    writer: &'a Types,
    comparison: &'a mut Comparison,
    /// A pair counts as readable while it is being compared, which ends recursion.
    verdicts: HashMap<(TypeId, TypeId), bool>,
}

/// Whether the types match, apart from their members. Neither is a union.
fn matches(reader: &Type, writer: &Type) -> bool {
    let has_name = || {
        split_name(&reader.name).1 == split_name(&writer.name).1
            || reader.aliases.contains(&writer.name)
    };
    match (&reader.kind, &writer.kind) {
        (Kind::Record(_), Kind::Record(_)) | (Kind::Enum { .. }, Kind::Enum { .. }) => has_name(),
        (Kind::Fixed(read), Kind::Fixed(written)) => read == written && has_name(),
        (Kind::Long, Kind::Int)
        | (Kind::Float, Kind::Int | Kind::Long)
        | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
        | (Kind::Bytes, Kind::String)
        | (Kind::String, Kind::Bytes) => true,
        (read, written) => std::mem::discriminant(read) == std::mem::discriminant(written),
    }
}

impl Resolution<'_> {
    fn reads(&mut self, reader: TypeId, writer: TypeId, place: &dyn fmt::Display) -> bool {
        let is_readable = self.comparison.enter() && self.compare(reader, writer, place);
        self.comparison.leave();
        is_readable
    }

    fn compare(&mut self, reader: TypeId, writer: TypeId, place: &dyn fmt::Display) -> bool {
        let written = self.writer.get(writer);
        if let Kind::Union(branches) = &written.kind {
            return branches
                .iter()
                .all(|branch| self.reads(reader, *branch, place));
        }
        let branches = match &self.reader.get(reader).kind {
            Kind::Union(branches) => branches.as_slice(),
            _ => &[reader],
        };
        let (known, mut has_match) = (self.comparison.problems.len(), false);
        for &branch in branches {
            if !self.comparison.spend(1) {
                return false;
            }
            let is_match = matches(self.reader.get(branch), written);
            if is_match && self.reads_members(branch, writer, place) {
                self.comparison.problems.truncate(known);
                return true;
            }
            has_match |= is_match;
        }
        if has_match && !self.comparison.problems.is_empty() {
            return false;
        }
        let (by, of) = self.comparison.sides();
        let (read, written) = (self.reader.describe(reader), self.writer.describe(writer));
        let rule = format_args!("{read} in {by} cannot read {written} in {of}");
        let remedies = [
            "keep the type, widen it (int, long, float, double), put it in a union, or list its old name in \"aliases\"",
            "keep the type, narrow it (double, float, long, int), or use only branches of the old union",
        ];
        self.comparison.refuse(place, rule, remedies)
    }

    fn reads_members(&mut self, reader: TypeId, writer: TypeId, place: &dyn fmt::Display) -> bool {
        let (read, written) = (self.reader.get(reader), self.writer.get(writer));
        if let Some(verdict) = self.verdicts.get(&(reader, writer)) {
            return *verdict;
        }
        self.verdicts.insert((reader, writer), true);
        let verdict = match (&read.kind, &written.kind) {
            (Kind::Array(read), Kind::Array(written)) | (Kind::Map(read), Kind::Map(written)) => {
                self.reads(*read, *written, place)
            }
            (Kind::Record(fields), _) => {
                let fails = |field: &&Field| !self.reads_field(read, field, written);
                fields.iter().filter(fails).count() == 0
            }
            (
                Kind::Enum {
                    has_default: false, ..
                },
                Kind::Enum { symbols, .. },
            ) => {
                let (by, name) = (self.comparison.sides().0, &read.name);
                let lacks = |symbol: &&String| !read.positions.contains_key(*symbol);
                self.comparison.spend(symbols.len())
                    && symbols.iter().find(lacks).is_none_or(|symbol| {
                        let rule = format_args!("the enum {name} in {by} has neither the symbol {symbol} nor a default");
                        let remedies = [
                            "keep the symbol, or give the enum a \"default\"",
                            "give the enum a \"default\" in one version, and add symbols in the next",
                        ];
                        self.comparison.refuse(place, rule, remedies)
                    })
            }
            _ => true,
        };
        self.verdicts.insert((reader, writer), verdict);
        verdict
    }

    fn reads_field(&mut self, record: &Type, field: &Field, writer: &Type) -> bool {
        let (Kind::Record(written), true) =
            (&writer.kind, self.comparison.spend(1 + field.aliases.len()))
        else {
            return false;
        };
        let place = format_args!("{}.{}", record.name, field.name);
        let (by, of) = self.comparison.sides();
        let names = field.aliases.iter().chain([&field.name]);
        // An alias that repeats the name counts again, as in Java.
        let found: Vec<_> = names
            .filter_map(|name| writer.positions.get(name))
            .collect();
        if found.len() > 1 {
            let rule = format_args!("its name and aliases in {by} match more than once in {of}");
            return self
                .comparison
                .refuse(place, rule, ["remove an alias", "keep one of them"]);
        }
        match found.first().and_then(|position| written.get(**position)) {
            Some(written) => self.reads(field.of, written.of, &place),
            None if field.default.is_some() => true,
            None => {
                let rule = format_args!("the field has no default in {by} and is missing in {of}");
                let remedies = [
                    "give it a \"default\" (being nullable is not enough), or list its old name in \"aliases\"",
                    "keep the field, or give it a \"default\" in one version and remove it in the next",
                ];
                self.comparison.refuse(place, rule, remedies)
            }
        }
    }
}
