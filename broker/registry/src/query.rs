//! Reads that parse no schema. Each takes little time, because a shard runs it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_schemas::api::Reference;
use synod_schemas::{Guid, SchemaKey};

use crate::content::{Dependency, Entry};
use crate::errors::{Result, no_subject, no_version};
use crate::record::Settings;
use crate::store::{Store, Version};

/// Most rows of one response.
pub(crate) const PAGE_LENGTH: usize = 1000;

/// A response takes no further schema once it has this many bytes.
const PAGE_SIZE: usize = 256 << 10;

/// Its encoding is part of the protocol between brokers, as is that of [`Answer`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Query {
    /// As many of them as fit into one response.
    Entries(Vec<SchemaKey>),
    Dependencies(Vec<Reference>),
    /// Whether each schema is registered: under the subject, or else at all.
    Registered(Vec<(SchemaKey, Option<String>)>),
    /// Without a number, the latest.
    Version {
        subject: String,
        number: Option<u32>,
        includes_deleted: bool,
    },
    /// One page, from a subject and a number on.
    Versions {
        scope: Scope,
        from: (Arc<str>, u32),
    },
    /// Those of the subject, and of the whole registry.
    Settings(String),
    /// One page.
    SettingsAfter(Option<Arc<str>>),
    Revision,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Scope {
    Subject(String),
    Prefix(String),
    Id(u32),
    /// The versions that refer to this one.
    Referrers(String, u32),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Entries(Vec<Option<Entry>>),
    Dependencies(Vec<Dependency>),
    Registered(Vec<bool>),
    Version(Version, Entry),
    Versions(Vec<(Version, Option<Guid>)>),
    Settings(Vec<(Arc<str>, Settings)>),
    Revision(Option<String>),
}

impl Query {
    pub(crate) fn answer(&self, store: &Store) -> Result<Answer> {
        Ok(match self {
            Query::Entries(keys) => Answer::Entries(entries(store, keys)),
            Query::Dependencies(references) => {
                Answer::Dependencies(store.dependencies(references)?)
            }
            Query::Registered(schemas) => {
                let check = |(key, subject): &(_, Option<String>)| {
                    is_registered(store, *key, subject.as_deref())
                };
                Answer::Registered(schemas.iter().map(check).collect())
            }
            Query::Version { subject, number, includes_deleted } => {
                let version = find_version(store, subject, *number, *includes_deleted)?;
                let entry = store.entry(version.slot.id).filter(|entry| entry.content.is_some());
                let entry = entry.ok_or_else(|| no_version(subject, version.number))?;
                Answer::Version(version.clone(), entry.clone())
            }
            Query::Versions { scope, from } => {
                Answer::Versions(versions(store, scope, &from.0, from.1))
            }
            Query::Settings(subject) => Answer::Settings(
                [subject, ""].map(|name| (name.into(), store.settings(name))).into(),
            ),
            Query::SettingsAfter(subject) => Answer::Settings(
                store.settings_after(subject.as_deref()).take(PAGE_LENGTH).cloned().collect(),
            ),
            Query::Revision => Answer::Revision(
                (store.end() > 0).then(|| format!("{}-{}", store.end(), store.size())),
            ),
        })
    }

    /// Whether a replica that may lag has given the answer that the leader would, apart from
    /// deletions. That holds for all that a reader needs in order to resolve a known id.
    pub(crate) fn is_settled_by(&self, answer: &Answer) -> bool {
        match (self, answer) {
            (_, Answer::Entries(entries)) => entries.iter().all(Option::is_some),
            (_, Answer::Registered(verdicts)) => {
                verdicts.iter().all(|is_registered| *is_registered)
            }
            (Query::Versions { scope: Scope::Id(_), .. }, Answer::Versions(page)) => {
                !page.is_empty()
            }
            (Query::Version { number: Some(_), .. } | Query::Dependencies(_), _) => true,
            _ => false,
        }
    }
}

fn entries(store: &Store, keys: &[SchemaKey]) -> Vec<Option<Entry>> {
    let mut size = 0;
    let mut found = Vec::new();
    for key in keys.iter().take(PAGE_LENGTH) {
        let entry = store.named_by(*key).first().copied();
        size += entry.and_then(|entry| entry.content.as_ref()).map_or(0, |content| content.size());
        found.push(entry.cloned());
        if size > PAGE_SIZE {
            break;
        }
    }
    found
}

/// A soft-deleted version counts, since running producers still have its id.
fn is_registered(store: &Store, key: SchemaKey, subject: Option<&str>) -> bool {
    let is_used =
        |entry: &&Entry| subject.is_none_or(|name| store.uses_in(entry.id, name).next().is_some());
    store.named_by(key).iter().any(is_used)
}

pub(crate) fn find_version<'a>(
    store: &'a Store,
    subject: &'a str,
    number: Option<u32>,
    includes_deleted: bool,
) -> Result<&'a Version> {
    let is_shown = |version: &&Version| includes_deleted || !version.slot.is_deleted;
    let latest =
        || store.versions(subject).filter(is_shown).last().ok_or_else(|| no_subject(subject));
    let Some(number) = number else { return latest() };
    match store.version(subject, number).filter(is_shown) {
        Some(version) => Ok(version),
        None => latest().and(Err(no_version(subject, number))),
    }
}

fn versions(
    store: &Store,
    scope: &Scope,
    subject: &str,
    number: u32,
) -> Vec<(Version, Option<Guid>)> {
    let rows: Box<dyn Iterator<Item = &Version>> = match scope {
        Scope::Subject(name) => {
            Box::new(store.versions_from(name, number).take_while(|row| *row.subject == **name))
        }
        Scope::Prefix(prefix) => {
            let rows = store.versions_from(subject.max(prefix), number);
            Box::new(rows.take_while(move |row| row.subject.starts_with(prefix)))
        }
        Scope::Id(id) => Box::new(store.uses_from(*id, subject, number)),
        Scope::Referrers(name, version) => {
            let mut rows: Vec<_> = store.referrers(name, *version).collect();
            rows.retain(|row| (&*row.subject, row.number) >= (subject, number));
            rows.sort_by_key(|row| (&row.subject, row.number));
            Box::new(rows.into_iter())
        }
    };
    let with_guid = |row: &Version| (row.clone(), store.entry(row.slot.id).map(|entry| entry.guid));
    rows.take(PAGE_LENGTH).map(with_guid).collect()
}
