//! Checks producers' records against the registry.
//!
//! A scan of a batch never waits: it lists what it would have to know, the leader is asked, and the
//! batch is scanned again. Only positive answers are cached, because a producer may register a
//! schema and use it at once. For the same reason, no batch is rejected on the word of a cached id.

mod cache;
mod scan;

use std::sync::Arc;

use cache::Cache;
use scan::{Facts, Scan};
use synod_cluster::kafka_config::SchemaValidation;
use synod_schemas::api::ApiError;
use synod_wire::batch::RecordIter;

use crate::client::{Client, unexpected};
use crate::errors::Result;
use crate::query::{Answer, Query};

/// How long a batch waits for the registry before its producer is told to retry.
const TIMEOUT_MS: u64 = 3000;

/// Scans of one batch on the caller's thread.
const BRIEF_SCAN_COUNT: usize = 4;

/// The records of a batch that fail.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// If they are rejected, counting ends with the list.
    pub count: u64,
    /// The first ones: each one's index in the batch, and the reason.
    pub records: Vec<(i32, String)>,
}

/// A broker's knowledge of the schemas that its producers use.
#[derive(Debug)]
pub struct Validator {
    client: Client,
    cache: Arc<Cache>,
}

impl Validator {
    /// It takes no memory until it is used.
    pub fn new(client: &Client) -> Validator {
        Validator { client: client.clone(), cache: Arc::default() }
    }

    /// Checks records for `topic`. It takes less than a millisecond of the caller's thread.
    ///
    /// # Errors
    /// The registry is unavailable, and the topic rejects what fails.
    pub async fn check(
        &self,
        topic: &str,
        rules: SchemaValidation,
        records: &RecordIter,
    ) -> Result<Report, ApiError> {
        let mut facts = Facts::new(self.cache.clone(), &self.client);
        let mut has_failed = false;
        for scan_count in 0.. {
            let brief = (scan_count < BRIEF_SCAN_COUNT)
                .then(|| Scan::new(topic, rules, &mut facts).run_briefly(records));
            let report = match brief.flatten() {
                Some(report) => report,
                None => {
                    let topic = topic.to_owned();
                    let records = records.clone();
                    let scanned = self.client.offload(move || {
                        (Scan::new(&topic, rules, &mut facts).run(&records), facts)
                    });
                    let (report, returned) = scanned.await?;
                    facts = returned;
                    report
                }
            };
            self.cache.refresh(&self.client, std::mem::take(&mut facts.stale));
            if rules.rejects && report.count > 0 {
                facts.doubt_cached_ids();
            }
            if facts.is_complete() {
                return Ok(report);
            }
            // A topic that only counts must not wait for the registry, nor fail with it.
            let was_paused = self.cache.is_paused(self.client.now_ms());
            if (was_paused || has_failed) && !rules.rejects {
                return Ok(report);
            }
            // Before a batch waits for the registry, what has only expired gets another chance.
            let waits = rules.rejects && (was_paused || has_failed);
            let client = self.client.with_timeout(if waits { TIMEOUT_MS } else { 0 });
            if let Err(fault) = Box::pin(learn(&client, &mut facts)).await {
                self.cache.pause(self.client.now_ms());
                if waits {
                    return Err(fault);
                }
                has_failed = true;
                facts = Facts::new(self.cache.clone(), &self.client);
            }
        }
        Err(unexpected())
    }
}

async fn learn(client: &Client, facts: &mut Facts) -> Result<()> {
    let wanted = Vec::from_iter(std::mem::take(&mut facts.wanted_registrations));
    if !wanted.is_empty() {
        let Answer::Registered(verdicts) = client.query(Query::Registered(wanted.clone())).await?
        else {
            return Err(unexpected());
        };
        for (registration, is_registered) in wanted.into_iter().zip(verdicts) {
            facts.learn_registration(registration, is_registered);
        }
    }
    for key in std::mem::take(&mut facts.wanted_schemas) {
        let Some(entry) = client.entry(key).await? else {
            facts.learn_schema(key, Err("it has been deleted".into()));
            continue;
        };
        facts.learn_id(key, &entry);
        facts.learn_schema(key, client.schema(&entry).await?.map_err(|invalid| invalid.message));
    }
    Ok(())
}
