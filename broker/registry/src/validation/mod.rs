//! Checks producers' records against the registry.
//!
//! A scan of a batch never waits: it lists what it would have to know, the leader is asked, and the
//! batch is scanned again. Only positive answers are cached, because a producer may register a
//! schema and use it at once.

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
        Validator { client: client.with_timeout(TIMEOUT_MS), cache: Arc::default() }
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
        let mut facts = Facts::new(self.cache.clone(), self.client.now_ms());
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
            if facts.is_complete() {
                return Ok(report);
            }
            if rules.rejects {
                Box::pin(learn(&self.client, &mut facts)).await?;
            } else if !Box::pin(self.learn_if_available(&mut facts)).await {
                return Ok(report);
            }
        }
        Err(unexpected())
    }

    /// A topic that only counts must not wait for the registry, nor fail with it.
    async fn learn_if_available(&self, facts: &mut Facts) -> bool {
        if self.cache.is_paused(self.client.now_ms()) {
            return false;
        }
        let is_learned = learn(&self.client.with_timeout(0), facts).await.is_ok();
        if !is_learned {
            self.cache.pause(self.client.now_ms());
        }
        is_learned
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
        let Some(content) = client.entry(key).await?.and_then(|entry| entry.content) else {
            facts.learn_schema(key, Err("it has been deleted".into()), 0);
            continue;
        };
        let size = content.size() * (1 + content.extras().references.len());
        let parsed = client.parse(content).await?;
        facts.learn_schema(key, parsed.map(Arc::new).map_err(|invalid| invalid.message), size);
    }
    Ok(())
}
