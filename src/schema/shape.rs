//! What the JSON of a key or value leaves out, so that a decoded record can be written again.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::json::{Document, Order};
use super::wire::{Framed, Framing};
use super::{Epoch, Error, Parsed, Schema, Target, sealed};
use crate::util::json::Object;

/// How a key or value was stored. The default is for JSON that has never been a record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Shape {
    /// A decoded record has a type even if `type_name` is missing, so no default may replace it.
    pub(crate) is_decoded: bool,
    /// The full name of its Protobuf message or Avro type, or the title of its JSON Schema.
    pub(crate) type_name: Option<String>,
    pub(crate) framing: Option<Framing>,
    /// Its Protobuf message indexes, if we would write others. Empty if it had none.
    pub(crate) indexes: Option<Vec<usize>>,
    /// Whether a value has Protobuf fields that its JSON lacks. Its stored bytes are not kept,
    /// because they would still hold whatever a user removes from that JSON.
    pub(crate) has_undecoded_fields: bool,
    /// The stored bytes of a key that encoding would change, [sealed] with its JSON.
    pub(crate) sealed: Option<Vec<u8>>,
}

impl Shape {
    /// Writes its members of a line of `consume --decode --json`.
    pub(crate) fn write_members(&self, is_key: bool, object: &mut Object<'_>) {
        let name = |of_key, of_value| if is_key { of_key } else { of_value };
        // `bytes` is quicker than `text` where nothing needs an escape.
        if let Some(type_name) = &self.type_name {
            object.bytes(name("key_type", "value_type"), Some(type_name.as_bytes()));
        }
        if let Some(framing) = self.framing {
            let text = framing.name().as_bytes();
            object.bytes(name("key_framing", "value_framing"), Some(text));
        }
        if let Some(indexes) = &self.indexes {
            let name = name("key_message_indexes", "value_message_indexes");
            object.numbers(name, indexes.iter().copied());
        }
        if self.has_undecoded_fields {
            object.flag("value_has_undecoded_fields", true);
        }
        if let Some(bytes) = &self.sealed {
            object.text("key_sealed_base64", &STANDARD.encode(bytes));
        }
    }
}

impl Schema {
    /// As [`Self::decode`], with all that [`Self::encode_as`] needs besides the JSON.
    pub(crate) fn decode_with_shape(
        &self,
        framed: &Framed,
        is_key: bool,
        bytes_max: usize,
    ) -> Result<(String, Shape), Error> {
        let type_name = match &self.parsed {
            Parsed::Avro(types) => types.root_name(),
            Parsed::Protobuf(_) => None,
            Parsed::Json(documents) => documents.title(),
        };
        let mut shape = Shape {
            is_decoded: true,
            type_name: type_name.map(str::to_owned),
            framing: Some(framed.framing),
            indexes: None,
            has_undecoded_fields: false,
            sealed: None,
        };
        let json = self.decode_noting(framed, bytes_max, Some(&mut shape))?;
        // Compaction and partitioners compare the bytes of keys.
        if is_key {
            shape.has_undecoded_fields = false;
            shape.sealed = self.seal_unless_reproduced(&json, &shape, framed.bytes);
        }
        Ok((json, shape))
    }

    /// `None` if encoding the JSON gives the payload of `stored`, or if no line can load that JSON.
    fn seal_unless_reproduced(&self, json: &str, shape: &Shape, stored: &[u8]) -> Option<Vec<u8>> {
        let target = Target {
            ids: None,
            framing: None,
            message: None,
            is_key: true,
            epoch: Epoch::Unchecked,
        };
        let document = Document::parse(json).ok()?;
        let Ok(root) = self.root(shape, &target) else {
            return sealed::seal(stored, &document.root.print(Order::Sorted));
        };
        let payload = root.payload(&document);
        if payload.is_some() && self.payload_in(stored, shape) == payload.as_deref() {
            return None;
        }
        sealed::seal(stored, &self.canonical_json(&root, &document))
    }

    /// The stored bytes of a key or value without their schema id and message indexes.
    pub(super) fn payload_in<'a>(&self, stored: &'a [u8], shape: &Shape) -> Option<&'a [u8]> {
        if !shape.framing?.is_prefix() {
            return Some(stored);
        }
        let mut payload = Framed::of(stored, None)?.payload;
        if matches!(self.parsed, Parsed::Protobuf(_)) && shape.indexes.as_deref() != Some(&[]) {
            super::protobuf::take_indexes(&mut payload).ok()?;
        }
        Some(payload)
    }
}
