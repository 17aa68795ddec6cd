//! The committed offsets of a source's groups.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};
use synod_client::admin::ListedGroup;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::CommittedOffset;
use synod_mirror::{Fault, Status};
use synod_node::groups::{CopyOffsets, CopyOutcome, SourceOffset};
use synod_node::metadata::mirror::SourceWatch;
use synod_node::text::shown;
use synod_wire::mirror::MirrorState;

use super::{Notes, Scan, Selection};
use crate::link::{Link, fault};

/// Groups that are read or written at the same time.
const CONCURRENCY: usize = 32;

/// A group that runs at the source is copied this often even if it is idle, which shows whether it
/// also runs here.
const RECHECK_SCANS: u64 = 8;

pub(super) type Group = (ListedGroup, BTreeMap<TopicPartition, CommittedOffset>);

/// With `is_stable`, waits for transactions that commit offsets.
pub(super) async fn read(
    link: &Link,
    selection: &Selection,
    is_stable: bool,
    notes: &mut Notes,
) -> Result<Vec<Group>, Fault> {
    let admin = &link.admin().await?;
    admin.cluster().refresh_metadata().await.map_err(fault)?;
    let found = admin.reachable_groups().await;
    for (broker, error) in &found.silent {
        notes.problem(format!("groups of the source's broker {broker}"), error);
    }
    if !found.leaderless.is_empty() {
        notes.problem("groups", "some have no coordinator at the source");
    }
    let selected = found.groups.into_iter().filter(|it| selection.has_group(&it.id));
    let (shared, others): (Vec<_>, Vec<_>) = selected.partition(|it| it.protocol_type == "share");
    for group in shared {
        let reason =
            "the state of a share group is not copied; set its start with `synod queue reset`";
        notes.warn(subject(&group), reason);
    }
    let read = stream::iter(others).map(async |group| match is_stable {
        true => (admin.group_offsets(&group.id).await, group),
        false => (admin.group_offsets_now(&group.id).await, group),
    });
    let read: Vec<_> = read.buffered(CONCURRENCY).collect().await;
    let read = read.into_iter().filter_map(|(offsets, group)| {
        let failed =
            |error| notes.problem(subject(&group), format!("cannot read its offsets: {error}"));
        let offsets = offsets.map_err(failed).ok()?;
        Some((group, offsets))
    });
    Ok(read.collect())
}

fn subject(group: &ListedGroup) -> String {
    format!("group {}", shown(&group.id))
}

/// The last copy of each group, and its outcome.
#[derive(Default)]
pub(super) struct Groups(BTreeMap<String, (Vec<SourceOffset>, CopyOutcome)>);

impl Groups {
    /// Copies the offsets that have changed, or all for the final scan before a promotion.
    pub(super) async fn copy(
        &mut self,
        scan: &Scan<'_>,
        groups: Vec<Group>,
        (number, is_final): (u64, bool),
        notes: &mut Notes,
    ) {
        let (status, before) = (scan.host.status().await, std::mem::take(&mut self.0));
        let copies = stream::iter(groups).map(async |(group, committed)| {
            let offsets = committed.into_iter().filter_map(|it| source_offset(scan, &status, it));
            let offsets: Vec<_> = offsets.collect();
            let is_due = is_final || (is_running(&group) && number.is_multiple_of(RECHECK_SCANS));
            let outcome = match before.get(&group.id) {
                _ if offsets.is_empty() => CopyOutcome::Copied,
                Some((known, outcome)) if *known == offsets && !is_due => outcome.clone(),
                _ => {
                    let (group, offsets) = (group.id.clone(), offsets.clone());
                    scan.host.copy_offsets(CopyOffsets { group, number, offsets }).await
                }
            };
            (group, offsets, outcome)
        });
        for (group, offsets, outcome) in copies.buffered(CONCURRENCY).collect::<Vec<_>>().await {
            if let CopyOutcome::Failed(reason) = outcome {
                notes.problem(subject(&group), format!("cannot store its offsets: {reason}"));
                continue;
            }
            if outcome == CopyOutcome::InUse && is_running(&group) {
                let reason = "it runs on both clusters, so records are processed twice";
                notes.warn(subject(&group), format!("{reason}; stop it on one"));
            }
            self.0.insert(group.id, (offsets, outcome));
        }
    }
}

fn is_running(group: &ListedGroup) -> bool {
    !matches!(group.state.as_str(), "Empty" | "Dead" | "")
}

/// Offsets are copied after a promotion too, so that a group can finish at the source first.
fn source_offset(
    scan: &Scan<'_>,
    status: &Status,
    (place, committed): (TopicPartition, CommittedOffset),
) -> Option<SourceOffset> {
    let topic = scan.image.topic(&place.topic).filter(|it| scan.source_of(it).is_some())?;
    let mirrored = topic.mirror.as_ref().filter(|it| it.watch == SourceWatch::Unchanged)?;
    let index = u32::try_from(place.partition).ok()?;
    let known = topic.partition(index)?.mirror.as_ref()?;
    let mirror_end = match &known.seal {
        Some(seal) => seal.copied_end,
        None if mirrored.state == MirrorState::Promoted => return None,
        None => status.partition(topic.id.partition(index)).filter(|it| !it.stopped)?.end?,
    };
    let offset = u64::try_from(committed.offset).ok()?;
    Some(SourceOffset {
        topic: topic.name.to_string(),
        topic_id: topic.id.bytes(),
        partition: place.partition,
        offset,
        leader_epoch: committed.leader_epoch,
        metadata: committed.metadata,
        // Then it changes only if the copied offset does.
        mirror_end: mirror_end.min(offset),
        shared_end: known.shared_end,
    })
}
