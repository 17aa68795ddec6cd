//! The audit log: one line for each decision about a client. No password, key or token reaches it.

pub use synod_node::security::AUDIT;

/// Longest text in a line, in characters.
const TEXT_LENGTH: usize = 512;

/// A client's text as a field of a line, which both formats quote and escape.
pub(crate) fn field(text: &str) -> &str {
    text.char_indices().nth(TEXT_LENGTH).map_or(text, |(end, _)| &text[..end])
}
