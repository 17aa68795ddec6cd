//! A regular expression of a schema, as the validation library matches it.

use std::sync::OnceLock;

use jsonschema::error::ValidationErrorKind;
use jsonschema::json::JsonText;
use jsonschema::{PatternOptions, Retrieve, ValidationOptions, Validator};
use serde_json::{Value, json};

use super::instance::Exact;
use super::spelling;
use crate::limits::{PATTERNS_SIZE, STEP_COUNT};

/// The library cannot tell a pattern's size, so it is compiled within each of these in turn.
pub(super) const SIZES: [usize; 5] = [64 << 10, 256 << 10, 1 << 20, 4 << 20, 16 << 20];

/// The cache of one pattern's search.
const SEARCH_SIZE: usize = 64 << 10;

/// Most steps back in one match of a pattern with look-around or back references.
const BACKTRACK_COUNT: usize = 100_000;

pub(super) struct Pattern {
    pub(super) text: String,
    /// With its size. `None` if it is invalid or too large.
    compiled: OnceLock<Option<(Validator<Exact>, usize)>>,
}

impl Pattern {
    pub(super) fn new(text: &str) -> Pattern {
        Pattern { text: text.into(), compiled: OnceLock::new() }
    }

    /// Most bytes of its compiled form.
    pub(super) fn size(&self) -> Option<usize> {
        self.compiled().map(|(_, size)| size + SEARCH_SIZE)
    }

    /// The steps of a comparison that a match counts as. The first one compiles the pattern.
    pub(super) fn cost(&self, text_size: usize) -> usize {
        let is_first = self.compiled.get().is_none();
        let compiled_size = if is_first { self.size().unwrap_or(SIZES[4]) } else { 0 };
        1 + text_size + compiled_size / (PATTERNS_SIZE / STEP_COUNT)
    }

    /// `None`: unknown.
    pub(super) fn matches(&self, text: &str) -> Option<bool> {
        let json = Value::from(text).to_string();
        let document = JsonText::parse(json.as_bytes()).ok()?;
        match self.compiled()?.0.validate(Exact(document.root())) {
            Ok(()) => Some(true),
            Err(error) => {
                matches!(error.kind(), ValidationErrorKind::Pattern { .. }).then_some(false)
            }
        }
    }

    fn compiled(&self) -> Option<&(Validator<Exact>, usize)> {
        let compile = |size| {
            let schema = json!({"pattern": spelling::pattern(&self.text)});
            Some((options(size).build(&schema).ok()?, size))
        };
        self.compiled.get_or_init(|| SIZES.into_iter().find_map(compile)).as_ref()
    }
}

/// For a validator whose patterns have at most `size` bytes each.
pub(super) fn options<'a>(
    size: usize,
) -> ValidationOptions<'a, std::sync::Arc<dyn Retrieve>, Exact> {
    let patterns = PatternOptions::fancy_regex()
        .size_limit(size)
        .dfa_size_limit(SEARCH_SIZE)
        .backtrack_limit(BACKTRACK_COUNT);
    jsonschema::options_for().with_pattern_options(patterns).should_validate_formats(false)
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.text == other.text
    }
}

impl std::fmt::Debug for Pattern {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.text.fmt(f)
    }
}
