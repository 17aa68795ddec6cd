//! Runs the jobs that calls queue for a shard, and steps its attached services.

use synod_cluster::reply::Reply;
use synod_cluster::state_log::{Now, Request};
use synod_log::key::PartitionKey;
use synod_paxos::Role;

use super::{Shard, ShardRequest, Work};
use crate::attached::Surroundings;
use crate::calls::Job;
use crate::partition::{Partition, PartitionError};

/// A pending request for a quorum to confirm that a replica still leads in a round.
#[derive(Debug)]
pub(super) struct Confirmation {
    key: PartitionKey,
    round: u32,
    number: u64,
    reply: Reply<bool>,
}

impl Shard {
    /// Hands a request to the attached service that takes its type, or else to the replicated one.
    pub(super) fn serve(&mut self, key: PartitionKey, request: Box<dyn Request>, now: Now) {
        let Some(kind) = self.attachments.kind_of(&*request) else {
            return self.hosts.handle(key, request, &mut self.partitions, now);
        };
        let around = Surroundings { image: self.reconciler.image(), now };
        let view = self.partitions.get(&key).map(Partition::view);
        self.attachments.handle((key, kind), request, view, around);
    }

    pub(super) fn handle_jobs(&mut self, now: Now) -> Result<(), PartitionError> {
        for job in self.inbox.take_jobs() {
            match job {
                Job::Serve(key, request) => self.serve(key, request, now),
                Job::Append(request) => self.handle_request(ShardRequest::Append(request), now)?,
                Job::Pause { id, round_trip_ms, reply } => {
                    self.pause(id, round_trip_ms, now);
                    reply.send(());
                }
                Job::Unpause(id, reply) => reply.send(self.unpause(id)),
                Job::Delete(key, before, reply) => self.delete_records(key, Some(before), reply)?,
                Job::DeleteLocal(key, before, reply) => {
                    let Some(partition) = self.partitions.activate(&key) else { continue };
                    partition.delete(Some(before), Some(reply), &mut self.effects)?;
                }
                Job::Inspect(key, look) => look(self.partitions.get(&key)),
                Job::Confirm(key, round, reply) => {
                    let Some(partition) = self.partitions.activate(&key) else { continue };
                    if let Some(number) = partition.confirm(&mut self.effects)? {
                        self.confirmations.push(Confirmation { key, round, number, reply });
                    }
                }
                Job::Run(task) => self.outputs.work.push(Work::Run(task)),
                Job::Controller(request) => self.outputs.requests.push(request),
                Job::Wake => self.hosts.wake(),
            }
        }
        Ok(())
    }

    pub(super) fn step_attached(&mut self, now: Now) {
        let partitions = &self.partitions;
        for it in std::mem::take(&mut self.confirmations) {
            let leader = partitions.get(&it.key).filter(|partition| {
                partition.view().leading_round() == Some(it.round)
                    && !matches!(partition.role(), Role::Leader { quorum: false, .. })
            });
            match leader {
                Some(leader) if leader.confirmed() < it.number => self.confirmations.push(it),
                leader => it.reply.send(leader.is_some()),
            }
        }
        let around = Surroundings { image: self.reconciler.image(), now };
        let views = |key| partitions.get(&key).map(Partition::view);
        self.attachments.step(self.inbox.take_woken(), views, around);
    }
}
