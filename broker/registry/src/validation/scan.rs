//! One pass over a batch's records, with what is known so far.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::kafka_config::{SchemaValidation, SubjectNaming};
use synod_cluster::text::shown;
use synod_schemas::{Format, KEY_HEADER, Schema, SchemaKey, VALUE_HEADER, split_with_header};
use synod_wire::batch::RecordIter;

use super::Report;
use super::cache::{Cache, Registration};
use crate::client::Client;
use crate::content::Entry;
use crate::parsed::Parsed;
use crate::query::PAGE_LENGTH;

/// Most records that a report lists.
const LISTED_COUNT: usize = 100;

/// The largest batch whose ids can be checked in a millisecond.
const BRIEF_SIZE: usize = 2 << 20;

/// The steps of checking payloads that take about a millisecond.
const BRIEF_STEPS: usize = 330_000;

/// The steps of finding the subject of one record by the name of its type.
const NAMING_STEPS: usize = 100;

/// What is known for one batch, negative answers included, and what is still wanted.
pub(super) struct Facts {
    cache: Arc<Cache>,
    parsed: Arc<Parsed>,
    now_ms: u64,
    /// The GUIDs whose cached ids were used, and may be out of date.
    doubtful: BTreeSet<SchemaKey>,
    registrations: BTreeMap<Registration, bool>,
    schemas: BTreeMap<SchemaKey, Result<Arc<Schema>, String>>,
    pub(super) wanted_registrations: BTreeSet<Registration>,
    pub(super) wanted_schemas: BTreeSet<SchemaKey>,
    pub(super) stale: Vec<Registration>,
}

/// Why a key or a value has not passed.
enum Stop {
    Violation(String),
    /// It depends on a fact that is wanted now.
    Unknown,
    /// The scan must be repeated on another thread.
    Slow,
}

impl Facts {
    pub(super) fn new(cache: Arc<Cache>, client: &Client) -> Facts {
        Facts {
            cache,
            parsed: client.parsed.clone(),
            now_ms: client.now_ms(),
            doubtful: BTreeSet::new(),
            registrations: BTreeMap::new(),
            schemas: BTreeMap::new(),
            wanted_registrations: BTreeSet::new(),
            wanted_schemas: BTreeSet::new(),
            stale: Vec::new(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.wanted_registrations.is_empty() && self.wanted_schemas.is_empty()
    }

    pub(super) fn learn_registration(&mut self, registration: Registration, is_registered: bool) {
        self.cache.set_registration(registration.clone(), is_registered, self.now_ms);
        self.registrations.insert(registration, is_registered);
    }

    pub(super) fn learn_id(&self, key: SchemaKey, entry: &Entry) {
        if let (SchemaKey::Guid(guid), Some(content)) = (key, &entry.content) {
            let has_references = !content.extras().references.is_empty();
            self.cache.set_id(guid, entry.id, has_references, self.now_ms);
        }
    }

    pub(super) fn learn_schema(&mut self, key: SchemaKey, schema: Result<Arc<Schema>, String>) {
        self.schemas.insert(key, schema);
    }

    pub(super) fn doubt_cached_ids(&mut self) {
        self.wanted_schemas.append(&mut self.doubtful);
    }

    fn cached_schema(&mut self, key: SchemaKey) -> Option<Arc<Schema>> {
        let (id, may_change) = match key {
            SchemaKey::Id(id) => (id, false),
            SchemaKey::Guid(guid) => self.cache.id(guid, self.now_ms)?,
        };
        let schema = self.parsed.get(id)?;
        self.doubtful.extend(may_change.then_some(key));
        Some(schema)
    }

    fn require(&mut self, registration: Registration) -> Result<(), Stop> {
        match (self.registrations.get(&registration), &registration) {
            (Some(true), _) => return Ok(()),
            (Some(false), (key, None)) => {
                return Err(Stop::Violation(format!("has the unknown schema {key}")));
            }
            (Some(false), (key, Some(subject))) => {
                let subject = shown(subject);
                return Err(Stop::Violation(format!(
                    "has schema {key}, which is not registered under the subject {subject}"
                )));
            }
            (None, _) => {}
        }
        let Some(is_stale) = self.cache.registration(&registration, self.now_ms) else {
            self.wanted_registrations.insert(registration);
            return Err(Stop::Unknown);
        };
        self.stale.extend(is_stale.then_some(registration));
        Ok(())
    }

    fn schema(&mut self, key: SchemaKey) -> Result<Arc<Schema>, Stop> {
        match self.schemas.get(&key).cloned().or_else(|| self.cached_schema(key).map(Ok)) {
            Some(Ok(schema)) => Ok(schema),
            Some(Err(reason)) => {
                Err(Stop::Violation(format!("has schema {key}, which cannot be used: {reason}")))
            }
            None => {
                self.wanted_schemas.insert(key);
                Err(Stop::Unknown)
            }
        }
    }
}

pub(super) struct Scan<'a> {
    topic: &'a str,
    rules: SchemaValidation,
    facts: &'a mut Facts,
    /// Set if the scan must be brief.
    steps_left: Option<usize>,
}

/// The keys or the values.
struct Part {
    name: &'static str,
    naming: SubjectNaming,
    /// The last schema that has passed, and whether payloads are checked with it. Most batches have
    /// only one.
    passed: Option<(SchemaKey, Option<Arc<Schema>>)>,
}

impl<'a> Scan<'a> {
    pub(super) fn new(topic: &'a str, rules: SchemaValidation, facts: &'a mut Facts) -> Scan<'a> {
        Scan { topic, rules, facts, steps_left: None }
    }

    /// `None` if that would take too long.
    pub(super) fn run_briefly(mut self, records: &RecordIter) -> Option<Report> {
        self.steps_left = Some(BRIEF_STEPS);
        (records.data().len() <= BRIEF_SIZE).then(|| self.scan(records.clone()))?
    }

    pub(super) fn run(mut self, records: &RecordIter) -> Report {
        self.scan(records.clone()).unwrap_or_default()
    }

    fn scan(&mut self, mut records: RecordIter) -> Option<Report> {
        let part =
            |name, naming: Option<_>| naming.map(|naming| Part { name, naming, passed: None });
        let mut keys = part("key", self.rules.key);
        let mut values = part("value", self.rules.value);
        let mut report = Report::default();
        for index in 0.. {
            let mut headers = [None; 2];
            let record = records.next_encoded(|name, value| match name {
                KEY_HEADER => headers[0] = value,
                VALUE_HEADER => headers[1] = value,
                _ => {}
            });
            let Some(Ok((record, _))) = record else { break };
            let checked = self.check(&mut keys, record.key, headers[0]);
            match checked.and_then(|()| self.check(&mut values, record.value, headers[1])) {
                Ok(()) => continue,
                Err(Stop::Slow) => return None,
                Err(Stop::Unknown) => {}
                // Messages take far longer than checks.
                Err(Stop::Violation(_))
                    if self.steps_left.is_some() && report.count > PAGE_LENGTH as u64 =>
                {
                    return None;
                }
                Err(Stop::Violation(reason)) => {
                    report.count += 1;
                    report
                        .records
                        .extend((report.records.len() < LISTED_COUNT).then_some((index, reason)));
                }
            }
            let is_rejected = self.rules.rejects && report.records.len() == LISTED_COUNT;
            if is_rejected || self.facts.wanted_registrations.len() == PAGE_LENGTH {
                break;
            }
        }
        Some(report)
    }

    /// A null passes.
    #[inline(always)]
    fn check(
        &mut self,
        part: &mut Option<Part>,
        bytes: Option<&[u8]>,
        header: Option<&[u8]>,
    ) -> Result<(), Stop> {
        let (Some(part), Some(bytes)) = (part, bytes) else { return Ok(()) };
        let Some((key, data)) = split_with_header(header, bytes) else {
            return Err(part.explain(Stop::Violation(
                "has no schema id; write it with a serializer for the schema registry".into(),
            )));
        };
        let checked = match &part.passed {
            Some((passed, None)) if *passed == key => return Ok(()),
            Some((passed, Some(schema))) if *passed == key => {
                self.check_payload(schema, key, &joined(data))
            }
            _ => self.check_first(part, key, &joined(data)),
        };
        checked.map_err(|stop| part.explain(stop))
    }

    fn check_first(&mut self, part: &mut Part, key: SchemaKey, data: &[u8]) -> Result<(), Stop> {
        let by_topic =
            (part.naming == SubjectNaming::Topic).then(|| format!("{}-{}", self.topic, part.name));
        self.facts.require((key, by_topic))?;
        if part.naming == SubjectNaming::Topic && !self.rules.checks_payload {
            part.passed = Some((key, None));
            return Ok(());
        }
        let schema = self.facts.schema(key)?;
        let format = schema.schema_type();
        // Each Protobuf record names its own type.
        let is_named_by_data = part.naming != SubjectNaming::Topic && format == Format::Protobuf;
        if part.naming != SubjectNaming::Topic {
            if let Some(steps_left) = &mut self.steps_left {
                *steps_left = steps_left.checked_sub(NAMING_STEPS).ok_or(Stop::Slow)?;
            }
            let name = schema.record_name(data);
            let name = name.ok_or_else(|| {
                Stop::Violation(format!("has schema {key}, whose type has no name"))
            })?;
            let subject = if part.naming == SubjectNaming::Record {
                name
            } else {
                format!("{}-{name}", self.topic)
            };
            self.facts.require((key, Some(subject)))?;
        }
        let checking = self.rules.checks_payload.then_some(schema);
        part.passed = (!is_named_by_data).then(|| (key, checking.clone()));
        checking.map_or(Ok(()), |schema| self.check_payload(&schema, key, data))
    }

    #[inline]
    fn check_payload(&mut self, schema: &Schema, key: SchemaKey, data: &[u8]) -> Result<(), Stop> {
        let checked = match &mut self.steps_left {
            Some(steps_left) => schema.check_within(data, steps_left).ok_or(Stop::Slow)?,
            None => schema.check(data),
        };
        checked.map_err(|reason| Stop::Violation(format!("does not fit schema {key}: {reason}")))
    }
}

impl Part {
    #[cold]
    fn explain(&self, stop: Stop) -> Stop {
        match stop {
            Stop::Violation(reason) => Stop::Violation(format!("the {} {reason}", self.name)),
            other => other,
        }
    }
}

#[inline]
fn joined([indexes, payload]: [&[u8]; 2]) -> Cow<'_, [u8]> {
    if indexes.is_empty() { payload.into() } else { [indexes, payload].concat().into() }
}
