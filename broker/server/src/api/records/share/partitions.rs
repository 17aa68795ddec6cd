//! Sends the parts of one request to the share partitions, and collects their results.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use synod_cluster::metadata::{TopicId, is_internal};
use synod_queues::queues::{
    Ack, AckKind, Acquired, Action, Change, Fetch, FetchLimits, Fetched, QueueError, QueueRequest,
    Update, Worker,
};
use synod_replica::partition::PartitionView;
use synod_replica::shard::ShardRequest;
use synod_wire::jobs::JobError;
use synod_wire::messages::share_fetch::{AcquiredRecords, FetchTopic, PartitionData};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, Str, Uuid};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::wait_or_stop;
use crate::api::queues::leader;
use crate::api::records::lookup::Lookup;
use crate::api::records::produce::wire_offset;
use crate::api::topics::internal_topics::check_open;
use crate::context::Context;
use crate::fetch_sessions::TopicKey;
use crate::handles::response::answer;
use crate::share_sessions::{Member, PartitionId};

/// How long a fetch that does not wait for records waits for a partition that has no quorum or is
/// still loading its state.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A partition that is led here, and whether it is new to the session.
type Source = (Arc<PartitionView>, bool);

/// How long acknowledgements are repeated while their partition has no leader.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(1);

/// Without a value, the partition is not led here.
type Outcome = oneshot::Receiver<Result<(), QueueError>>;

/// The partitions that one request of a member uses.
pub(super) struct Partitions<'a> {
    context: &'a Context,
    member: &'a Member,
    lookup: Lookup<'a>,
    acknowledging: Vec<(PartitionId, Vec<Ack>, Outcome)>,
    results: BTreeMap<PartitionId, PartitionData>,
}

/// Closes a fetch even if its connection is lost, so that it acquires no more records.
struct CloseOnDrop(Arc<Fetch>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl<'a> Partitions<'a> {
    pub(super) fn new(context: &'a Context, member: &'a Member) -> Partitions<'a> {
        let (acknowledging, results) = Default::default();
        Partitions { context, member, lookup: Lookup::new(context), acknowledging, results }
    }

    /// The entry of a partition in the response.
    fn result(&mut self, id: PartitionId) -> &mut PartitionData {
        let empty = || PartitionData { partition_index: id.1, ..Default::default() };
        self.results.entry(id).or_insert_with(empty)
    }

    /// Sends the acknowledgements. [`Partitions::finish`] waits until they are durable.
    pub(super) async fn acknowledge(&mut self, topics: &[FetchTopic], may_renew: bool) {
        for (id, acks) in parse_acks(topics, may_renew) {
            match (self.led(id).await, acks) {
                (Err(ErrorCode::NOT_LEADER_OR_FOLLOWER), Ok(acks)) => {
                    self.acknowledging.push((id, acks, oneshot::channel().1));
                }
                (Err(code), _) => self.result(id).acknowledge_error_code = code,
                (Ok(_), Err(error)) => self.note_acknowledged(id, Err(error)),
                (Ok(view), Ok(acks)) => {
                    let ((reply, outcome), member) = (answer(), self.member.id.clone());
                    self.send(&view, Action::acknowledge(member, acks.clone(), reply)).await;
                    self.acknowledging.push((id, acks, outcome));
                }
            }
        }
    }

    /// Acquires records from the session's partitions, and waits up to `wait` for the first.
    pub(super) async fn acquire(&mut self, mut limits: FetchLimits, wait: Duration) {
        let (turn, partitions) = self.context.broker().share_sessions().next_fetch(self.member);
        let mut sources: Vec<Source> = Vec::with_capacity(partitions.len());
        for (id, is_new) in partitions {
            match self.led(id).await {
                Ok(view) => sources.push((view, is_new)),
                Err(code) => {
                    // The other errors last, and a client would repeat them without a pause.
                    limits.may_wait &= code != ErrorCode::NOT_LEADER_OR_FOLLOWER;
                    self.result(id).error_code = code;
                }
            }
        }
        // The first partition has priority, so that a backlog in one does not starve the others.
        let Some(first) = turn.checked_rem(sources.len()) else { return };
        sources.rotate_left(first);
        let deadline = Instant::now() + wait;
        let mut fetched = self.fetch(&sources, limits, wait).await;
        if fetched.is_empty() && limits.may_wait && limits.min_bytes > 1 {
            fetched = self.fetch(&sources, FetchLimits { may_wait: false, ..limits }, wait).await;
        }
        // Clients fetch again at once after these errors.
        if fetched
            .iter()
            .all(|it| matches!(it.1, Err(QueueError::MemoryLimit | QueueError::Storage)))
            && !fetched.is_empty()
        {
            wait_or_stop(self.context, deadline.saturating_duration_since(Instant::now())).await;
        }
        for (key, outcome) in fetched {
            let result = self.result((Uuid(key.topic), key.partition.cast_signed()));
            match outcome {
                Ok(acquired) => {
                    let view = sources.iter().map(|it| &it.0).find(|view| view.key() == key);
                    view.inspect(|view| count_sent(view, &acquired));
                    add_records(result, acquired);
                }
                Err(error) => (result.error_code, result.error_message) = described(error),
            }
        }
    }

    /// Releases the records that the member holds in these partitions.
    pub(super) async fn release(&self, partitions: Vec<PartitionId>, is_clean: bool) {
        for (topic, index) in partitions {
            let (topic, index) = (TopicId::from_bytes(topic.0), index.cast_unsigned());
            if let Some(view) = self.context.partitions().partition(topic, index) {
                self.send(&view, Action::Release { member: self.member.id.clone(), is_clean })
                    .await;
            }
        }
    }

    pub(super) async fn finish(mut self) -> BTreeMap<PartitionId, PartitionData> {
        let acknowledging = std::mem::take(&mut self.acknowledging).into_iter();
        let finish = async |(id, acks, outcome): (_, _, Outcome)| match outcome.await {
            Err(_) | Ok(Err(QueueError::NotLeader)) => (id, self.forward(id, acks).await),
            Ok(result) => (id, result),
        };
        for (id, result) in join_all(acknowledging.map(finish)).await {
            self.note_acknowledged(id, result);
        }
        self.results
    }

    /// Sends acknowledgements to the partition's new leader, which has the locks. Kafka's clients
    /// would drop them.
    async fn forward(&self, (topic, index): PartitionId, acks: Vec<Ack>) -> Result<(), QueueError> {
        if self.context.is_redirected() {
            return Err(QueueError::NotLeader);
        }
        let Member { group, id: member } = self.member.clone();
        let update =
            Update { group, change: Change::Acknowledge { member, acks, is_in_session: false } };
        let key = TopicId::from_bytes(topic.0).partition(index.cast_unsigned());
        let forwarded = leader::update(self.context.broker(), key, update);
        match tokio::time::timeout(FORWARD_TIMEOUT, forwarded).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(JobError::Receipt(_))) => Err(QueueError::InvalidRecordState),
            _ => Err(QueueError::NotLeader),
        }
    }

    async fn fetch(&self, sources: &[Source], limits: FetchLimits, wait: Duration) -> Fetched {
        let (reply, mut fetched) = answer();
        let keys: Vec<_> = sources.iter().map(|it| it.0.key()).collect();
        let fetch =
            CloseOnDrop(Fetch::new(Worker::Member(self.member.id.clone()), limits, &keys, reply));
        for (view, is_new) in sources {
            self.send(view, Action::Acquire { fetch: fetch.0.clone(), is_new: *is_new }).await;
        }
        let wait = if limits.may_wait { wait } else { RESPONSE_TIMEOUT };
        tokio::select! {
            biased;
            fetched = &mut fetched => return fetched.unwrap_or_default(),
            () = wait_or_stop(self.context, wait) => drop(fetch),
        }
        fetched.await.unwrap_or_default()
    }

    /// The view of a partition that is led here and that the client may read.
    async fn led(&self, (topic, index): PartitionId) -> Result<Arc<PartitionView>, ErrorCode> {
        let topic = TopicKey::Id(topic);
        let name = self.lookup.name(&topic)?;
        self.context.check(Topic, name).and(check_open(name))?;
        if is_internal(name) {
            return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
        }
        if self.context.is_redirected() {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        Ok(self.lookup.led(name, index, -1).await?.0)
    }

    async fn send(&self, view: &PartitionView, action: Action) {
        let key = view.key();
        let request = Box::new(QueueRequest { key, group: self.member.group.clone(), action });
        let shard = self.context.broker().shard(view.shard());
        shard.send(ShardRequest::Serve { key, request }).await;
    }

    fn note_acknowledged(&mut self, id: PartitionId, outcome: Result<(), QueueError>) {
        let result = self.result(id);
        if let Err(error) = outcome {
            (result.acknowledge_error_code, result.acknowledge_error_message) = described(error);
        }
    }
}

/// The acknowledgements of each partition that has some, even if it is named twice.
fn parse_acks(
    topics: &[FetchTopic],
    may_renew: bool,
) -> BTreeMap<PartitionId, Result<Vec<Ack>, QueueError>> {
    let mut parsed = BTreeMap::new();
    for (topic, partition) in
        topics.iter().flat_map(|it| it.partitions.iter().map(move |p| (it, p)))
    {
        for batch in &partition.acknowledgement_batches {
            let id = (topic.topic_id, partition.partition_index);
            let entry = parsed.entry(id).or_insert(Ok(Vec::new()));
            let Ok(acks) = entry else { break };
            let types = &batch.acknowledge_types;
            if (!may_renew && types.contains(&(AckKind::Renew as i8)))
                || Ack::push_batch(acks, batch.first_offset, batch.last_offset, types).is_err()
            {
                *entry = Err(QueueError::InvalidRequest);
            }
        }
    }
    parsed
}

fn described(error: QueueError) -> (ErrorCode, Option<Str>) {
    (error.code(), Some(error.to_string().into()))
}

fn count_sent(view: &PartitionView, acquired: &Acquired) {
    let metrics = view.metrics();
    metrics.fetch_requests.add(1);
    view.note_sent(acquired.batches.iter().map(|it| it.len() as u64).sum());
    metrics.sent_records.add(acquired.record_count());
}

fn add_records(result: &mut PartitionData, Acquired { batches, ranges, .. }: Acquired) {
    result.records = batches.into();
    result.acquired_records.extend(ranges.into_iter().map(|range| AcquiredRecords {
        first_offset: wire_offset(range.offsets.start),
        last_offset: wire_offset(range.offsets.end - 1),
        delivery_count: range.delivery_count.cast_signed(),
    }));
}
