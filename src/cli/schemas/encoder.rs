//! JSON as keys and values, for `produce --schema`.

use serde_json::Value;

use crate::cli::Failure;
use crate::client::Endpoint;
use crate::schema::{CellTypes, Document, Epoch, Framing, Shape, Target, Validator, Written};
use crate::search::Part;

use super::files::utf8;
use super::named::Named;
use super::registry::{escaped, load};

/// The flags for keys or for values.
#[derive(Debug)]
pub(crate) struct Choices {
    pub(crate) part: Part,
    pub(crate) message: Option<String>,
    pub(crate) framing: Option<Framing>,
    pub(crate) epoch: Epoch,
}

/// Encodes keys or values with the schema that the user has named.
#[derive(Debug)]
pub(crate) struct Encoder {
    named: Named,
    choices: Choices,
    validator: Option<Validator>,
    /// Why consumers would not find the schema by its id.
    id_problem: Option<String>,
    has_warned: bool,
}

impl Encoder {
    pub(crate) fn new(named: Named, choices: Choices) -> Self {
        Self {
            named,
            choices,
            validator: None,
            id_problem: None,
            has_warned: false,
        }
    }

    fn target(&self) -> Target<'_> {
        Target {
            ids: self.named.ids,
            framing: self.choices.framing,
            message: self.choices.message.as_deref(),
            is_key: self.choices.part == Part::Key,
            epoch: self.choices.epoch,
        }
    }

    /// Finds out whether the topic's consumers would find the schema by its id. [`Self::check`]
    /// then refuses what would need that.
    pub(crate) fn look_up_id(&mut self, endpoint: &Endpoint, topic: &str) -> Result<(), Failure> {
        let Named {
            ids,
            schema,
            imports,
            ..
        } = &self.named;
        let Some((id, _)) = ids.filter(|_| self.choices.framing != Some(Framing::None)) else {
            return Ok(());
        };
        // Consumers look an id up by this subject.
        let of_records = format!("{topic}-{}", self.choices.part.name());
        let path = format!("/schemas/ids/{id}?subject={}", escaped(&of_records));
        let is_same = |it: Named| it.schema.stored() == schema.stored() && it.imports == *imports;
        if !load(endpoint, &path)?.is_ok_and(is_same) {
            self.id_problem = Some(format!(
                "consumers would not find this schema by its id {id}, which holds only in its context or is claimed twice; register it as {of_records}"
            ));
        }
        Ok(())
    }

    /// Turns on the check against a JSON Schema.
    pub(crate) fn validate(&mut self) -> Result<(), Failure> {
        let Named { label, schema, .. } = &self.named;
        self.validator = schema.validator().map_err(|error| {
            Failure::Failed(format!(
                "cannot validate with {label}: {error}; --no-validate skips the check"
            ))
        })?;
        Ok(())
    }

    /// Refuses a `--message` that the schema lacks, even if no record turns out to need it.
    pub(crate) fn check_message(&self) -> Result<(), String> {
        match self.choices.message.as_deref() {
            Some(name) => self.named.check_message(self.choices.part, Some(name)),
            None => Ok(()),
        }
    }

    /// Refuses a type or framing that the schema cannot give, whatever the JSON is.
    pub(crate) fn check(&self, shape: &Shape) -> Result<(), String> {
        let (
            Named {
                label, ids, schema, ..
            },
            target,
        ) = (&self.named, self.target());
        let (part, name) = (self.choices.part, self.choices.part.name());
        match (target.framing_for(shape), &self.id_problem) {
            (Framing::PrefixId | Framing::HeaderId, Some(problem)) => return Err(problem.clone()),
            (Framing::None, _) => {}
            _ if ids.is_none() => {
                let flag = part.select(["--key-schema", "--schema"]);
                let framing = part.select(["--key-framing", "--framing"]);
                return Err(format!(
                    "the {name} needs a schema id, which {label} does not have; name a subject \
                     with {flag}, or store it without an id with {framing} none"
                ));
            }
            _ => {}
        }
        if target.needs_message(shape) {
            let checked = self.named.check_message(part, target.message);
            match checked {
                Err(reason) if shape.is_decoded => {
                    return Err(format!("a decoded {name} needs {reason}"));
                }
                other => other?,
            }
        }
        let checked = schema.check_type(shape, &target);
        checked.map_err(|error| format!("the {name} does not fit {label}: {error}"))
    }

    /// A warning for the first decoded key or value that gets another id than `old_id`.
    pub(crate) fn id_warning(&mut self, old_id: Option<i32>, shape: &Shape) -> Option<String> {
        let framing = self.target().framing_for(shape);
        let new_id = self.named.ids.filter(|_| framing != Framing::None);
        let new_id = new_id.map(|(id, _)| id);
        // Whoever names the schema for `consume` does not see an id in a header.
        let is_unknown = old_id.is_none() && shape.framing.is_some_and(|it| it != Framing::None);
        if old_id == new_id || is_unknown || std::mem::replace(&mut self.has_warned, true) {
            return None;
        }
        let [old, new] = [old_id, new_id].map(|id| match id {
            Some(id) => format!("the schema id {id}"),
            None => "no schema id".to_owned(),
        });
        let changes_bytes = framing.is_prefix() || shape.framing.is_none_or(Framing::is_prefix);
        let effect = match self.choices.part {
            Part::Key if changes_bytes => ", so compaction takes it for another key",
            Part::Key => ", so compaction takes it for another key if its encoding differs",
            Part::Value => "",
        };
        let name = self.choices.part.name();
        Some(format!(
            "the {name} had {old} and is stored with {new}{effect}; later ones may change too"
        ))
    }

    pub(crate) fn cell_types(&self) -> Result<CellTypes, Failure> {
        let Named { label, schema, .. } = &self.named;
        let types = schema.cell_types(self.choices.message.as_deref());
        types.map_err(|error| Failure::Failed(format!("{label}: {error}")))
    }

    /// The shape has passed [`Self::check`].
    pub(crate) fn encode(&self, json: &[u8], shape: &Shape) -> Result<Written, String> {
        let json = utf8(json)?;
        self.encode_text(json, shape)
            .map_err(|reason| self.with_advice(reason, json.trim(), shape))
    }

    /// Recognizes input that does not have one JSON value on each line.
    fn with_advice(&self, reason: String, text: &str, shape: &Shape) -> String {
        const SPLIT: &str = "--input json stores each element of an array";
        const JOIN: &str = "--input json reads documents of several lines";
        let is_one_line = !text.contains('\n');
        match serde_json::from_str(text) {
            Ok(Value::Array(items))
                if items
                    .first()
                    .is_some_and(|first| self.encode_text(&first.to_string(), shape).is_ok()) =>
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

    fn encode_text(&self, json: &str, shape: &Shape) -> Result<Written, String> {
        let Named { label, schema, .. } = &self.named;
        let misfit = |error| format!("does not fit {label}: {error}");
        let document = Document::parse(json).map_err(misfit)?;
        let written = schema.encode_as(&document, shape, &self.target());
        let written = written.map_err(misfit)?;
        if let Some(validator) = &self.validator {
            let checked = validator.check_document(&document);
            checked.map_err(|error| misfit(error) + "; --no-validate skips this check")?;
        }
        Ok(written)
    }
}
