//! The limits on schemas and records.

use crate::Source;

/// Most bytes of one schema's text.
pub const SCHEMA_SIZE: usize = 1 << 20;

/// Most bytes of a schema together with all that it refers to.
pub const TOTAL_SIZE: usize = 4 << 20;

/// Most schemas that one refers to, directly or indirectly.
pub const REFERENCE_COUNT: usize = 100;

/// Deepest nesting of arrays and objects in a schema.
pub const JSON_DEPTH: usize = 127;

/// Deepest nesting of a record, and of types that refer to each other.
pub const DEPTH: usize = 200;

/// Most JSON Schemas that apply to one value, each through the one before, as with `$ref`.
pub const CHAIN_LENGTH: usize = 32;

/// Most bytes of the compiled patterns of a JSON Schema. A usual one counts as 256 KiB.
pub const PATTERNS_SIZE: usize = 256 << 20;

/// Most steps of comparing two schemas, or of encoding a record.
pub const STEP_COUNT: usize = 1_000_000;

/// Most incompatibilities that one comparison reports.
pub const INCOMPATIBILITY_COUNT: usize = 10;

/// Most bytes of an Avro or Protobuf record that is turned into JSON.
pub const DECODED_SIZE: usize = 2 << 20;

/// Most bytes of a JSON record that is checked, and of a record that is encoded.
pub const RECORD_SIZE: usize = 8 << 20;

pub(crate) fn check_sizes(text: &str, references: &[Source]) -> Result<(), String> {
    let total: usize = references.iter().map(|source| source.text.len()).sum();
    if text.len() > SCHEMA_SIZE {
        Err(format!("the schema has {} bytes; the limit is 1 MiB", text.len()))
    } else if references.len() > REFERENCE_COUNT {
        Err(format!("the schema refers to more than {REFERENCE_COUNT} others"))
    } else if text.len() + total > TOTAL_SIZE {
        Err("the schema and its references together exceed 4 MiB".into())
    } else {
        Ok(())
    }
}

/// The start of a text that may be long, in quotes, for a message.
pub(crate) fn quoted(text: &str) -> String {
    match text.char_indices().nth(100) {
        Some((end, _)) => format!("{:?}…", &text[..end]),
        None => format!("{text:?}"),
    }
}
