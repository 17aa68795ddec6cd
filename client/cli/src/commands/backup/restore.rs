//! `synod backup restore`

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::CommittedOffset;
use synod_wire::backup::{BackupCommand as Command, SavedPositions};
use synod_wire::jobs::{self, Queue};

use super::args::RestoreArgs;
use super::{job, send_again};
use crate::commands::group::failures;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, all_well, complain};
use crate::terminal::progress::Progress;

/// Ranges of finished jobs that are stored at once.
const CONCURRENCY: usize = 32;

pub(super) async fn run(args: RestoreArgs) -> Result<(), Failure> {
    let RestoreArgs {
        name: backup,
        topic,
        new_name,
        no_wait,
        with_offsets,
        skip_corrupt,
        admin: output,
    } = args;
    let name = new_name.unwrap_or_else(|| topic.clone());
    let admin = output.admin().await?;
    // They are read first, so that a failure leaves no topic without its offsets.
    let positions =
        if with_offsets { Some(read_positions(&admin, &backup, &topic).await?) } else { None };
    let restore = Command::RestoreTopic { backup, topic, name: name.clone(), skip_corrupt };
    job::begin(&output, restore, !no_wait).await?;
    match positions {
        Some(positions) => store(&admin, &name, positions).await,
        None => {
            complain(
                "group offsets and the states of queues are not restored without --with-offsets",
            );
            Ok(())
        }
    }
}

/// Fails if a group has members, since its offsets could not be stored.
async fn read_positions(
    admin: &Admin,
    backup: &str,
    topic: &str,
) -> Result<SavedPositions, Failure> {
    let mut all = SavedPositions { part_count: 1, ..SavedPositions::default() };
    let (mut progress, mut part) = (Progress::new("partitions of group offsets read", None), 0);
    while part < all.part_count {
        let read =
            Command::ReadBackupPositions { backup: backup.into(), topic: topic.into(), part };
        let SavedPositions { part_count, offsets, finished } = send_again(admin, read).await?;
        all.part_count = part_count;
        all.offsets.extend(offsets);
        all.finished.extend(finished);
        part += 1;
        progress.show(part.into());
    }
    for group in BTreeSet::from_iter(all.offsets.iter().map(|(group, ..)| group)) {
        if !admin.group(group).await?.members.is_empty() {
            return Err(Failure::failed(format!(
                "group {group} has members: stop them first; nothing was restored"
            )));
        }
    }
    Ok(all)
}

async fn store(admin: &Admin, topic: &str, positions: SavedPositions) -> Result<(), Failure> {
    let mut groups: BTreeMap<_, BTreeMap<_, _>> = BTreeMap::new();
    for (group, partition, offset, metadata) in positions.offsets {
        let mut committed = CommittedOffset::new(offset.cast_signed());
        committed.metadata = metadata;
        groups.entry(group).or_default().insert(TopicPartition::new(topic, partition), committed);
    }
    let mut errors = Vec::new();
    for (group, offsets) in &groups {
        match admin.alter_group_offsets(group, offsets).await {
            Ok(results) => errors.extend(failures(results)),
            Err(error) => errors.push(error),
        }
    }
    let queue_count = BTreeSet::from_iter(positions.finished.iter().map(|(group, ..)| group)).len();
    let finishes = stream::iter(positions.finished).map(async |(group, partition, offsets)| {
        let queue = Queue { group, topic: topic.into() };
        let finish = jobs::Command::FinishJobs { queue, partition, offsets };
        admin.job_command::<u64>(topic, &finish).await.map(drop)
    });
    errors.extend(finishes.buffer_unordered(CONCURRENCY).try_collect::<()>().await.err());
    all_well(
        errors.iter().map(|error| format!("the topic is restored, but not all offsets: {error}")),
    )?;
    let (groups, queues) = (counted(groups.len(), "group"), counted(queue_count, "queue"));
    complain(&format!("restored the positions of {groups} and {queues}"));
    Ok(())
}
