//! Validates records with the `jsonschema` library. `format` and `content…` are not checked.

use std::sync::Arc;

use jsonschema::error::ValidationErrorKind as Kind;
use jsonschema::json::{Array, JsonText, JsonTextNode, Node, Object};
use jsonschema::paths::LocationSegment;
use jsonschema::{Draft, Registry, Retrieve, Uri, ValidationError, Validator};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::instance::Exact;
use super::spelling::{BASE, respelled};
use super::{Schema, budget, pattern};
use crate::limits::{CHAIN_LENGTH, JSON_DEPTH, PATTERNS_SIZE, RECORD_SIZE, quoted};
use crate::violation::{Checked, Violation};

/// Most steps of a verdict, and those that each byte of the record adds. A usual schema needs
/// less than one for each byte.
const VERDICT_STEPS: u64 = 10_000_000;
const STEPS_PER_BYTE: u64 = 100;

/// Most steps of finding the reason, each of which may allocate an error.
const REASON_STEPS: u64 = 200_000;

/// Most characters of the library's message, which may quote a whole schema.
const MESSAGE_LENGTH: usize = 300;

/// Most schemas that the library applies within each other, which it does on the stack.
const STACK_DEPTH: usize = 512;

pub(super) struct Checker {
    validator: Validator<Exact>,
    patterns_size: usize,
}

/// The references by their names.
#[derive(Clone, Debug)]
pub(super) struct Referenced(pub(super) Arc<[(String, Value)]>);

impl Schema {
    pub(crate) fn check(&self, data: &[u8]) -> Checked {
        if data.len() > RECORD_SIZE {
            return Err(Violation::new("the JSON exceeds 8 MiB"));
        }
        let validator = &self.checker().map_err(Violation::new)?.validator;
        let parsed = JsonText::parse(data);
        let document = parsed.map_err(|error| Violation::new(format!("invalid JSON: {error}")))?;
        let max_depth = STACK_DEPTH / self.chain_length;
        if max_depth < JSON_DEPTH && is_deeper(document.root(), max_depth) {
            return Err(Violation::new(format!(
                "the record is nested more than {max_depth} levels deep"
            )));
        }
        let root = Exact(document.root());
        let step_count = VERDICT_STEPS + STEPS_PER_BYTE * data.len() as u64;
        match budget::within(step_count, || validator.is_valid(root)) {
            Some(true) => Ok(()),
            Some(false) => {
                let explain = || validator.validate(root).map_err(|error| violation_of(&error));
                let reason = budget::within(REASON_STEPS, explain).and_then(Result::err);
                Err(reason.unwrap_or_else(|| Violation::new("the value is not valid")))
            }
            None => Err(Violation::new(format!("the check takes more than {step_count} steps"))),
        }
    }

    /// The bytes that its compiled patterns may take, or why it cannot check records.
    pub(crate) fn patterns_size(&self) -> Result<usize, String> {
        self.checker().map(|checker| checker.patterns_size)
    }

    fn checker(&self) -> Result<&Checker, String> {
        let checker = self.checker.get_or_init(|| self.new_checker());
        checker.as_ref().map_err(|reason| format!("the schema cannot be checked: {reason}"))
    }

    fn new_checker(&self) -> Result<Checker, String> {
        if self.chain_length > CHAIN_LENGTH {
            return Err(format!(
                "it applies a chain of more than {CHAIN_LENGTH} schemas to one value"
            ));
        }
        let mut patterns_size = 0;
        // The meta-schemas that the library has built in have small patterns of their own.
        let mut largest_size = pattern::SIZES[0];
        for pattern in &self.patterns {
            let size = pattern.size().ok_or_else(|| {
                format!("the pattern {} is invalid, or too large", quoted(&pattern.text))
            })?;
            // It is compiled once for comparisons, and once for records.
            patterns_size += 2 * size;
            largest_size = largest_size.max(size);
            if patterns_size > PATTERNS_SIZE {
                return Err("it has too many patterns, or too large ones".into());
            }
        }
        let named = self.referenced.0.iter().filter_map(|(name, value)| {
            let base = Uri::parse(BASE).ok()?;
            Some((
                jsonschema::uri::resolve_against(&base, name).ok()?.to_string(),
                respelled(value),
            ))
        });
        let draft = draft_of(&self.value);
        let registry = Registry::new().draft(draft).retriever(self.referenced.clone());
        let registry = registry.extend(named).and_then(|registry| registry.prepare());
        let registry = registry.map_err(|error| shortened(&error))?;
        let options = pattern::options(largest_size)
            .with_registry(&registry)
            .with_retriever(self.referenced.clone())
            .without_content_media_type_support("application/json")
            .without_content_encoding_support("base64");
        let is_described = self.referenced.0.iter().any(|(name, _)| self.value["$schema"] == *name);
        let options = if is_described { options } else { options.with_draft(draft) };
        let validator = options.build(&respelled(&self.value));
        let validator = validator.map_err(|error| violation_of(&error).to_string())?;
        Ok(Checker { validator, patterns_size })
    }
}

/// A `$ref` also finds a reference by the end of its URI, whatever `$id` it stands under. Parsing
/// has rejected a schema that needs any other document.
impl Retrieve for Referenced {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> Result<Value, Box<dyn std::error::Error + Send + Sync>> {
        let uri = percent_decode_str(uri.as_str()).decode_utf8_lossy();
        let ending = |name: &str| format!("/{}", name.trim_start_matches(['.', '/']));
        let found = self.0.iter().filter(|(name, _)| uri == *name || uri.ends_with(&ending(name)));
        Ok(found
            .max_by_key(|(name, _)| name.len())
            .map_or(false.into(), |found| respelled(&found.1)))
    }
}

impl std::fmt::Debug for Checker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Checker").finish_non_exhaustive()
    }
}

fn is_deeper(node: JsonTextNode<'_>, depth: usize) -> bool {
    let members = node.as_object().map(|object| object.members().map(|member| member.1));
    let items = node.as_array().map(|array| array.elements());
    let mut inner = members.into_iter().flatten().chain(items.into_iter().flatten());
    inner.any(|inner| depth == 0 || is_deeper(inner, depth - 1))
}

/// Schemas spell the URI of their draft in many ways.
fn draft_of(schema: &Value) -> Draft {
    let drafts = [
        ("draft-04", Draft::Draft4),
        ("draft-06", Draft::Draft6),
        ("2019-09", Draft::Draft201909),
        ("2020-12", Draft::Draft202012),
    ];
    let uri = schema["$schema"].as_str().unwrap_or_default();
    drafts.into_iter().find(|(name, _)| uri.contains(name)).map_or(Draft::Draft7, |found| found.1)
}

/// If no branch fits, the one that got furthest into the value explains why. Messages are logged,
/// so they have no value of the record.
fn violation_of(error: &ValidationError<'_>) -> Violation {
    let depth = |error: &ValidationError<'_>| error.instance_path().segments().count();
    if let Kind::AnyOf { context } | Kind::OneOfNotValid { context } = error.kind()
        && let Some(nearest) = context.iter().flatten().rev().max_by_key(|inner| depth(inner))
        && depth(nearest) > depth(error)
    {
        return violation_of(nearest);
    }
    let violation = Violation::new(shortened(&error.masked_with("the value")));
    error.instance_path().iter().rev().fold(violation, |inner, step| match step {
        LocationSegment::Property(name) => inner.in_field(&name),
        LocationSegment::Index(index) => inner.in_item(index),
    })
}

fn shortened(message: &impl ToString) -> String {
    let message = message.to_string();
    match message.char_indices().nth(MESSAGE_LENGTH) {
        Some((end, _)) => format!("{}…", &message[..end]),
        None => message,
    }
}
