//! Kafka's configuration: its keys, its `server.properties` and the variables of its image.
//!
//! [`table`] says what each key means here. [`keys`] applies it to one key at a time, and [`node`]
//! to the keys that describe a node's listeners and its place in the cluster together. Neither does
//! IO. An unsupported key is [`Status::Unresolved`] if a broker without it would be less secure or
//! would delete records earlier.

pub(super) mod environment;
mod import;
mod keys;
mod node;
mod ranges;
mod table;

pub use import::Import;
pub(super) use import::UNRESOLVED;
pub(crate) use import::import_hint;
pub(super) use keys::{is_key, translate as translate_keys};
pub(super) use node::ROLES;
pub use table::describe_kafka_keys;
pub(super) use table::misspelt;

use super::Source;

/// A key of Kafka's with its value.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) key: String,
    /// It may be a secret.
    pub(super) value: String,
    pub(super) at: Source,
}

/// What became of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Settings of Synod replace it.
    Translated,
    /// Another key takes precedence, as in Kafka.
    Overridden,
    /// Synod has no use for it, and clients see no difference.
    NotNeeded,
    /// Synod runs without it, but the operator should know.
    Ignored,
    /// Synod must not run until the operator has dealt with it.
    Unresolved,
}

/// The translation of one key. It has the key's value only where a setting takes that over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// Kafka's key.
    pub key: String,
    /// Where it was written.
    pub at: Source,
    /// What became of it.
    pub status: Status,
    /// The keys and values that replace it.
    pub settings: Vec<(String, String)>,
    /// The reason, or what to do. For a translated key it is empty, or a warning.
    pub note: String,
}

impl Outcome {
    /// Replaces the translation by a reason for having none.
    fn skip(&mut self, status: Status, note: impl Into<String>) {
        (self.status, self.settings, self.note) = (status, Vec::new(), note.into());
    }
}

/// Translates the whole configuration of a node: one outcome for each entry, in their order.
pub(super) fn translate(entries: &[Entry]) -> Vec<Outcome> {
    let mut outcomes = keys::translate(entries);
    node::translate(entries, &mut outcomes);
    outcomes
}

#[cfg(test)]
mod tests;
