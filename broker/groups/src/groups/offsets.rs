//! Committing, fetching and deleting offsets.

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_wire::Str;

use super::classic::group::Phase;
use super::config::RECORDS_SIZE;
use super::coordinator::Coordinator;
use super::deleted_topics::move_aside;
use super::error::GroupError;
use super::modern::GroupType;
use super::offset_map::OffsetMap;
use super::record::{CommittedOffset, GroupRecord, TopicPartition};
use super::request::{Claim, Commit, EndTransaction, Fetch, Fetched, Forget, Reply};
use super::state::GroupFacts;

/// One outcome for each item of a request, in the request's order.
type Outcomes = Vec<Result<(), GroupError>>;

impl Coordinator {
    pub(super) fn commit(&mut self, commit: Commit, reply: Reply<Result<Outcomes, GroupError>>) {
        let group = commit.claim.group.clone();
        let is_modern = self.is_modern(&group);
        if !is_modern
            && let Err(error) = self.check_commit(&commit.claim, commit.producer_id.is_some())
        {
            reply.send(Err(error));
            return;
        }
        let now_ms = self.context.stamp_ms;
        let expire_ms = commit.retention_ms.map(|retention| now_ms.saturating_add(retention));
        let longest = self.context.config.offset_metadata_size;
        let mut outcomes = Vec::with_capacity(commit.offsets.len());
        let mut size = 0;
        for (partition, offset) in &commit.offsets {
            // Kafka counts characters as Java does.
            if offset.metadata.encode_utf16().count() > longest {
                outcomes.push(Err(GroupError::RemarkTooLarge));
                continue;
            }
            size += record_size(&group, partition, offset);
            outcomes.push(Ok(()));
        }
        if size > RECORDS_SIZE {
            reply.send(Err(GroupError::CommitTooLarge));
            return;
        }
        let (memory, is_live) = (self.context.memory.clone(), self.groups.contains_key(&group));
        let image = self.modern.image.clone();
        self.context.submit(reply, move |state| {
            let facts = state.group(&group).cloned().unwrap_or_default();
            let mut records = Vec::with_capacity(outcomes.len());
            let valid = commit.offsets.iter().zip(&outcomes).filter(|(_, it)| it.is_ok());
            for ((partition, offset), _) in valid {
                let group = group.clone();
                let partition = partition.clone();
                let offset = CommittedOffset { commit_ms: now_ms, expire_ms, ..offset.clone() };
                if let Some(producer_id) = commit.producer_id {
                    let offset = Some(offset);
                    records.push(GroupRecord::Pending { group, partition, producer_id, offset });
                    continue;
                }
                // What comes later wins, whenever the transactions of the earlier ones end.
                records.extend(facts.pending_of(&partition).map(|producer_id| {
                    let group = group.clone();
                    let partition = partition.clone();
                    GroupRecord::Pending { group, partition, producer_id, offset: None }
                }));
                records.push(GroupRecord::Committed { group, partition, offset });
            }
            move_aside(&facts, &image, &mut records);
            // Membership in a consumer group is checked in the order of the log.
            let checked = match &facts.modern {
                _ if !is_modern => Ok(()),
                _ if facts.group_type() == GroupType::Share => Err(GroupError::GroupNotFound),
                Some(modern) => modern.check_commit(&commit),
                None => Err(GroupError::Busy),
            };
            match checked.and_then(|()| memory.admit_records(state, (&group, is_live), &records)) {
                Ok(()) => (records, outcomes),
                Err(error) => (Vec::new(), outcomes.iter().map(|it| it.and(Err(error))).collect()),
            }
        });
    }

    /// The offsets that a producer's transaction brought are committed, or dropped.
    pub(super) fn end_transaction(
        &mut self,
        end: EndTransaction,
        reply: Reply<Result<(), GroupError>>,
    ) {
        let image = self.modern.image.clone();
        self.context.submit(reply, move |state| {
            let mut records = Vec::new();
            for group in state.waiting_for(end.producer_id) {
                let Some(facts) = state.group(group) else { continue };
                let mut of_group = end_pending(group, facts, &end);
                move_aside(facts, &image, &mut of_group);
                records.append(&mut of_group);
            }
            (records, ())
        });
    }

    /// Whether somebody may commit for a group. A member's commit is a sign of life. Who commits
    /// in a transaction need not be a member.
    fn check_commit(&mut self, claim: &Claim, is_transaction: bool) -> Result<(), GroupError> {
        let Claim { group: id, member, instance, generation } = claim;
        let outsider = *generation < 0;
        let is_nobody = outsider && member.is_empty() && instance.is_none();
        if is_nobody && is_transaction {
            return Ok(());
        }
        let Some(group) = self.groups.get(id) else {
            let exists = self.state().group(id).is_some();
            return match (outsider, exists) {
                (true, _) => Ok(()),
                (false, true) => Err(GroupError::UnknownMember),
                (false, false) => Err(GroupError::IllegalGeneration),
            };
        };
        if outsider && group.phase == Phase::Empty {
            return Ok(());
        }
        if is_nobody {
            // Its offsets would be lost among the members' own.
            return Err(GroupError::UnknownMember);
        }
        if is_planted(PlantedBug::DeadGenerationCommits) {
            return Ok(());
        }
        group.check_member(member, instance.as_ref())?;
        if *generation != group.generation {
            return Err(GroupError::IllegalGeneration);
        }
        match group.phase {
            Phase::Completing if !is_transaction => Err(GroupError::RebalanceInProgress),
            Phase::Completing | Phase::Stable | Phase::Preparing => {
                group.restart_session(member, &mut self.context);
                Ok(())
            }
            Phase::Empty => Ok(()),
        }
    }

    pub(super) fn fetch(&self, fetch: Fetch) -> Result<Vec<Fetched>, GroupError> {
        if let (Some(group), Some((member, epoch))) =
            (self.modern_group(&fetch.group), &fetch.member)
        {
            group.check_fetch(member, *epoch)?;
        }
        let facts = self.state().group(&fetch.group);
        let image = &self.modern.image;
        let is_unstable = |partition: &TopicPartition| {
            facts.is_some_and(|facts| facts.pending_of(partition).next().is_some())
        };
        Ok(match fetch.partitions {
            Some(partitions) => {
                let fetched = partitions.into_iter().map(|partition| {
                    let offset =
                        facts.and_then(|it| Some(it.visible_offset(image, &partition)?.1.clone()));
                    Fetched { is_unstable: is_unstable(&partition), partition, offset }
                });
                fetched.collect()
            }
            None => {
                let all = facts.into_iter().flat_map(|facts| facts.visible_offsets(image));
                let mut fetched: Vec<Fetched> = all
                    .map(|(partition, offset)| Fetched {
                        offset: Some(offset.clone()),
                        is_unstable: is_unstable(&partition),
                        partition,
                    })
                    .collect();
                fetched.sort_by(|a, b| a.partition.cmp(&b.partition));
                fetched
            }
        })
    }

    pub(super) fn forget(&mut self, forget: Forget, reply: Reply<Result<Outcomes, GroupError>>) {
        let Forget { group: id, partitions } = forget;
        let live = self.groups.get(&id);
        let refusal = match live {
            _ if id.is_empty() => Some(GroupError::InvalidGroup),
            None if self
                .state()
                .group(&id)
                .is_none_or(|it| it.group_type() == GroupType::Share) =>
            {
                Some(GroupError::GroupNotFound)
            }
            Some(group) if group.phase != Phase::Empty && !group.uses_consumer_protocol() => {
                Some(GroupError::NotEmpty)
            }
            _ => None,
        };
        if let Some(error) = refusal {
            reply.send(Err(error));
            return;
        }
        let topics = self.modern_group(&id).map(|it| it.subscribed_topics()).unwrap_or_default();
        let subscribed = |topic: &Str| {
            topics.contains(topic) || live.is_some_and(|group| group.is_subscribed(topic))
        };
        let outcomes: Outcomes = partitions
            .iter()
            .map(|one| if subscribed(&one.topic) { Err(GroupError::Subscribed) } else { Ok(()) })
            .collect();
        let image = self.modern.image.clone();
        self.context.submit(reply, move |state| {
            let facts = state.group(&id);
            let wanted =
                partitions.into_iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
            let mut records: Vec<GroupRecord> = Vec::new();
            let mut seen = std::collections::BTreeSet::new();
            for (partition, _) in wanted {
                if let Some((key, _)) = facts.and_then(|it| it.visible_offset(&image, &partition))
                    && seen.insert(key)
                {
                    let partition = key.clone();
                    records.push(GroupRecord::Forgotten { group: id.clone(), partition });
                }
            }
            (records, outcomes)
        });
    }
}

/// The records that commit or drop the offsets of one group's transaction.
fn end_pending(group: &Str, facts: &GroupFacts, end: &EndTransaction) -> Vec<GroupRecord> {
    let EndTransaction { producer_id, is_commit, marker } = *end;
    let offsets = facts.pending.get(&producer_id).into_iter().flat_map(OffsetMap::iter);
    let mut records = Vec::new();
    for (partition, offset) in offsets.filter(|(_, it)| it.last_marker < marker) {
        if is_commit {
            records.push(GroupRecord::Committed {
                group: group.clone(),
                partition: partition.clone(),
                offset: CommittedOffset { last_marker: 0, ..offset.clone() },
            });
        }
        records.push(GroupRecord::Pending {
            group: group.clone(),
            partition: partition.clone(),
            producer_id,
            offset: None,
        });
    }
    records
}

/// Bytes that an offset's record takes, more or less.
fn record_size(group: &Str, partition: &TopicPartition, offset: &CommittedOffset) -> usize {
    let names = [group, &partition.topic, &offset.metadata];
    64 + names.iter().map(|name| name.as_bytes().len()).sum::<usize>()
}
