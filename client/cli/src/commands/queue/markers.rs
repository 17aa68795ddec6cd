//! The markers of a redrive's transactions take offsets in the queue's topics. They would count as
//! waiting jobs until a worker fetches past them, so the redrive finishes them.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, Range};

use synod_client::admin::Admin;
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::ConsumerRecord;
use synod_wire::jobs::{Command, Queue};

use crate::inspection::reading::scan;
use crate::terminal::output::Failure;

/// The ends of the partitions before the first transaction.
pub(super) struct Markers(BTreeMap<TopicPartition, i64>);

impl Markers {
    pub(super) async fn new(
        admin: &Admin,
        partitions: impl Iterator<Item = &TopicPartition>,
    ) -> Markers {
        let ends = admin.cluster().list_offsets(
            partitions.cloned(),
            OffsetSpec::End,
            Isolation::ReadUncommitted,
        );
        Markers(
            ends.await.into_iter().filter_map(|(at, end)| Some((at, end.ok()??.offset))).collect(),
        )
    }

    /// Finishes all offsets since then that have no record.
    pub(super) async fn finish(self, admin: &Admin, group: &str) -> Result<(), Failure> {
        if !admin.has_job_commands().await? {
            return Ok(());
        }
        for (at, end) in Markers::new(admin, self.0.keys()).await.0 {
            let (mut gaps, mut next) = (Vec::new(), self.0[&at]);
            let offsets = next..end;
            let mut visit = |record: ConsumerRecord| {
                gaps.extend((next < record.offset).then_some(next..record.offset));
                next = record.offset + 1;
                ControlFlow::Continue(())
            };
            scan(admin, &at, offsets, &mut visit).await?;
            for Range { start, end } in gaps.into_iter().chain((next < end).then_some(next..end)) {
                let queue = Queue { group: group.into(), topic: at.topic.to_string() };
                let (partition, offsets) =
                    (at.partition.cast_unsigned(), start.cast_unsigned()..end.cast_unsigned());
                admin
                    .job_command::<u64>(
                        &at.topic,
                        &Command::FinishJobs { queue, partition, offsets },
                    )
                    .await?;
            }
        }
        Ok(())
    }
}
