//! Whether a Protobuf reader can read the records of a writer. Messages are matched by name, and fields by number.

use std::collections::BTreeSet;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::super::comparison::Comparison;
use super::adapt::is_proto3;
use super::compile::File;
use crate::ordered::CollectTree;

pub(in crate::schema) fn reads(reader: &File, writer: &File, comparison: &mut Comparison) -> bool {
    let (reader, writer) = (&reader.root, &writer.root);
    let (by, of) = comparison.sides();
    if reader.package_name() != writer.package_name() {
        let (read, written) = (reader.package_name(), writer.package_name());
        let rule = format_args!("it is {read:?} in {by} and {written:?} in {of}");
        return comparison.refuse("package", rule, ["keep the package"; 2]);
    }
    let pool = reader.parent_pool();
    for written in writer
        .parent_pool()
        .all_messages()
        .filter(|message| !message.is_map_entry())
    {
        let file = written.parent_file();
        let read = pool.get_message_by_name(written.full_name());
        // Records name a message by its position in the schema's own file.
        match read.filter(|read| file != *writer || read.parent_file() == *reader) {
            Some(read) => compare_messages(&read, &written, comparison),
            None if pool.get_file_by_name(file.name()).is_some() => {
                let rule = format_args!("the message is in {of} but not in {by}");
                comparison.refuse(
                    written.full_name(),
                    rule,
                    ["keep the message", "use the level BACKWARD to add messages"],
                );
            }
            None => {}
        }
    }
    comparison.problems.is_empty()
}

fn oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    field
        .containing_oneof()
        .filter(|oneof| !oneof.is_synthetic())
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

fn compare_messages(
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
    comparison: &mut Comparison,
) {
    let (by, of) = comparison.sides();

    let read_oneofs: BTreeSet<_> = reader
        .oneofs()
        .map(|oneof| oneof.name().to_owned())
        .collect_tree();
    for written in writer.fields() {
        let (read, place) = (reader.get_field(written.number()), written.full_name());
        let name = |field| oneof(field).map(|oneof| oneof.name().to_owned());
        match (read.as_ref(), name(&written)) {
            (Some(read), choice) if name(read) == choice => {
                compare_fields(read, &written, comparison);
            }
            (_, Some(choice)) if read_oneofs.contains(&choice) => {
                let rule =
                    format_args!("the field is in the oneof {choice} in {of} but not in {by}");
                comparison.refuse(
                    place,
                    rule,
                    ["keep it in the oneof", "add it outside the oneof"],
                );
            }
            (None, _) if is_required(&written) => {
                let rule = format_args!("the field is required in {of} and missing in {by}");
                comparison.refuse(place, rule, ["keep the field", "make it optional"]);
            }
            _ => {}
        }
    }
    compare_readers_rules(reader, writer, comparison);
}

/// The reader's required fields and oneofs must hold for every record of the writer.
fn compare_readers_rules(
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
    comparison: &mut Comparison,
) {
    let (by, of) = comparison.sides();
    let plain = |field: &FieldDescriptor| {
        writer
            .get_field(field.number())
            .is_some_and(|written| oneof(&written).is_none())
    };
    for read in reader
        .fields()
        .filter(|read| is_required(read) && !plain(read))
    {
        let rule = format_args!("the field is required in {by} and may be missing in {of}");
        comparison.refuse(
            read.full_name(),
            rule,
            ["make it optional", "keep the field"],
        );
    }
    for choice in reader.oneofs().filter(|oneof| !oneof.is_synthetic()) {
        let shared = choice
            .fields()
            .filter(|field| writer.get_field(field.number()).is_some());
        if let Some(moved) = choice.fields().find(plain)
            && shared.count() > 1
        {
            let (moved, choice) = (moved.full_name(), choice.name());
            let rule = format_args!(
                "in {by} the field shares the oneof {choice} with a field that {of} can set together with it"
            );
            comparison.refuse(
                moved,
                rule,
                [
                    "move only a single field, and only into a new oneof",
                    "keep it in the oneof",
                ],
            );
        }
    }
}

/// Types with the same class can read each other.
fn class(kind: &Kind) -> String {
    let class = match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            "int32, int64, uint32, uint64, bool or an enum"
        }
        Kind::Sint32 | Kind::Sint64 => "sint32 or sint64",
        Kind::Fixed32 | Kind::Sfixed32 => "fixed32 or sfixed32",
        Kind::Fixed64 | Kind::Sfixed64 => "fixed64 or sfixed64",
        Kind::String | Kind::Bytes => "string or bytes",
        Kind::Float => "float",
        Kind::Double => "double",
        Kind::Message(entry) if entry.is_map_entry() => {
            let [key, value] = [entry.map_entry_key_field(), entry.map_entry_value_field()]
                .map(|field| field.kind());
            // A value can name its own entry.
            let value = value.as_message().map_or_else(
                || class(&value),
                |message| format!("message {}", message.full_name()),
            );
            return format!("map<{}; {value}>", class(&key));
        }
        Kind::Message(message) => return format!("message {}", message.full_name()),
    };
    class.to_owned()
}

/// The label of a number, unless it is implicit.
fn label(field: &FieldDescriptor) -> Option<&'static str> {
    let is_explicit =
        !is_proto3(&field.parent_file()) || field.field_descriptor_proto().proto3_optional();
    match (field.kind(), field.cardinality()) {
        (Kind::String | Kind::Bytes | Kind::Message(_), _) => None,
        (_, Cardinality::Repeated) => Some("repeated"),
        (_, Cardinality::Required) => Some("required"),
        (_, Cardinality::Optional) => is_explicit.then_some("optional"),
    }
}

fn compare_fields(reader: &FieldDescriptor, writer: &FieldDescriptor, comparison: &mut Comparison) {
    let (by, of) = comparison.sides();
    let (place, number) = (reader.full_name(), reader.number());
    let (read, written) = (class(&reader.kind()), class(&writer.kind()));
    if read != written {
        let [new_type, old_type] = [reader, writer].map(|field| format!("{:?}", field.kind()));
        let rule = format_args!("field {number} is {new_type} in {by} and {old_type} in {of}");
        let remedies = [written, read].map(|class| format!("use {class}, or a new field number"));
        comparison.refuse(place, rule, remedies.each_ref().map(String::as_str));
    } else if let (Some(read), Some(written)) = (label(reader), label(writer))
        && read != written
    {
        let rule = format_args!("field {number} is {read} in {by} and {written} in {of}");
        comparison.refuse(
            place,
            rule,
            ["keep the label, or use a new field number"; 2],
        );
    }
}
