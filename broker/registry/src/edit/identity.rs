//! Decides whether a subject has a schema already.
//!
//! The same text is found by its GUID. Another spelling or layout is found by a fingerprint of its
//! normalized form. No fingerprint is stored, so a release may print differently, as other
//! registries do.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use md5::{Digest, Md5};
use synod_schemas::{Format, Guid, Schema, SchemaKey, Style};

use crate::content::{Content, Dependency, Entry};
use crate::lru::Lru;
use crate::store::{Store, Version};

/// Most fingerprints in memory.
const CACHED_COUNT: usize = 20_000;

pub(super) type Fingerprint = [u8; 16];

#[derive(Debug, Default)]
pub(crate) struct Fingerprints(Mutex<Lru<Guid, Computed, CACHED_COUNT>>);

#[derive(Debug)]
struct Computed {
    /// `None`: the schema cannot be parsed.
    fingerprint: Option<Fingerprint>,
    /// It holds only for these texts. A reference may be deleted and registered again.
    contents: Vec<Weak<Content>>,
}

impl Fingerprints {
    pub(super) fn of(&self, store: &Store, entry: &Entry) -> Option<Fingerprint> {
        let content = entry.content.as_ref()?;
        let dependencies = store.dependencies(&content.extras().references).ok()?;
        let contents = dependencies.iter().map(|to| &to.content).chain([content]);
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = cache.get(&entry.guid)
            && known.contents.iter().map(Weak::as_ptr).eq(contents.clone().map(Arc::as_ptr))
        {
            return known.fingerprint;
        }
        let schema = content.parse(&dependencies).ok();
        let fingerprint = schema.map(|schema| fingerprint(&schema, &dependencies));
        let contents = Vec::from_iter(contents.map(Arc::downgrade));
        let weight = contents.len().div_ceil(8);
        cache.insert(entry.guid, Computed { fingerprint, contents }, weight);
        fingerprint
    }
}

/// An Avro schema is the same with its references inlined. The others name theirs.
pub(super) fn fingerprint(schema: &Schema, dependencies: &[Dependency]) -> Fingerprint {
    let mut hash = Md5::new_with_prefix(schema.format());
    hash.update(schema.print(Style { is_normalized: true, inlines_references: true }));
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
