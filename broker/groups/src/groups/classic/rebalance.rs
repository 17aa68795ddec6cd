//! Rebalancing: the transitions from one generation of a group to the next.
//!
//! ```text
//!            join            all joined, or time is up          assignments decided
//!   Empty ─────────► Preparing ─────────────────────► Completing ─────────────────► Stable
//!     ▲                │  ▲                                │                          │
//!     └────────────────┘  └────────────────────────────────┴──────────────────────────┘
//!       no members left             a member joins, leaves, changes or is silent
//! ```

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_cluster::text::shown;
use synod_wire::Str;

use super::group::{Group, Initial, Phase, Rebalance};
use crate::groups::cause::{Cause, Trigger};
use crate::groups::config;
use crate::groups::config::{ms, timeout_ms};
use crate::groups::context::{GroupContext, Purpose};
use crate::groups::counters::CompletedRebalance;
use crate::groups::error::GroupError;
use crate::groups::record::StoredGroup;
use crate::groups::request::JoinAnswer;
use crate::groups::timers::Timer;

impl Group {
    /// Begins a rebalance, or sees whether the one in progress can go on.
    pub(crate) fn rebalance(&mut self, trigger: Trigger, context: &mut GroupContext) {
        match self.phase {
            Phase::Preparing => self.complete_if_ready(context),
            Phase::Empty | Phase::Completing | Phase::Stable => self.prepare(trigger, context),
        }
    }

    /// Begins a rebalance.
    pub(crate) fn prepare(&mut self, trigger: impl Into<Trigger>, context: &mut GroupContext) {
        if self.phase == Phase::Completing {
            self.fail_syncs(GroupError::RebalanceInProgress, context);
        }
        self.unsynced.clear();
        context.timers.stop(&Timer::Sync { group: self.id.clone() });
        let is_first = self.phase == Phase::Empty;
        self.enter(Phase::Preparing, context);
        // One that begins again before it ended is still the one that it was: members have waited
        // since then.
        if is_first || self.rebalance.is_none() {
            let trigger = trigger.into();
            self.rebalance = Some(Rebalance { trigger, started_ms: context.now.mono_ms });
        }
        if is_first {
            let delay_ms = ms(context.config.initial_rebalance_delay);
            let remaining_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms);
            self.initial = Some(Initial { delay_ms, remaining_ms, joined_meanwhile: false });
            context.start_timer(Timer::Join { group: self.id.clone() }, delay_ms);
        } else if self.all_joined() {
            self.complete(context);
        } else {
            self.wait_for_joins(context);
        }
    }

    /// Ends the joining if nobody is missing and it is not a group's first gathering.
    pub(crate) fn complete_if_ready(&mut self, context: &mut GroupContext) {
        if self.phase == Phase::Preparing && self.initial.is_none() && self.all_joined() {
            self.complete(context);
        }
    }

    /// The time for joining is up.
    pub(crate) fn handle_join_timeout(&mut self, context: &mut GroupContext) {
        if self.phase != Phase::Preparing {
            return;
        }
        if let Some(initial) = &mut self.initial
            && initial.joined_meanwhile
            && initial.remaining_ms > 0
        {
            let delay_ms = ms(context.config.initial_rebalance_delay).min(initial.remaining_ms);
            let remaining_ms = initial.remaining_ms.saturating_sub(initial.delay_ms);
            *initial = Initial { delay_ms, remaining_ms, joined_meanwhile: false };
            context.start_timer(Timer::Join { group: self.id.clone() }, delay_ms);
        } else {
            self.complete(context);
        }
    }

    /// Ends the joining: who has not joined is out, unless it is static, and a generation begins.
    pub(crate) fn complete(&mut self, context: &mut GroupContext) {
        assert_eq!(self.phase, Phase::Preparing, "only what was begun is completed");
        context.timers.stop(&Timer::Join { group: self.id.clone() });
        self.initial = None;
        let missing = self.members.values().filter(|member| !self.joins.contains_key(&member.id));
        let late: Vec<Str> =
            missing.filter(|member| member.instance.is_none()).map(|m| m.id.clone()).collect();
        for member in late {
            self.remove(&member);
            context.stop_session(&self.id, &member);
        }
        if !self.elect() && !self.members.is_empty() {
            // Only static members are left and none of them came.
            return self.wait_for_joins(context);
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.unsynced.clear();
        if self.members.is_empty() {
            self.protocol = None;
            self.subscribed = self.subscriptions();
            self.enter(Phase::Empty, context);
            self.note_stable(context);
            self.store_empty(context);
        } else {
            self.protocol = self.select_protocol();
            self.subscribed = self.subscriptions();
            self.enter(Phase::Completing, context);
            self.announce(context);
        }
    }

    /// Tells all members of the new generation, whose leader now owes the assignments.
    fn announce(&mut self, context: &mut GroupContext) {
        let ids: Vec<Str> = self.members.keys().cloned().collect();
        for id in ids {
            let answer = self.joined(&id);
            self.answer_join(&id, answer);
            if let Some(member) = self.members.get_mut(&id) {
                member.is_new = false;
                let timeout_ms = timeout_ms(member.session_timeout_ms);
                context.start_session(&self.id, &id, timeout_ms);
            }
            self.unsynced.insert(id);
        }
        let timeout_ms = self.rebalance_timeout_ms();
        context.start_timer(Timer::Sync { group: self.id.clone() }, timeout_ms);
    }

    /// The time for fetching assignments is up: who has not asked is out.
    pub(crate) fn handle_sync_timeout(&mut self, context: &mut GroupContext) {
        if !matches!(self.phase, Phase::Completing | Phase::Stable) || self.unsynced.is_empty() {
            return;
        }
        let late = std::mem::take(&mut self.unsynced);
        for member in &late {
            self.remove(member);
            context.stop_session(&self.id, member);
        }
        self.prepare(
            Trigger { cause: Cause::SyncTimedOut, member: late.first().cloned() },
            context,
        );
    }

    /// Takes the leader's assignments on their way into the log.
    pub(crate) fn assign(&mut self, mut given: BTreeMap<Str, Bytes>, context: &mut GroupContext) {
        let all = self.members.keys();
        let assignments: BTreeMap<Str, Bytes> =
            all.map(|id| (id.clone(), given.remove(id).unwrap_or_default())).collect();
        let stored = self.to_stored(&assignments, context);
        let generation = self.generation;
        self.store(stored, Purpose::Assigned { generation, assignments }, context);
    }

    /// The assignments are decided, or could not be written.
    pub(crate) fn handle_assigned(
        &mut self,
        assignments: &BTreeMap<Str, Bytes>,
        outcome: Result<(), GroupError>,
        context: &mut GroupContext,
    ) {
        if let Err(error) = outcome {
            self.fail_syncs(error, context);
            return self.prepare(Cause::NotStored, context);
        }
        for (id, member) in &mut self.members {
            member.assignment = assignments.get(id).cloned().unwrap_or_default();
        }
        self.enter(Phase::Stable, context);
        self.note_stable(context);
        let waiting: Vec<Str> = self.syncs.keys().cloned().collect();
        for id in waiting {
            let synced = self.synced(&id);
            self.answer_sync(&id, Ok(synced));
            self.restart_session(&id, context);
        }
    }

    /// Writes that the group has no members, so that its generation is not used again.
    pub(crate) fn store_empty(&mut self, context: &mut GroupContext) {
        let stored = self.to_stored(&BTreeMap::new(), context);
        self.store(stored, Purpose::Emptied, context);
    }

    pub(crate) fn store(
        &mut self,
        stored: StoredGroup,
        purpose: Purpose,
        context: &mut GroupContext,
    ) {
        self.in_flight += 1;
        context.store(&self.id, stored, purpose);
    }

    /// The group as the log keeps it, with these assignments.
    pub(crate) fn to_stored(
        &self,
        assignments: &BTreeMap<Str, Bytes>,
        context: &GroupContext,
    ) -> StoredGroup {
        let protocol = self.protocol.as_ref();
        let members = self.members.iter().map(|(id, member)| {
            member.to_stored(protocol, assignments.get(id).cloned().unwrap_or_default())
        });
        StoredGroup {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since_ms: Some(context.stamp_ms),
            members: members.collect(),
        }
    }

    /// Counts a member's silence from now on, by its own time-out.
    pub(crate) fn restart_session(&self, id: &Str, context: &mut GroupContext) {
        if let Some(member) = self.members.get(id) {
            context.start_session(&self.id, id, timeout_ms(member.session_timeout_ms));
        }
    }

    /// Counts a new member's silence from now on: it may wait long for its first generation.
    pub(crate) fn start_new_session(&self, id: &Str, context: &mut GroupContext) {
        context.start_session(&self.id, id, config::NEW_MEMBER_JOIN_TIMEOUT_MS);
    }

    fn wait_for_joins(&mut self, context: &mut GroupContext) {
        let timeout_ms = self.rebalance_timeout_ms();
        context.start_timer(Timer::Join { group: self.id.clone() }, timeout_ms);
    }

    /// Makes sure that the leader is one who joined; false if nobody did.
    fn elect(&mut self) -> bool {
        if self.leader.as_ref().is_some_and(|leader| self.joins.contains_key(leader)) {
            return true;
        }
        match self.joins.keys().next() {
            Some(joined) => self.leader = Some(joined.clone()),
            None => return false,
        }
        true
    }

    fn fail_syncs(&mut self, error: GroupError, context: &mut GroupContext) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
        }
        let waiting: Vec<Str> = self.syncs.keys().cloned().collect();
        for id in waiting {
            self.answer_sync(&id, Err(error));
            self.restart_session(&id, context);
        }
    }

    fn enter(&mut self, phase: Phase, context: &GroupContext) {
        self.phase = phase;
        self.since_ms = Some(context.stamp_ms);
    }

    fn note_stable(&mut self, context: &GroupContext) {
        if let Some(Rebalance { trigger, started_ms }) = self.rebalance.take() {
            let Trigger { cause, member } = trigger;
            let paused_ms = context.now.mono_ms.saturating_sub(started_ms);
            let (group, time_ms) = (self.id.to_string(), context.stamp_ms);
            let completed =
                CompletedRebalance { group, cause, paused_ms: Some(paused_ms), time_ms };
            context.counters.rebalanced(completed);
            tracing::info!(
                group = %shown(&self.id),
                generation = self.generation,
                members = self.members.len(),
                cause = cause.name(),
                member = %shown(member.as_deref().unwrap_or("-")),
                paused_ms,
                "group rebalance completed"
            );
        }
    }

    /// Ends the group's life on this coordinator: whoever waits has to ask again elsewhere.
    pub(crate) fn abandon(&mut self, error: GroupError) {
        for (member, reply) in std::mem::take(&mut self.joins) {
            reply.send(JoinAnswer::refused(error, member));
        }
        for reply in std::mem::take(&mut self.syncs).into_values() {
            reply.send(Err(error));
        }
    }
}
