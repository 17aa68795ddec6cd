//! Offsets that a mirror copies from its source. They never overwrite the group's local commits.

use synod_cluster::metadata::MetadataImage;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};
use synod_wire::{Str, Uuid};

use super::classic::group::Phase;
use super::coordinator::Coordinator;
use super::deleted_topics::move_aside;
use super::error::GroupError;
use super::modern::GroupType;
use super::record::{CommittedOffset, GroupRecord, TopicPartition};
use super::request::{CopyOffsets, CopyOutcome, GroupRequest, Reply, SourceOffset};
use super::state::GroupFacts;

impl Call for CopyOffsets {
    const KIND: i16 = -16;
    type Response = CopyOutcome;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<CopyOutcome>) {
        let reply = reply.map(|outcome: Result<CopyOutcome, GroupError>| {
            outcome.unwrap_or_else(|error| CopyOutcome::Failed(error.to_string()))
        });
        calls.serve(key, GroupRequest::CopyOffsets(self, reply));
    }
}

impl Coordinator {
    pub(super) fn copy_offsets(
        &mut self,
        copy: CopyOffsets,
        reply: Reply<Result<CopyOutcome, GroupError>>,
    ) {
        let group = Str::from(copy.group.as_str());
        let live = self.groups.get(&group);
        let (is_live, is_joining) =
            (live.is_some(), live.is_some_and(|it| it.phase != Phase::Empty));
        let (memory, commit_ms) = (self.context.memory.clone(), self.context.stamp_ms);
        let image = self.modern.image.clone();
        self.context.submit(reply, move |state| {
            let facts = state.group(&group).cloned().unwrap_or_default();
            let is_in_use = is_joining || is_in_use(&facts, &image, &copy.offsets);
            if is_in_use && !is_planted(PlantedBug::CopiedOverLiveGroup) {
                return (Vec::new(), CopyOutcome::InUse);
            }
            let records = copy.offsets.iter().filter_map(|source| {
                let partition = source.partition();
                let offset = CommittedOffset { commit_ms, ..source.copy(copy.number) };
                let is_newer = |known: &CommittedOffset| match known.copy_number {
                    0 => known.offset < offset.offset,
                    number => number < copy.number,
                };
                let known = facts.visible_offset(&image, &partition).map(|(_, it)| it);
                let (group, is_newer) = (group.clone(), known.is_none_or(is_newer));
                is_newer.then(|| GroupRecord::Committed { group, partition, offset })
            });
            let mut records: Vec<_> = records.collect();
            move_aside(&facts, &image, &mut records);
            match memory.admit_records(state, (&group, is_live), &records) {
                Ok(()) => (records, CopyOutcome::Copied),
                Err(error) => (Vec::new(), CopyOutcome::Failed(error.to_string())),
            }
        });
    }
}

fn is_in_use(facts: &GroupFacts, image: &MetadataImage, offsets: &[SourceOffset]) -> bool {
    let has_own_commit = |source: &SourceOffset| {
        let own = facts.visible_offset(image, &source.partition()).map(|(_, it)| it);
        let own = own.filter(|it| it.copy_number == 0);
        own.is_some_and(|own| source.shared_end.is_none_or(|end| own.offset > end.cast_signed()))
    };
    facts.has_members()
        || !facts.pending.is_empty()
        || facts.group_type() == GroupType::Share
        || offsets.iter().any(has_own_commit)
}

impl SourceOffset {
    fn partition(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.as_str().into(), partition: self.partition }
    }

    /// Consumers would compare the source's leader epoch with this cluster's, so it is dropped.
    fn copy(&self, copy_number: u64) -> CommittedOffset {
        CommittedOffset {
            offset: self.offset.min(self.mirror_end).cast_signed(),
            leader_epoch: self.leader_epoch.filter(|_| is_planted(PlantedBug::SourceEpochInCommit)),
            metadata: self.metadata.as_str().into(),
            topic_id: Uuid(self.topic_id),
            copy_number,
            ..CommittedOffset::default()
        }
    }
}
