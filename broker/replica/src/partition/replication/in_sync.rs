//! Tracks the in-sync replicas (ISR): the followers that keep up with their leader.
//!
//! Safety does not depend on the ISR. It is used to reject produce requests under
//! `min.insync.replicas`, for metrics, and to decide whether a replica may take leadership back.

use synod_cluster::kafka_config::TopicConfig;
use synod_cluster::limits::{IN_SYNC_LAG_TICKS, LAGGING_TICKS};
use synod_paxos::{FollowerStatus, NodeId};

/// The followers of a leader, as of the last tick.
#[derive(Debug)]
pub(crate) struct InSync {
    /// The topic's `min.insync.replicas`.
    min_count: u32,
    /// The topic lets one of two replicas acknowledge alone.
    allows_lone_replica: bool,
    /// One of two replicas is absent, and the other continues as the only voter.
    pub(crate) has_absent: bool,
    /// The size of the replica set that this replica was last assigned to lead.
    voter_count: u8,
    followers: Vec<Follower>,
}

#[derive(Debug)]
struct Follower {
    node: NodeId,
    in_contact: bool,
    /// The age of the oldest decided batch that it lacks, as far as `target_end` has shown it.
    behind_ticks: u32,
    /// What was decided `target_ticks` ago. A follower that reaches it is behind by at most that
    /// time, and gets a new target. So distance is a small, constant lag under any load.
    target_end: u64,
    target_ticks: u32,
    /// Consecutive ticks for which it has not been lagging.
    caught_up_ticks: u32,
}

impl Follower {
    fn new(node: NodeId, decided_end: u64) -> Follower {
        Follower {
            node,
            in_contact: false,
            behind_ticks: IN_SYNC_LAG_TICKS,
            target_end: decided_end,
            target_ticks: 0,
            caught_up_ticks: 0,
        }
    }

    fn advance(&mut self, match_end: Option<u64>, decided_end: u64, ticks: u32) {
        self.target_ticks = self.target_ticks.saturating_add(ticks);
        match match_end.filter(|_| self.in_contact) {
            Some(end) if end >= self.target_end => {
                self.behind_ticks = if end >= decided_end { 0 } else { self.target_ticks };
                self.target_end = decided_end;
                self.target_ticks = 0;
            }
            _ => self.behind_ticks = self.behind_ticks.max(self.target_ticks),
        }
        self.caught_up_ticks =
            if self.is_lagging() { 0 } else { self.caught_up_ticks.saturating_add(ticks) };
    }

    fn is_lagging(&self) -> bool {
        !self.in_contact || self.behind_ticks >= LAGGING_TICKS
    }
}

impl InSync {
    pub(crate) fn new(config: &TopicConfig) -> InSync {
        InSync {
            min_count: config.min_in_sync_replicas,
            allows_lone_replica: config.allows_lone_replica,
            has_absent: false,
            voter_count: 1,
            followers: Vec::new(),
        }
    }

    pub(crate) fn configure(&mut self, config: &TopicConfig) {
        self.min_count = config.min_in_sync_replicas;
        self.allows_lone_replica = config.allows_lone_replica;
    }

    pub(crate) fn set_voter_count(&mut self, count: usize) {
        self.voter_count = u8::try_from(count).unwrap_or(u8::MAX);
    }

    /// Number of replicas that must hold a batch before it is acknowledged.
    pub(crate) fn needed(&self) -> usize {
        let least = if self.lacks_second_replica() { 2 } else { 1 };
        (self.min_count as usize).min(self.voter_count.into()).max(least)
    }

    /// Whether a decision may rest on one of two disks, although the topic does not accept that.
    pub(crate) fn lacks_second_replica(&self) -> bool {
        self.has_absent && !self.allows_lone_replica
    }

    /// Whether every decided batch is on enough replicas.
    pub(crate) fn is_majority_enough(&self) -> bool {
        self.needed() <= self.majority()
    }

    pub(crate) fn majority(&self) -> usize {
        usize::from(self.voter_count) / 2 + 1
    }

    /// Forgets the followers: this replica does not lead.
    pub(crate) fn clear(&mut self) {
        self.followers.clear();
    }

    /// Updates the followers' progress. `ticks` is the time since the last update, and may be zero.
    /// A follower that has been silent for `silent_ticks` is out of contact.
    pub(crate) fn watch(
        &mut self,
        statuses: &[(NodeId, FollowerStatus)],
        decided_end: u64,
        silent_ticks: u64,
        ticks: u32,
    ) {
        self.followers.retain(|known| statuses.iter().any(|(node, _)| *node == known.node));
        for (node, status) in statuses {
            let place = self.followers.iter().position(|known| known.node == *node);
            let place = place.unwrap_or_else(|| {
                self.followers.push(Follower::new(*node, decided_end));
                self.followers.len() - 1
            });
            let follower = &mut self.followers[place];
            follower.in_contact = status.silent_ticks < silent_ticks;
            follower.advance(status.match_end, decided_end, ticks);
        }
    }

    /// Number of in-sync voters, including the leader.
    pub(crate) fn count(&self, is_voter: impl Fn(NodeId) -> bool) -> usize {
        let keeps_up = |follower: &&Follower| {
            follower.in_contact
                && follower.behind_ticks < IN_SYNC_LAG_TICKS
                && is_voter(follower.node)
        };
        1 + self.followers.iter().filter(keeps_up).count()
    }

    /// The followers that are reported to operators as lagging.
    pub(crate) fn lagging(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.followers.iter().filter(|follower| follower.is_lagging()).map(|follower| follower.node)
    }

    /// Whether a follower has been silent for so long that further ticks cannot change its state.
    pub(crate) fn is_down(&self, node: NodeId) -> bool {
        let is_down = |it: &Follower| !it.in_contact && it.behind_ticks >= IN_SYNC_LAG_TICKS;
        self.followers.iter().any(|follower| follower.node == node && is_down(follower))
    }

    /// Consecutive ticks for which a follower has been caught up.
    pub(crate) fn caught_up_ticks(&self, node: NodeId) -> u32 {
        let known = self.followers.iter().find(|follower| follower.node == node);
        known.map_or(0, |follower| follower.caught_up_ticks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::lone::topic_config;

    const NODE: NodeId = NodeId(2);

    fn with_min_count(min_in_sync_replicas: u32) -> InSync {
        InSync::new(&TopicConfig { min_in_sync_replicas, ..topic_config() })
    }

    fn look(in_sync: &mut InSync, match_end: Option<u64>, silent_ticks: u64, decided_end: u64) {
        let status = FollowerStatus { match_end, silent_ticks, inflight_size: 0 };
        in_sync.watch(&[(NODE, status)], decided_end, 15, 1);
    }

    #[test]
    fn follower_is_in_sync_while_in_contact_and_within_the_lag_limit() {
        let mut in_sync = with_min_count(3);
        let count = |in_sync: &InSync| in_sync.count(|_| true);
        assert_eq!(count(&in_sync), 1, "the leader alone");
        look(&mut in_sync, None, 0, 10);
        assert_eq!(count(&in_sync), 1, "it has adopted nothing");
        look(&mut in_sync, Some(10), 0, 20);
        assert_eq!(count(&in_sync), 2, "it holds what was decided a tick ago");
        assert_eq!(in_sync.count(|node| node != NODE), 1, "an observer");
        look(&mut in_sync, Some(10), 15, 20);
        assert_eq!(count(&in_sync), 1, "out of contact");
        look(&mut in_sync, Some(20), 0, 30);
        assert_eq!((count(&in_sync), in_sync.caught_up_ticks(NODE)), (2, 1));
        assert_eq!(in_sync.lagging().count(), 0);
        for end in 1..IN_SYNC_LAG_TICKS {
            look(&mut in_sync, Some(20), 0, 30 + u64::from(end));
            assert_eq!(count(&in_sync), 2, "a short lag");
        }
        assert_eq!(in_sync.lagging().collect::<Vec<_>>(), [NODE], "reported while still in sync");
        look(&mut in_sync, Some(20), 0, 200);
        assert_eq!((count(&in_sync), in_sync.caught_up_ticks(NODE)), (1, 0));
        in_sync.clear();
        assert_eq!(in_sync.count(|_| true), 1);
    }

    #[test]
    fn follower_under_constant_load_lags_only_if_its_delay_reaches_the_limit() {
        let limit = u64::from(LAGGING_TICKS);
        for (delay_ticks, is_lagging) in [(0, false), (3, false), (limit - 1, false), (limit, true)]
        {
            let mut in_sync = with_min_count(1);
            for tick in 100..200 {
                look(&mut in_sync, Some(tick - delay_ticks), 0, tick);
                if tick >= 100 + 3 * limit {
                    assert_eq!(in_sync.lagging().count(), usize::from(is_lagging), "{delay_ticks}");
                    assert_eq!(in_sync.caught_up_ticks(NODE) == 0, is_lagging, "{delay_ticks}");
                    assert_eq!(in_sync.count(|_| true), 2, "{delay_ticks}");
                }
            }
        }
    }

    #[test]
    fn follower_that_copies_a_backlog_lags_until_it_is_near_the_end() {
        let mut in_sync = with_min_count(1);
        for tick in 0..=100 {
            look(&mut in_sync, Some(2 * tick), 0, 100 + tick);
            let is_near = 100 - tick < u64::from(LAGGING_TICKS);
            assert!(is_near || in_sync.lagging().count() == 1, "{tick}");
        }
        assert_eq!(in_sync.lagging().count(), 0);
    }

    #[test]
    fn min_in_sync_count_is_capped_at_the_voter_count() {
        let needed = |voter_count| InSync { voter_count, ..with_min_count(3) }.needed();
        assert_eq!([1, 2, 3, 5].map(needed), [1, 2, 3, 3]);
    }

    #[test]
    fn survivor_of_two_replicas_is_enough_only_if_the_topic_allows_it() {
        let survivor = || InSync { has_absent: true, ..with_min_count(1) };
        assert_eq!(survivor().needed(), 2);
        assert_eq!(InSync { allows_lone_replica: true, ..survivor() }.needed(), 1);
        assert_eq!(with_min_count(1).needed(), 1, "a partition with one replica");
    }
}
