//! A fetch session (KIP-227) with one broker of a source, and the fetches that wait in it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_cluster::metadata::TopicId;
use synod_cluster::reply::Reply;
use synod_mirror::{Fault, Fetched, parse};
use synod_replica::partition::MemoryShare;
use synod_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
};
use synod_wire::{ErrorCode, Uuid};
use tokio::time::Instant;

use super::{BACKLOG_WAIT_MS, Key, check};

/// How long the source holds a fetch that finds no records.
const WAIT_MS: i32 = 200;

/// A fetch that has found no records for this long gets an empty response.
const IDLE: Duration = Duration::from_millis(800);

/// A partition that does not fetch again within this time leaves the session.
const GONE: Duration = Duration::from_millis(500);

pub(super) struct Fetch {
    pub(super) topic_id: TopicId,
    pub(super) leader_epoch: i32,
    pub(super) offset: u64,
    pub(super) reply: Reply<Result<Fetched, Fault>>,
}

/// A topic id, a leader epoch and an offset.
type Position = (TopicId, i32, u64);

struct Partition {
    fetch: Option<Fetch>,
    /// When the fetch arrived, or when it got its response.
    since: Instant,
    /// What the source's session has for it.
    told: Option<Position>,
    /// Whether the source would return records that have been delivered already.
    is_consumed: bool,
    /// The log start and the high watermark. A response omits the partition unless they change.
    bounds: Option<(u64, u64)>,
}

#[derive(Default)]
pub(super) struct Session {
    /// Both are 0 until the source has created a session.
    id: i32,
    epoch: i32,
    partitions: BTreeMap<Key, Partition>,
    names: BTreeMap<[u8; 16], Arc<str>>,
}

impl Fetch {
    fn position(&self) -> Position {
        (self.topic_id, self.leader_epoch, self.offset)
    }
}

impl Session {
    pub(super) fn add(&mut self, key: Key, fetch: Fetch, now: Instant) {
        self.names.insert(fetch.topic_id.bytes(), key.0.clone());
        let new =
            Partition { fetch: None, since: now, told: None, is_consumed: false, bounds: None };
        let partition = self.partitions.entry(key).or_insert(new);
        (partition.fetch, partition.since) = (Some(fetch), now);
    }

    pub(super) fn has_fetches(&self) -> bool {
        self.partitions.values().any(|it| it.fetch.is_some())
    }

    /// Whether waiting for more fetches is useless: all are here, or one will find records.
    pub(super) fn is_ready(&self) -> bool {
        self.is_behind() || (self.is_complete() && self.has_fetches())
    }

    fn is_behind(&self) -> bool {
        let is_behind = |it: &Partition| {
            it.fetch
                .as_ref()
                .is_some_and(|fetch| it.bounds.is_some_and(|(_, end)| end > fetch.offset))
        };
        self.partitions.values().any(is_behind)
    }

    /// Version 13 has topic ids, by which a source rejects fetches for a topic that was created
    /// again. A source with an old `inter.broker.protocol.version` offers it, but has no ids.
    pub(super) fn version(&self) -> i16 {
        if self.names.contains_key(&[0; 16]) { 12 } else { 13 }
    }

    /// The partitions of the last request, with their leader epochs.
    pub(super) fn epochs(&self) -> impl Iterator<Item = (&Key, i32)> {
        self.partitions.iter().filter_map(|(key, it)| Some((key, it.told?.1)))
    }

    fn is_complete(&self) -> bool {
        self.partitions.values().all(|it| it.fetch.is_some())
    }

    /// The next request, for at most about `size` bytes.
    pub(super) fn request(&mut self, size: i32, now: Instant) -> FetchRequest {
        let mut request = FetchRequest {
            replica_id: -1,
            min_bytes: 1,
            max_bytes: size,
            session_id: self.id,
            session_epoch: self.epoch,
            ..FetchRequest::default()
        };
        self.partitions.retain(|key, it| {
            let is_gone = it.fetch.is_none() && now >= it.since + GONE;
            let wanted = it.fetch.as_ref().map(Fetch::position);
            // An idle partition keeps its place in the source's order, so that none is starved.
            let kept = it.told.filter(|_| !it.is_consumed && !is_gone);
            match (it.told, wanted.or(kept)) {
                (Some((id, ..)), None) => forget(&mut request, key, id),
                (told, Some(next)) if told != Some(next) => tell(&mut request, key, next),
                _ => {}
            }
            (it.told, it.is_consumed) = (wanted.or(kept), false);
            !is_gone
        });
        request.max_wait_ms = match self.is_complete() {
            _ if self.is_behind() => BACKLOG_WAIT_MS,
            true => WAIT_MS,
            // A waiting request would hold up the partitions that are about to fetch again.
            false => 0,
        };
        request
    }

    /// # Errors
    /// The session cannot continue.
    pub(super) fn handle_response(
        &mut self,
        response: FetchResponse,
        share: &MemoryShare,
        (sent, now): (Instant, Instant),
    ) -> Result<(), Fault> {
        let was_evicted = response.error_code == ErrorCode::FETCH_SESSION_ID_NOT_FOUND;
        check(if was_evicted { ErrorCode::NONE } else { response.error_code })?;
        for topic in response.responses {
            let by_id = || self.names.get(&topic.topic_id.0).cloned();
            let name = if topic.topic.is_empty() { by_id() } else { Some((*topic.topic).into()) };
            let Some(name) = name else { continue };
            for data in topic.partitions {
                let key = (name.clone(), data.partition_index.cast_unsigned());
                if let Some(partition) = self.partitions.get_mut(&key) {
                    partition.handle(data, share, now);
                }
            }
        }
        for it in self.partitions.values_mut().filter(|_| !was_evicted) {
            if it.since <= sent && now >= it.since + IDLE {
                it.respond(Ok(Vec::new()), &(Arc::new(()) as _), now);
            }
        }
        (self.id, self.epoch) = (response.session_id, self.epoch.checked_add(1).unwrap_or(1));
        if self.id == 0 || was_evicted {
            (self.id, self.epoch) = (0, 0);
            self.partitions.values_mut().for_each(|it| it.told = None);
        }
        Ok(())
    }

    pub(super) fn fail(self, fault: &Fault) {
        let fetches = self.partitions.into_values().filter_map(|it| it.fetch);
        fetches.for_each(|it| it.reply.send(Err(fault.clone())));
    }
}

impl Partition {
    fn handle(&mut self, data: PartitionData, share: &MemoryShare, now: Instant) {
        let Some((.., offset)) = self.told else { return };
        let unsigned = |offset: i64| offset.max(0).unsigned_abs();
        self.bounds = Some((unsigned(data.log_start_offset), unsigned(data.high_watermark)));
        let batches =
            check(data.error_code).and_then(|()| parse(data.records.into_bytes(), offset));
        if !batches.as_ref().is_ok_and(Vec::is_empty) {
            self.is_consumed = true;
            self.respond(batches, share, now);
        }
    }

    /// Responds to the waiting fetch, if it is the one that the source was told.
    fn respond(
        &mut self,
        batches: Result<Vec<synod_log::batch::Batch>, Fault>,
        share: &MemoryShare,
        now: Instant,
    ) {
        let Some((start, high_watermark)) = self.bounds else { return };
        if let Some(fetch) = self.fetch.take_if(|it| self.told == Some(it.position())) {
            let share = share.clone();
            fetch.reply.send(batches.map(|batches| Fetched {
                start,
                high_watermark,
                batches,
                share,
            }));
            self.since = now;
        }
    }
}

fn tell(request: &mut FetchRequest, (name, index): &Key, (id, leader_epoch, offset): Position) {
    let partition = FetchPartition {
        partition: index.cast_signed(),
        current_leader_epoch: leader_epoch,
        fetch_offset: offset.cast_signed(),
        // With half, the next response can be on its way while this one is appended.
        partition_max_bytes: request.max_bytes / 2,
        ..FetchPartition::default()
    };
    match request.topics.last_mut().filter(|it| *it.topic == **name) {
        Some(topic) => topic.partitions.push(partition),
        None => request.topics.push(FetchTopic {
            topic: (**name).into(),
            topic_id: Uuid(id.bytes()),
            partitions: vec![partition],
        }),
    }
}

fn forget(request: &mut FetchRequest, (name, index): &Key, id: TopicId) {
    match request.forgotten_topics_data.last_mut().filter(|it| *it.topic == **name) {
        Some(topic) => topic.partitions.push(index.cast_signed()),
        None => request.forgotten_topics_data.push(ForgottenTopic {
            topic: (**name).into(),
            topic_id: Uuid(id.bytes()),
            partitions: vec![index.cast_signed()],
        }),
    }
}

#[cfg(test)]
mod tests;
