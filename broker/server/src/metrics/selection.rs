//! Keeps `/metrics` within `memory.metrics` by omitting the least useful partitions and groups.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::encode::{Encoder, Kind};
use super::groups::GroupSnapshot;
use super::queues;
use super::source::{PartitionSnapshot, Snapshot};

/// Most bytes of a sample's line besides the topic and the group, on average over its families.
const LINE_SIZE: usize = 80;

/// Lines for each topic, for each partition that has a replica here, and for each one that this
/// broker reports for the cluster.
const TOPIC_LINES: usize = 8;
const REPLICA_LINES: usize = 7;
const CLUSTER_LINES: usize = 7;

/// Lines for each scheduled partition that this broker leads.
const SCHEDULE_LINES: usize = 4;

/// Lines for each group, and at most for each of its offsets.
const GROUP_LINES: usize = 2;
const OFFSET_LINES: usize = 5;

/// What was left out of a snapshot.
#[derive(Debug, Default)]
pub(super) struct Omitted {
    /// Topics of which no partition is left.
    pub(super) topics: BTreeSet<Arc<str>>,
    partition_count: usize,
    group_count: usize,
}

impl Omitted {
    pub(super) fn write(&self, out: &mut Encoder) {
        let help = "Partitions and groups whose series are omitted because of memory.metrics.";
        out.family("synod_metrics_omitted", Kind::Gauge, help);
        out.sample("kind=\"partitions\"", self.partition_count);
        out.sample("kind=\"groups\"", self.group_count);
    }
}

/// Cuts a snapshot down to its size limit. Partitions and groups get half of it each, and whatever
/// the other kind does not need.
pub(super) fn select(snapshot: &mut Snapshot) -> Omitted {
    let Some(limit) = snapshot.size_limit else { return Omitted::default() };
    let (partitions, groups) = (&mut snapshot.partitions, &mut snapshot.groups.groups);
    let groups_size: usize = groups.iter().map(group_size).sum();
    let mut left = limit - groups_size.min(limit / 2);
    let mut topics: BTreeSet<Arc<str>> = partitions.iter().map(|it| it.topic.clone()).collect();
    let partition_count = retain(partitions, partition_rank, |it| {
        let lines = 1
            + TOPIC_LINES * usize::from(topics.contains(&it.topic))
            + REPLICA_LINES * usize::from(it.log.is_some())
            + SCHEDULE_LINES * usize::from(it.schedule.is_some())
            + CLUSTER_LINES * usize::from(it.is_told_here);
        let fits = take(&mut left, lines * (LINE_SIZE + it.topic.len()));
        if fits {
            topics.remove(&it.topic);
        }
        fits
    });
    left += groups_size.min(limit / 2);
    let group_count =
        retain(groups, |it| it.member_count == 0, |it| take(&mut left, group_size(it)));
    Omitted { topics, partition_count, group_count }
}

/// Partitions that alerts are about come first, and those that were never written to last.
fn partition_rank(partition: &PartitionSnapshot) -> u8 {
    let is_degraded =
        partition.leader.is_none() || partition.in_sync_count < partition.replica_count;
    match partition.log {
        _ if is_degraded && partition.is_told_here => 0,
        _ if partition.schedule.as_ref().is_some_and(|it| it.late_ms > 0) => 0,
        Some(log) if log.corrupt_count > 0 || log.open_transactions > 0 => 0,
        Some(log) if log.end_offset > 0 => 1,
        _ => 2,
    }
}

fn group_size(group: &GroupSnapshot) -> usize {
    let escapes = group.group.matches(['\\', '"', '\n']).count();
    let line_size = LINE_SIZE + "consumergroup=\"\",".len() + group.group.len() + escapes;
    let offsets = group.offsets.iter().map(|it| OFFSET_LINES * (line_size + it.topic.len()));
    let queues =
        group.queues.iter().map(|it| queues::FAMILIES.len() * (line_size + it.topic.len()));
    GROUP_LINES * line_size + offsets.chain(queues).sum::<usize>()
}

fn take(left: &mut usize, size: usize) -> bool {
    left.checked_sub(size).map(|rest| *left = rest).is_some()
}

/// Keeps the items that fit, asking in the order of their ranks. Returns how many it removed.
fn retain<T, R: Ord>(
    items: &mut Vec<T>,
    rank: impl Fn(&T) -> R,
    mut fits: impl FnMut(&T) -> bool,
) -> usize {
    let mut order: Vec<usize> = (0..items.len()).collect();
    order.sort_by_key(|index| rank(&items[*index]));
    let mut kept = vec![false; items.len()];
    order.into_iter().for_each(|index| kept[index] = fits(&items[index]));
    let mut is_kept = kept.iter();
    items.retain(|_| is_kept.next() == Some(&true));
    kept.len() - items.len()
}
