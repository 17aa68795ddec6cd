//! Ballot leader election by quorum connectivity, for the metadata group.
//!
//! The metadata group assigns the leaders of all other partitions, and has to elect its own. Each
//! member's heartbeat reports whether it hears from a majority, the ballot that it leads or
//! follows, and its highest round. A member campaigns only if it hears from a majority and knows of
//! no leader that does, either directly or through another member. So a member that is only
//! disconnected from a working leader (in a chain or star topology) does not disrupt it, and a
//! leader that lost its majority is replaced even if some members still hear from it.
//!
//! Nothing here is needed for safety: a campaign is a leader assignment like any other. Time is
//! measured in ticks, and randomness comes from a seed.

use std::collections::{BTreeMap, VecDeque};

use crate::{Ballot, NodeId, ReplicaSet, Role};

/// Delay between the campaigns of successive voters when the leader is known to have exited.
const TURN_TICKS: u64 = 4;

/// Settings of a member. Times are in ticks.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ElectionConfig {
    /// This member.
    pub node: NodeId,
    /// The group's voters.
    pub set: ReplicaSet,
    /// How often a heartbeat is sent; ≥ 1.
    pub heartbeat_ticks: u32,
    /// After this long without a heartbeat a member counts as down; > `heartbeat_ticks`.
    pub timeout_ticks: u32,
    /// Maximum random delay before a campaign, so that campaigns rarely collide; ≥ 1.
    pub jitter_ticks: u32,
    /// Source of the randomness.
    pub seed: u64,
    /// Rounds that the first campaign leaves out. If this is random, a member whose disk was rolled
    /// back is unlikely to lead a round a second time.
    pub skipped_rounds: u32,
}

impl ElectionConfig {
    /// Default settings: a heartbeat every 2 ticks, a timeout of 10 and jitter of up to 12.
    pub fn new(node: NodeId, set: ReplicaSet, seed: u64) -> ElectionConfig {
        ElectionConfig {
            node,
            set,
            heartbeat_ticks: 2,
            timeout_ticks: 10,
            jitter_ticks: 12,
            seed,
            skipped_rounds: 0,
        }
    }
}

/// The status that each member periodically sends to all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Heartbeat {
    /// The highest round the sender knows of.
    pub round: u32,
    /// The sender hears a majority.
    pub quorum: bool,
    /// The ballot the sender leads, if it does.
    pub leads: Option<Ballot>,
    /// The leader that the sender hears from directly, if that leader is connected to a majority.
    pub follows: Option<Ballot>,
}

/// An action for the runtime to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ElectionOutput {
    /// Send a heartbeat.
    Heartbeat {
        /// The receiver.
        to: NodeId,
        /// The heartbeat to send.
        heartbeat: Heartbeat,
    },
    /// Start a campaign: pass the ballot to [`Replica::handle_leader_assigned`] with the group's
    /// set.
    ///
    /// [`Replica::handle_leader_assigned`]: crate::Replica::handle_leader_assigned
    Campaign {
        /// The ballot to run.
        ballot: Ballot,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Heard {
    tick: u64,
    heartbeat: Heartbeat,
}

/// One member's election state. Its inputs are ticks, heartbeats and the replica's role changes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Election {
    config: ElectionConfig,
    tick: u64,
    heard: BTreeMap<NodeId, Heard>,
    /// The member whose process exited most recently. Cleared by its next heartbeat.
    departed: Option<NodeId>,
    role: Role,
    /// The replica's current ballot: its own, or the one that it promised to another node.
    ballot: Ballot,
    /// The highest round heard of.
    round: u32,
    /// Tick at which to campaign if nothing changes; `None` while there is no reason to.
    campaign_tick: Option<u64>,
    random: u64,
    outputs: VecDeque<ElectionOutput>,
}

impl Election {
    /// Creates an election from the replica's promised ballot. A sole voter campaigns at once.
    pub fn new(config: ElectionConfig, promised: Ballot) -> Election {
        let random = config.seed ^ (u64::from(config.node.0) << 32);
        let mut election = Election {
            config,
            tick: 0,
            heard: BTreeMap::new(),
            departed: None,
            role: Role::Follower,
            ballot: promised,
            round: promised.round,
            campaign_tick: None,
            random,
            outputs: VecDeque::new(),
        };
        if election.hears_majority() {
            election.campaign();
        }
        election
    }

    /// Changes [`ElectionConfig::timeout_ticks`].
    pub fn set_timeout(&mut self, ticks: u32) {
        self.config.timeout_ticks = ticks;
    }

    /// Changes the membership. A leader that is still a voter campaigns at once with the new set.
    pub fn handle_set(&mut self, set: ReplicaSet) {
        self.heard.retain(|node, _| set.is_voter(*node));
        self.config.set = set;
        if matches!(self.role, Role::Leader { .. }) {
            self.campaign();
        }
    }

    /// Handles a heartbeat. An observer's only updates the round: it may be a former voter.
    pub fn handle_heartbeat(&mut self, from: NodeId, heartbeat: Heartbeat) {
        if from != self.config.node && self.config.set.is_voter(from) {
            self.round = self.round.max(heartbeat.round);
            self.heard.insert(from, Heard { tick: self.tick, heartbeat });
            self.departed = self.departed.filter(|node| *node != from);
        } else if self.config.set.observers().contains(&from) {
            self.round = self.round.max(heartbeat.round);
        }
        self.check();
    }

    /// Handles the apparent exit of a member's process. Marks the member as down without waiting
    /// for the timeout, and sends a heartbeat to the others at once.
    pub fn handle_departed(&mut self, node: NodeId) {
        if self.heard.remove(&node).is_some() {
            self.departed = Some(node);
            self.beat();
        }
        self.check();
    }

    /// Takes the replica's [`Output::RoleChanged`](crate::Output::RoleChanged).
    ///
    /// # Panics
    /// If `role` is leader and `ballot` belongs to another node.
    pub fn handle_role(&mut self, role: Role, ballot: Ballot) {
        let leads = matches!(role, Role::Leader { .. });
        assert!(!leads || ballot.node == self.config.node, "leader of another node's ballot");
        if ballot != self.ballot {
            // A campaign has just started; give it time to finish.
            self.campaign_tick = None;
        }
        self.role = role;
        self.ballot = ballot;
        self.round = self.round.max(ballot.round);
        self.check();
    }

    /// Handles a rejection of this member's ballot by a member that has promised `promised`.
    ///
    /// Candidates with different voter sets may pick the same round. A member that promised it to
    /// the loser cannot follow the winner, and a `Nack` for the same round does not make a leader
    /// step down. The leader therefore campaigns again in a higher round.
    pub fn handle_refused(&mut self, promised: Ballot) {
        let is_shared = promised.round == self.ballot.round && promised != self.ballot;
        if is_shared && matches!(self.role, Role::Leader { .. }) && self.round == promised.round {
            self.campaign();
        }
    }

    /// Advances time by one tick, sending heartbeats and starting a campaign when they are due.
    pub fn handle_tick(&mut self) {
        self.tick += 1;
        if self.tick.is_multiple_of(u64::from(self.config.heartbeat_ticks.max(1))) {
            self.beat();
        }
        if !self.hears_majority() || self.leader().is_some() {
            self.campaign_tick = None;
            return;
        }
        let due = match self.campaign_tick {
            Some(due) => due,
            None => {
                let due = self.tick + self.election_timeout();
                self.campaign_tick = Some(due);
                due
            }
        };
        if self.tick >= due {
            self.campaign();
        }
    }

    /// Returns the next action to perform.
    pub fn poll_output(&mut self) -> Option<ElectionOutput> {
        self.outputs.pop_front()
    }

    /// Whether this member hears a majority of the group, itself included.
    pub fn hears_majority(&self) -> bool {
        self.config.set.is_quorum(|node| node == self.config.node || self.hears(node).is_some())
    }

    /// The ballot of a leader connected to a majority, known directly or through another member.
    pub fn leader(&self) -> Option<Ballot> {
        let second_hand = self.heard.keys().filter_map(|node| self.hears(*node)?.follows);
        self.direct_leader().into_iter().chain(second_hand.filter(|b| self.is_current(*b))).max()
    }

    /// The ballot of a leader connected to a majority: this member, or one that it hears from.
    fn direct_leader(&self) -> Option<Ballot> {
        if matches!(self.role, Role::Leader { .. }) && self.hears_majority() {
            return Some(self.ballot);
        }
        let beats = self.heard.keys().filter_map(|node| self.hears(*node));
        let led = beats.filter(|beat| beat.quorum).filter_map(|beat| beat.leads);
        led.filter(|ballot| self.is_current(*ballot)).max()
    }

    /// Whether `ballot` is at least the promised one. The replica rejects lower ballots.
    fn is_current(&self, ballot: Ballot) -> bool {
        ballot >= self.ballot
    }

    fn hears(&self, node: NodeId) -> Option<Heartbeat> {
        let heard = self.heard.get(&node)?;
        let fresh = self.tick - heard.tick < u64::from(self.config.timeout_ticks);
        fresh.then_some(heard.heartbeat)
    }

    fn beat(&mut self) {
        let leads = matches!(self.role, Role::Leader { .. }).then_some(self.ballot);
        let heartbeat = Heartbeat {
            round: self.round,
            quorum: self.hears_majority(),
            leads,
            follows: self.direct_leader(),
        };
        for to in self.config.set.members().filter(|node| *node != self.config.node) {
            self.outputs.push_back(ElectionOutput::Heartbeat { to, heartbeat });
        }
    }

    /// Campaigns in the next round that belongs to this member. Rounds are distributed round-robin
    /// among the voters, so the higher of two concurrent campaigns wins. With equal rounds, each
    /// candidate would reject the other.
    fn campaign(&mut self) {
        let voters = self.config.set.voters();
        let count = voters.len() as u32;
        let Some(turn) = voters.iter().position(|voter| *voter == self.config.node) else { return };
        let next = self.round + 1 + std::mem::take(&mut self.config.skipped_rounds);
        let round = next + (turn as u32 + count - next % count) % count;
        self.round = round;
        self.campaign_tick = None;
        let ballot = Ballot::new(round, self.config.node);
        self.outputs.push_back(ElectionOutput::Campaign { ballot });
    }

    /// Ticks to wait before a campaign: the jitter, plus a full timeout if a campaign (possibly
    /// this member's) has just started.
    fn election_timeout(&mut self) -> u64 {
        if self.departed == Some(self.ballot.node) {
            // All members see the leader's exit at the same time, so they campaign in voter order.
            let voters = self.config.set.voters().iter();
            let before = voters.take_while(|voter| **voter != self.config.node);
            let count = before.filter(|voter| self.hears(**voter).is_some()).count();
            return TURN_TICKS * count as u64;
        }
        let jitter = 1 + self.next_random() % u64::from(self.config.jitter_ticks.max(1));
        let standing = self.role == Role::Candidate || self.round > 0 && self.nobody_led_yet();
        if standing { u64::from(self.config.timeout_ticks) + jitter } else { jitter }
    }

    /// Whether the promised ballot's node is a live peer that does not lead that ballot yet.
    fn nobody_led_yet(&self) -> bool {
        let promised = self.ballot.node;
        promised != self.config.node
            && self.hears(promised).is_some_and(|beat| beat.leads != Some(self.ballot))
    }

    fn check(&self) {
        assert!(self.ballot.round <= self.round, "ballot above the highest known round");
        assert!(!self.heard.contains_key(&self.config.node), "recorded its own heartbeat");
        let is_silent = |node| !self.heard.contains_key(&node);
        assert!(self.departed.is_none_or(is_silent), "a departed member counts as live");
    }

    fn next_random(&mut self) -> u64 {
        self.random = self.random.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }
}
