//! Decides whether a subject has a schema already.
//!
//! The same text is found by its GUID. Another spelling is found by a fingerprint of its printed
//! form. No fingerprint is stored, so a release may print differently, as other registries do.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use md5::{Digest, Md5};
use synod_schemas::{Format, Guid, Schema, SchemaKey, Style};

use crate::content::{Content, Dependency, Entry};
use crate::store::{Store, Version};

/// Most fingerprints in memory.
const CACHED_COUNT: usize = 20_000;

pub(super) type Fingerprint = [u8; 16];

/// By id, and by whether they are of the normalized form. `None`: the schema cannot be parsed.
#[derive(Debug, Default)]
pub(crate) struct Fingerprints(Mutex<BTreeMap<(Guid, bool), Option<Fingerprint>>>);

impl Fingerprints {
    pub(super) fn of(
        &self,
        store: &Store,
        entry: &Entry,
        is_normalized: bool,
    ) -> Option<Fingerprint> {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(fingerprint) = known.get(&(entry.guid, is_normalized)) {
            return *fingerprint;
        }
        let content = entry.content.as_ref()?;
        // An import may bring them later, so their absence is not remembered.
        let dependencies = store.dependencies(&content.extras().references).ok()?;
        let schema = content.parse(&dependencies).ok();
        let computed = schema.map(|schema| fingerprint(&schema, &dependencies, is_normalized));
        if known.len() == CACHED_COUNT {
            known.clear();
        }
        known.insert((entry.guid, is_normalized), computed);
        computed
    }
}

/// An Avro schema is the same with its references inlined. The others name theirs.
pub(super) fn fingerprint(
    schema: &Schema,
    dependencies: &[Dependency],
    is_normalized: bool,
) -> Fingerprint {
    let mut hash = Md5::new_with_prefix(schema.format());
    hash.update(schema.print(Style { is_normalized, inlines_references: true }));
    if schema.schema_type() != Format::Avro {
        for (name, content) in
            BTreeMap::from_iter(dependencies.iter().map(|to| (&to.name, &to.content)))
        {
            hash.update(name);
            hash.update(Md5::digest(&*content.text));
        }
    }
    hash.finalize().into()
}

/// The ids that have exactly this content.
pub(super) fn entries_with<'a>(store: &'a Store, content: &Content) -> Vec<&'a Entry> {
    let mut entries = store.named_by(SchemaKey::Guid(content.guid()));
    entries.retain(|entry| entry.content.as_deref() == Some(content));
    entries
}

/// The latest version of a subject that has exactly this content.
pub(super) fn version_with(
    store: &Store,
    subject: &str,
    content: &Content,
    includes_deleted: bool,
) -> Option<Version> {
    let versions =
        entries_with(store, content).into_iter().flat_map(|entry| store.uses_in(entry.id, subject));
    let versions = versions.filter(|version| includes_deleted || !version.slot.is_deleted);
    versions.max_by_key(|version| version.number).cloned()
}
