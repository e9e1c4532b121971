//! Checks a value against a JSON Schema, with the library `jsonschema`.

use std::cell::RefCell;
use std::fmt;

use jsonschema::error::ValidationErrorKind as Kind;
use serde_json::Value;

use super::super::json::Document;
use super::super::limits::{self, Error, NESTING_MAX, STEPS_MAX};
use super::documents::{Documents, SCHEMA_MAPS, SUBSCHEMAS, is_in};
use super::resources;
use super::violation::{explain, invalid, shown};

/// The schemas and keywords that [`weight`] visits before it gives up.
const WEIGHED_MAX: usize = 200_000;

pub(crate) struct Validator {
    resources: Vec<Value>,
    /// The [`weight`] of the schema.
    weight: Option<usize>,
    compiled: jsonschema::Validator,
    /// The last value that was checked. The next one usually has its shape, and reuses its memory.
    last: RefCell<Value>,
}

impl fmt::Debug for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Validator")
    }
}

impl Validator {
    pub(in crate::schema) fn new(documents: &Documents) -> Result<Self, Error> {
        let (resources, document) = resources::split(documents)?;
        // `jsonschema::options` is generic: it would compile the whole library again, optimized, as part of this crate.
        let compiled =
            jsonschema::validator_for(&document).map_err(|error| match error.kind() {
                Kind::Format { format } if format == "regex" => invalid(&format!(
                    "the pattern {} is malformed, or its counts in braces are too large",
                    shown(error.instance())
                )),
                _ => invalid(&error.to_string()),
            })?;
        let root = resources.first();
        Ok(Self {
            weight: root.and_then(|root| weight(&resources, root, 0, &mut 0)),
            resources,
            compiled,
            last: RefCell::default(),
        })
    }

    pub(crate) fn check(&self, json: &str) -> Result<(), Error> {
        self.check_document(&Document::parse(json)?)
    }

    /// As [`Self::check`], for JSON that is already parsed.
    pub(crate) fn check_document(&self, document: &Document<'_>) -> Result<(), Error> {
        let mut value = self.last.borrow_mut();
        document.root.overwrite(&mut value);
        let steps_at_most = self.weight.map(|it| it.saturating_mul(size(&value)));
        if steps_at_most.is_none_or(|steps| steps > STEPS_MAX)
            && let Some(root) = self.resources.first()
        {
            self.count_steps(root, &value, 0, &mut 0)?;
        }
        // This is faster, because it tracks no path for a message.
        if self.compiled.is_valid(&value) {
            return Ok(());
        }
        let Err(mut violation) = self.compiled.validate(&value) else {
            return Ok(());
        };
        if let Kind::UnevaluatedProperties { .. } | Kind::UnevaluatedItems { .. } = violation.kind()
        {
            // A known field also counts as unevaluated if the schema that lists it fails.
            let all = self.compiled.iter_errors(&value);
            let deepest = all.max_by_key(|it| it.instance_path().segments().count());
            violation = deepest.unwrap_or(violation);
        }
        Err(explain(violation, &value))
    }

    /// Visits each pair of a schema and a value that the library might. It has no limits, though references can make its work exponential
    /// and its recursion too deep for the stack.
    fn count_steps(
        &self,
        schema: &Value,
        value: &Value,
        depth: usize,
        steps: &mut usize,
    ) -> Result<(), Error> {
        limits::check(depth, NESTING_MAX, "levels of nested schemas to validate")?;
        // Each error holds its path.
        *steps += 1 + depth / 8 + breadth(value);
        limits::check(*steps, STEPS_MAX, "steps to validate the record")?;
        let members = || value.as_object().into_iter().flatten();
        let items = value.as_array().map_or(&[][..], Vec::as_slice);
        for (keyword, given) in schema.as_object().into_iter().flatten() {
            *steps += breadth(given);
            let mut visit = |(schema, value): (&Value, &Value)| {
                self.count_steps(schema, value, depth + 1, steps)
            };
            match (keyword.as_str(), given) {
                ("$ref", Value::String(url)) => resources::number_of(url)
                    .and_then(|it| self.resources.get(it))
                    .map_or(Ok(()), |target| visit((target, value))),
                ("not" | "if" | "then" | "else", _) => visit((given, value)),
                ("allOf" | "anyOf" | "oneOf", Value::Array(all)) => {
                    all.iter().try_for_each(|it| visit((it, value)))
                }
                ("dependencies" | "dependentSchemas", Value::Object(all)) => {
                    all.values().try_for_each(|it| visit((it, value)))
                }
                ("properties", _) => members()
                    .filter_map(|(name, it)| Some((given.get(name)?, it)))
                    .try_for_each(visit),
                ("patternProperties", Value::Object(all)) => members()
                    .try_for_each(|(_, inner)| all.values().try_for_each(|it| visit((it, inner)))),
                ("additionalProperties" | "unevaluatedProperties", _) => {
                    members().try_for_each(|(_, it)| visit((given, it)))
                }
                ("propertyNames", _) => {
                    members().try_for_each(|(name, _)| visit((given, &name.as_str().into())))
                }
                ("items" | "prefixItems", Value::Array(all)) => {
                    all.iter().zip(items).try_for_each(visit)
                }
                ("items" | "additionalItems" | "unevaluatedItems" | "contains", _) => {
                    items.iter().try_for_each(|it| visit((given, it)))
                }
                _ => Ok(()),
            }?;
        }
        Ok(())
    }
}

/// The most steps that [`Validator::count_steps`] can take for each unit of a value's [`size`].
/// `None` if the schema is too deep or too large to tell, as a recursive one is.
fn weight(resources: &[Value], schema: &Value, depth: usize, weighed: &mut usize) -> Option<usize> {
    *weighed += 1 + schema.as_object().map_or(0, serde_json::Map::len);
    if depth > NESTING_MAX || *weighed > WEIGHED_MAX {
        return None;
    }
    let mut total = 1 + depth / 8;
    for (keyword, given) in schema.as_object().into_iter().flatten() {
        let mut inner = Vec::new();
        match given {
            Value::String(url) if keyword == "$ref" => {
                inner.extend(resources::number_of(url).and_then(|it| resources.get(it)));
            }
            Value::Object(all) if is_in(SCHEMA_MAPS, keyword) => inner.extend(all.values()),
            _ if is_in(SUBSCHEMAS, keyword) => {
                inner.push(given);
                inner.extend(given.as_array().into_iter().flatten());
            }
            _ => {}
        }
        let mut combined = 0_usize;
        for schema in inner {
            let next = weight(resources, schema, depth + 1, weighed)?;
            // Each part of a value belongs to only one property.
            combined = if keyword == "properties" {
                combined.max(next)
            } else {
                combined.saturating_add(next)
            };
        }
        total = total
            .saturating_add(combined)
            .saturating_add(breadth(given));
    }
    Some(total)
}

/// The steps to scan a value, and each name and value inside it.
fn size(value: &Value) -> usize {
    let member = |(name, value): (&String, &Value)| 1 + name.len() / 256 + size(value);
    let inside: usize = match value {
        Value::Array(items) => items.iter().map(size).sum(),
        Value::Object(members) => members.iter().map(member).sum(),
        _ => 0,
    };
    1 + breadth(value) + inside
}

/// The steps to scan a value, without those inside it.
fn breadth(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len() / 256,
        Value::Array(items) => items.len() / 16,
        Value::Object(members) => members.len() / 16,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;
    use serde_json::{Map, Value, json};

    use super::{SCHEMA_MAPS, SUBSCHEMAS, Validator, size, weight};
    use crate::long::seed;

    fn random_schema(random: &mut Rng, depth: usize) -> Value {
        let keywords = SUBSCHEMAS.split(' ').chain(SCHEMA_MAPS.split(' '));
        let keywords: Vec<_> = keywords.chain(["$ref", "enum"]).collect();
        let mut schema = Map::new();
        for _ in 0..random.usize(0..4 - depth) {
            let keyword = *random.choice(&keywords).expect("a keyword");
            let [one, other] = [(); 2].map(|()| random_schema(random, depth + 1));
            let given = match keyword {
                "$ref" => json!(format!("#/{}", random.u8(0..3))),
                "enum" => json!(vec![0; 100]),
                _ if SCHEMA_MAPS.contains(keyword) => json!({"a": one, "b": other}),
                _ if keyword.ends_with("Of") || random.u8(0..4) == 0 => json!([one, other]),
                _ => one,
            };
            schema.insert(keyword.to_owned(), given);
        }
        schema.into()
    }

    fn random_value(random: &mut Rng, depth: usize) -> Value {
        match random.usize(depth..5) {
            0..=2 => {
                let [a, b] = [(); 2].map(|()| random_value(random, depth + 1));
                json!({"a": a, "b": b})
            }
            3 => Value::Array(vec![random_value(random, depth + 1); random.usize(0..4)]),
            _ => "x".repeat(random.usize(0..600)).into(),
        }
    }

    #[test]
    fn a_series_of_records_gets_the_verdicts_of_the_library() {
        let mut random = Rng::with_seed(seed());
        let (mut accepted, mut refused) = (0, 0);
        for _ in 0..300 {
            let schema = random_schema(&mut random, 0);
            let Ok(compiled) = jsonschema::validator_for(&schema) else {
                continue;
            };
            let validator = Validator {
                resources: Vec::new(),
                weight: None,
                compiled,
                last: Value::Null.into(),
            };
            for _ in 0..10 {
                let value = random_value(&mut random, 1);
                let is_valid = validator.compiled.validate(&value).is_ok();
                let verdict = validator.check(&value.to_string());
                assert_eq!(verdict.is_ok(), is_valid, "{schema} on {value}");
                *if is_valid {
                    &mut accepted
                } else {
                    &mut refused
                } += 1;
            }
        }
        assert!(accepted > 100 && refused > 100, "{accepted} {refused}");
    }

    #[test]
    fn the_weight_of_a_schema_bounds_the_steps_for_any_value() {
        let mut random = Rng::with_seed(seed());
        let mut validator = Validator {
            resources: Vec::new(),
            weight: None,
            compiled: jsonschema::validator_for(&json!(true)).expect("a schema"),
            last: Value::Null.into(),
        };
        let mut bounded = 0;
        for _ in 0..1000 {
            validator.resources = (0..3).map(|_| random_schema(&mut random, 0)).collect();
            let root = validator.resources.first().expect("a resource");
            let Some(weight) = weight(&validator.resources, root, 0, &mut 0) else {
                continue;
            };
            bounded += 1;
            for depth in 0..5 {
                let (value, mut steps) = (random_value(&mut random, depth), 0);
                assert_eq!(validator.count_steps(root, &value, 0, &mut steps), Ok(()));
                assert!(steps <= weight * size(&value), "{root} on {value}");
            }
        }
        assert!(bounded > 500, "{bounded}");
    }
}
