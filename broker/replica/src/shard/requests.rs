//! Handles the requests and peer messages that a shard receives.

use std::iter;

use synod_cluster::limits::KEPT_APPENDS;
use synod_cluster::metadata::{BrokerId, named};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Now, Request};
use synod_log::ProducerState;
use synod_log::key::PartitionKey;
use synod_paxos::{Message, NodeId};

use super::Shard;
use crate::messages::{ControlMessage, PartitionMessage};
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::{
    AppendError, AppendRequest, DeleteReply, Partition, PartitionError, PendingAppend, Produced,
    ReplicaStatus,
};

/// A request to a shard.
#[derive(Debug)]
pub enum ShardRequest {
    /// Append producers' batches.
    Append(AppendRequest),
    /// Delete the records of a partition before an offset; `None` is the high watermark. The
    /// response is the new log start offset.
    Delete { key: PartitionKey, before: Option<u64>, reply: DeleteReply },
    /// A request to a replicated or attached service of a partition.
    Serve { key: PartitionKey, request: Box<dyn Request> },
    /// Report the status of all replicas of this shard, including the metadata group's.
    Describe { reply: Reply<Vec<(PartitionKey, ReplicaStatus)>> },
    /// Report the progress of a partition's followers, to choose a read replica for a consumer.
    Followers { key: PartitionKey, reply: Reply<Vec<(NodeId, u64)>> },
    /// Report a partition's producer states; `None` if it is not hosted here.
    Producers { key: PartitionKey, reply: Reply<Option<Vec<(i64, ProducerState)>>> },
}

impl Shard {
    /// Handles a request. The response is discarded if the requester has gone.
    ///
    /// # Errors
    /// A log failed permanently.
    pub fn handle_request(
        &mut self,
        request: ShardRequest,
        now: Now,
    ) -> Result<(), PartitionError> {
        match request {
            ShardRequest::Append(request) => self.gather_appends(request),
            ShardRequest::Delete { key, before, reply } => {
                self.delete_records(key, before, Some(reply))?
            }
            ShardRequest::Serve { key, request } => self.serve(key, request, now),
            ShardRequest::Describe { reply } => reply.send(self.describe()),
            ShardRequest::Followers { key, reply } => {
                let partition = self.partitions.activate(&key);
                reply.send(partition.map_or_else(Vec::new, Partition::handle_reader));
            }
            ShardRequest::Producers { key, reply } => {
                reply.send(self.partitions.get(&key).map(Partition::producers));
            }
        }
        Ok(())
    }

    /// Handles a metadata group message from another broker.
    ///
    /// # Errors
    /// The metadata log failed.
    pub fn handle_control_message(
        &mut self,
        from: NodeId,
        message: ControlMessage,
    ) -> Result<(), PartitionError> {
        match &mut self.control {
            Some(control) => control.handle_message(from, message, &mut self.effects),
            None => Ok(()),
        }
    }

    /// Queues batches, so that each partition appends them together at the end of the turn.
    fn gather_appends(&mut self, request: AppendRequest) {
        let AppendRequest { items, acks, reply, share } = request;
        self.disk_jobs.client_size += items.iter().map(|item| item.batch.size()).sum::<usize>();
        let slots = PendingAppend::slots(items.len(), reply, share);
        let produced = iter::zip(items, slots).map(|(item, slot)| Produced { item, acks, slot });
        self.appends.extend(produced);
    }

    /// Continues large writes from earlier turns, and the leaders that waited for a window.
    pub(super) fn resume(&mut self) -> Result<(), PartitionError> {
        for key in std::mem::take(&mut self.effects.unfinished) {
            if let Some((partition, effects)) = self.partition(key) {
                partition.resume(effects)?;
            }
        }
        while let Some((follower, key)) = self.effects.windows.due() {
            if let Some((partition, effects)) = self.partition(key) {
                partition.resume(effects)?;
            }
            self.effects.windows.skip_if_due(follower, key);
        }
        Ok(())
    }

    /// Appends the batches of this turn, and those left over from earlier turns.
    pub(super) fn append(&mut self, now: Now) -> Result<(), PartitionError> {
        // The sort is stable, so each partition's batches stay in order.
        self.appends.sort_by_key(|it| it.item.key);
        let (mut appends, mut rest) = (self.appends.drain(..).peekable(), Vec::new());
        while let Some(key) = appends.peek().map(|it| it.item.key) {
            let batches = iter::from_fn(|| appends.next_if(|it| it.item.key == key));
            match self.partitions.activate(&key) {
                None => batches.for_each(|it| it.slot.fill(Err(AppendError::NotHosted))),
                Some(partition) if partition.is_taking_over() => rest.extend(batches),
                Some(partition) => {
                    rest.extend(partition.append(batches, now, &mut self.effects)?);
                }
            }
        }
        drop(appends);
        self.appends.shrink_to(KEPT_APPENDS);
        self.appends.append(&mut rest);
        Ok(())
    }

    fn describe(&mut self) -> Vec<(PartitionKey, ReplicaStatus)> {
        let own = self.control.as_ref().map(|control| (METADATA_KEY, control.partition().status()));
        let data = self.partitions.all().map(|partition| (partition.key(), partition.status()));
        own.into_iter().chain(data).collect()
    }

    /// Delivers messages from another broker's replicas. Drops those for partitions that this shard
    /// does not know yet; the sender will repeat them.
    ///
    /// # Errors
    /// A log failed permanently.
    pub fn handle_messages(
        &mut self,
        from: NodeId,
        messages: Vec<PartitionMessage>,
    ) -> Result<(), PartitionError> {
        for message in messages {
            let Some(message) = self.copier.pass(from, message) else { continue };
            if let Message::Accept(_) = message.message {
                self.disk_jobs.client_size += message.payload_size();
            }
            let key = message.key;
            let handle = |it: &mut Partition| it.handle_message(from, message, &mut self.effects);
            match self.partitions.visit(key, handle) {
                Some(handled) => handled?,
                None => {
                    tracing::debug!(
                        partition = %named(key), from = %BrokerId(from.0),
                        "dropped a message for a partition that has no replica on this broker"
                    )
                }
            }
        }
        Ok(())
    }
}
