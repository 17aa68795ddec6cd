//! Estimates how much data a shorter retention deletes, and asks before it is applied.
//!
//! It works with Kafka too. The APIs do not show segments, so it counts all records beyond the new
//! limits, and assumes that the records of a partition have the same size.

mod limits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use serde::Serialize;
use synod_client::Error;
use synod_client::admin::{Admin, ConfigChange};
use synod_client::cluster::{Isolation, OffsetSpec, Topic, TopicPartition};
use tokio::time::timeout;

use super::sizes::TotalSizes;
use super::topic_settings;
use crate::terminal::amounts::bytes;
use crate::terminal::output::{Failure, complain};
use crate::terminal::prompt;
pub(crate) use limits::Level;
use limits::{Limits, SETTINGS, affects_limits, current, lowered};

/// Longest time by which the estimate delays a change, which may be needed to free a full disk.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Requests the first offset on the disk.
const EARLIEST_LOCAL: OffsetSpec = OffsetSpec::Timestamp(-4);

/// The data of one topic that is beyond its new retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Expiring {
    records: u64,
    total_records: u64,
    /// Of one replica. Unknown without Describe on the cluster.
    bytes: Option<u64>,
}

/// The topics that lose data. `None`: the estimate failed.
#[derive(Serialize)]
pub(crate) struct Preview(Option<BTreeMap<String, Expiring>>);

type Changes<'a> = BTreeMap<&'a str, &'a [ConfigChange]>;

impl Preview {
    /// Prints a warning for each topic that loses data by its changes.
    pub(crate) async fn of_topics(admin: &Admin, mut changes: Changes<'_>) -> Self {
        changes.retain(|_, changes| changes.iter().any(affects_limits));
        let work = async {
            let topics = match Vec::from_iter(changes.keys())[..] {
                [] => Vec::new(),
                [only] => vec![admin.topic(only).await?],
                _ => admin.topics().await?,
            };
            estimate(admin, &topics, Some(Level::Topic), &changes).await
        };
        Self::of(Box::pin(work)).await
    }

    /// The same for the topics that follow these broker settings.
    pub(crate) async fn of_defaults(admin: &Admin, level: Level, changes: &[ConfigChange]) -> Self {
        let work = async {
            let is_needed = changes.iter().any(affects_limits);
            let topics = if is_needed { admin.topics().await? } else { Vec::new() };
            let own = topics.iter().filter(|it| !it.is_internal);
            let changes: Changes<'_> = own.map(|it| (&*it.name, changes)).collect();
            estimate(admin, &topics, Some(level), &changes).await
        };
        Self::of(Box::pin(work)).await
    }

    /// The same for the limits that all topics have, but which retention has not applied yet.
    pub(crate) async fn of_current_limits(admin: &Admin) -> Self {
        let work = async {
            let topics = admin.topics().await?;
            let own = topics.iter().filter(|it| !it.is_internal);
            let changes: Changes<'_> = own.map(|it| (&*it.name, &[][..])).collect();
            estimate(admin, &topics, None, &changes).await
        };
        Self::of(Box::pin(work)).await
    }

    async fn of(work: impl Future<Output = Result<BTreeMap<String, Expiring>, Error>>) -> Self {
        let reason = match timeout(TIMEOUT, work).await {
            Ok(Ok(topics)) => return Self(Some(topics)),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {} s", TIMEOUT.as_secs()),
        };
        complain(&format!(
            "warning: cannot estimate how much data the new retention deletes: {reason}"
        ));
        Self(None)
    }

    pub(crate) fn topic(&self, name: &str) -> Option<Expiring> {
        self.0.as_ref()?.get(name).copied()
    }

    /// Asks on a terminal, unless no data is lost.
    pub(crate) fn confirm(&self) -> Result<(), Failure> {
        let is_harmless = self.0.as_ref().is_some_and(BTreeMap::is_empty);
        prompt::confirm_on_terminal(is_harmless, "This cannot be undone.")
    }
}

/// Without the level of a change, it estimates the effect of the current limits.
async fn estimate(
    admin: &Admin,
    topics: &[Arc<Topic>],
    level: Option<Level>,
    changes: &Changes<'_>,
) -> Result<BTreeMap<String, Expiring>, Error> {
    let lowered = lowered_limits(admin, level, changes).await?;
    let (mut by_limits, mut leaders) = (BTreeMap::<Limits, Vec<&Topic>>::new(), BTreeSet::new());
    for topic in topics {
        let Some(limits) = lowered.get(&*topic.name) else { continue };
        by_limits.entry(*limits).or_default().push(topic);
        leaders.extend(topic.partitions.iter().filter_map(|it| it.leader));
    }
    let (sizes, mut all) = (TotalSizes::request(admin, leaders).await, BTreeMap::new());
    for (limits, topics) in by_limits {
        let offsets = Offsets::request(admin, &topics, limits).await?;
        for topic in topics {
            let expiring = expiring(topic, limits, &offsets, &sizes);
            if expiring.records > 0 {
                complain(&warning(&topic.name, limits, expiring));
                all.insert(topic.name.to_string(), expiring);
            }
        }
    }
    Ok(all)
}

async fn lowered_limits(
    admin: &Admin,
    level: Option<Level>,
    changes: &Changes<'_>,
) -> Result<BTreeMap<String, Limits>, Error> {
    let mut found = BTreeMap::new();
    let settings = SETTINGS.map(|names| names[0].0);
    for result in topic_settings::describe(admin, changes.keys().copied(), &settings).await? {
        let name = &*result.resource_name;
        Error::check(result.error_code, || format!("topic {name}"), None)?;
        let limits = match level {
            Some(level) => changes.get(name).and_then(|it| lowered(&result.configs, level, it)),
            None => current(&result.configs),
        };
        found.extend(limits.map(|limits| (name.to_owned(), limits)));
    }
    Ok(found)
}

/// Of each partition: its start, its first record within the age limit, its end, and for a tiered
/// one its first offset on the disk.
struct Offsets(BTreeMap<TopicPartition, [Option<u64>; 4]>);

impl Offsets {
    async fn request(admin: &Admin, topics: &[&Topic], limits: Limits) -> Result<Self, Error> {
        let partitions = Vec::from_iter(topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|it| TopicPartition::new(&*topic.name, it.index))
        }));
        let oldest =
            limits.age_ms.map(|age| Timestamp::now().as_millisecond() - age).filter(|it| *it > 0);
        let kept = oldest.map_or(OffsetSpec::Beginning, OffsetSpec::Timestamp);
        let mut offsets = Self(BTreeMap::new());
        let specs = [OffsetSpec::Beginning, kept, OffsetSpec::End].into_iter();
        for (index, spec) in specs.chain(limits.is_tiered.then_some(EARLIEST_LOCAL)).enumerate() {
            let listed =
                admin.cluster().list_offsets(partitions.clone(), spec, Isolation::ReadUncommitted);
            for (partition, found) in listed.await {
                let offset = found?.and_then(|it| it.offset.try_into().ok());
                offsets.0.entry(partition).or_default()[index] = offset;
            }
        }
        Ok(offsets)
    }
}

fn expiring(topic: &Topic, limits: Limits, offsets: &Offsets, sizes: &TotalSizes) -> Expiring {
    let mut sum = Expiring { records: 0, total_records: 0, bytes: Some(0) };
    for partition in &topic.partitions {
        let key = TopicPartition::new(&*topic.name, partition.index);
        let Some(&[Some(start), kept, Some(end), local_start]) = offsets.0.get(&key) else {
            continue;
        };
        let remote_count = local_start.unwrap_or(start).saturating_sub(start);
        let is_size_whole = remote_count == 0 || sizes.has_both_tiers(topic, partition);
        let size = sizes.of_partition(topic, partition).filter(|_| is_size_whole);
        let by_tier = if limits.ends_tiering { remote_count } else { 0 };
        let count = end.saturating_sub(start);
        let by_size = match (limits.bytes, size) {
            (None, _) => 0,
            (Some(_), None) => count,
            (Some(limit), Some(size)) => {
                share(count, size.saturating_sub(limit.unsigned_abs()), size)
            }
        };
        let records = kept.unwrap_or(end).saturating_sub(start).max(by_size).max(by_tier);
        sum.records += records;
        sum.total_records += count;
        sum.bytes = sum.bytes.zip(size).map(|(sum, size)| sum + share(size, records, count));
    }
    sum
}

/// `amount` times `part / whole`, rounded up.
fn share(amount: u64, part: u64, whole: u64) -> u64 {
    let share = (u128::from(amount) * u128::from(part)).div_ceil(whole.max(1).into());
    share.try_into().unwrap_or(amount)
}

fn warning(topic: &str, limits: Limits, expiring: Expiring) -> String {
    let age = limits.age_ms.map(|ms| format!("{:#}", SignedDuration::from_millis(ms)));
    let size = limits.bytes.map(|it| format!("{} per partition", bytes(Some(it.unsigned_abs()))));
    let retention = Vec::from_iter(age.into_iter().chain(size)).join(" and ");
    let cause = match (limits.ends_tiering, retention.is_empty()) {
        (false, _) => format!("a retention of {retention}"),
        (true, true) => "disabling tiered storage".into(),
        (true, false) => format!("disabling tiered storage with a retention of {retention}"),
    };
    let Expiring { records, total_records, bytes: size } = expiring;
    let size = size.map(|_| format!(" (about {})", bytes(size))).unwrap_or_default();
    format!(
        "warning: {cause} deletes up to {records} of {total_records} records{size} of topic {topic}"
    )
}
