//! Prints a file as `.proto` text in Confluent's layout, and checks the limits that the compiler needs. The file is not yet known to be valid.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto,
};

use super::super::json::Order;
use super::super::limits::{self, Error, NAME_BYTES_MAX, quoted, refuse};
use super::options::{self, indent, literal};

/// Reserved or extension ranges of a message or enum. The compiler compares each with every member.
const RANGES_MAX: usize = 1000;

/// The full names of a file together. The compiler keeps several copies of each.
const ALL_NAMES_BYTES_MAX: usize = 2 << 20;

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

type Text = Result<String, Error>;

/// The options of any element, each as `name = value`.
macro_rules! options {
    ($printer:expr, $element:expr) => {{
        let options = $element.options.as_ref();
        options::assignments(options.map(|all| &all.uninterpreted_option), $printer.order)?
    }};
}

pub(super) fn file(file: &FileDescriptorProto, order: Order) -> Text {
    let printer = Printer {
        order,
        is_proto3: file.syntax() == "proto3",
        is_descriptor_proto: is_descriptor_proto(file),
        name_bytes: Cell::new(0),
    };
    printer.file(file)
}

/// Whether it is a copy of `descriptor.proto`, the only file that may define the messages of options.
pub(super) fn is_descriptor_proto(file: &FileDescriptorProto) -> bool {
    let mut names = file.message_type.iter().map(DescriptorProto::name);
    file.package() == "google.protobuf" && names.any(|name| name == "FileDescriptorSet")
}

struct Printer {
    order: Order,
    is_proto3: bool,
    is_descriptor_proto: bool,
    name_bytes: Cell<usize>,
}

/// A field, with its map entry or group and that message's position.
#[derive(Clone, Copy)]
struct Member<'a> {
    field: &'a FieldDescriptorProto,
    inline: Option<(usize, &'a DescriptorProto)>,
}

/// The messages of a scope that are still to be printed, by position.
struct Nested<'a> {
    left: BTreeMap<usize, &'a DescriptorProto>,
    positions: BTreeMap<&'a str, usize>,
}

impl<'a> Nested<'a> {
    fn new(messages: &'a [DescriptorProto]) -> Self {
        Self {
            left: messages.iter().enumerate().collect(),
            positions: messages
                .iter()
                .map(DescriptorProto::name)
                .zip(0..)
                .collect(),
        }
    }

    /// Takes out the messages that these fields declare.
    fn members(&mut self, fields: &'a [FieldDescriptorProto]) -> Vec<Member<'a>> {
        let mut take = |field: &FieldDescriptorProto| {
            let name = field.type_name().rsplit('.').next()?;
            let position = *self.positions.get(name)?;
            let is_inline =
                field.r#type() == Type::Group || is_map(field, self.left.get(&position)?);
            is_inline.then(|| self.left.remove_entry(&position))?
        };
        fields
            .iter()
            .map(|field| Member {
                field,
                inline: take(field),
            })
            .collect()
    }
}

fn is_map(field: &FieldDescriptorProto, entry: &DescriptorProto) -> bool {
    let is_named = (field.name().replace('_', "") + "Entry").eq_ignore_ascii_case(entry.name());
    let numbers = entry.field.iter().map(FieldDescriptorProto::number);
    let is_entry = entry.options.as_ref().is_some_and(|options| {
        let mut spelled = options.uninterpreted_option.iter();
        options.map_entry() || spelled.any(options::is_map_entry)
    });
    is_named && field.label() == Label::Repeated && numbers.eq([1, 2]) && is_entry
}

/// Joins the sections that are not empty, each after a line break.
fn block(head: &str, sections: &[String]) -> Text {
    let sections = sections.iter().filter(|section| !section.is_empty());
    let body: Text = sections
        .map(|section| Ok(format!("\n{}", indent(section)?)))
        .collect();
    Ok(format!("{head} {{{}}}\n", body?))
}

fn statements(keyword: &str, items: impl IntoIterator<Item = String>) -> String {
    items
        .into_iter()
        .flat_map(|item| [format!("{keyword} "), item + ";\n"])
        .collect()
}

fn bracketed(options: &[String]) -> Text {
    match options {
        [] => Ok(String::new()),
        [option] => Ok(format!(" [{option}]")),
        _ => Ok(format!(" {}", options::list('[', options, ']')?)),
    }
}

fn type_name(field: &FieldDescriptorProto) -> String {
    let scalar = || field.r#type().as_str_name().replace("TYPE_", "");
    let name = field.type_name.clone();
    name.unwrap_or_else(|| scalar().to_lowercase())
}

impl Printer {
    /// The full name of an element, which must be an identifier.
    fn qualify(&self, scope: &str, name: &str) -> Text {
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            refuse!("{} is not a name", quoted(name));
        }
        let length = scope.len() + name.len();
        limits::check(length, NAME_BYTES_MAX, "bytes in a name")?;
        self.name_bytes.update(|bytes| bytes + length);
        limits::check(
            self.name_bytes.get(),
            ALL_NAMES_BYTES_MAX,
            "bytes in all full names",
        )?;
        Ok(format!("{scope}.{name}"))
    }

    fn sorted<T, K: Ord>(
        &self,
        items: impl IntoIterator<Item = T>,
        key: impl FnMut(&T) -> K,
    ) -> Vec<T> {
        let mut items: Vec<T> = items.into_iter().collect();
        if self.order == Order::Sorted {
            items.sort_by_key(key);
        }
        items
    }

    fn file(&self, file: &FileDescriptorProto) -> Text {
        let syntax = match file.syntax() {
            "" => None,
            "proto2" if self.order == Order::Sorted => None,
            "proto2" | "proto3" => Some(format!("= \"{}\"", file.syntax())),
            other => refuse!(
                "the syntax {} is not supported; use proto2 or proto3",
                quoted(other)
            ),
        };
        let package = file.package.clone().filter(|package| !package.is_empty());
        let mut parts = package.iter().flat_map(|package| package.split('.'));
        let scope = &parts.try_fold(String::new(), |scope, part| self.qualify(&scope, part))?;
        limits::check(file.public_dependency.len(), limits::IMPORTS_MAX, "imports")?;
        let imports = file.dependency.iter().zip(0..);
        let imports = imports.map(|(name, index)| (file.public_dependency.contains(&index), name));
        let mut imports = self.sorted(imports, |import| import.1);
        imports.sort_by_key(|import| import.0);
        let imports = imports.into_iter().map(|(is_public, name)| {
            let public = if is_public { "public " } else { "" };
            format!("{public}{}", literal(name.as_bytes()))
        });
        let mut nested = Nested::new(&file.message_type);
        let extends = self.extends(&nested.members(&file.extension), scope)?;
        let sections = [
            statements("import", imports),
            statements("option", options!(self, file)),
            self.types(&nested, &file.enum_type, scope)?,
            extends,
            file.service
                .iter()
                .map(|service| self.service(service, scope))
                .collect::<Text>()?,
        ];
        let mut out = statements("syntax", syntax) + &statements("package", package);
        for section in sections.iter().filter(|section| !section.is_empty()) {
            out.extend(["\n", section]);
        }
        limits::check_size(&out, &[]).map(|()| out)
    }

    fn types(&self, nested: &Nested, enums: &[EnumDescriptorProto], scope: &str) -> Text {
        let messages = nested
            .left
            .values()
            .map(|message| self.message(None, message, scope));
        messages
            .chain(enums.iter().map(|of| self.enumeration(of, scope)))
            .collect()
    }

    /// `group` is the declaration of the field, if the message is a group.
    fn message(&self, group: Option<String>, message: &DescriptorProto, scope: &str) -> Text {
        let scope = &self.qualify(scope, message.name())?;
        let is_reserved = scope.ends_with("Options") || scope.ends_with(".FileDescriptorProto");
        if is_reserved && scope.starts_with(".google.protobuf.") && !self.is_descriptor_proto {
            refuse!("{scope} belongs to Protobuf; import google/protobuf/descriptor.proto");
        }
        let mut nested = Nested::new(&message.nested_type);
        let members = self.sorted(nested.members(&message.field), |member| {
            member.field.number()
        });
        let extends = self.extends(&nested.members(&message.extension), scope)?;
        let (mut fields, mut choices) = (String::new(), BTreeMap::<_, String>::new());
        for member in members {
            let oneof = member
                .field
                .oneof_index
                .filter(|_| !member.field.proto3_optional());
            // Records name a message by its position, and map entries and groups have positions too.
            let position = member.inline.map_or(0, |(position, _)| position);
            while let Some(earlier) = nested
                .left
                .first_entry()
                .filter(|first| *first.key() < position)
            {
                fields += &self.message(None, earlier.remove(), scope)?;
            }
            let text = oneof.map_or(&mut fields, |index| choices.entry(index).or_default());
            *text += &self.field(member, oneof.is_some(), scope)?;
        }
        let mut oneofs = String::new();
        for (index, fields) in choices {
            let Some(oneof) = usize::try_from(index)
                .ok()
                .and_then(|index| message.oneof_decl.get(index))
            else {
                refuse!("{scope} has no oneof with the index {index}");
            };
            self.qualify(scope, oneof.name())?;
            let sections = [statements("option", options!(self, oneof)), fields];
            oneofs += &block(&format!("oneof {}", oneof.name()), &sections)?;
        }
        let reserved = message.reserved_range.iter();
        let reserved = reserved.map(|range| (range.start(), range.end().saturating_sub(1)));
        let mut extensions = Vec::new();
        for range in &message.extension_range {
            let options = bracketed(&options!(self, range))?;
            extensions.push((range.start(), range.end().saturating_sub(1), options));
        }
        let sections = [
            self.reserved(reserved.collect(), &message.reserved_name, FIELD_NUMBER_MAX)?,
            statements("option", options!(self, message)),
            fields,
            oneofs,
            self.ranges("extensions", extensions, FIELD_NUMBER_MAX)?,
            extends,
            self.types(&nested, &message.enum_type, scope)?,
        ];
        block(
            &group.unwrap_or_else(|| format!("message {}", message.name())),
            &sections,
        )
    }

    /// Each range has its first and last number.
    fn reserved(&self, ranges: Vec<(i32, i32)>, names: &[String], max: i32) -> Text {
        let ranges = ranges.into_iter().map(|(a, b)| (a, b, String::new()));
        let names = names.iter().map(|name| literal(name.as_bytes()));
        let names = statements("reserved", self.sorted(names, String::clone));
        Ok(self.ranges("reserved", ranges.collect(), max)? + &names)
    }

    /// Each range has its first and last number, and its options.
    fn ranges(&self, keyword: &str, ranges: Vec<(i32, i32, String)>, max: i32) -> Text {
        limits::check(ranges.len(), RANGES_MAX, "ranges in a message or enum")?;
        let mut bounds: Vec<_> = ranges.iter().map(|range| (range.0, range.1)).collect();
        bounds.sort_unstable();
        if let Some((_, (first, _))) = bounds
            .iter()
            .zip(bounds.iter().skip(1))
            .find(|(a, b)| b.0 <= a.1)
        {
            refuse!("\"{keyword}\" lists {first} twice");
        }
        let ranges = self.sorted(ranges, |range| range.0).into_iter();
        let texts = ranges.map(|(first, last, options)| match last {
            _ if last == first => format!("{first}{options}"),
            _ if last >= max => format!("{first} to max{options}"),
            _ => format!("{first} to {last}{options}"),
        });
        Ok(statements(keyword, texts))
    }

    fn field(&self, Member { field, inline }: Member, is_in_oneof: bool, scope: &str) -> Text {
        self.qualify(scope, field.name())?;
        let mut options = options!(self, field);
        if let Some(value) = &field.default_value {
            let value = match (field.r#type(), value.parse::<f64>()) {
                (Type::String, _) => literal(value.as_bytes()),
                (Type::Bytes, _) => format!("\"{value}\""),
                // So many digits would be read as an integer that is too large.
                (Type::Float | Type::Double, Ok(number)) if value.len() > 18 => {
                    format!("{number:?}")
                }
                _ => value.clone(),
            };
            options.push(format!("default = {value}"));
        }
        if let Some(name) = &field.json_name {
            options.push(format!("json_name = {}", literal(name.as_bytes())));
        }
        let label = match field.label() {
            Label::Repeated => "repeated ",
            Label::Required => "required ",
            Label::Optional if is_in_oneof || self.is_proto3 && !field.proto3_optional() => "",
            Label::Optional => "optional ",
        };
        let (name, end) = (
            field.name(),
            format!("= {}{}", field.number(), bracketed(&options)?),
        );
        match inline {
            Some((_, group)) if field.r#type() == Type::Group => self.message(
                Some(format!("{label}group {} {end}", group.name())),
                group,
                scope,
            ),
            Some((_, entry)) => {
                let types: Vec<_> = entry.field.iter().map(type_name).collect();
                Ok(format!("map<{}> {name} {end};\n", types.join(", ")))
            }
            None => Ok(format!("{label}{} {name} {end};\n", type_name(field))),
        }
    }

    fn extends(&self, members: &[Member], scope: &str) -> Text {
        let mut out = String::new();
        for members in members.chunk_by(|a, b| a.field.extendee == b.field.extendee) {
            let fields: Text = members
                .iter()
                .map(|member| self.field(*member, false, scope))
                .collect();
            let extendee = members.first().map_or("", |first| first.field.extendee());
            out += &block(&format!("extend {extendee}"), &[fields?])?;
        }
        Ok(out)
    }

    fn enumeration(&self, of: &EnumDescriptorProto, scope: &str) -> Text {
        self.qualify(scope, of.name())?;
        let mut body = statements("option", options!(self, of));
        // The first value is the default, so it stays first.
        for (_, value) in self.sorted(of.value.iter().enumerate(), |(index, value)| {
            (*index > 0, value.number())
        }) {
            self.qualify(scope, value.name())?;
            let options = bracketed(&options!(self, value))?;
            _ = writeln!(body, "{} = {}{options};", value.name(), value.number());
        }
        let ranges = of.reserved_range.iter().map(|it| (it.start(), it.end()));
        let reserved = self.reserved(ranges.collect(), &of.reserved_name, i32::MAX)?;
        block(&format!("enum {}", of.name()), &[reserved, body])
    }

    fn service(&self, service: &ServiceDescriptorProto, scope: &str) -> Text {
        let scope = self.qualify(scope, service.name())?;
        let side = |is_stream, name: &str| [if is_stream { "stream " } else { "" }, name].concat();
        let mut methods = String::new();
        for method in &service.method {
            self.qualify(&scope, method.name())?;
            let input = side(method.client_streaming(), method.input_type());
            let output = side(method.server_streaming(), method.output_type());
            let mut line = format!("rpc {} ({input}) returns ({output})", method.name());
            let options = statements("option", options!(self, method));
            if !options.is_empty() {
                line = block(&line, &[options])?;
            }
            methods.extend([line.trim_end(), ";\n"]);
        }
        let sections = [statements("option", options!(self, service)), methods];
        block(&format!("service {}", service.name()), &sections)
    }
}
