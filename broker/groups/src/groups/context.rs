//! The context for a group's state transitions: its coordinator's log, timers, clock and settings.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use synod_cluster::config::GroupConfig;
use synod_cluster::state_log::{NotDone, Now, StateLog, Unserved};
use synod_wire::Str;

use super::classic::member::Member;
use super::config::GROUP_RECORD_SIZE;
use super::counters::GroupCounters;
use super::error::GroupError;
use super::memory::GroupMemory;
use super::modern::Progress;
use super::record::{GroupRecord, StoredGroup};
use super::request::Reply;
use super::state::GroupsState;
use super::timers::{Timer, Timers};

/// Everything of a coordinator but its groups.
#[derive(Debug)]
pub(super) struct GroupContext {
    pub(super) log: StateLog<GroupsState>,
    pub(super) timers: Timers,
    pub(super) now: Now,
    /// The time that records get: never an earlier one than the log has.
    pub(super) stamp_ms: i64,
    pub(super) config: Arc<GroupConfig>,
    pub(super) counters: Arc<GroupCounters>,
    pub(super) memory: Arc<GroupMemory>,
    pub(super) done: Done,
    /// Groups of which the log would not take that they are empty.
    pub(super) unsaved: BTreeSet<Str>,
}

/// What a record about a group was written for.
#[derive(Debug)]
pub(super) enum Purpose {
    /// The leader brought the assignments.
    Assigned { generation: i32, assignments: BTreeMap<Str, Bytes> },
    /// Nobody is left.
    Emptied,
    /// A static member came back under a new id.
    Replaced { old: Box<Member>, new: Str, can_skip_assignment: bool, leader: Option<Str> },
    /// A request to a consumer group or a share group, which may not have written anything.
    Modern { member: Str, is_join: bool, progress: Progress },
}

/// A record about a group is decided, or is not.
#[derive(Debug)]
pub(super) struct Stored {
    pub(super) group: Str,
    pub(super) purpose: Purpose,
    pub(super) outcome: Result<(), GroupError>,
}

/// What the log has reported and nobody has looked at yet. The log answers while the coordinator is
/// borrowed, so its answers wait here for a moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Done(Arc<Mutex<VecDeque<Stored>>>);

impl Done {
    pub(super) fn push(&self, stored: Stored) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).push_back(stored);
    }

    pub(super) fn pop(&self) -> Option<Stored> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).pop_front()
    }
}

impl GroupContext {
    pub(super) fn start_timer(&mut self, timer: Timer, after_ms: u64) {
        self.timers.start(timer, self.now.mono_ms.saturating_add(after_ms));
    }

    pub(super) fn start_session(&mut self, group: &Str, member: &Str, after_ms: u64) {
        let timer = Timer::Session { group: group.clone(), member: member.clone() };
        self.start_timer(timer, after_ms);
    }

    pub(super) fn stop_session(&mut self, group: &Str, member: &Str) {
        self.timers.stop(&Timer::Session { group: group.clone(), member: member.clone() });
    }

    /// Writes what is known of a group from now on; [`Done`] tells when it is decided.
    pub(super) fn store(&mut self, group: &Str, stored: StoredGroup, purpose: Purpose) {
        let (done, group) = (self.done.clone(), group.clone());
        let size = group_size(&group, &stored);
        if size > GROUP_RECORD_SIZE {
            tracing::warn!(
                ?group,
                size,
                limit = GROUP_RECORD_SIZE,
                "a group's subscriptions and assignments are too large to store, so its rebalance \
                 fails; split the group, or use group.protocol=consumer"
            );
            return done.push(Stored { group, purpose, outcome: Err(GroupError::TooLarge) });
        }
        let record = GroupRecord::Group { group: group.clone(), stored: Arc::new(stored) };
        let (memory, id) = (self.memory.clone(), group.clone());
        self.log.submit(
            move |state| {
                // It takes the place of an empty consumer group.
                let modern = state.group(&id).and_then(|facts| facts.modern.as_ref());
                let mut records = modern.map(|it| it.tombstones(&id)).unwrap_or_default();
                records.push(record);
                let admitted = memory.admit_records(state, (&id, true), &records);
                (if admitted.is_ok() { records } else { Vec::new() }, admitted)
            },
            move |outcome| {
                let outcome = outcome.map_err(GroupError::from).flatten();
                done.push(Stored { group, purpose, outcome });
            },
        );
    }

    /// Answers from the decided state as it is now, once it is sure that this is not out of date.
    pub(super) fn answer<R: Send + 'static>(
        &mut self,
        reply: Reply<Result<R, GroupError>>,
        response: R,
    ) {
        self.log.read(move |outcome| {
            let outcome = outcome.map_err(|reason| match reason {
                // There is no quorum to ask. Consumers that fetch offsets take this error for a
                // passing one and ask again; of an unavailable coordinator they tell the
                // application, and some end.
                NotDone::Refused => GroupError::Loading,
                reason => reason.into(),
            });
            // Whoever is gone does not wait for the answer.
            reply.send(outcome.map(|()| response));
        });
    }

    /// Writes what `handler` makes of the decided state and all that is on its way, and answers
    /// with what it returns once that is decided.
    pub(super) fn submit<R: Send + 'static>(
        &mut self,
        reply: Reply<Result<R, GroupError>>,
        handler: impl FnOnce(&GroupsState) -> (Vec<GroupRecord>, R) + Send + 'static,
    ) {
        self.log.submit(handler, move |outcome| {
            // Whoever is gone does not wait for the answer.
            reply.send(outcome.map_err(GroupError::from));
        });
    }
}

impl From<NotDone> for GroupError {
    fn from(reason: NotDone) -> GroupError {
        match reason {
            // An unknown outcome, too: whoever asks again asks the coordinator that knows.
            NotDone::NotLeading | NotDone::Unknown => GroupError::NotCoordinator,
            NotDone::Busy => GroupError::Busy,
            NotDone::Refused | NotDone::TooLarge | NotDone::DiskFull => GroupError::NotAvailable,
        }
    }
}

impl From<Unserved> for GroupError {
    fn from(reason: Unserved) -> GroupError {
        match reason {
            Unserved::NotLeading => GroupError::NotCoordinator,
            Unserved::Loading => GroupError::Loading,
            Unserved::Broken => GroupError::NotAvailable,
        }
    }
}

/// Bytes that a group's record takes, more or less.
pub(super) fn group_size(group: &Str, stored: &StoredGroup) -> usize {
    let text = |text: &Option<Str>| text.as_ref().map_or(0, |text| text.as_bytes().len());
    let members = stored.members.iter().map(|member| {
        let names = [&member.id, &member.client_id, &member.client_host];
        let names: usize = names.iter().map(|name| name.as_bytes().len()).sum();
        32 + names + text(&member.instance) + member.metadata.len() + member.assignment.len()
    });
    let own = text(&stored.protocol_type) + text(&stored.protocol) + text(&stored.leader);
    64 + group.as_bytes().len() + own + members.sum::<usize>()
}
