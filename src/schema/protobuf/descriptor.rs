//! Reads a binary descriptor into the form that the parser gives for text: options are spelled out, and default JSON names are absent.

use std::collections::BTreeSet;

use prost_reflect::prost::{DecodeError, Message as _};
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, FileOptions, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value};

use super::super::limits::{Error, refuse};
use super::options::literal;

pub(super) fn invalid<T>(error: &DecodeError) -> Result<T, Error> {
    refuse!("the schema is base64, but not a FileDescriptorProto: {error}")
}

/// `pool` has the declarations of custom options. Other custom options are dropped.
pub(super) fn read(bytes: &[u8], pool: &DescriptorPool) -> Result<FileDescriptorProto, Error> {
    let standard = FileDescriptorProto::default().descriptor();
    let form = pool
        .get_message_by_name(standard.full_name())
        .unwrap_or(standard);
    let read = DynamicMessage::decode(form, bytes).and_then(|mut file| {
        spell_all(
            &mut file,
            &inner_scopes(&FileDescriptorProto::decode(bytes)?, pool),
        )?;
        file.transcode_to()
    });
    read.or_else(|error| invalid(&error))
}

/// The names that can hide an outermost package of the same name.
fn inner_scopes(file: &FileDescriptorProto, pool: &DescriptorPool) -> BTreeSet<String> {
    let messages = file.message_type.iter().map(DescriptorProto::name);
    let enums = file.enum_type.iter().map(EnumDescriptorProto::name);
    let mut names: BTreeSet<_> = messages.chain(enums).map(str::to_owned).collect();
    names.extend(file.package().split('.').skip(1).map(str::to_owned));
    names.extend(file.service.iter().map(|of| of.name().to_owned()));
    names.extend(pool.services().map(|of| of.name().to_owned()));
    names.extend(pool.all_messages().map(|message| message.name().to_owned()));
    names.extend(pool.all_enums().map(|of| of.name().to_owned()));
    names
}

fn spell_all(message: &mut DynamicMessage, scopes: &BTreeSet<String>) -> Result<(), DecodeError> {
    let text = |name| Some(message.get_field_by_name(name)?.as_str()?.to_owned());
    if text("json_name")
        .is_some_and(|given| text("name").map(|name| json_name(&name)) == Some(given))
    {
        message.clear_field_by_name("json_name");
    }
    for (field, value) in message.fields_mut() {
        match value {
            Value::Message(options) if field.name() == "options" => spell(options, scopes)?,
            Value::List(items) => items
                .iter_mut()
                .filter_map(Value::as_message_mut)
                .try_for_each(|item| spell_all(item, scopes))?,
            _ => {}
        }
    }
    Ok(())
}

fn json_name(name: &str) -> String {
    let mut previous = ' ';
    let letters = name
        .chars()
        .map(|c| match std::mem::replace(&mut previous, c) {
            '_' => c.to_ascii_uppercase(),
            _ => c,
        });
    letters.filter(|c| *c != '_').collect()
}

/// The fields and extensions that are set: the name, whether it is an extension, and each value as text.
fn entries(message: &DynamicMessage) -> impl Iterator<Item = (String, bool, Vec<String>)> {
    let fields = message.fields().map(|(field, value)| {
        let name = match field.kind() {
            Kind::Message(group) if field.is_group() => group.name().to_owned(),
            _ => field.name().to_owned(),
        };
        (name, false, texts(value, &field.kind()))
    });
    let extensions = message.extensions();
    fields.chain(extensions.map(|(field, value)| {
        (
            field.full_name().to_owned(),
            true,
            texts(value, &field.kind()),
        )
    }))
}

fn spell(options: &mut DynamicMessage, scopes: &BTreeSet<String>) -> Result<(), DecodeError> {
    // All kinds of options have this list under the same number.
    let mut spelled = FileOptions::default();
    for (mut name_part, is_extension, texts) in entries(options) {
        if name_part
            .split_once('.')
            .is_some_and(|(first, _)| scopes.contains(first))
        {
            name_part.insert(0, '.');
        }
        let name = vec![NamePart {
            name_part,
            is_extension,
        }];
        for text in texts {
            let inner = text
                .strip_prefix('{')
                .and_then(|text| text.strip_suffix('}'));
            spelled.uninterpreted_option.push(UninterpretedOption {
                name: name.clone(),
                aggregate_value: inner.map(str::to_owned),
                identifier_value: Some(text),
                ..UninterpretedOption::default()
            });
        }
    }
    *options = DynamicMessage::new(options.descriptor());
    options.transcode_from(&spelled)
}

/// A value in Protobuf's text format; one text for each element of a list or map. The library's printer has no fixed order for maps.
fn texts(value: &Value, kind: &Kind) -> Vec<String> {
    let text = match (value, kind) {
        (Value::List(items), _) => {
            return items.iter().flat_map(|item| texts(item, kind)).collect();
        }
        (Value::Map(map), Kind::Message(entry)) => {
            let kind = entry.map_entry_value_field().kind();
            let entries = map.iter().map(|(key, value)| {
                let key = texts(&key.clone().into(), &Kind::Bool).concat();
                format!("{{key: {key} value: {}}}", texts(value, &kind).concat())
            });
            let mut entries: Vec<_> = entries.collect();
            entries.sort();
            return entries;
        }
        (Value::Message(message), _) => {
            let fields = entries(message).map(|(name, is_extension, texts)| {
                let name = if is_extension {
                    format!("[{name}]")
                } else {
                    name
                };
                match texts.as_slice() {
                    [text] => format!("{name}: {text} "),
                    _ => format!("{name}: [{}] ", texts.join(", ")),
                }
            });
            format!("{{{}}}", fields.collect::<String>())
        }
        (Value::EnumNumber(number), Kind::Enum(of)) => of
            .get_value(*number)
            .map_or_else(|| number.to_string(), |value| value.name().to_owned()),
        (Value::String(text), _) => literal(text.as_bytes()),
        (Value::Bytes(bytes), _) => literal(bytes),
        (Value::F32(number), _) => format!("{number:?}"),
        (Value::F64(number), _) => format!("{number:?}"),
        _ => value.to_string(),
    };
    vec![text]
}
