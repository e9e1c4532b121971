//! The work of `POST /schemas/ids/N/decode`: keys and values as JSON, for the page.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use crate::json;
use crate::schema::{self, Framed, Schema};

/// A response ends after so many results, or when it has this size; the client sends the rest again.
const RESULTS_MAX: usize = 256;
const RESPONSE_BYTES: usize = 1 << 20;

/// Of one key or value, and of its JSON.
const DECODED_BYTES_MAX: usize = 256 << 10;

/// A key or value, and the header that names its schema, in Base64.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(super) struct Encoded {
    bytes: String,
    header: Option<String>,
}

impl Encoded {
    fn decode(&self, schema: &Schema) -> Result<String, String> {
        let binary = |text: &str| STANDARD.decode(text).or(Err("invalid Base64"));
        let bytes = binary(&self.bytes)?;
        let header = self.header.as_deref().map(binary).transpose()?;
        let framed = Framed::of(&bytes, header.as_deref()).ok_or("it has no schema id")?;
        let json = schema.decode(&framed, DECODED_BYTES_MAX);
        json.map_err(|error| error.to_string())
    }
}

/// An array with `json` or `error` for each of the first items. The JSON is in a string, because JavaScript would round its numbers.
pub(super) fn results(schema: &Result<Schema, schema::Error>, items: &[Encoded]) -> Vec<u8> {
    let mut out = vec![b'['];
    for item in items.iter().take(RESULTS_MAX) {
        if out.len() >= RESPONSE_BYTES {
            break;
        }
        out.extend((out.len() > 1).then_some(b','));
        let schema = schema.as_ref().map_err(ToString::to_string);
        json::object(&mut out, |object| {
            match schema.and_then(|schema| item.decode(schema)) {
                Ok(json) => object.text("json", &json),
                Err(reason) => object.text("error", &reason),
            };
        });
    }
    out.push(b']');
    out
}
