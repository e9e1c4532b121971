//! JSON to a key or value: chooses its type in the schema, and writes the schema id where it
//! belongs.

use prost_reflect::MessageDescriptor;

use super::json::{Document, Order};
use super::limits::{Error, quoted, refuse};
use super::wire::{Framed, Framing, Guid};
use super::{Dialect, Epoch, Parsed, Schema, Shape, avro, protobuf, sealed};

/// The first allocation for an encoded record, which most records fit.
const RECORD_CAPACITY: usize = 1000;

/// Of the JSON to which a key is decoded for a comparison.
const KEY_JSON_BYTES_MAX: usize = 64 << 20;

/// What the user has chosen for all keys or all values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Target<'a> {
    /// The id and guid of a registered schema.
    pub(crate) ids: Option<(i32, Guid)>,
    /// Overrides that of a [`Shape`].
    pub(crate) framing: Option<Framing>,
    /// The Protobuf message, unless a [`Shape`] has a type.
    pub(crate) message: Option<&'a str>,
    pub(crate) is_key: bool,
    pub(crate) epoch: Epoch,
}

impl Target<'_> {
    /// The framing that a key or value gets.
    pub(crate) fn framing_for(&self, shape: &Shape) -> Framing {
        let usual = self.ids.map_or(Framing::None, |_| Framing::PrefixId);
        self.framing.or(shape.framing).unwrap_or(usual)
    }

    /// Whether the first Protobuf message is no default, so that several need [`Self::message`].
    pub(crate) fn needs_message(&self, shape: &Shape) -> bool {
        shape.type_name.is_none() && (shape.is_decoded || self.framing_for(shape) == Framing::None)
    }

    fn part(&self) -> &'static str {
        if self.is_key { "key" } else { "value" }
    }
}

/// An encoded key or value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Written {
    pub(crate) bytes: Vec<u8>,
    /// The value of its schema id header, if the id goes there.
    pub(crate) header: Option<Vec<u8>>,
}

/// The type as which one key or value is encoded, and how.
pub(super) struct Root<'a> {
    kind: RootKind<'a>,
    framing: Framing,
    epoch: Epoch,
}

enum RootKind<'a> {
    /// With the branch to take if the schema is a union.
    Avro(&'a avro::Types, Option<avro::Branch>, Dialect),
    Protobuf(&'a protobuf::File, MessageDescriptor),
    Json,
}

impl Schema {
    /// Refuses a choice that leaves the type of a record open. A Protobuf schema needs the name of
    /// a message, unless it has only one at the top level.
    pub(crate) fn check_message(&self, message: Option<&str>) -> Result<(), Error> {
        match (&self.parsed, message) {
            (Parsed::Protobuf(file), _) => file.stated_message(message).map(drop),
            (_, Some(name)) => {
                refuse!("the message {name:?} was named, but only Protobuf schemas have messages")
            }
            (_, None) => Ok(()),
        }
    }

    /// Refuses a type that the schema lacks, as [`Self::encode_as`] would.
    #[cfg(feature = "cli")]
    pub(crate) fn check_type(&self, shape: &Shape, target: &Target) -> Result<(), Error> {
        self.root(shape, target).map(drop)
    }

    /// Encodes JSON. For a JSON Schema, the caller checks it with [`Self::validator`].
    pub(crate) fn encode_as(
        &self,
        document: &Document<'_>,
        shape: &Shape,
        target: &Target,
    ) -> Result<Written, Error> {
        let root = self.root(shape, target)?;
        let mut written = root.start(shape, target)?;
        // An edited key is another key, and does not open the stored bytes.
        if let Some(bytes) = &shape.sealed
            && let Some(stored) = sealed::open(bytes, &self.canonical_json(&root, document))
            && let Some(payload) = self.payload_in(&stored, shape)
        {
            let mut kept = written.clone();
            kept.bytes.extend_from_slice(payload);
            // Another schema may read them differently.
            if self.is_read_as(&kept, &root, document) {
                return Ok(kept);
            }
        }
        root.put_payload(document, &mut written.bytes)?;
        Ok(written)
    }

    /// The document as JSON that does not depend on how its value is spelled.
    pub(super) fn canonical_json(&self, root: &Root<'_>, document: &Document<'_>) -> String {
        let payload = root.payload(document);
        let json = payload.and_then(|it| self.decode_as(Framed::without_id(&it), root));
        let decoded = json
            .as_deref()
            .and_then(|it| Document::parse_stored(it).ok());
        match decoded {
            Some(decoded) => decoded.root.print(Order::Sorted),
            None => document.root.print(Order::Sorted),
        }
    }

    /// Whether the bytes have the value of the document, however that is spelled.
    fn is_read_as(&self, written: &Written, root: &Root<'_>, document: &Document<'_>) -> bool {
        let framed = match root.framing {
            Framing::None => Some(Framed::without_id(&written.bytes)),
            _ => Framed::of(&written.bytes, written.header.as_deref()),
        };
        framed
            .and_then(|it| self.decode_as(it, root))
            .is_some_and(|json| {
                Document::parse_stored(&json).is_ok_and(|it| {
                    self.canonical_json(root, &it) == self.canonical_json(root, document)
                })
            })
    }

    fn decode_as(&self, framed: Framed<'_>, root: &Root<'_>) -> Option<String> {
        let message = match &root.kind {
            RootKind::Protobuf(_, message) => Some(message.full_name()),
            _ => None,
        };
        self.decode(&framed.preferring(message), KEY_JSON_BYTES_MAX)
            .ok()
    }

    pub(super) fn root(&self, shape: &Shape, target: &Target) -> Result<Root<'_>, Error> {
        if shape.has_undecoded_fields {
            refuse!(
                "it has fields that were not decoded, and would be lost; decode it with a schema \
                 that declares them, or remove value_has_undecoded_fields to drop them"
            );
        }
        let wanted = shape.type_name.as_deref();
        let lacking = |name: &str| {
            Error::Invalid(format!(
                "its type is {}, which the schema lacks; name a schema that has it, or correct {}_type",
                quoted(name),
                target.part()
            ))
        };
        if !matches!(self.parsed, Parsed::Protobuf(_)) {
            self.check_message(target.message)?;
        }
        let kind = match (&self.parsed, wanted) {
            (Parsed::Avro(types), None) => RootKind::Avro(types, None, self.dialect),
            (Parsed::Avro(types), Some(name)) => {
                let branch = types.branch_named(name).ok_or_else(|| lacking(name))?;
                RootKind::Avro(types, Some(branch), self.dialect)
            }
            (Parsed::Protobuf(file), Some(name)) => {
                let message = file.find_message(wanted).map_err(|_| lacking(name))?;
                RootKind::Protobuf(file, message)
            }
            (Parsed::Protobuf(file), None) if target.needs_message(shape) => {
                RootKind::Protobuf(file, file.stated_message(target.message)?)
            }
            (Parsed::Protobuf(file), None) => {
                RootKind::Protobuf(file, file.find_message(target.message)?)
            }
            (Parsed::Json(documents), Some(name))
                if documents.title().is_some_and(|title| title != name) =>
            {
                return Err(lacking(name));
            }
            (Parsed::Json(_), _) => RootKind::Json,
        };
        Ok(Root {
            kind,
            framing: target.framing_for(shape),
            epoch: target.epoch,
        })
    }
}

impl Root<'_> {
    /// All that precedes the payload.
    fn start(&self, shape: &Shape, target: &Target) -> Result<Written, Error> {
        let mut written = Written {
            bytes: Vec::with_capacity(RECORD_CAPACITY),
            header: None,
        };
        let (out, (id, guid)) = match (self.framing, target.ids) {
            (Framing::None, _) => return Ok(written),
            (_, None) => refuse!("it needs a schema id, and the schema is not registered"),
            (framing, Some(ids)) if framing.is_prefix() => (&mut written.bytes, ids),
            (_, Some(ids)) => (written.header.insert(Vec::new()), ids),
        };
        self.framing.put_id(id, guid, out);
        if let RootKind::Protobuf(file, message) = &self.kind {
            // A conversion is for other consumers than those of the original.
            let is_converted = shape.framing != Some(self.framing);
            match shape.indexes.as_deref().filter(|_| !is_converted) {
                Some([]) if self.framing.is_prefix() => {}
                indexes => file.put_indexes(message, indexes.unwrap_or_default(), out),
            }
        }
        Ok(written)
    }

    /// `None` if the document does not fit.
    pub(super) fn payload(&self, document: &Document<'_>) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        self.put_payload(document, &mut out).ok().map(|()| out)
    }

    fn put_payload(&self, document: &Document<'_>, out: &mut Vec<u8>) -> Result<(), Error> {
        match &self.kind {
            RootKind::Avro(types, branch, dialect) => {
                let start = out.len();
                avro::encode(types, *branch, &document.root, self.epoch, out)?;
                // Only Confluent's serializers leave out the length of top-level `bytes`.
                if self.framing != Framing::None {
                    let binary = out.split_at(start).1;
                    let omitted = binary.len() - types.payload_of(binary, *dialect).len();
                    out.drain(start..start + omitted);
                }
            }
            RootKind::Protobuf(file, message) => file.encode(message, &document.root, out)?,
            RootKind::Json => out.extend_from_slice(document.compact().as_bytes()),
        }
        Ok(())
    }
}
