//! Writes archiving records to the dead-letter topic, with the headers of Kafka 4.4.
//!
//! A record is written only when its archiving state is durable, and is finished only when it is
//! written. So it reaches the topic at least once, and is never both accepted and dead.

use std::ops::Range;

use synod_cluster::limits::DECOMPRESSED_SIZE;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_groups::groups::partition_state::StateKey;
use synod_wire::batch::{BatchBuilder, Batches, Compression, NewRecord, ProducerStamp, Record};
use synod_wire::{ErrorCode, Str, Uuid};

use super::cache::{Cache, Need, Stall};
use super::context::{Command, Settings, Step, Target};
use super::range_map::RangeMap;
use super::records::{Failure, Records};
use super::store::Store;

/// Most records in one append, and the size after which no more are added.
const BATCH_COUNT: usize = 1000;
const BATCH_SIZE: usize = 512 << 10;

/// The backoff after a failure doubles from the first value up to the second.
const BACKOFF_MS: Range<u64> = 50..2000;

#[derive(Debug, Default)]
pub(super) struct Archiver {
    /// Durably archiving, and not in the append that is in flight.
    due: RangeMap<Failure>,
    sending: Vec<(Range<u64>, Failure)>,
    /// A change of the target ends the backoff.
    target: Option<Target>,
    failure: Option<ErrorCode>,
    backoff_ms: u64,
    retry_ms: u64,
    logged: Option<ErrorCode>,
}

impl Archiver {
    /// Why some records cannot be written.
    pub(super) fn error(&self) -> Option<ErrorCode> {
        self.failure
    }

    pub(super) fn handle_durable(&mut self, offsets: Range<u64>, records: &Records) {
        for (offsets, failure) in records.archiving.within(offsets) {
            self.due.insert(offsets, *failure);
        }
    }

    pub(super) fn handle_appended(
        &mut self,
        result: Result<u64, ErrorCode>,
        records: &mut Records,
        now_ms: u64,
    ) {
        for (offsets, failure) in self.sending.drain(..) {
            if result.is_ok() || is_planted(PlantedBug::DeadLetterDropped) {
                records.archiving.remove(&offsets);
                records.errors.remove(&offsets.start);
            } else {
                self.due.insert(offsets, failure);
            }
        }
        records.is_dirty |= result.is_ok();
        match result {
            Ok(_) => (self.failure, self.backoff_ms) = (None, 0),
            Err(error) => self.fail(error, now_ms),
        }
    }

    /// Returns dead letters to the queue if they have no topic and [may](Records::revive) return.
    /// The result tells whether there were any.
    pub(super) fn revive(&mut self, records: &mut Records, settings: &Settings) -> bool {
        if records.archiving.is_empty() || settings.target.is_some() || !self.sending.is_empty() {
            return false;
        }
        let revived = records.revive(&settings.share);
        revived.iter().for_each(|offsets| self.due.remove(offsets));
        self.failure = self.failure.filter(|_| !records.archiving.is_empty());
        !revived.is_empty()
    }

    fn fail(&mut self, error: ErrorCode, now_ms: u64) {
        self.backoff_ms = (2 * self.backoff_ms).clamp(BACKOFF_MS.start, BACKOFF_MS.end);
        (self.failure, self.retry_ms) = (Some(error), now_ms + self.backoff_ms);
    }

    pub(super) fn step(
        &mut self,
        records: &mut Records,
        store: &Store,
        cache: &mut Cache,
        settings: &Settings,
        step: &mut Step<'_>,
    ) {
        if records.archiving.is_empty() || !self.sending.is_empty() {
            self.logged = self.logged.and(self.error());
            return;
        }
        let Some(letters) = &settings.share.dead_letters else {
            // The group has no dead-letter topic any more.
            records.errors.retain(|offset, _| records.archiving.get(*offset).is_none());
            records.archiving.remove(&(0..u64::MAX));
            records.is_dirty = true;
            return *self = Archiver::default();
        };
        if std::mem::replace(&mut self.target, settings.target) != settings.target {
            self.retry_ms = 0;
        }
        if !self.due.is_empty() && step.now.mono_ms >= self.retry_ms {
            let cache = letters.copy_record.then_some(cache);
            if let Err(error) = self.send(records, store, cache, settings, step) {
                self.fail(error, step.now.mono_ms);
            }
        }
        if self.retry_ms > step.now.mono_ms {
            step.wake_at(self.retry_ms);
        }
        if let Some(error) = self.error().filter(|error| self.logged != Some(*error)) {
            self.logged = Some(error);
            tracing::warn!(
                group = %store.key.group, topic = %settings.topic, partition = store.key.partition,
                dead_letter_topic = %letters.topic, error = describe(error),
                "cannot write to the dead-letter topic; keeping the records and retrying"
            );
        }
    }

    /// Appends the next records, with their keys and values if there is a `cache`.
    fn send(
        &mut self,
        records: &Records,
        store: &Store,
        mut cache: Option<&mut Cache>,
        settings: &Settings,
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        let target = settings.target.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        let mut builder = BatchBuilder::new();
        while let Some((Range { start: offset, .. }, &failure)) = self.due.next(0)
            && builder.count() < BATCH_COUNT
            && builder.size() < BATCH_SIZE
            && step.has_effort()
        {
            let original = match cache.as_mut().map(|cache| original(offset, cache, step)) {
                Some(Err(Stall::Unreadable)) if builder.is_empty() => {
                    return Err(ErrorCode::KAFKA_STORAGE_ERROR);
                }
                Some(Err(_)) => break,
                Some(Ok(original)) => original,
                None => None,
            };
            let own = original.iter().flat_map(|it| it.headers.iter().cloned());
            let key = original.as_ref().and_then(|it| it.key.as_deref());
            // Compaction would remove a record without a key.
            let generated = (key.is_none() && target.is_compacted).then(|| {
                let StateKey { group, topic, partition } = &store.key;
                format!("{group}/{}/{partition}/{offset}", Uuid(topic.bytes()))
            });
            // A redrive needs it to find the key's partition after partitions were added.
            let is_ordered = settings.share.ordered_by_key;
            let partition_count = is_ordered.then(|| settings.partition_count.to_string());
            let optional = [
                ("__dlq.errors.partition.count", partition_count),
                ("__dlq.errors.topic.id", Some(Uuid(store.key.topic.bytes()).to_string())),
                ("__dlq.errors.reason", records.errors.get(&offset).map(|it| it.to_string())),
                ("__dlq.errors.key.generated", generated.as_ref().map(|_| "true".into())),
            ];
            let optional = optional.into_iter().filter_map(|(name, value)| Some((name, value?)));
            let added =
                headers(&store.key, &settings.topic, offset, failure).into_iter().chain(optional);
            let added = added.map(|(name, value)| (Str::from_static(name), Some(value.into())));
            let record = NewRecord {
                timestamp: step.now.wall_ms,
                key: key.or(generated.as_ref().map(String::as_bytes)),
                value: original.as_ref().and_then(|it| it.value.as_deref()),
                headers: &own.chain(added).collect::<Vec<_>>(),
            };
            let (size, offsets) = (record.max_size(), offset..offset + 1);
            step.spend(size);
            // Only a batch of one record exceeds the topic's limit.
            let is_full = !builder.is_empty() && builder.size() + size > target.max_batch_size;
            if is_full || builder.append(&record).is_err() {
                break;
            }
            self.sending.push((offsets.clone(), failure));
            self.due.remove(&offsets);
        }
        // Such a record may have fit into its own topic only because it was compressed.
        let is_large = builder.size() > target.max_batch_size;
        let codec = if is_large { Compression::Lz4 } else { Compression::None };
        match builder.build(codec, ProducerStamp::NONE) {
            Ok(batch) => {
                step.commands.push(Command::Append { key: target.key, batch, epoch: store.epoch });
            }
            // The batch is empty.
            Err(_) => self.failure = self.failure.filter(|_| !self.due.is_empty()),
        }
        Ok(())
    }
}

/// What an operator reads about an error of [`Archiver::error`].
pub(super) fn describe(error: ErrorCode) -> String {
    match error {
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            "the topic does not exist, or lacks errors.deadletterqueue.group.enable=true".into()
        }
        ErrorCode::MESSAGE_TOO_LARGE => "a record exceeds the topic's max.message.bytes".into(),
        other => other.to_string(),
    }
}

/// The record at this offset; `None` if it was deleted or compacted away.
fn original(offset: u64, cache: &mut Cache, step: &mut Step<'_>) -> Result<Option<Record>, Stall> {
    if offset < step.log.start() {
        return Ok(None);
    }
    let batch = cache.get(offset, Need { is_parsed: true, is_sequential: false }, step)?;
    let excerpt = batch.excerpt(std::iter::once(offset..offset + 1));
    let first = |it| Batches::new(it).next()?.ok()?.records(DECOMPRESSED_SIZE).ok()?.next()?.ok();
    Ok(excerpt.and_then(first))
}

fn headers(
    key: &StateKey,
    topic: &str,
    offset: u64,
    failure: Failure,
) -> [(&'static str, String); 6] {
    let message = match failure.is_rejected {
        true => "Offset rejected by client.",
        false => "Offset delivery count exceeded the threshold.",
    };
    [
        ("__dlq.errors.topic", topic.to_owned()),
        ("__dlq.errors.partition", key.partition.to_string()),
        ("__dlq.errors.offset", offset.to_string()),
        ("__dlq.errors.group", key.group.to_string()),
        ("__dlq.errors.delivery.count", failure.delivery_count.to_string()),
        ("__dlq.errors.message", message.to_owned()),
    ]
}
