//! How far the groups of one coordinator have read some topics, for `retention.finished.ms`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};
use synod_wire::Str;

use super::StateRequest;
use crate::groups::error::GroupError;
use crate::groups::request::{GroupRequest, Reply};
use crate::groups::state::{GroupFacts, GroupsState};

/// Asks a coordinator for the [`Readers`] of each of these topics.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadPositions(pub Vec<TopicId>);

/// The groups that read one topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readers {
    /// For each partition, the first offset that any group has not finished. Empty without groups.
    pub floors: Vec<u64>,
    pub share_groups: BTreeSet<String>,
}

impl Readers {
    /// Partitions that only one side knows are not finished.
    pub fn merge(&mut self, other: Readers) {
        self.share_groups.extend(other.share_groups);
        if self.floors.is_empty() {
            self.floors = other.floors;
        } else if !other.floors.is_empty() {
            self.floors =
                self.floors.iter().zip(other.floors).map(|(own, other)| other.min(*own)).collect();
        }
    }
}

/// The groups at one moment. It is cheap to take, and is searched on another thread.
#[derive(Debug)]
pub struct GroupsSnapshot {
    pub(super) state: GroupsState,
    /// The topics of each classic group that has members.
    pub(super) subscriptions: Vec<(Str, BTreeSet<Str>)>,
}

impl Call for ReadPositions {
    const KIND: i16 = -43;
    type Response = Option<Vec<Readers>>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        let own = calls.clone();
        let search = Reply::new(move |snapshot: Result<GroupsSnapshot, GroupError>| {
            let image = own.image();
            own.spawn(move || reply.send(snapshot.ok().and_then(|it| it.readers(&self.0, &image))));
        });
        calls.serve(key, GroupRequest::State(StateRequest::Snapshot(search)));
    }
}

impl GroupsSnapshot {
    /// `None` if the image lacks one of the topics.
    fn readers(&self, topics: &[TopicId], image: &MetadataImage) -> Option<Vec<Readers>> {
        let mut all = BTreeMap::new();
        for id in topics {
            all.insert(*id, (image.topic_by_id(*id)?.partitions.len(), Readers::default()));
        }
        let no_facts = GroupFacts::default();
        let no_topics = BTreeSet::new();
        let mut classic =
            BTreeMap::from_iter(self.subscriptions.iter().map(|(group, topics)| (group, topics)));
        let mut add = |group: &Str, facts: &GroupFacts, subscribed: &BTreeSet<Str>| {
            for (topic, offsets) in positions(facts, subscribed, image) {
                let Some((count, readers)) = all.get_mut(&topic) else { continue };
                let floors =
                    (0..*count as u32).map(|index| offsets.get(&index).copied().unwrap_or(0));
                let is_share = !facts.partitions.is_empty() && !super::is_reserved(group);
                let share_groups = is_share.then(|| group.to_string()).into_iter().collect();
                readers.merge(Readers { floors: floors.collect(), share_groups });
            }
        };
        for (group, facts) in self.state.groups() {
            add(group, facts, classic.remove(group).unwrap_or(&no_topics));
        }
        classic.into_iter().for_each(|(group, topics)| add(group, &no_facts, topics));
        topics.iter().map(|id| Some(all.get(id)?.1.clone())).collect()
    }
}

/// The topics that a group reads or is about to read, each with the positions that it has stored.
fn positions(
    facts: &GroupFacts,
    subscribed: &BTreeSet<Str>,
    image: &MetadataImage,
) -> BTreeMap<TopicId, BTreeMap<u32, u64>> {
    let mut all: BTreeMap<TopicId, BTreeMap<u32, u64>> = BTreeMap::new();
    let of_members = facts.modern.iter().flat_map(|it| it.subscribed_topics());
    for topic in
        of_members.chain(subscribed.iter().cloned()).filter_map(|name| image.topic_id(&name))
    {
        all.entry(topic).or_default();
    }
    for (key, stored) in &facts.partitions {
        let start = stored.state.as_ref().map_or(0, |it| it.start_offset);
        all.entry(TopicId::of(*key)).or_default().insert(key.partition, start);
    }
    for (at, committed) in facts.visible_offsets(image) {
        if let Some(topic) = image.topic_id(&at.topic) {
            let offset = committed.offset.try_into().unwrap_or(0);
            all.entry(topic).or_default().insert(at.partition.cast_unsigned(), offset);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_floors_are_the_lowest_and_cover_only_partitions_that_all_know() {
        let mut all = Readers::default();
        for floors in [vec![], vec![5, 2, 9], vec![], vec![3, 4]] {
            all.merge(Readers { floors, share_groups: BTreeSet::new() });
        }
        assert_eq!(all.floors, [3, 2]);
    }
}
