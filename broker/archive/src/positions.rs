//! Where the groups of a backup stood in one topic. It replays the backup's `__consumer_offsets`.

use futures_util::StreamExt;
use synod_cluster::state_log::{StateError, StateMachine, batches};
use synod_groups::groups::partition_state::is_reserved;
use synod_groups::groups::{GroupRecord, GroupsState, OFFSETS_TOPIC};
use synod_queues::queues::Summary;
use synod_wire::Uuid;
use synod_wire::backup::SavedPositions;

use crate::context::Archive;
use crate::fault::{Fault, Result, corrupt};
use crate::format::{Contents, SavedPartition, SavedTopic};

pub(crate) async fn read(
    archive: &Archive,
    contents: &Contents,
    topic: &str,
    part: u32,
) -> Result<SavedPositions> {
    let topic = contents.topic(topic)?;
    let logs = contents.topic(OFFSETS_TOPIC).map_or(&[][..], |offsets| &offsets.partitions);
    let mut positions =
        SavedPositions { part_count: logs.len() as u32, ..SavedPositions::default() };
    let Some(log) = logs.get(part as usize) else { return Ok(positions) };
    if contents.lacks.iter().any(|lack| lack.topic == OFFSETS_TOPIC && lack.partition == part) {
        return Err(Fault::Rejected("the backup is partial, and lacks some group offsets".into()));
    }
    let state = replay(archive, log, topic).await?;
    for (group, facts) in state.groups().filter(|(group, _)| !is_reserved(group)) {
        for (at, committed) in facts.offsets.iter() {
            // The offset may be that of an earlier topic with the name.
            let is_own = [Uuid::default(), Uuid(topic.id.bytes())].contains(&committed.topic_id);
            if let Some(saved) = topic.partitions.get(at.partition as usize).filter(|_| is_own) {
                let offset = committed.offset.max(0).unsigned_abs().min(saved.position.end);
                let metadata = committed.metadata.to_string();
                positions.offsets.push((group.to_string(), at.partition, offset, metadata));
            }
        }
        for (index, SavedPartition { position, .. }) in (0..).zip(&topic.partitions) {
            let Some(stored) = facts.whole_state(topic.id.partition(index)) else { continue };
            let summary = Summary::new(&stored, position.start..position.end, archive.now());
            let summary = summary.ok_or_else(|| {
                Fault::Corrupt(format!("cannot decode the state of queue {group}"))
            })?;
            // Even an empty range gives the queue a position.
            let finished = std::iter::once(0..0).chain(summary.finished());
            positions.finished.extend(finished.map(|offsets| (group.to_string(), index, offsets)));
        }
    }
    Ok(positions)
}

/// Keeps only what concerns the topic.
async fn replay(
    archive: &Archive,
    log: &SavedPartition,
    topic: &SavedTopic,
) -> Result<GroupsState> {
    let is_relevant = |record: &GroupRecord| match record {
        GroupRecord::Committed { partition, .. } | GroupRecord::Forgotten { partition, .. } => {
            *partition.topic == *topic.name
        }
        GroupRecord::State(record) => record.partition.topic == topic.id.bytes(),
        GroupRecord::Page(record) => record.partition.topic == topic.id.bytes(),
        _ => false,
    };
    let mut state = GroupsState::default();
    let mut downloads = archive.download(log.root.clone());
    while let Some((extent, data)) = downloads.next().await {
        let applied = data?.0.batches(extent.start..extent.end).try_for_each(|batch| {
            let batch = synod_wire::batch::Batch::split_from(&mut batch.to_bytes())?;
            for record in batches::decode(&batch)?.1 {
                let record = GroupRecord::decode(&record)?;
                if is_relevant(&record) {
                    state.apply(0, &record)?;
                }
            }
            Ok::<_, StateError>(())
        });
        applied.map_err(|error| {
            corrupt(&extent.object.name, format_args!("has an invalid record: {error}"))
        })?;
    }
    Ok(state)
}
