//! The results of acknowledgements, and those that are sent again without their session.
//!
//! Synod keeps locks through a failover or a restart, and any broker accepts acknowledgements for
//! them. Kafka drops the locks with the session.

use synod_wire::ErrorCode;
use synod_wire::jobs::{Command, Queue};

use super::acks::{Acks, Confirmation};
use super::session::Member;
use crate::admin::Admin;
use crate::cluster::{PerPartition, TopicPartition};
use crate::{Cluster, Error};

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// For the next commit.
    pub(super) results: PerPartition<()>,
    pub(super) has_durable_locks: bool,
    /// Acknowledgements that have no session, and are not sent yet.
    unsent: Vec<Acks>,
    /// Those that are in flight.
    sent: Vec<Confirmation>,
}

impl Outcomes {
    /// Takes the result of acknowledgements that were meant for a session.
    pub(super) fn finish(&mut self, acks: Acks, result: Result<(), Error>) {
        let is_lost =
            |it: &Error| it.is_retriable() || it.code() == Some(ErrorCode::SHARE_SESSION_NOT_FOUND);
        match self.has_durable_locks && result.as_ref().is_err_and(is_lost) {
            true => self.unsent.push(acks),
            false => acks.finish(result, &mut self.results),
        }
    }

    /// Adds an acknowledgement whose session has ended.
    pub(super) fn push(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
        kind: i8,
    ) -> Confirmation {
        let known = self.unsent.pop_if(|it| it.partition() == partition);
        let mut acks = known.unwrap_or_else(|| Acks::new(partition.clone()));
        acks.push(offset..=offset, kind);
        let confirmation = acks.confirmation();
        self.unsent.push(acks);
        confirmation
    }

    pub(super) fn outstanding(&self) -> impl Iterator<Item = Confirmation> {
        self.unsent.iter().map(Acks::confirmation).chain(self.sent.iter().map(Confirmation::copy))
    }

    /// The requests for the acknowledgements that are not sent yet.
    pub(super) fn send(
        &mut self,
        cluster: &Cluster,
        member: &Member,
    ) -> Vec<impl Future<Output = (Acks, Result<(), Error>)> + use<>> {
        self.sent.retain(Confirmation::is_pending);
        self.sent.extend(self.unsent.iter().map(Acks::confirmation));
        let request = |acks: Acks| {
            let (admin, partition) = (Admin::new(cluster.clone()), acks.partition().clone());
            let batches = acks.batches().into_iter();
            let command = Command::AcknowledgeJobs {
                queue: Queue {
                    group: member.group.to_string(),
                    topic: partition.topic.to_string(),
                },
                partition: partition.partition.cast_unsigned(),
                member: member.id.to_string(),
                batches: batches
                    .map(|it| (it.first_offset, it.last_offset, it.acknowledge_types[0]))
                    .collect(),
            };
            async move {
                (acks, admin.job_command::<u64>(&partition.to_string(), &command).await.map(drop))
            }
        };
        self.unsent.drain(..).map(request).collect()
    }
}
