//! Which data directories belong to the cluster, and which of them vote on its metadata.

use serde::{Deserialize, Serialize};
use synod_paxos::{NodeId, ReplicaSet};

use super::ids::BrokerId;

/// Up to so many brokers all found the cluster as voters, and all exchange heartbeats.
const SMALL_CLUSTER: usize = 7;

/// Most voters that a cluster chooses.
pub const MOST_VOTERS: usize = 5;

/// The cluster's brokers. Each change is a decided record with the whole of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Membership {
    /// Rises with each change; 0 for the founders.
    pub version: u64,
    /// In the order of their ids.
    pub members: Vec<Member>,
    pub voters: Vec<BrokerId>,
    /// While voters change: those before, of which a majority is needed as well.
    pub old_voters: Vec<BrokerId>,
    /// Directories that are refused for ever.
    pub released: Vec<BrokerId>,
    /// Those of them that an operator gave up together with what no other holds.
    pub written_off: Vec<BrokerId>,
}

/// One broker of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: BrokerId,
    /// The id of its data directory; `None` while an empty one is awaited.
    pub directory: Option<String>,
    /// Where other brokers reach it.
    pub address: String,
    /// Whether an operator wants it to vote, if any has said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub votes: Option<bool>,
}

impl Membership {
    /// The founders: number, directory and address of each, in the order of their numbers.
    pub fn of(founders: impl IntoIterator<Item = (u32, String, String)>) -> Membership {
        let member = |(id, directory, address)| Member {
            id: BrokerId(id),
            directory: Some(directory),
            address,
            votes: None,
        };
        let mut membership = Membership {
            members: founders.into_iter().map(member).collect(),
            ..Membership::default()
        };
        let count = if membership.is_small() { SMALL_CLUSTER } else { MOST_VOTERS };
        membership.voters = membership.ids().take(count).collect();
        membership
    }

    /// One line of JSON.
    pub fn encode(&self) -> String {
        // Serialization of these plain types into memory has no way to fail.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The inverse; `None` for anything but a membership.
    pub fn decode(text: &[u8]) -> Option<Membership> {
        serde_json::from_slice(text).ok().filter(Membership::is_valid)
    }

    pub(super) fn is_valid(&self) -> bool {
        let is_set = |it: &[BrokerId]| it.len() <= SMALL_CLUSTER && it.is_sorted_by(|a, b| a < b);
        !self.voters.is_empty()
            && is_set(&self.voters)
            && is_set(&self.old_voters)
            && self.ids().is_sorted()
    }

    pub fn ids(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.members.iter().map(|member| member.id)
    }

    pub fn member(&self, id: BrokerId) -> Option<&Member> {
        self.members.get(self.members.binary_search_by_key(&id, |it| it.id).ok()?)
    }

    /// The member that operators know by this number.
    pub fn numbered(&self, number: i32) -> Option<&Member> {
        self.members.iter().find(|member| member.id.as_wire() == number)
    }

    pub fn is_voter(&self, id: BrokerId) -> bool {
        self.voters.contains(&id) || self.old_voters.contains(&id)
    }

    pub fn is_small(&self) -> bool {
        self.members.len() <= SMALL_CLUSTER
    }

    /// Whether a broker exchanges heartbeats with all others. Two that are no hubs exchange none.
    pub fn is_hub(&self, id: BrokerId) -> bool {
        self.is_small() || self.is_voter(id)
    }

    /// The replicas of the metadata log: whoever does not vote observes.
    pub fn replica_set(&self) -> ReplicaSet {
        let all: Vec<BrokerId> = self.ids().collect();
        ReplicaSet::joint(&nodes(&self.voters), &nodes(&self.old_voters))
            .with_observers(&nodes(&all))
    }

    /// A copy that is to become the next version.
    #[must_use]
    pub fn next(&self) -> Membership {
        Membership { version: self.version + 1, ..self.clone() }
    }

    /// Adds a member, or changes it.
    pub fn put(&mut self, member: Member) {
        match self.members.binary_search_by_key(&member.id, |it| it.id) {
            Ok(place) => self.members[place] = member,
            Err(place) => self.members.insert(place, member),
        }
    }

    pub fn release(&mut self, id: BrokerId) {
        self.members.retain(|member| member.id != id);
        self.released.push(id);
    }

    /// Replaces a broker's directory, and gives up what only it and those before it hold.
    pub fn write_off(&mut self, number: i32) {
        if let Some(member) = self.numbered(number).filter(|it| it.directory.is_some()).cloned() {
            self.replace(&member);
        }
        self.written_off.retain(|id| id.as_wire() != number);
        self.written_off.extend(self.released.iter().filter(|id| id.as_wire() == number));
    }

    /// Releases a directory and awaits the same broker's next, if that can have an id.
    pub fn replace(&mut self, member: &Member) {
        self.release(member.id);
        if let Some(id) = member.id.successor() {
            self.put(Member { id, directory: None, ..member.clone() });
        }
    }
}

/// Brokers in the core's words.
pub fn nodes(brokers: &[BrokerId]) -> Vec<NodeId> {
    brokers.iter().map(|broker| NodeId(broker.0)).collect()
}
