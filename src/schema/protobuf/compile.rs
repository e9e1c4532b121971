//! Compiles a schema and its imports.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::super::json::Order;
use super::super::limits::{self, Error, IMPORTS_MAX, Import, SCHEMA_BYTES_MAX, quoted, refuse};
use super::print::{self, is_descriptor_proto};
use super::{descriptor, options};

/// The name of the schema's own file, as in Confluent's descriptors.
const ROOT: &str = "default";

/// The files outside `google/protobuf` that clients import without a reference. Each begins with `// ` and its name.
const KNOWN: &str = include_str!("known.txt");

const CONFLUENT_OPTIONS: &str = "confluent/meta.proto";

/// Tokens in a file and its references together: about 10,000 fields. Compiling takes up to 700 bytes of memory for each.
const TOKENS_MAX: usize = 50_000;

/// A map declares a hidden message with two fields, so its keyword counts for that many tokens.
const MAP_TOKENS: usize = 15;

/// Bytes of a descriptor that can begin an element, which bounds the memory to decode it: about 300 KB of a real one.
const DESCRIPTOR_TAGS_MAX: usize = 100_000;

/// Public imports in all files. `prost-reflect` follows every path through them.
const PUBLIC_IMPORTS_MAX: usize = 16;

#[derive(Debug)]
pub(in crate::schema) struct File {
    pub(super) root: FileDescriptor,
    /// The most fields of a oneof or extensions of a message. Decoding a field can take a step for each.
    pub(super) widest: usize,
}

impl File {
    pub(in crate::schema) fn serialized(&self) -> String {
        STANDARD.encode(self.root.encode_to_vec())
    }
}

/// Returns the file, and the stored and the normalized text.
pub(in crate::schema) fn parse(
    text: &str,
    imports: &[Import],
) -> Result<(File, [String; 2]), Error> {
    let mut compiler = Compiler::default();
    for import in imports {
        if import.name != ROOT && !compiler.add_standard(import.name)? {
            let added = compiler.add_text(import.name, import.text);
            added.map_err(|error| import.blame(error))?;
        }
    }
    let (root, stored) = match STANDARD.decode(text.trim()) {
        Ok(bytes) => compiler.add_descriptor(&bytes)?,
        Err(_) => compiler.add_text(ROOT, text)?,
    };
    let pool = root.parent_pool();
    let resolved = descriptor::read(&root.encode_to_vec(), pool)?;
    let normalized = print::file(&resolved, Order::Sorted)?;
    let widths = pool.all_messages().map(|message| {
        let widest = message.oneofs().map(|oneof| oneof.fields().len()).max();
        widest.unwrap_or(0) + message.extensions().len()
    });
    let widest = widths.max().unwrap_or(0);
    Ok((File { root, widest }, [stored, normalized]))
}

#[derive(Default, Clone)]
struct Compiler {
    pool: DescriptorPool,
    public_imports: usize,
    tokens: usize,
}

impl Compiler {
    fn add_descriptor(&mut self, bytes: &[u8]) -> Result<(FileDescriptor, String), Error> {
        let tags = bytes
            .iter()
            .filter(|byte| matches!(*byte & 7, 2 | 3))
            .count();
        limits::check(
            tags,
            DESCRIPTOR_TAGS_MAX,
            "possible elements in the descriptor",
        )?;
        let file =
            FileDescriptorProto::decode(bytes).or_else(|error| descriptor::invalid(&error))?;
        if is_descriptor_proto(&file) {
            return self.add_file(ROOT, file);
        }
        self.add_imports(&file)?;
        let text =
            |pool: &DescriptorPool| print::file(&descriptor::read(bytes, pool)?, Order::Given);
        let mut spelled = text(&self.pool)?;
        // Options that the file itself declares can be read only after it is compiled.
        if spelled.contains("extend ") {
            spelled = text(self.clone().add_text(ROOT, &spelled)?.0.parent_pool())?;
        }
        self.add_text(ROOT, &spelled)
    }

    /// The tokens so far and those of the text, if that is within the limit.
    fn tokens_with(&self, text: &str) -> Result<usize, Error> {
        let weight = |token| if token == "map" { MAP_TOKENS } else { 1 };
        let tokens = self.tokens + options::tokens(text).map(weight).sum::<usize>();
        let what = "tokens in the schema and its references; leave out the messages that records do not use";
        limits::check(tokens, TOKENS_MAX, what).map(|()| tokens)
    }

    /// Returns the file and its stored text.
    fn add_text(&mut self, name: &str, text: &str) -> Result<(FileDescriptor, String), Error> {
        self.tokens_with(text)?;
        let mut file = parse_text(text)?;
        if is_descriptor_proto(&file) {
            return self.add_file(name, file);
        }
        let stored = print::file(&file, Order::Given)?;
        self.tokens = self.tokens_with(&stored)?;
        if stored.is_empty() {
            refuse!("the schema is empty");
        } else if stored != text {
            file = parse_text(&stored)?;
        }
        // Confluent's converters use these options without the import.
        if stored.contains("(confluent.")
            && !file.dependency.iter().any(|name| name == CONFLUENT_OPTIONS)
        {
            file.dependency.push(CONFLUENT_OPTIONS.to_owned());
        }
        self.add_file(name, file).map(|(file, _)| (file, stored))
    }

    /// The text is empty, except for a copy of `descriptor.proto`. That is replaced by our own, since `prost-reflect` panics on other definitions of options.
    fn add_file(
        &mut self,
        name: &str,
        mut file: FileDescriptorProto,
    ) -> Result<(FileDescriptor, String), Error> {
        let mut text = String::new();
        if is_descriptor_proto(&file) {
            let own = prost_reflect::ReflectMessage::descriptor(&file).parent_file();
            file = own.file_descriptor_proto().clone();
            let spelled = descriptor::read(&own.encode_to_vec(), own.parent_pool())?;
            text = print::file(&spelled, Order::Given)?;
        }
        self.add_imports(&file)?;
        self.public_imports += file.public_dependency.len();
        limits::check(self.public_imports, PUBLIC_IMPORTS_MAX, "public imports")?;
        file.name = Some(name.to_owned());
        file.source_code_info = None;
        file.syntax.take_if(|syntax| syntax == "proto2");
        self.pool.add_file_descriptor_proto(file).map_err(invalid)?;
        let missing = || Error::Invalid(format!("{} was not compiled", quoted(name)));
        Ok((self.pool.get_file_by_name(name).ok_or_else(missing)?, text))
    }

    fn add_imports(&mut self, file: &FileDescriptorProto) -> Result<(), Error> {
        limits::check(file.dependency.len(), IMPORTS_MAX, "imports")?;
        for name in &file.dependency {
            if self.pool.get_file_by_name(name).is_some() || self.add_standard(name)? {
                continue;
            }
            let mut known = KNOWN.split("// ").filter_map(|part| part.split_once('\n'));
            let Some((_, text)) = known.find(|(known, _)| known == name) else {
                refuse!(
                    "the import {} is unknown; register it, and add a reference of that name",
                    quoted(name)
                );
            };
            self.add_file(name, parse_text(&format!("syntax = \"proto3\"; {text}"))?)?;
        }
        Ok(())
    }

    /// Adds a file of `google/protobuf`, and returns whether it is one.
    fn add_standard(&mut self, name: &str) -> Result<bool, Error> {
        let Some(file) = DescriptorPool::global().get_file_by_name(name) else {
            return Ok(false);
        };
        self.add_file(name, file.file_descriptor_proto().clone())
            .map(|_| true)
    }
}

/// A library's message, shortened because it may quote its input.
pub(super) fn invalid(error: impl std::fmt::Display) -> Error {
    let printable = |c: char| if c.is_control() { ' ' } else { c };
    Error::Invalid(error.to_string().chars().take(500).map(printable).collect())
}

fn parse_text(text: &str) -> Result<FileDescriptorProto, Error> {
    let mut ranges = None;
    for (index, token) in options::tokens(text).enumerate() {
        match token {
            "edition" if index == 0 => refuse!("editions are not supported; use proto2 or proto3"),
            "extensions" => ranges = ranges.or(Some(0)),
            "," => ranges = ranges.map(|count| count + 1),
            // The parser copies the options for each range.
            "[" => {
                let copied = text.len().saturating_mul(ranges.take().unwrap_or(0));
                limits::check(
                    copied,
                    SCHEMA_BYTES_MAX,
                    "bytes of options on extension ranges",
                )?;
            }
            ";" => ranges = None,
            _ => {}
        }
    }
    let mut file = protox_parse::parse(ROOT, text).map_err(|error| {
        let before = text
            .bytes()
            .take(error.span().map_or(text.len(), |span| span.start));
        let line = 1 + before.filter(|byte| *byte == b'\n').count();
        invalid(error).at(format_args!("line {line}"))
    })?;
    if options::tokens(text).next() == Some("syntax") {
        file.syntax.get_or_insert_with(|| "proto2".to_owned());
    }
    Ok(file)
}
