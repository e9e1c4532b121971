//! Keys and values as JSON, for `consume --decode` and `produce --schema`.

use std::collections::{HashMap, HashSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::cli::Failure;
use crate::client::{Endpoint, Error, Fetched};
use crate::json;
use crate::schema::{
    CellTypes, Epoch, Framed, KEY_HEADER, Language, Schema, SchemaId, Style, VALUE_HEADER,
    Validator,
};
use crate::search::{Part, Schemas};
use crate::text::without_mark;

use super::registry::{Loaded, escaped, load, suggest_subject};

/// Of one key or value, and of its JSON.
const DECODED_BYTES_MAX: usize = 64 << 20;

/// Above this number of schemas, all are forgotten.
const CACHED_MAX: usize = 1024;

/// A schema that was unusable is requested again after this time: a mirror may bring it after its records.
const RETRY: Duration = Duration::from_secs(5);

const ZERO_ID_HINT: &str = "it may be a binary number without a schema, such as a Long of Kafka Streams, which begins with zero bytes";

/// The id of the schema and the JSON, or the reason for failure. `None` for null, and for a key without a schema id.
pub(crate) type Decoded = Option<Result<(i32, String), String>>;

pub(crate) struct Decoder {
    endpoint: Endpoint,
    /// By the subjects of the topic and of a dead letter's original topic too, because each may be in another context.
    schemas: HashMap<([String; 2], SchemaId), (Instant, Rc<Loaded>)>,
    reported: HashSet<String>,
}

impl Decoder {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            schemas: HashMap::new(),
            reported: HashSet::new(),
        }
    }

    /// Why a key or value may not be what its producer wrote. Each warning is returned once.
    pub(crate) fn new_warning(&mut self, encoded: &Encoded<'_>) -> Option<String> {
        let (_, schema, _) = (*encoded.schema).as_ref().ok()?;
        let warning = schema.warning(&encoded.framed, DECODED_BYTES_MAX)?;
        self.reported.insert(warning.clone()).then_some(warning)
    }

    /// Finds the schema of a key or value, if it names one. `context`, a prefix of subjects, is the
    /// same in each call. `message` chooses among Protobuf messages.
    pub(crate) fn look_up<'r>(
        &mut self,
        record: &Fetched<'r>,
        part: Part,
        context: Option<&str>,
        message: Option<&'r str>,
    ) -> Result<Option<Encoded<'r>>, Error> {
        let (bytes, header) = part.select([(record.key, KEY_HEADER), (record.value, VALUE_HEADER)]);
        let part = part.name();
        let last = |name: &str| {
            let named = record.headers().filter(|each| each.0 == name.as_bytes());
            named.last().and_then(|(_, value)| value)
        };
        let Some(framed) = bytes.and_then(|bytes| Framed::of(bytes, last(header))) else {
            return Ok(None);
        };
        let framed = framed.preferring(message);
        let original = last("__dlq.errors.topic").and_then(|name| str::from_utf8(name).ok());
        let topics = [record.topic, original.unwrap_or(record.topic)];
        let key = (topics.map(|topic| format!("{topic}-{part}")), framed.id);
        let is_fresh =
            |(since, found): &(Instant, Rc<Loaded>)| found.is_ok() || since.elapsed() < RETRY;
        if !self.schemas.get(&key).is_some_and(is_fresh) {
            let [subject, original] = key.0.each_ref().map(|name| escaped(name));
            let subject = escaped(context.unwrap_or_default()) + &subject;
            let query = format!("unambiguous=true&subject={subject}&original={original}");
            let path = match framed.id {
                SchemaId::Id(id) => format!("/schemas/ids/{id}?{query}"),
                SchemaId::Guid(guid) => format!("/schemas/guids/{guid}?{query}"),
            };
            if self.schemas.len() >= CACHED_MAX {
                self.schemas.clear();
                self.reported.clear();
            }
            let loaded = load(&self.endpoint, &path)?;
            let schema = Rc::new(loaded.map_err(|reason| match framed.id {
                SchemaId::Id(0) => format!("{reason}; {ZERO_ID_HINT}"),
                _ => reason,
            }));
            self.schemas.insert(key.clone(), (Instant::now(), schema));
        }
        let schema = self.schemas.get(&key).map(|(_, schema)| Rc::clone(schema));
        Ok(schema.map(|schema| Encoded { framed, schema }))
    }
}

/// A key or value, with the schema that it names.
pub(crate) struct Encoded<'r> {
    framed: Framed<'r>,
    schema: Rc<Loaded>,
}

impl Encoded<'_> {
    /// The id of the schema, and the JSON.
    pub(crate) fn decode(&self, style: Style) -> Result<(i32, String), String> {
        let (id, schema, _) = (*self.schema).as_ref().map_err(String::clone)?;
        let json = schema.decode(&self.framed.in_style(style), DECODED_BYTES_MAX);
        Ok((*id, json.map_err(|error| format!("schema {id}: {error}"))?))
    }
}

impl Schemas for [Option<Encoded<'_>>; 2] {
    fn language(&self, part: Part) -> Option<Language> {
        let encoded = part.select(self.each_ref()).as_ref()?;
        let (_, schema, _) = (*encoded.schema).as_ref().ok()?;
        Some(schema.language())
    }

    fn decode(&self, part: Part, style: Style) -> Option<Result<String, String>> {
        let encoded = part.select(self.each_ref()).as_ref()?;
        Some(encoded.decode(style).map(|(_, json)| json))
    }
}

/// Whether a value begins like one that has a schema. Small integers begin with zeros too, but no schema has the id 0.
pub(crate) fn has_schema_prefix(value: &[u8]) -> bool {
    Framed::of(value, None).is_some_and(|framed| matches!(framed.id, SchemaId::Id(1..)))
}

/// Appends the line of `--json`, in which a decoded key or value is JSON instead of a string.
pub(crate) fn write_json(record: &Fetched<'_>, [key, value]: &[Decoded; 2], out: &mut Vec<u8>) {
    json::object(out, |object| {
        object
            .number("partition", record.partition)
            .number("offset", record.offset)
            .number("timestamp", record.timestamp);
        for (name, bytes, decoded) in [("key", record.key, key), ("value", record.value, value)] {
            let error = format!("{name}_error");
            match decoded {
                Some(Ok((id, json))) => object
                    .value(name, |out| out.extend_from_slice(json.as_bytes()))
                    .number(&format!("{name}_schema_id"), *id),
                Some(Err(why)) => object.bytes(name, bytes).text(&error, why),
                None => object.bytes(name, bytes),
            };
        }
        if !record.header_block.is_empty() {
            json::headers_member(record.header_block, object.member());
        }
    });
    out.push(b'\n');
}

/// The latest schema of a subject.
#[derive(Debug)]
pub(crate) struct Encoder {
    /// With its id.
    schema: (i32, Schema),
    message: Option<String>,
    validator: Option<Validator>,
    epoch: Epoch,
}

impl Encoder {
    /// `part` is `key` or `value`.
    pub(crate) fn new(
        endpoint: &Endpoint,
        subject: &str,
        (topic, part): (&str, &str),
        message: Option<String>,
        validates: bool,
        epoch: Epoch,
    ) -> Result<Self, Failure> {
        let path = format!("/subjects/{}/versions/latest", escaped(subject));
        let (id, schema, imports) = load(endpoint, &path)?.map_err(|reason| {
            Failure::Failed(reason + &suggest_subject(endpoint, subject, part))
        })?;
        // Consumers look an id up by this subject.
        let of_records = format!("{topic}-{part}");
        let path = format!("/schemas/ids/{id}?subject={}", escaped(&of_records));
        let found = load(endpoint, &path)?;
        if !found.is_ok_and(|found| found.1.stored() == schema.stored() && found.2 == imports) {
            return Err(Failure::Failed(format!(
                "consumers would not find this schema by its id {id}, which holds only in its context or is claimed twice; register it as {of_records}"
            )));
        }
        let validator = if validates {
            schema.validator()
        } else {
            Ok(None)
        };
        let validator = validator.map_err(|error| {
            Failure::Failed(format!(
                "cannot validate with schema {id}: {error}; --no-validate skips the check"
            ))
        })?;
        let schema = (id, schema);
        Ok(Self {
            schema,
            message,
            validator,
            epoch,
        })
    }

    pub(crate) fn cell_types(&self) -> Result<CellTypes, Failure> {
        let (id, schema) = &self.schema;
        let types = schema.cell_types(self.message.as_deref());
        types.map_err(|error| Failure::Failed(format!("schema {id}: {error}")))
    }

    pub(crate) fn encode(&self, json: &[u8]) -> Result<Vec<u8>, String> {
        let json = utf8(json)?;
        self.encode_text(json)
            .map_err(|reason| self.with_advice(reason, json.trim()))
    }

    /// Recognizes input that does not have one JSON value on each line.
    fn with_advice(&self, reason: String, text: &str) -> String {
        const SPLIT: &str = "--input json stores each element of an array";
        const JOIN: &str = "--input json reads documents of several lines";
        let is_one_line = !text.contains('\n');
        match serde_json::from_str(text) {
            Ok(Value::Array(items))
                if items
                    .first()
                    .is_some_and(|first| self.encode_text(&first.to_string()).is_ok()) =>
            {
                format!("is an array, but the schema describes its elements; {SPLIT}")
            }
            Err(error) if error.is_eof() && is_one_line && text.starts_with('[') => {
                format!("continues on the next line; {SPLIT}")
            }
            Err(error) if error.is_eof() && is_one_line && text.starts_with('{') => {
                format!("continues on the next line; {JOIN}, and --file reads a whole file")
            }
            Err(_) if !text.starts_with(['{', '[']) && text.contains([',', ';', '\t']) => {
                format!("{reason}. If the input is CSV, add --input csv")
            }
            _ => reason,
        }
    }

    fn encode_text(&self, json: &str) -> Result<Vec<u8>, String> {
        let (id, schema) = &self.schema;
        let bytes = schema.encode_with(*id, json, self.message.as_deref(), self.epoch);
        let bytes = bytes.map_err(|error| format!("does not fit schema {id}: {error}"))?;
        match self
            .validator
            .as_ref()
            .map(|validator| validator.check(json))
        {
            Some(Err(error)) => Err(format!(
                "does not fit schema {id}: {error}; --no-validate skips this check"
            )),
            _ => Ok(bytes),
        }
    }
}

/// The text of a file or line, without a byte-order mark.
pub(super) fn utf8(bytes: &[u8]) -> Result<&str, String> {
    let bytes = without_mark(bytes)
        .map_err(|encoding| format!("is {encoding}; `iconv -f UTF-16 -t UTF-8` converts it"))?;
    str::from_utf8(bytes).map_err(|error| {
        let byte = error.valid_up_to() + 1;
        format!("is not UTF-8 at byte {byte}; `iconv` converts other encodings")
    })
}
