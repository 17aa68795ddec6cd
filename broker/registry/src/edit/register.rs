//! Registers a schema under a subject, and finds one that is registered.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_cluster::text::shown;
use synod_schemas::api::{Mode, Reference};
use synod_schemas::limits::{REFERENCE_COUNT, SCHEMA_SIZE};
use synod_schemas::{Format, Schema, Style};

use super::identity::{entries_with, fingerprint, version_with};
use super::{Copied, Copy, Editor, Outcome};
use crate::content::{Content, Dependency, Entry, Extras};
use crate::errors::{
    NO_SCHEMA, NOT_PERMITTED, Result, STORE_FAILED, TOO_LARGE, check_subject, error,
    invalid_schema, no_version,
};
use crate::ids::{self, Cursor};
use crate::metadata::without_empty;
use crate::query::find_version;
use crate::record::{Record, Slot};
use crate::store::{Version, dangling};

/// Most bytes of a schema with its references' names, its metadata and its rules.
pub(super) const CONTENT_SIZE: usize = SCHEMA_SIZE + (256 << 10);

/// A schema as a request has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Draft {
    pub(crate) subject: String,
    pub(crate) content: Content,
    /// If not, the subject may still be configured to.
    pub(crate) normalizes: bool,
    /// Texts that stand in for references which are not registered yet. Only a check has any.
    pub(crate) unregistered: Vec<Dependency>,
}

/// The version that a registration must result in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Place {
    Any,
    Latest,
    /// One that has this schema already, or else the next.
    Number(u32),
}

/// A draft that is a schema.
pub(super) struct Parsed {
    pub(super) schema: Schema,
    dependencies: Vec<Dependency>,
    /// As it would be stored.
    content: Content,
}

impl Editor<'_> {
    pub(super) fn register(
        &mut self,
        draft: Draft,
        place: Place,
        is_forced: bool,
    ) -> Result<Outcome> {
        let subject = &draft.subject;
        check_subject(subject)?;
        let is_placed = |version: &Version| match place {
            Place::Any => true,
            Place::Latest => find_version(&self.store, subject, None, false) == Ok(version),
            Place::Number(number) => version.number == number,
        };
        let parsed = match self.search(&draft, false)? {
            Ok(version) if is_placed(&version) => return self.outcome(version, false),
            Ok(_) => self.parse(&draft)?,
            Err(parsed) => parsed,
        };
        self.check_writable(subject)?;
        if self.store.effective_mode(subject) == Mode::Import {
            let message = format!(
                "Subject '{}' is in the mode IMPORT, so a schema needs its id.",
                shown(subject)
            );
            return Err(error(NOT_PERMITTED, message));
        }
        let number = self.next_number(subject)?;
        if let Place::Number(wanted) = place
            && wanted != number
        {
            let subject = shown(subject);
            let reason =
                format!("the next version of subject '{subject}' is {number}, not {wanted}");
            return Err(invalid_schema(reason));
        }
        self.check_new(&draft, &parsed)?;
        if !is_forced {
            self.require_compatible(subject, &parsed.schema)?;
        }
        let content = self.inherit_rules(subject, parsed.content);
        let known = entries_with(&self.store, &content).first().map(|entry| entry.id);
        let id = known.map_or_else(|| self.add_entry(content), Ok)?;
        let slot = Slot { id, is_deleted: false, owner: 0 };
        let version = Version { subject: (**subject).into(), number, slot };
        self.write(Record::Version(version.subject.clone(), version.number, Some(slot)))?;
        self.outcome(version, true)
    }

    /// Keeps the text as it is, and checks no compatibility.
    pub(super) fn register_with_id(
        &mut self,
        draft: Draft,
        id: u32,
        number: Option<u32>,
    ) -> Result<Outcome> {
        let subject = &draft.subject;
        check_subject(subject)?;
        let known = self.search(&draft, false)?.ok();
        if let Some(known) = known.filter(|known| {
            known.slot.id == id && number.is_none_or(|number| number == known.number)
        }) {
            return self.outcome(known, false);
        }
        if self.store.effective_mode(subject) != Mode::Import {
            let message = format!(
                "Subject '{}' is not in the mode IMPORT, so the registry chooses the id.",
                shown(subject)
            );
            return Err(error(NOT_PERMITTED, message));
        }
        let number = number.map_or_else(|| self.next_number(subject), Ok)?;
        let version = Version {
            subject: (**subject).into(),
            number,
            slot: Slot { id, is_deleted: false, owner: 0 },
        };
        let content = self.with_exact_references(&draft.content)?;
        let versions = vec![Copied { version: version.clone(), guid: None, content }];
        match self.copy(Copy { versions, ..Copy::default() })?.conflicts.pop() {
            Some(conflict) => Err(error(NOT_PERMITTED, conflict)),
            None => {
                // A copy keeps a version that was deleted here as it is.
                self.write(Record::Version(version.subject.clone(), number, Some(version.slot)))?;
                self.outcome(version, true)
            }
        }
    }

    pub(super) fn find(&self, draft: Draft, includes_deleted: bool) -> Result<Outcome> {
        find_version(&self.store, &draft.subject, None, includes_deleted)?;
        let version = self.search(&draft, includes_deleted)?.map_err(|_| {
            error(NO_SCHEMA, format!("Schema not found under subject '{}'.", shown(&draft.subject)))
        })?;
        self.outcome(version, false)
    }

    /// The subject's version that has this schema, or else the parsed schema.
    pub(super) fn search(
        &self,
        draft: &Draft,
        includes_deleted: bool,
    ) -> Result<Result<Version, Parsed>> {
        let exact = |content| version_with(&self.store, &draft.subject, content, includes_deleted);
        if let Some(version) = exact(&draft.content) {
            return Ok(Ok(version));
        }
        let parsed = self.parse(draft)?;
        if let Some(version) = exact(&parsed.content) {
            return Ok(Ok(version));
        }
        let wanted = fingerprint(&parsed.schema, &parsed.dependencies);
        let Extras { metadata, rule_set, .. } = draft.content.extras();
        let is_alike = |version: &&Version| {
            let Some(entry) = self.store.entry(version.slot.id) else { return false };
            let Some(extras) = entry.content.as_ref().map(|content| content.extras()) else {
                return false;
            };
            (includes_deleted || !version.slot.is_deleted)
                && (metadata.is_none()
                    || *metadata == extras.metadata.as_deref().map(without_empty))
                && (rule_set.is_none() || *rule_set == extras.rule_set)
                && self.circumstances.fingerprints.of(&self.store, entry) == Some(wanted)
        };
        let found = self.store.versions(&draft.subject).filter(is_alike).last().cloned();
        Ok(found.ok_or(parsed))
    }

    pub(super) fn parse(&self, draft: &Draft) -> Result<Parsed> {
        check_size(&draft.content)?;
        let content = self.with_exact_references(&draft.content)?;
        let mut dependencies = self.store.dependencies(&content.extras().references)?;
        dependencies.extend(draft.unregistered.iter().cloned());
        let schema = content.parse(&dependencies)?;
        let configured = self.store.effective_config(&draft.subject).normalize;
        let is_normalized = draft.normalizes || configured == Some(true);
        let text = schema.print(Style { is_normalized, inlines_references: false });
        let mut extras = content.extras().clone();
        if is_normalized && content.format != Format::Avro {
            extras.references.sort_by(|left, right| left.name.cmp(&right.name));
        }
        Ok(Parsed { content: Content::new(content.format, text, extras), schema, dependencies })
    }

    /// What only a new schema has to pass. A descriptor may have names that no text can.
    pub(super) fn check_new(&self, draft: &Draft, parsed: &Parsed) -> Result<()> {
        parsed.schema.check_registrable().map_err(invalid_schema)?;
        check_size(&parsed.content)?;
        if draft.content.format == Format::Protobuf {
            parsed.content.parse(&parsed.dependencies)?;
        }
        if draft.content.format == Format::Json {
            check_names(parsed)?;
        }
        let references = parsed.content.extras().references.iter();
        let is_deleted = |to: &&Reference| {
            self.store
                .version(&to.subject, to.version.cast_unsigned())
                .is_none_or(|target| target.slot.is_deleted)
        };
        references
            .into_iter()
            .find(is_deleted)
            .map_or(Ok(()), |to| Err(dangling(&to.name, &to.subject, to.version)))
    }

    /// Replaces the version -1 by the latest.
    fn with_exact_references(&self, content: &Content) -> Result<Content> {
        let mut extras = content.extras().clone();
        if extras.references.len() > REFERENCE_COUNT {
            return Err(invalid_schema(format!("it refers to more than {REFERENCE_COUNT} others")));
        }
        for to in extras.references.iter_mut().filter(|to| to.version == -1) {
            let latest = find_version(&self.store, &to.subject, None, false);
            to.version =
                latest.map_err(|_| dangling(&to.name, &to.subject, -1))?.number.cast_signed();
        }
        Ok(Content::new(content.format, &*content.text, extras))
    }

    /// A serializer that registers a new version sends neither the metadata nor the rules, such as
    /// those that encrypt a field. They must not end with it.
    fn inherit_rules(&self, subject: &str, content: Content) -> Content {
        let latest = find_version(&self.store, subject, None, false).ok();
        let Some(latest) = latest.and_then(|latest| self.store.content(latest.slot.id)) else {
            return content;
        };
        let mut extras = content.extras().clone();
        extras.metadata = extras.metadata.or_else(|| latest.extras().metadata.clone());
        extras.rule_set = extras.rule_set.or_else(|| latest.extras().rule_set.clone());
        Content::new(content.format, content.text, extras)
    }

    fn add_entry(&mut self, content: Content) -> Result<u32> {
        let history = &self.circumstances.history;
        let id = ids::choose(&self.store, history, self.circumstances.wall_ms);
        let id =
            id.ok_or_else(|| error(STORE_FAILED, "The registry has no unused schema id left."))?;
        self.write(Record::Cursor(Cursor { next: id + 1, history: Some(history.clone()) }))?;
        self.write(Record::Entry(Entry {
            id,
            guid: content.guid(),
            content: Some(Arc::new(content)),
        }))?;
        Ok(id)
    }

    fn next_number(&self, subject: &str) -> Result<u32> {
        match self.store.versions(subject).last().map_or(0, |latest| latest.number) {
            ids::LARGEST.. => Err(error(NOT_PERMITTED, "The subject has no version number left.")),
            latest => Ok(latest + 1),
        }
    }

    fn outcome(&self, version: Version, is_new: bool) -> Result<Outcome> {
        let entry = self.store.entry(version.slot.id);
        let entry = entry.ok_or_else(|| no_version(&version.subject, version.number))?.clone();
        Ok(Outcome::Version { version, entry, is_new })
    }
}

/// Only the first of two references with one name is read, also where the other one is meant.
fn check_names(parsed: &Parsed) -> Result<()> {
    let contents = parsed.dependencies.iter().map(|to| &*to.content).chain([&parsed.content]);
    let mut subjects = BTreeMap::new();
    for Reference { name, subject, .. } in contents.flat_map(|it| &it.extras().references) {
        if let Some(other) = subjects.insert(name, subject).filter(|other| *other != subject) {
            let [name, subject, other] = [name, subject, other].map(|text| shown(text));
            return Err(invalid_schema(format!(
                "the reference '{name}' stands for both subject '{other}' and subject '{subject}'; \
                 give each its own name"
            )));
        }
    }
    Ok(())
}

fn check_size(content: &Content) -> Result<()> {
    if content.text.len() <= SCHEMA_SIZE && content.size() <= CONTENT_SIZE {
        return Ok(());
    }
    let message = format!(
        "The schema has {} bytes. The limit is 1 MiB, and 256 KiB more for its metadata and rules.",
        content.size()
    );
    Err(error(TOO_LARGE, message))
}
