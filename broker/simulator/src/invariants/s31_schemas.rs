//! S31: an id never has two schemas, an acknowledged id resolves on every broker, and racing
//! registrations never leave incompatible versions.

use std::collections::BTreeMap;

use crate::checks::violation::{Checked, demand};

const ONE_SCHEMA: &str = "S31 one schema per id";
const RESOLVES: &str = "S31 an acknowledged id resolves";
const COMPATIBLE: &str = "S31 versions are compatible";

/// An Avro record with one optional field. Two are incompatible if that has another type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Schema {
    pub(crate) subject: u64,
    pub(crate) field: u64,
    pub(crate) is_text: bool,
}

impl Schema {
    /// As the registry prints it.
    pub(crate) fn text(self) -> String {
        let Schema { subject, field, is_text } = self;
        let rest = if is_text { r#""string","default":"""# } else { r#""int","default":0"# };
        format!(
            r#"{{"type":"record","name":"R{subject}","fields":[{{"name":"f{field}","type":{rest}}}]}}"#
        )
    }
}

/// What the registry has acknowledged.
#[derive(Debug, Default)]
pub(crate) struct Registered {
    by_id: BTreeMap<u64, Schema>,
    /// By subject and version, for the subjects of which nothing is deleted.
    versions: BTreeMap<(u64, u64), Schema>,
}

impl Registered {
    pub(crate) fn note_id(&mut self, id: u64, schema: Schema) -> Checked {
        let known = *self.by_id.entry(id).or_insert(schema);
        demand(ONE_SCHEMA, known == schema, || format!("{id} is {known:?} and {schema:?}"))
    }

    pub(crate) fn note_version(&mut self, version: u64, schema: Schema) -> Checked {
        let known = *self.versions.entry((schema.subject, version)).or_insert(schema);
        demand(ONE_SCHEMA, known == schema, || {
            format!("version {version} is {known:?} and {schema:?}")
        })?;
        let neighbours =
            self.versions.range((schema.subject, version - 1)..=(schema.subject, version + 1));
        neighbours.into_iter().try_for_each(|(_, other)| {
            let fits = other.field != schema.field || other.is_text == schema.is_text;
            demand(COMPATIBLE, fits, || {
                format!("version {version}, {schema:?}, is beside {other:?}")
            })
        })
    }

    /// For a request that began after the id was acknowledged. It may have failed.
    pub(crate) fn check_resolved(&self, id: u64, status: u16, text: &str) -> Checked {
        let is_right =
            status >= 500 || self.by_id.get(&id).is_some_and(|known| known.text() == text);
        demand(RESOLVES, is_right, || format!("{id} gives the status {status} and {text}"))
    }
}
