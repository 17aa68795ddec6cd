//! The registry's state: schemas by id, versions by subject, and the indexes between them.

use std::cmp::Ordering;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_cluster::state_log::{EncodedRecord, StateError, StateMachine};
use synod_cluster::text::shown;
use synod_schemas::api::{Config, Mode, Reference};
use synod_schemas::limits::{REFERENCE_COUNT, TOTAL_SIZE};
use synod_schemas::{Guid, SchemaKey};

use crate::content::{Content, Dependency, Entry};
use crate::errors::{Result, invalid_schema};
use crate::ids::Cursor;
use crate::record::{Record, Settings, Slot};
use crate::table::Table;

/// Bytes of memory for the rows of an id, a version or a subject's settings.
const ROW_SIZE: usize = 72;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) subject: Arc<str>,
    pub(crate) number: u32,
    pub(crate) slot: Slot,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Store {
    entries: Table<Entry>,
    /// The first bytes of a GUID, and its id.
    guids: Table<([u8; 4], u32)>,
    versions: Table<Version>,
    /// An id, and the number and subject of a version that has it. Ordered by id and subject.
    uses: Table<(u32, u32, Arc<str>)>,
    /// A subject and a version, and the id of a schema that refers to it.
    referrers: Table<(Arc<str>, i32, u32)>,
    settings: Table<(Arc<str>, Settings)>,
    cursor: Cursor,
    size: usize,
    end: u64,
}

impl StateMachine for Store {
    type Record = Record;

    /// Edits parse and compare schemas, which no shard may wait for.
    fn is_cold(&self) -> bool {
        true
    }

    fn apply(&mut self, offset: u64, record: &Record) -> Result<(), StateError> {
        match record {
            Record::Entry(entry) => self.set_entry(entry),
            Record::Version(subject, number, slot) => self.set_version(subject, *number, *slot),
            Record::Settings(subject, settings) => {
                let row = (*settings != Settings::default()).then(|| (subject.clone(), *settings));
                self.size += usize::from(row.is_some()) * (ROW_SIZE + subject.len());
                let old = self.settings.set(|row| row.0.cmp(subject), row);
                self.size -= usize::from(old.is_some()) * (ROW_SIZE + subject.len());
            }
            Record::Cursor(cursor) => self.cursor = cursor.clone(),
        }
        self.end = offset + 1;
        Ok(())
    }

    fn encode(record: &Record) -> EncodedRecord {
        record.encode()
    }

    fn decode(record: &EncodedRecord) -> Result<Record, StateError> {
        Record::decode(record)
    }
}

impl Store {
    fn set_entry(&mut self, entry: &Entry) {
        let id = entry.id;
        let old = self.entries.set(|row| row.id.cmp(&id), Some(entry.clone()));
        self.size += ROW_SIZE * usize::from(old.is_none());
        for (entry, is_present) in old.iter().map(|old| (old, false)).chain([(entry, true)]) {
            let Some(content) = &entry.content else { continue };
            let row = (prefix_of(entry.guid), id);
            self.guids.set(|other| other.cmp(&row), is_present.then_some(row));
            for Reference { subject, version, .. } in &content.extras().references {
                let row = (Arc::from(&**subject), *version, id);
                self.referrers.set(|other| other.cmp(&row), is_present.then(|| row.clone()));
            }
            self.size =
                if is_present { self.size + content.size() } else { self.size - content.size() };
        }
    }

    fn set_version(&mut self, subject: &Arc<str>, number: u32, slot: Option<Slot>) {
        // All versions of a subject share its name.
        let subject = self.versions(subject).next().map_or(subject, |known| &known.subject).clone();
        let row = slot.map(|slot| Version { subject: subject.clone(), number, slot });
        let old =
            self.versions.set(|row| (&*row.subject, row.number).cmp(&(&subject, number)), row);
        for (slot, is_present) in [(old.map(|old| old.slot), false), (slot, true)] {
            let Some(Slot { id, .. }) = slot else { continue };
            let order =
                |row: &(u32, u32, Arc<str>)| (row.0, &*row.2, row.1).cmp(&(id, &subject, number));
            self.uses.set(order, is_present.then(|| (id, number, subject.clone())));
            let size = ROW_SIZE + subject.len();
            self.size = if is_present { self.size + size } else { self.size - size };
        }
    }

    /// About its bytes in memory.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// The offset after the last record that it has applied.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    pub(crate) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    pub(crate) fn largest_id(&self) -> u32 {
        self.entries.last().map_or(0, |entry| entry.id)
    }

    /// It may have no content any more.
    pub(crate) fn entry(&self, id: u32) -> Option<&Entry> {
        self.entries.matching(|row| row.id.cmp(&id)).next()
    }

    pub(crate) fn content(&self, id: u32) -> Option<&Arc<Content>> {
        self.entry(id)?.content.as_ref()
    }

    /// The entries with a content that a key names. An import may give a GUID several ids.
    pub(crate) fn named_by(&self, key: SchemaKey) -> Vec<&Entry> {
        match key {
            SchemaKey::Id(id) => {
                Vec::from_iter(self.entry(id).filter(|entry| entry.content.is_some()))
            }
            SchemaKey::Guid(guid) => {
                let rows = self.guids.matching(|row| row.0.cmp(&prefix_of(guid)));
                rows.filter_map(|row| self.entry(row.1))
                    .filter(|entry| entry.guid == guid)
                    .collect()
            }
        }
    }

    /// Soft-deleted ones included, as in all that follows.
    pub(crate) fn versions<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = &'a Version> {
        self.versions.matching(move |row| (*row.subject).cmp(subject))
    }

    pub(crate) fn version(&self, subject: &str, number: u32) -> Option<&Version> {
        self.versions.matching(|row| (&*row.subject, row.number).cmp(&(subject, number))).next()
    }

    /// Those of all subjects, from one on.
    pub(crate) fn versions_from<'a>(
        &'a self,
        subject: &'a str,
        number: u32,
    ) -> impl Iterator<Item = &'a Version> {
        self.versions.from(move |row| (&*row.subject, row.number).cmp(&(subject, number)))
    }

    /// The versions that have an id, from one on.
    pub(crate) fn uses_from<'a>(
        &'a self,
        id: u32,
        subject: &'a str,
        number: u32,
    ) -> impl Iterator<Item = &'a Version> {
        let rows = self.uses.from(move |row| (row.0, &*row.2, row.1).cmp(&(id, subject, number)));
        rows.take_while(move |row| row.0 == id).filter_map(|row| self.version(&row.2, row.1))
    }

    pub(crate) fn uses(&self, id: u32) -> impl Iterator<Item = &Version> {
        self.uses_from(id, "", 0)
    }

    pub(crate) fn uses_in<'a>(
        &'a self,
        id: u32,
        subject: &'a str,
    ) -> impl Iterator<Item = &'a Version> {
        self.uses_from(id, subject, 0).take_while(move |version| *version.subject == *subject)
    }

    /// The versions whose schemas refer to one.
    pub(crate) fn referrers<'a>(
        &'a self,
        subject: &'a str,
        number: u32,
    ) -> impl Iterator<Item = &'a Version> {
        let rows = self
            .referrers
            .matching(move |row| (&*row.0, row.1).cmp(&(subject, number.cast_signed())));
        rows.flat_map(|row| self.uses(row.2))
    }

    /// The empty subject is the whole registry.
    pub(crate) fn settings(&self, subject: &str) -> Settings {
        self.settings
            .matching(|row| (*row.0).cmp(subject))
            .next()
            .map(|row| row.1)
            .unwrap_or_default()
    }

    pub(crate) fn settings_after<'a>(
        &'a self,
        subject: Option<&'a str>,
    ) -> impl Iterator<Item = &'a (Arc<str>, Settings)> {
        self.settings.from(move |row| Some(&*row.0).cmp(&subject).then(Ordering::Less))
    }

    pub(crate) fn effective_config(&self, subject: &str) -> Config {
        self.settings(subject).config.or(self.settings("").config)
    }

    pub(crate) fn effective_mode(&self, subject: &str) -> Mode {
        Mode::effective(self.settings(subject).mode, self.settings("").mode)
    }

    /// All that these references lead to, each after what it refers to itself.
    pub(crate) fn dependencies(&self, references: &[Reference]) -> Result<Vec<Dependency>> {
        let mut found = Vec::new();
        self.add_dependencies(references, &mut Vec::new(), &mut found)?;
        match found.iter().map(|dependency| dependency.content.text.len()).sum::<usize>() {
            ..=TOTAL_SIZE => Ok(found),
            _ => Err(invalid_schema("its references together exceed 4 MiB")),
        }
    }

    fn add_dependencies<'a>(
        &'a self,
        references: &'a [Reference],
        names: &mut Vec<&'a str>,
        found: &mut Vec<Dependency>,
    ) -> Result<()> {
        for Reference { name, subject, version } in references {
            if names.contains(&&**name) {
                continue;
            }
            if names.len() == REFERENCE_COUNT {
                return Err(invalid_schema(format!(
                    "it refers to more than {REFERENCE_COUNT} others"
                )));
            }
            names.push(name);
            let target = self.version(subject, version.cast_unsigned());
            let content = target.and_then(|target| self.content(target.slot.id));
            let content = content.ok_or_else(|| dangling(name, subject, *version))?;
            self.add_dependencies(&content.extras().references, names, found)?;
            found.push(Dependency { name: name.clone(), content: content.clone() });
        }
        Ok(())
    }
}

pub(crate) fn dangling(name: &str, subject: &str, version: i32) -> synod_schemas::api::ApiError {
    let name = shown(name);
    let subject = shown(subject);
    invalid_schema(format!(
        "the reference '{name}' is to version {version} of subject '{subject}', which does not \
         exist; register that first"
    ))
}

fn prefix_of(Guid([a, b, c, d, ..]): Guid) -> [u8; 4] {
    [a, b, c, d]
}
