//! Reads how far the source's consumer groups, queues and schedules are.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use synod_client::Error;
use synod_client::admin::{Admin, ListedGroup, ShareOffset};
use synod_client::cluster::{Isolation, OffsetSpec, TopicPartition};
use synod_client::consumer::CommittedOffset;
use synod_cluster::text::shown;
use synod_groups::groups::partition_state::{PartitionState, SCHEDULE_GROUP};
use synod_mirror::Fault;
use synod_wire::mirror::SourceQuery;

use super::{Notes, Selection};
use crate::link::{Link, fault};

/// Groups that are read or written at the same time.
pub(super) const CONCURRENCY: usize = 32;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Position {
    Offset(CommittedOffset),
    State(PartitionState),
}

/// By group and partition. Schedules have the group [`SCHEDULE_GROUP`].
pub(super) type Positions = BTreeMap<(String, TopicPartition), Position>;

pub(super) fn subject(group: &str) -> String {
    match group {
        SCHEDULE_GROUP => "scheduled delivery".into(),
        _ => format!("group {}", shown(group)),
    }
}

/// The ends of the partitions whose promotion follows a scan.
pub(super) type Promoted = BTreeMap<TopicPartition, u64>;

/// Whether a group has members.
pub(super) fn is_running(group: &ListedGroup) -> bool {
    !matches!(&*group.state, "Empty" | "Dead" | "")
}

/// The selected groups and their positions. Before a promotion, it waits for transactions that
/// commit offsets, and a queue whose jobs would run twice is a problem.
pub(super) async fn read(
    link: &Link,
    selection: &Selection,
    promoted: &Promoted,
    notes: &mut Notes,
) -> Result<(Vec<ListedGroup>, Positions), Fault> {
    let admin = &link.admin().await?;
    admin.cluster().refresh_metadata().await.map_err(fault)?;
    let found = admin.reachable_groups().await;
    for (broker, error) in &found.silent {
        notes.problem(format!("groups of the source's broker {broker}"), error);
    }
    if !found.leaderless.is_empty() {
        notes.problem("groups", "some have no coordinator at the source");
    }
    let mut groups = found.groups;
    let mut positions = Positions::new();
    selection.groups.warn_of_unused("--groups", groups.iter().map(|group| &*group.id), notes);
    groups.retain(|group| selection.has_group(&group.id) && group.id != SCHEDULE_GROUP);
    let read = stream::iter(&groups).map(async |ListedGroup { id, protocol_type, .. }| {
        let offsets = match promoted.is_empty() {
            _ if protocol_type == "share" => return read_queue(link, id).await,
            true => admin.group_offsets_now(id).await,
            false => admin.group_offsets(id).await,
        };
        let offsets = offsets.map_err(fault)?.into_iter();
        Ok((offsets.map(|(at, offset)| ((id.clone(), at), Position::Offset(offset))).collect(), 0))
    });
    for (group, read) in groups.iter().zip(read.buffered(CONCURRENCY).collect::<Vec<_>>().await) {
        let subject = subject(&group.id);
        let (read, uncovered_count) = match read {
            Ok(read) => read,
            Err(fault) => {
                notes.problem(subject, fault.reason);
                continue;
            }
        };
        let has_promoted_jobs = has_unfinished_jobs(&read, promoted);
        if has_promoted_jobs && is_running(group) {
            notes.problem(
                &subject,
                "both clusters would run its jobs; stop its workers at the source",
            );
        }
        if uncovered_count > 0 {
            let reason = format!(
                "{uncovered_count} finished records would run again here; empty the queue at the \
                 source"
            );
            match has_promoted_jobs {
                true => notes.problem(subject, reason),
                false => notes.warn(subject, reason),
            }
        }
        positions.extend(read);
    }
    Ok((groups, positions))
}

fn has_unfinished_jobs(positions: &Positions, promoted: &Promoted) -> bool {
    positions.iter().any(|((_, at), position)| match position {
        Position::State(state) => promoted.get(at).is_some_and(|end| state.start_offset < *end),
        Position::Offset(_) => false,
    })
}

/// Also returns how many finished records the positions do not cover.
async fn read_queue(link: &Link, group: &str) -> Result<(Positions, i64), Fault> {
    let admin = link.admin().await?;
    let mut positions = Positions::new();
    let partitions =
        Vec::from_iter(admin.share_group_offsets(group).await.map_err(fault)?.into_keys());
    for topic in BTreeSet::from_iter(partitions.iter().map(|at| at.topic.to_string())) {
        let query = SourceQuery::QueueStates { group: group.into(), topic: topic.clone() };
        match link.query(&query).await? {
            Some(states) => positions.extend(of_states(group, &topic, states)),
            None => return read_starts(&admin, group, partitions).await.map_err(fault),
        }
    }
    Ok((positions, 0))
}

/// Kafka reveals only the lag and a start offset, which trails the last acknowledgement. Without a
/// lag, everything is finished up to an end that was read before.
async fn read_starts(
    admin: &Admin,
    group: &str,
    partitions: Vec<TopicPartition>,
) -> Result<(Positions, i64), Error> {
    let mut ends =
        admin.cluster().list_offsets(partitions, OffsetSpec::End, Isolation::ReadCommitted).await;
    let mut positions = Positions::new();
    let mut uncovered = 0i64;
    for (at, found) in admin.share_group_offsets(group).await? {
        let ShareOffset { start_offset: Some(mut start @ 0..), lag, .. } = found? else { continue };
        let end =
            ends.remove(&at).transpose()?.flatten().map_or(start, |end| end.offset.max(start));
        match lag {
            Some(0) => start = end,
            Some(lag @ 1..) => uncovered = uncovered.saturating_add((end - start - lag).max(0)),
            _ => {}
        }
        let state = PartitionState { start_offset: start.cast_unsigned(), ..Default::default() };
        positions.insert((group.into(), at), Position::State(state));
    }
    Ok((positions, uncovered))
}

pub(super) fn of_states(
    group: &str,
    topic: &str,
    states: Vec<Option<PartitionState>>,
) -> Positions {
    let key = |index| (group.to_owned(), TopicPartition::new(topic, index));
    (0..)
        .zip(states)
        .filter_map(|(index, state)| Some((key(index), Position::State(state?))))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_jobs_before_the_end_of_a_promoted_partition_are_unfinished() {
        let state = PartitionState { start_offset: 5, ..Default::default() };
        let positions = of_states("g", "t", vec![Some(state)]);
        for (topic, end, expected) in [("t", 6, true), ("t", 5, false), ("other", 6, false)] {
            let promoted = [(TopicPartition::new(topic, 0), end)].into();
            assert_eq!(has_unfinished_jobs(&positions, &promoted), expected, "{topic} {end}");
        }
    }

    #[test]
    fn states_keep_their_partitions_when_an_earlier_one_has_none() {
        let state = PartitionState { start_offset: 5, ..Default::default() };
        let positions = of_states("g", "t", vec![None, Some(state.clone())]);
        let key = ("g".to_owned(), TopicPartition::new("t", 1));
        assert_eq!(positions, [(key, Position::State(state))].into());
    }
}
