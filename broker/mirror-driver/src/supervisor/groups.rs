//! Stores the positions of a source's groups and schedules with their coordinators.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, stream};
use synod_client::admin::ListedGroup;
use synod_client::cluster::TopicPartition;
use synod_cluster::metadata::TopicId;
use synod_groups::groups::partition_state::{CopyState, PartitionState, StateKey};
use synod_groups::groups::{CopyOffsets, CopyOutcome, SourceOffset};
use synod_mirror::Status;
use synod_wire::mirror::MirrorState;

use super::positions::{CONCURRENCY, Position, Positions, is_running, subject};
use super::{Notes, Scan};

/// A group that runs at the source is copied this often even if it is idle, which shows whether it
/// also runs here.
const RECHECK_SCANS: u64 = 8;

/// What one call stores: all offsets of a group, or its state of one partition.
#[derive(Clone, PartialEq)]
enum Item {
    Offsets(Vec<SourceOffset>),
    State(StateKey, PartitionState),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    group: String,
    /// `None` for the group's offsets.
    partition: Option<TopicPartition>,
}

/// Which scan copies, and what it has found at the source.
pub(super) struct Pass<'a> {
    pub(super) number: u64,
    /// Whether a promotion follows it.
    pub(super) is_final: bool,
    pub(super) groups: &'a [ListedGroup],
    pub(super) positions: Positions,
}

/// What the mirror has of a partition.
pub(super) struct Copied {
    topic: TopicId,
    pub(super) end: u64,
    shared_end: Option<u64>,
}

impl Scan<'_> {
    /// Also after a promotion, so that a group can finish at the source first.
    pub(super) fn copy_of(&self, status: &Status, at: &TopicPartition) -> Option<Copied> {
        let topic = self.image.topic(&at.topic).filter(|topic| self.source_of(topic).is_some())?;
        let index = u32::try_from(at.partition).ok()?;
        let known = topic.partition(index)?.mirror.as_ref()?;
        let end = match known.common_end() {
            Some(end) => end,
            None if topic.mirror.as_ref()?.state == MirrorState::Promoted => return None,
            None => status.partition(topic.id.partition(index)).filter(|copy| !copy.stopped)?.end?,
        };
        Some(Copied { topic: topic.id, end, shared_end: known.shared_end })
    }
}

/// The last copy of each item, and its outcome.
#[derive(Default)]
pub(super) struct Groups(BTreeMap<Key, (Item, CopyOutcome)>);

impl Groups {
    /// Copies what has changed, or all for the final scan before a promotion.
    pub(super) async fn copy(
        &mut self,
        scan: &Scan<'_>,
        status: &Status,
        pass: Pass<'_>,
        notes: &mut Notes,
    ) {
        let Pass { number, is_final, groups, positions } = pass;
        let running = groups.iter().filter(|group| is_running(group));
        let running = BTreeSet::from_iter(running.map(|group| &group.id));
        let before = std::mem::take(&mut self.0);
        let copies = stream::iter(items(scan, status, positions)).map(async |(key, item)| {
            let is_rechecked = running.contains(&key.group) && number.is_multiple_of(RECHECK_SCANS);
            let is_due = is_final || is_rechecked;
            let outcome = match before.get(&key) {
                Some((known, outcome)) if *known == item && !is_due => outcome.clone(),
                _ => {
                    let stored = store(scan, &key.group, item.clone(), number).await;
                    stored.unwrap_or_else(CopyOutcome::Failed)
                }
            };
            (key, item, outcome)
        });
        let is_mirrored = |partition: &TopicPartition| {
            scan.image.topic(&partition.topic).is_some_and(|topic| topic.mirror_state().is_some())
        };
        for (key, item, outcome) in copies.buffered(CONCURRENCY).collect::<Vec<_>>().await {
            let subject = subject(&key.group);
            match &outcome {
                CopyOutcome::Failed(reason) => {
                    notes.problem(subject, format!("cannot store its offsets: {reason}"));
                    continue;
                }
                CopyOutcome::InUse if running.contains(&key.group) => {
                    let reason = "it runs on both clusters, so records are processed twice";
                    notes.warn(subject, format!("{reason}; stop it on one"));
                }
                CopyOutcome::InUse if key.partition.as_ref().is_some_and(is_mirrored) => {
                    let reason = "it has run here, so its state is no longer copied";
                    notes.warn(subject, format!("{reason}; delete the queue here to copy it"));
                    continue;
                }
                _ => {}
            }
            self.0.insert(key, (item, outcome));
        }
    }
}

fn items(scan: &Scan<'_>, status: &Status, positions: Positions) -> BTreeMap<Key, Item> {
    let mut items = BTreeMap::new();
    let mut offsets = BTreeMap::<_, Vec<_>>::new();
    for ((group, at), position) in positions {
        let Some(Copied { topic, end, shared_end }) = scan.copy_of(status, &at) else { continue };
        match position {
            Position::State(state) => {
                let key = StateKey {
                    group: group.as_str().into(),
                    topic,
                    partition: at.partition.cast_unsigned(),
                };
                items.insert(Key { group, partition: Some(at) }, Item::State(key, state));
            }
            Position::Offset(committed) => {
                let Ok(offset) = u64::try_from(committed.offset) else { continue };
                offsets.entry(group).or_default().push(SourceOffset {
                    topic: at.topic.to_string(),
                    topic_id: topic.bytes(),
                    partition: at.partition,
                    offset,
                    leader_epoch: committed.leader_epoch,
                    metadata: committed.metadata,
                    // Then it changes only if the copied offset does.
                    mirror_end: end.min(offset),
                    shared_end,
                });
            }
        }
    }
    for (group, offsets) in offsets {
        items.insert(Key { group, partition: None }, Item::Offsets(offsets));
    }
    items
}

async fn store(
    scan: &Scan<'_>,
    group: &str,
    item: Item,
    number: u64,
) -> Result<CopyOutcome, String> {
    match item {
        Item::Offsets(offsets) => {
            scan.host
                .call_coordinator(group, CopyOffsets { group: group.into(), number, offsets })
                .await
        }
        Item::State(key, state) => {
            match scan.host.call_coordinator(group, CopyState { key, number, state }).await? {
                Ok(true) => Ok(CopyOutcome::Copied),
                Ok(false) => Ok(CopyOutcome::InUse),
                Err(error) => Err(error.to_string()),
            }
        }
    }
}
