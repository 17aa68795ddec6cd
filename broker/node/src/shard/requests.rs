//! What a shard is asked from elsewhere.

use std::iter;

use synod_log::ProducerState;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::Shard;
use crate::limits::KEPT_APPENDS;
use crate::messages::{ControlMessage, PartitionMessage};
use crate::metadata::{BrokerId, named};
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::{
    AppendError, AppendRequest, DeleteReply, DeletionError, Partition, PartitionError,
    PendingAppend, Produced, ReplicaStatus,
};
use crate::reply::Reply;
use crate::state_log::{Now, Request};

/// A request to a shard.
#[derive(Debug)]
pub enum ShardRequest {
    /// Append producers' batches.
    Append(AppendRequest),
    /// Delete the records of a partition before an offset; `None` is the high watermark. The answer
    /// is where the log starts then.
    Delete { key: PartitionKey, before: Option<u64>, reply: DeleteReply },
    /// A request to a replicated or attached service of a partition.
    Serve { key: PartitionKey, request: Box<dyn Request> },
    /// Tell where all replicas of this shard stand, the metadata group's included.
    Describe { reply: Reply<Vec<(PartitionKey, ReplicaStatus)>> },
    /// Tell how far the followers of a partition are, since a consumer is to read from one of them.
    Followers { key: PartitionKey, reply: Reply<Vec<(NodeId, u64)>> },
    /// Tell which producers a partition remembers; `None` if it is not hosted here.
    Producers { key: PartitionKey, reply: Reply<Option<Vec<(i64, ProducerState)>>> },
}

impl Shard {
    /// Takes a request. Who is gone does not wait for the answer.
    ///
    /// # Errors
    /// A log failed for good.
    pub fn handle_request(
        &mut self,
        request: ShardRequest,
        now: Now,
    ) -> Result<(), PartitionError> {
        match request {
            ShardRequest::Append(request) => self.gather_appends(request),
            ShardRequest::Delete { key, before, reply } => match self.partitions.activate(&key) {
                Some(partition) => partition.delete(before, Some(reply), &mut self.effects)?,
                None => reply.send(Err(DeletionError::NotHosted)),
            },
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

    /// Takes what another broker says of the metadata group.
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

    /// Has the batches of one partition appended together, when the turn ends.
    fn gather_appends(&mut self, request: AppendRequest) {
        let AppendRequest { items, acks, reply, share } = request;
        self.copier.is_busy = true;
        let slots = PendingAppend::slots(items.len(), reply, share);
        let produced = iter::zip(items, slots).map(|(item, slot)| Produced { item, acks, slot });
        self.appends.extend(produced);
    }

    /// Goes on with large writes of earlier turns.
    pub(super) fn resume(&mut self) -> Result<(), PartitionError> {
        for key in std::mem::take(&mut self.effects.unfinished) {
            if let Some((partition, effects)) = self.partition(key) {
                partition.resume(effects)?;
            }
        }
        Ok(())
    }

    /// Appends what producers have sent in this turn, and what earlier turns have left.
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
                    rest.extend(partition.append(batches, now.wall_ms, &mut self.effects)?);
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

    /// Hands messages of another broker's replicas to those of this shard. It may not have heard of
    /// a partition yet; whoever sent the message repeats it.
    ///
    /// # Errors
    /// A log failed for good.
    pub fn handle_messages(
        &mut self,
        from: NodeId,
        messages: Vec<PartitionMessage>,
    ) -> Result<(), PartitionError> {
        for message in messages {
            let Some(message) = self.copier.pass(from, message) else { continue };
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
