//! Cluster metadata of mirrors, their topics and their partitions.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_wire::mirror::{MirrorSettings, MirrorState};
use synod_wire::protection::{DELETION_PROTECTION, RECORD_PROTECTION};

use super::TopicId;

/// Producer ids are handed out from one of the ranges of this size. The first is Kafka's, and that
/// of a cluster which never had a mirror.
pub const PRODUCER_ID_RANGE: u64 = 1 << 40;

/// A link to another cluster, whose topics are copied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// The end of the metadata log when it was created.
    pub id: u64,
    pub name: String,
    pub settings: MirrorSettings,
    pub source_cluster_id: String,
    /// The state that new topics get.
    pub state: MirrorState,
    pub is_paused: bool,
    /// Promoted topics that have been deleted here. They are not copied again.
    pub excluded: BTreeSet<String>,
    /// Fingerprints of the ACLs and quotas that it has set, and so may remove.
    pub copied: BTreeSet<u64>,
}

/// A topic that is or was copied. It keeps this after its mirror is deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredTopic {
    pub mirror: u64,
    /// All zeros if the source has no topic ids.
    pub source_id: TopicId,
    pub state: MirrorState,
    pub watch: SourceWatch,
    #[serde(default, skip_serializing_if = "Protections::is_empty")]
    pub protections: Protections,
}

/// The protections of a source topic. The copy gets them when it is promoted, because until then it
/// must follow its source, and is repaired by deleting or rewinding it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protections {
    pub deletion: bool,
    pub record: bool,
}

impl Protections {
    fn is_empty(&self) -> bool {
        *self == Protections::default()
    }

    /// The names of the settings that are `true`.
    pub fn settings(self) -> impl Iterator<Item = &'static str> {
        let deletion = self.deletion.then_some(DELETION_PROTECTION);
        deletion.into_iter().chain(self.record.then_some(RECORD_PROTECTION))
    }
}

/// What is known of a source topic since the promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceWatch {
    Unchanged,
    Written,
    /// It has become a mirror of this topic.
    Reversed,
}

/// A partition that is or was copied. Its leader replaces this value, one version at a time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirroredPartition {
    pub version: u64,
    /// The source's log start when copying began. Nothing before it is missed.
    pub start: Option<u64>,
    /// For a reversed mirror: the end of what the source has copied from this partition.
    pub shared_end: Option<u64>,
    /// The latest round of this partition from which the source has copied. Records of later rounds
    /// differ from the source's, even before `shared_end`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_epoch: Option<i32>,
    /// For a reversed mirror: the end of the local log that the source lacks. It may be empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub divergent: Option<Range<u64>>,
    /// After a rewind: the deleted topic that has the source's records before an offset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub predecessor: Option<(TopicId, u64)>,
    /// The offsets from which on batches have another leader epoch at the source, ascending; -1
    /// stands for none. An entry is decided before its first batch is appended.
    pub epochs: Vec<(u64, i32)>,
    /// A time at which the source had no more than is copied, or else when copying began.
    pub synced_ms: i64,
    pub seal: Option<Seal>,
}

/// A partition's promise to copy nothing more.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seal {
    /// The end of the log before the abort markers. See also [`MirroredPartition::common_end`].
    pub copied_end: u64,
    /// The end of the abort markers that follow them; `None` until those are decided.
    pub end: Option<u64>,
    /// Producer id and first offset of the first of the transactions that are aborted.
    pub aborted: Vec<(i64, u64)>,
    /// The source's leader epoch and high watermark when they were last seen.
    pub source: Option<(i32, u64)>,
}

/// One decided fact about mirrors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorChange {
    MirrorSet(Arc<Mirror>),
    MirrorDeleted(u64),
    TopicSet(TopicId, MirroredTopic),
    /// Unless the state is `Promoted`, all partitions lose their seals and get a new version.
    StateSet(Vec<TopicId>, MirrorState),
    PartitionSet(TopicId, u32, Arc<MirroredPartition>),
    /// No producer id below this one is handed out any more.
    ProducerIdsSkipped(u64),
}

impl MirroredPartition {
    /// The source's leader epoch of the last batch of a log with this end.
    #[must_use]
    pub fn epoch_before(&self, end: u64) -> Option<i32> {
        self.epochs.iter().rfind(|(offset, _)| *offset < end).map(|(_, epoch)| *epoch)
    }

    /// For a sealed partition: the source's leader epoch of the last copied batch, or else the one
    /// in which the source was last seen to have all that is here.
    #[must_use]
    pub fn last_copied_epoch(&self) -> Option<i32> {
        let seal = self.seal.as_ref()?;
        let epochs = [self.epoch_before(seal.copied_end), seal.source.map(|(epoch, _)| epoch)];
        epochs.into_iter().flatten().find(|epoch| *epoch >= 0)
    }

    /// For a sealed partition: the end of the records that it has in common with the source. A
    /// reversed mirror that has copied nothing may have records of its own after them.
    #[must_use]
    pub fn common_end(&self) -> Option<u64> {
        let sealed_end = self.seal.as_ref()?.copied_end;
        if self.epoch_before(sealed_end).is_some() {
            return Some(sealed_end);
        }
        let divergent_start = self.divergent.as_ref().map(|it| it.start);
        [Some(sealed_end), self.shared_end, divergent_start].into_iter().flatten().min()
    }

    /// The offset from which on producer ids are this cluster's own.
    #[must_use]
    pub fn own_start(&self) -> Option<u64> {
        self.seal.as_ref()?.end
    }
}

#[test]
fn common_end_excludes_the_records_that_a_reversed_mirror_had_of_its_own() {
    for (shared_end, divergent, epochs, expected) in [
        (None, None, vec![(0, 1)], 20),
        (Some(10), Some(10..10), vec![(10, 1)], 20),
        (Some(10), Some(10..20), vec![], 10),
        (Some(10), None, vec![], 10),
        (Some(30), Some(5..20), vec![], 5),
        (Some(30), Some(20..20), vec![(20, 1)], 20),
    ] {
        let seal = Some(Seal { copied_end: 20, ..Seal::default() });
        let known = MirroredPartition { shared_end, divergent, epochs, seal, ..Default::default() };
        assert_eq!(known.common_end(), Some(expected), "{known:?}");
    }
}
