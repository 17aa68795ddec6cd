//! Leader assignments: taking over as leader, and resigning when that is not possible.

use synod_cluster::controller::FIRST_ROUND;
use synod_cluster::controller::request::ResignReason;
use synod_cluster::limits::{CHECK_QUORUM_TICKS, OUTCOME_TICKS, TAKE_OVER_TICKS};
use synod_cluster::metadata::named;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_paxos::{Ballot, LeaderAssignmentError, NodeId, ReplicaSet, Role};

use crate::partition::{Effects, Partition, PartitionError, Resignation};

/// The latest leader assignment from the metadata.
#[derive(Debug)]
pub(crate) struct LeaderAssignment {
    pub(crate) ballot: Ballot,
    /// The other replicas of its set.
    pub(crate) peers: Vec<NodeId>,
    /// The assigned round was already used.
    stale: bool,
    /// Age of the assignment in ticks.
    ticks: u32,
    /// Ticks for which this replica has been a candidate without a quorum of promises.
    waiting_ticks: u32,
}

impl Partition {
    /// Handles a leader assignment, and ignores a repeated one. Reports a [`Resignation`] if the
    /// round was already used.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn assign_leader(
        &mut self,
        ballot: Ballot,
        replicas: ReplicaSet,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        if self.leader_assignment.as_ref().is_some_and(|known| known.ballot == ballot) {
            return Ok(());
        }
        let peers = replicas.members().filter(|node| *node != self.replica.node()).collect();
        let mut assignment =
            LeaderAssignment { ballot, peers, stale: false, ticks: 0, waiting_ticks: 0 };
        if self.ended.is_none() {
            let voter_count = replicas.voters().len();
            match self.replica.handle_leader_assigned(ballot, replicas) {
                Ok(()) => self.in_sync.set_voter_count(voter_count),
                Err(LeaderAssignmentError::Stale { .. }) => assignment.stale = true,
                Err(error @ LeaderAssignmentError::NotMine) => {
                    tracing::error!(
                        partition = %named(self.key), ballot = %ballot.round, %error,
                        "ignored an invalid leader assignment"
                    );
                    return Ok(());
                }
            }
        }
        self.view.set_followers(&assignment.peers);
        self.leader_assignment = Some(assignment);
        if let Some(resignation) = self.resignation() {
            effects.resignations.push(resignation);
        }
        self.step(effects)
    }

    /// Another broker was assigned to lead: an earlier assignment no longer applies. This replica
    /// goes on leading until it hears of the new ballot from a candidate.
    pub fn handle_other_leader_assigned(&mut self) {
        self.leader_assignment = None;
    }

    /// Sets the preferred leader. There is none while the replicas are being changed.
    pub fn set_preferred_leader(&mut self, node: Option<NodeId>) {
        self.preferred_leader = node;
    }

    /// The other replicas, if this one is assigned to lead.
    pub fn followers(&self) -> &[NodeId] {
        self.leader_assignment.as_ref().map_or(&[], |it| &it.peers)
    }

    /// Whether this leader treats a follower as down until its broker is in contact again.
    pub fn is_follower_down(&self, follower: NodeId) -> bool {
        self.in_sync.is_down(follower)
    }

    /// Whether the replica has its assigned role, and has nothing to request from the controller.
    pub(crate) fn is_role_settled(&self) -> bool {
        let Some(assignment) = &self.leader_assignment else {
            return self.replica.role() == Role::Follower;
        };
        let is_down = |node| self.in_sync.is_down(node);
        let stays_leader =
            self.preferred_leader.is_some_and(|it| it == self.replica.node() || is_down(it));
        let are_settled = stays_leader && self.in_sync.lagging().all(is_down);
        self.is_ready() && !assignment.stale && (assignment.peers.is_empty() || are_settled)
    }

    pub(crate) fn age_leader_assignment(&mut self, ticks: u32) {
        if let Some(assignment) = &mut self.leader_assignment {
            assignment.ticks = assignment.ticks.saturating_add(ticks);
        }
    }

    /// Ages the leader assignment by one tick, and resigns if it cannot be fulfilled.
    pub(crate) fn check_leader_assignment(&mut self, effects: &mut Effects) {
        self.age_leader_assignment(1);
        let Some(assignment) = &mut self.leader_assignment else { return };
        let promisers = self.replica.promisers();
        let has_quorum = |set: &ReplicaSet| set.is_quorum(|node| promisers.contains(&node));
        let waits = self.replica.role() == Role::Candidate
            && !self.replica.replica_set().is_some_and(has_quorum);
        assignment.waiting_ticks =
            if waits { assignment.waiting_ticks.saturating_add(1) } else { 0 };
        effects.resignations.extend(self.resignation());
    }

    /// The resignation to send if the current leader assignment cannot be fulfilled.
    fn resignation(&self) -> Option<Resignation> {
        let assignment = self.leader_assignment.as_ref()?;
        let promised = self.replica.promised();
        let reason = if assignment.stale {
            ResignReason::Stale { promised_round: promised.round }
        } else if assignment.peers.is_empty() {
            // There is no other replica that could lead.
            return None;
        } else if self.ended.is_some() {
            ResignReason::Faulty
        } else {
            match self.replica.role() {
                Role::Leader { quorum: false, .. } => ResignReason::QuorumLost,
                // Even if it is not ready yet: replicating its log to the followers takes time.
                Role::Leader { quorum: true, .. } => return None,
                Role::Candidate if assignment.waiting_ticks < CHECK_QUORUM_TICKS => return None,
                // The controller assigned a newer ballot, so it needs no resignation.
                Role::Follower if promised != assignment.ballot => return None,
                Role::Candidate | Role::Follower => ResignReason::PromisesMissing,
            }
        };
        Some(Resignation { key: self.key, round: assignment.ballot.round, reason })
    }

    /// Publishes in the view whether this replica may serve as leader: its adopted batches are
    /// decided, it can append immediately, and deleted records are trimmed. A later deletion does
    /// not interrupt serving; the deletion's response waits for the trim instead.
    pub(crate) fn publish_role(&mut self) {
        let serves = match self.replica.role() {
            // It has been replaced, and the new leader cannot reach it to say so.
            Role::Leader { quorum: false, .. } if self.leader_assignment.is_none() => false,
            Role::Leader { ready: true, .. } => {
                self.durability.writes.takes_appends() && (self.is_ready() || self.is_trimmed())
            }
            Role::Leader { .. } => is_planted(PlantedBug::WatermarkLowered),
            _ => false,
        };
        self.view.set_intact(self.ended.is_none() && self.replica.faulty_end().is_none());
        let round = (serves && self.ended.is_none()).then(|| self.replica.ballot().round);
        if round == self.view.leading_round() {
            return;
        }
        tracing::debug!(partition = %named(self.key), ?round, "partition leadership changed");
        if round > Some(FIRST_ROUND) {
            self.view.note_missed_rejections();
        }
        self.view.set_leading_round(round);
        self.in_sync.clear();
        if round.is_some() {
            self.forget_mirrored_producers();
            self.look_at_followers(0);
        }
    }

    /// Treats the followers selected by `is_there` as in contact while they have acknowledged the
    /// whole log. They send no heartbeats to this broker.
    pub fn presume_contact(&mut self, is_there: impl Fn(NodeId) -> bool) {
        for (node, status) in self.replica.followers() {
            if status.match_end == Some(self.replica.log_end()) && is_there(node) {
                self.replica.handle_contact(node);
            }
        }
    }

    /// Sets whether an absent replica, which currently has no vote, counts for
    /// `min.insync.replicas`.
    pub fn set_has_absent(&mut self, has_absent: bool) {
        self.in_sync.has_absent = has_absent;
    }

    /// Updates the ISR on a tick, and fails pending requests that cannot complete.
    pub(crate) fn watch_followers(&mut self) {
        if self.is_ready() {
            self.look_at_followers(1);
            self.refuse_missing_replicas();
            if matches!(self.replica.role(), Role::Leader { quorum: false, .. }) {
                self.answers.release_shares();
                // The next leader may not reach this one either, so do not wait long for it.
                self.answers.leaderless_ticks = OUTCOME_TICKS - CHECK_QUORUM_TICKS;
            }
        } else if !self.answers.is_empty() {
            self.answers.release_shares();
            self.answers.leaderless_ticks += 1;
            if self.answers.leaderless_ticks >= OUTCOME_TICKS {
                // The requests were kept for the next round, which has not decided them in time.
                self.give_up_waiting();
            }
        }
    }

    pub(crate) fn look_at_followers(&mut self, ticks: u32) {
        let statuses = self.replica.followers();
        let decided_end = self.replica.decided_end();
        self.in_sync.watch(&statuses, decided_end, u64::from(CHECK_QUORUM_TICKS), ticks);
        self.view.set_in_sync_count(self.in_sync_count());
        self.view.set_lagging(self.in_sync.lagging().collect());
    }

    /// Number of in-sync voters, including this leader.
    pub(crate) fn in_sync_count(&self) -> usize {
        let set = self.replica.replica_set();
        self.in_sync.count(|node| set.is_some_and(|set| set.is_voter(node)))
    }

    /// Consecutive ticks for which a follower has been caught up with this leader.
    pub fn caught_up_ticks(&self, follower: NodeId) -> u32 {
        self.in_sync.caught_up_ticks(follower)
    }

    /// Whether this replica is assigned to lead and can be expected to become ready soon.
    pub fn can_become_ready(&self) -> bool {
        let Some(assignment) = self.leader_assignment.as_ref() else { return false };
        if assignment.peers.is_empty() {
            return self.log.faulty().is_none();
        }
        self.role() != Role::Follower && self.is_assignment_recent()
    }

    /// Whether producers' batches should wait because this replica is about to lead. If one were
    /// rejected and the next one appended, a retry without idempotence would reorder them.
    pub fn is_taking_over(&self) -> bool {
        !self.is_ready() && self.role() != Role::Follower && self.is_assignment_recent()
    }

    fn is_assignment_recent(&self) -> bool {
        self.leader_assignment.as_ref().is_some_and(|it| it.ticks < TAKE_OVER_TICKS)
    }

    /// Whether this new leader should still wait for a follower to accept its log. The follower may
    /// be the previous leader, whose producers wait for that.
    pub fn awaits_adoption(&self, follower: NodeId) -> bool {
        let followers = self.replica.followers();
        self.is_assignment_recent()
            && followers.iter().any(|(node, it)| *node == follower && it.match_end.is_none())
    }

    /// Whether this replica knows of other brokers that have a copy of its log.
    pub fn has_peers(&self) -> bool {
        let others_led = self.replica.promised().node != self.replica.node();
        // An adding replica has only what it could copy from this one.
        let has_copy = |set: &ReplicaSet, node| set.is_voter(node) || self.in_sync.has_absent;
        let shares = self.replica.replica_set().is_some_and(|set| {
            set.members().any(|node| node != self.replica.node() && has_copy(set, node))
        });
        shares || (others_led && self.replica.promised() != Ballot::ZERO)
    }
}
