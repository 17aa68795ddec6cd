//! The coordinator's part: it routes requests to drafts of their groups, and keeps the timers.

use std::cmp::Ordering;
use std::sync::Arc;

use synod_cluster::kafka_config::{GroupSettings, StaticConfigs};
use synod_cluster::metadata::BrokerId;
use synod_cluster::text::shown;
use synod_wire::Str;

use super::classic::convertible;
use super::draft::{Draft, Progress, member_settings};
use super::state::{GroupType, ModernGroup, UNREVOKED};
use crate::groups::config::timeout_ms;
use crate::groups::context::{Purpose, Stored};
use crate::groups::coordinator::Coordinator;
use crate::groups::error::GroupError;
use crate::groups::record::StoredGroup;
use crate::groups::request::{
    Claim, Join, JoinAnswer, Leave, ModernHeartbeat, Reconciled, Reply, Resolution, Sync, Synced,
};
use crate::groups::state::GroupsState;
use crate::groups::timers::Timer;
use crate::groups::{Cause, CompletedRebalance};

/// How much later a member expires if the log is too busy to take its removal.
const BUSY_DELAY_MS: u64 = 50;

impl Coordinator {
    /// Uses the group settings of a broker's configuration instead of the defaults.
    #[must_use]
    pub fn with_statics(mut self, statics: Arc<StaticConfigs>, broker: BrokerId) -> Self {
        (self.modern.statics, self.modern.broker) = (statics, Some(broker));
        self
    }

    /// Whether requests of the classic protocol are for a share group, or for a consumer group that
    /// has members or is about to. A classic group may replace an empty consumer group.
    pub(in crate::groups) fn is_modern(&self, id: &Str) -> bool {
        let is_stored = self.state().group(id).is_some_and(|facts| match facts.group_type() {
            GroupType::Classic => false,
            GroupType::Consumer => facts.has_members(),
            GroupType::Share => true,
        });
        (is_stored || self.modern.joining.contains_key(id)) && !self.groups.contains_key(id)
    }

    pub(in crate::groups) fn modern_group(&self, id: &Str) -> Option<&Arc<ModernGroup>> {
        self.state().group(id)?.modern.as_ref().filter(|_| !self.groups.contains_key(id))
    }

    pub(in crate::groups) fn modern_heartbeat(
        &mut self,
        beat: ModernHeartbeat,
        reply: Reply<Result<Reconciled, GroupError>>,
    ) {
        let (id, member) = (beat.group.clone(), beat.member.clone());
        let is_join = beat.epoch == ModernHeartbeat::JOIN;
        let classic = match self.take_classic(&beat) {
            Ok(classic) => classic,
            Err(error) => return reply.send(Err(error)),
        };
        if is_join {
            *self.modern.joining.entry(id.clone()).or_default() += 1;
        }
        self.change(id, member, is_join, reply, move |draft| draft.heartbeat(beat, classic));
    }

    /// Takes the classic group that a heartbeat converts out of memory. If the conversion is not
    /// decided, the group is loaded from the log again.
    fn take_classic(&mut self, beat: &ModernHeartbeat) -> Result<Option<StoredGroup>, GroupError> {
        let Some(group) = self.groups.get(&beat.group) else { return Ok(None) };
        if beat.epoch != ModernHeartbeat::JOIN || beat.group_type != GroupType::Consumer {
            return Err(GroupError::GroupNotFound);
        }
        let assignments = group.members.iter().map(|(id, it)| (id.clone(), it.assignment.clone()));
        let mut classic = group.to_stored(&assignments.collect(), &self.context);
        // Members without a generation own nothing, and join again.
        classic.members.retain(|it| group.members.get(&it.id).is_some_and(|it| !it.is_new));
        convertible(&classic, self.modern.settings(&beat.group).migration)?;
        if !self.context.log.has_capacity() {
            return Err(GroupError::Busy);
        }
        if let Some(mut group) = self.groups.remove(&beat.group) {
            group.abandon(GroupError::RebalanceInProgress);
            self.context.memory.release_live(&group);
        }
        Ok(Some(classic))
    }

    pub(in crate::groups) fn resolve(
        &mut self,
        resolution: Resolution,
        reply: Reply<Result<(), GroupError>>,
    ) {
        self.change(resolution.group.clone(), Str::EMPTY, false, reply, move |draft| {
            draft.resolve(resolution);
            Ok(())
        });
    }

    pub(in crate::groups) fn join_modern(&mut self, join: Join, reply: Reply<JoinAnswer>) {
        let id = if join.member.is_empty() { &join.new_member } else { &join.member }.clone();
        let (member, own) = (id.clone(), id.clone());
        let reply = Reply::new(move |outcome| {
            reply.send(match outcome {
                Ok(joined) => JoinAnswer { error: None, member, joined: Some(joined) },
                Err(error @ GroupError::MemberIdRequired) => JoinAnswer::refused(error, member),
                Err(error) => JoinAnswer::refused(error, Str::EMPTY),
            });
        });
        self.change(join.group.clone(), id, false, reply, move |draft| {
            draft.classic_join(&own, join)
        });
    }

    pub(in crate::groups) fn sync_modern(
        &mut self,
        sync: Sync,
        reply: Reply<Result<Synced, GroupError>>,
    ) {
        let Claim { group, member, .. } = sync.claim.clone();
        self.change(group, member, false, reply, move |draft| draft.classic_sync(sync));
    }

    pub(in crate::groups) fn heartbeat_modern(
        &mut self,
        claim: Claim,
        reply: Reply<Result<(), GroupError>>,
    ) {
        let Claim { group, member, .. } = claim.clone();
        self.change(group, member, false, reply, move |draft| draft.classic_heartbeat(&claim));
    }

    pub(in crate::groups) fn leave_modern(
        &mut self,
        leave: Leave,
        reply: Reply<Result<Vec<Result<(), GroupError>>, GroupError>>,
    ) {
        let Leave { group, members } = leave;
        self.change(
            group,
            Str::EMPTY,
            false,
            reply,
            move |draft| Ok(draft.classic_leave(&members)),
        );
    }

    /// Runs a request of `member` on a draft of its group, and responds when the records are
    /// decided. A request that fails writes nothing.
    fn change<R: Send + 'static>(
        &mut self,
        id: Str,
        member: Str,
        is_join: bool,
        reply: Reply<Result<R, GroupError>>,
        step: impl FnOnce(&mut Draft) -> Result<R, GroupError> + Send + 'static,
    ) {
        let settings = self.modern.settings(&id);
        self.watch(&id, &member, &settings, Progress::default());
        let mut draft = Draft {
            id: id.clone(),
            facts: None,
            group: ModernGroup::default(),
            records: Vec::new(),
            image: self.modern.image.clone(),
            settings,
            now_ms: self.context.now.wall_ms,
            is_image_new: !self.modern.checked.contains(&id),
            progress: Progress::default(),
        };
        let (memory, done) = (self.context.memory.clone(), self.context.done.clone());
        let handler = move |state: &GroupsState| {
            draft.facts = state.group(&draft.id).cloned();
            let group = draft.facts.as_ref().and_then(|facts| facts.modern.as_deref());
            draft.group = group.cloned().unwrap_or_default();
            let (epoch, member_count) = (draft.group.epoch.clone(), draft.group.members.size());
            let outcome = step(&mut draft).and_then(|response| {
                if !draft.records.is_empty() {
                    draft.convert_to_classic();
                    memory.admit_modern(state, &draft.id, draft.group.size)?;
                }
                draft.progress.rebalanced = match draft.group.members.size().cmp(&member_count) {
                    _ if draft.group.epoch == epoch => None,
                    Ordering::Greater => Some(Cause::Joined),
                    Ordering::Less => draft.progress.rebalanced.or(Some(Cause::Left)),
                    Ordering::Equal => Some(Cause::Changed),
                };
                Ok(response)
            });
            let must_rejoin = draft.progress.must_rejoin;
            match outcome {
                Ok(_) => (draft.records, (outcome, draft.progress)),
                Err(_) => (Vec::new(), (outcome, Progress { must_rejoin, ..Progress::default() })),
            }
        };
        self.context.log.submit(handler, move |decided| {
            let (outcome, progress) =
                decided.unwrap_or_else(|reason| (Err(reason.into()), Progress::default()));
            let purpose = Purpose::Modern { member, is_join, progress };
            done.push(Stored { group: id, purpose, outcome: Ok(()) });
            reply.send(outcome);
        });
    }

    /// A request has ended, successfully or not.
    pub(in crate::groups) fn handle_changed(
        &mut self,
        id: &Str,
        member: &Str,
        is_join: bool,
        progress: Progress,
    ) {
        if is_join && let Some(count) = self.modern.joining.remove(id).filter(|count| *count > 1) {
            self.modern.joining.insert(id.clone(), count - 1);
        }
        if self.modern.checked.len() > self.state().group_count() {
            // Some of them have been deleted.
            self.modern.checked.clear();
        }
        if progress.checked_image == Some(self.modern.image.end()) {
            self.modern.checked.insert(id.clone());
        }
        if let Some(cause) = progress.rebalanced {
            let (group, time_ms) = (id.to_string(), self.context.stamp_ms);
            let rebalance = CompletedRebalance { group, cause, paused_ms: None, time_ms };
            self.context.counters.rebalanced(rebalance);
        }
        if progress.is_converted {
            self.watch_all(id);
        }
        self.watch(id, member, &self.modern.settings(id), progress);
        if !self.modern.joining.contains_key(id) {
            self.load_classic(id);
        }
    }

    /// Starts the timers of all members of a group.
    pub(in crate::groups) fn watch_all(&mut self, id: &Str) {
        let Some(group) = self.modern_group(id).cloned() else { return };
        let settings = self.modern.settings(id);
        for member in group.members.keys() {
            self.watch(id, member, &settings, Progress::default());
        }
    }

    /// Restarts a member's session, and runs its rebalance timeout while the group waits for it.
    fn watch(&mut self, id: &Str, member: &Str, settings: &GroupSettings, progress: Progress) {
        let Some(group) = self.modern_group(id).cloned() else { return };
        let rebalance = Timer::Rebalance { group: id.clone(), member: member.clone() };
        let Some(metadata) = group.members.get(member) else {
            self.context.timers.stop(&rebalance);
            return self.context.stop_session(id, member);
        };
        let session_ms = match &metadata.classic {
            Some(classic) => timeout_ms(classic.session_timeout_ms),
            None => member_settings(settings, group.is_share).session_timeout_ms,
        };
        self.context.start_session(id, member, session_ms);
        if progress.has_advanced {
            self.context.timers.stop(&rebalance);
        }
        let is_awaited = progress.must_rejoin || group.current(member).state == UNREVOKED;
        if is_awaited && !self.context.timers.is_running(&rebalance) {
            self.context.start_timer(rebalance, timeout_ms(metadata.rebalance_timeout_ms).max(1));
        }
    }

    /// Removes a member whose session or rebalance timeout has passed. If that cannot be written,
    /// its timers start again.
    pub(in crate::groups) fn expire_member(&mut self, timer: Timer) {
        let (Timer::Session { group: id, member } | Timer::Rebalance { group: id, member }) =
            timer.clone()
        else {
            return;
        };
        let group = self.modern_group(&id).filter(|group| group.members.contains_key(&member));
        let Some(seen) = group.map(|group| group.current(&member)) else { return };
        if !self.context.log.has_capacity() {
            return self.context.start_timer(timer, BUSY_DELAY_MS);
        }
        let (timeout, cause) = match timer {
            Timer::Session { .. } => ("session", Cause::SessionTimedOut),
            _ => ("rebalance", Cause::SyncTimedOut),
        };
        tracing::info!(
            group = %shown(&id), member = %shown(&member),
            "a group member exceeded its {timeout} timeout; removing it"
        );
        self.change(id, member.clone(), false, Reply::new(drop), move |draft| {
            // An earlier request may have been waiting in the log.
            if draft.group.current(&member) == seen {
                draft.remove_member(&member);
                draft.progress.rebalanced = Some(cause);
            }
            Ok(())
        });
    }
}
