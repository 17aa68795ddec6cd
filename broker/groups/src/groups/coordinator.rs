//! The coordinator of the groups of one partition of the offsets topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::config::GroupConfig;
use synod_cluster::metadata::MetadataImage;
use synod_cluster::state_log::{Now, Service, StateLog, Unserved};
use synod_replica::calls::Port;
use synod_replica::host::TopicService;
use synod_replica::memory::Budgets;
use synod_wire::{Str, Uuid};

use super::abandoned::Abandoned;
use super::cause::Cause;
use super::classic::group::{Group, Phase};
use super::config::STEP_MS;
use super::context::{Done, GroupContext, Purpose, Stored};
use super::counters::GroupCounters;
use super::memory::GroupMemory;
use super::modern::ModernContext;
use super::overview::{Overview, Shown};
use super::partition_state::{Reminders, Throttles};
use super::record::GroupRecord;
use super::request::GroupRequest;
use super::retention::Retention;
use super::state::GroupsState;
use super::timers::{Timer, Timers};

/// Coordinates groups. It is made for one leadership of its log and given up with it; its owner is
/// a [`Host`](synod_replica::host::Host).
#[derive(Debug)]
pub struct Coordinator {
    /// Groups that somebody uses. Of the others the applied state tells everything.
    pub(super) groups: BTreeMap<Str, Group>,
    pub(super) context: GroupContext,
    pub(super) modern: ModernContext,
    pub(super) retention: Retention,
    pub(super) abandoned: Abandoned,
    /// The latest epoch that it drew for a partition state.
    pub(super) state_epoch: u64,
    pub(super) throttles: Throttles,
    reminders: Option<Reminders>,
    /// Where the rest of the broker sees the groups.
    pub(super) shown: Shown,
    /// The owner's time at the last step; the coordinator's own goes on in bounded steps.
    seen_mono_ms: u64,
}

impl Service for Coordinator {
    type State = GroupsState;

    fn log(&self) -> &StateLog<GroupsState> {
        &self.context.log
    }

    fn log_mut(&mut self) -> &mut StateLog<GroupsState> {
        &mut self.context.log
    }

    /// Begins to serve. Every member's session begins again.
    fn begin(&mut self, round: u32, now: Now) {
        self.state_epoch = u64::from(round) << 40;
        self.seen_mono_ms = now.mono_ms;
        self.context.now = now;
        self.advance(now);
        self.throttles = Throttles::new(self.context.now.mono_ms);
        self.begin_retention(now);
        for (id, _) in self.state().clone().groups().filter(|(_, facts)| facts.has_members()) {
            self.load_classic(id);
            self.watch_all(id);
        }
        self.context.memory.charge(self.state().size());
        self.handle_answered();
    }

    /// It is given up with its leadership, by [`TopicService::stop`].
    fn end(&mut self) {}

    fn handle_applied(&mut self, _: Option<&[GroupRecord]>) {
        self.context.memory.charge(self.state().size());
    }

    fn handle_answered(&mut self) -> bool {
        let mut any = false;
        while let Some(stored) = self.context.done.pop() {
            any = true;
            self.handle_stored(stored);
        }
        any
    }
}

impl TopicService for Coordinator {
    type Request = GroupRequest;

    fn connect(&mut self, port: Port) {
        self.retention.logs.connect(port.clone());
        self.reminders = Some(Reminders::new(port));
    }

    fn handle(&mut self, request: GroupRequest, now: Now) {
        // What is due by now comes first, whether or not a tick has been.
        self.handle_tick(now);
        match request {
            GroupRequest::ModernHeartbeat(beat, reply) => self.modern_heartbeat(*beat, reply),
            GroupRequest::Resolve(resolution, reply) => self.resolve(resolution, reply),
            GroupRequest::DescribeModern(group, group_type, reply) => {
                reply.send(self.describe_modern(&group, group_type));
            }
            GroupRequest::Join(join, reply) => self.join(*join, reply),
            GroupRequest::Sync(sync, reply) if self.is_modern(&sync.claim.group) => {
                self.sync_modern(*sync, reply);
            }
            GroupRequest::Heartbeat(claim, reply) if self.is_modern(&claim.group) => {
                self.heartbeat_modern(claim, reply);
            }
            GroupRequest::Leave(leave, reply) if self.is_modern(&leave.group) => {
                self.leave_modern(leave, reply);
            }
            GroupRequest::Sync(sync, reply) => self.sync(*sync, reply),
            GroupRequest::Heartbeat(claim, reply) => {
                reply.send(self.heartbeat(&claim));
            }
            GroupRequest::Leave(leave, reply) => self.leave(&leave, reply),
            GroupRequest::Commit(commit, reply) => self.commit(commit, reply),
            GroupRequest::EndTransaction(end, reply) => self.end_transaction(end, reply),
            GroupRequest::Fetch(fetch, reply) => match self.fetch(fetch) {
                Ok(fetched) => self.context.answer(reply, fetched),
                Err(error) => reply.send(Err(error)),
            },
            GroupRequest::Describe(groups, reply) => {
                reply.send(Ok(self.describe(&groups)));
            }
            GroupRequest::List(reply) => {
                reply.send(Ok(self.list()));
            }
            GroupRequest::Delete(groups, reply) => self.delete(groups, reply),
            GroupRequest::Forget(forget, reply) => self.forget(forget, reply),
            GroupRequest::State(request) => self.handle_state(request),
            GroupRequest::CopyOffsets(copy, reply) => self.copy_offsets(copy, reply),
        }
        self.run_timers();
        self.handle_answered();
    }

    /// Whoever was silent too long is out, whatever waited long enough goes on.
    fn handle_tick(&mut self, now: Now) {
        self.advance(now);
        self.run_timers();
        self.handle_answered();
    }

    fn next_timer_ms(&self) -> Option<u64> {
        let next_ms = self.context.timers.next_ms()?;
        Some(self.seen_mono_ms.saturating_add(next_ms.saturating_sub(self.context.now.mono_ms)))
    }

    /// Writes again what the log would not take, forgets offsets that are too old, and shows the
    /// rest of the broker, such as its metrics, the groups as they are now.
    fn handle_maintenance(&mut self, now: Now) {
        self.advance(now);
        for id in std::mem::take(&mut self.context.unsaved) {
            if let Some(group) = self.groups.get_mut(&id) {
                group.unsaved = false;
                if group.phase == Phase::Empty {
                    group.store_empty(&mut self.context);
                }
            }
        }
        self.expire_offsets();
        self.throttles.forget_idle(self.context.now.mono_ms);
        self.reminders.iter_mut().for_each(|it| it.send(self.context.log.state(), now.mono_ms));
        // The log may have rejected records that were charged for.
        self.context.memory.charge(self.state().size());
        self.handle_answered();
        self.shown.set(Some(self.overview()));
    }

    fn handle_image(&mut self, image: &Arc<MetadataImage>, _: Now) {
        self.modern.set_image(image);
    }

    /// Forgets the offsets that were committed of them.
    fn handle_deleted_topics(&mut self, topics: &BTreeSet<Uuid>) {
        self.forget_topics(topics.clone());
    }

    fn stop(mut self, reason: Unserved) {
        self.shown.set(None);
        for group in self.groups.values_mut() {
            group.abandon(reason.into());
        }
    }
}

impl Coordinator {
    /// A coordinator of a log. It does not begin yet.
    #[must_use]
    pub fn new(
        log: StateLog<GroupsState>,
        config: Arc<GroupConfig>,
        counters: Arc<GroupCounters>,
        shown: Shown,
    ) -> Self {
        Self {
            groups: BTreeMap::new(),
            context: GroupContext {
                log,
                timers: Timers::default(),
                now: Now::default(),
                stamp_ms: 0,
                config,
                counters,
                memory: Arc::new(GroupMemory::new(&Budgets::default())),
                done: Done::default(),
                unsaved: std::collections::BTreeSet::new(),
            },
            modern: ModernContext::default(),
            retention: Retention::default(),
            abandoned: Abandoned::new(&Budgets::default()),
            state_epoch: 0,
            throttles: Throttles::default(),
            reminders: None,
            shown,
            seen_mono_ms: 0,
        }
    }

    /// Shares the broker's memory budgets instead of having its own.
    #[must_use]
    pub fn with_budgets(mut self, budgets: &Budgets) -> Self {
        self.context.memory = Arc::new(GroupMemory::new(budgets));
        self.abandoned = Abandoned::new(budgets);
        self
    }

    /// The state after all that is decided.
    #[must_use]
    pub fn state(&self) -> &GroupsState {
        self.context.log.state()
    }

    fn run_timers(&mut self) {
        while let Some(timer) = self.context.timers.poll_due(self.context.now.mono_ms) {
            self.handle_timer(timer);
        }
    }

    fn handle_timer(&mut self, timer: Timer) {
        let (Timer::Session { group: id, .. }
        | Timer::Rebalance { group: id, .. }
        | Timer::Join { group: id }
        | Timer::Sync { group: id }) = &timer;
        let Some(group) = self.groups.get_mut(id) else { return self.expire_member(timer) };
        let context = &mut self.context;
        match &timer {
            Timer::Rebalance { .. } => {}
            Timer::Session { member, .. } => group.handle_silence(member, context),
            Timer::Join { .. } => group.handle_join_timeout(context),
            Timer::Sync { .. } => group.handle_sync_timeout(context),
        }
        let id = id.clone();
        self.put_to_rest(&id);
    }

    fn advance(&mut self, now: Now) {
        let step_ms = now.mono_ms.saturating_sub(self.seen_mono_ms).min(STEP_MS);
        self.seen_mono_ms = self.seen_mono_ms.max(now.mono_ms);
        self.context.now = Now { mono_ms: self.context.now.mono_ms + step_ms, ..now };
        self.context.stamp_ms = now.wall_ms.max(self.state().newest_ms());
    }

    fn handle_stored(&mut self, stored: Stored) {
        let Stored { group: id, purpose, outcome } = stored;
        if let Purpose::Modern { member, is_join, progress } = purpose {
            return self.handle_changed(&id, &member, is_join, progress);
        }
        let Some(group) = self.groups.get_mut(&id) else { return };
        group.in_flight = group.in_flight.saturating_sub(1);
        let context = &mut self.context;
        match purpose {
            Purpose::Assigned { generation, assignments } => {
                // A rebalance may have begun meanwhile; then nobody wants these any more.
                if group.phase == Phase::Completing && group.generation == generation {
                    group.handle_assigned(&assignments, outcome, context);
                }
            }
            Purpose::Modern { .. } => {}
            Purpose::Emptied => {
                if outcome.is_err() && group.phase == Phase::Empty {
                    group.unsaved = true;
                    context.unsaved.insert(id.clone());
                }
            }
            Purpose::Replaced { old, new, can_skip_assignment, leader } => match outcome {
                Ok(()) => group.handle_replaced(&new, can_skip_assignment, leader),
                Err(error) => group.undo_replaced(*old, &new, error, context),
            },
        }
        self.put_to_rest(&id);
    }

    /// Takes a classic group with members from the log into memory, unless it is there.
    pub(super) fn load_classic(&mut self, id: &Str) {
        let stored = self.state().group(id).and_then(|facts| facts.stored.clone());
        let is_wanted = !self.groups.contains_key(id);
        let Some(stored) = stored.filter(|it| is_wanted && !it.members.is_empty()) else { return };
        let mut group = Group::from_stored(id.clone(), Some(&stored));
        for member in group.members.keys() {
            group.restart_session(member, &mut self.context);
        }
        if group.members.len() > self.context.config.max_size {
            group.prepare(Cause::TooLarge, &mut self.context);
        } else if stored.leader.is_none() {
            // It was a consumer group until the last member of that protocol left.
            group.prepare(Cause::Left, &mut self.context);
        }
        self.context.memory.charge_live(&mut group);
        self.groups.insert(id.clone(), group);
    }

    /// The group, if anything is known of it, ready for use.
    pub(super) fn known_group(&mut self, id: &Str) -> Option<&mut Group> {
        if !self.groups.contains_key(id) {
            let facts = self.state().group(id)?;
            let group = Group::from_stored(id.clone(), facts.stored.as_deref());
            self.groups.insert(id.clone(), group);
        }
        self.groups.get_mut(id)
    }

    /// Lets go of a group of which the log knows everything; checks it in debug builds.
    pub(super) fn put_to_rest(&mut self, id: &Str) {
        let Some(group) = self.groups.get_mut(id) else { return };
        self.context.memory.charge_live(group);
        if cfg!(debug_assertions) {
            group.check();
        }
        if group.is_at_rest() {
            self.groups.remove(id);
        }
    }

    /// Asserts that groups whose records are all decided are what the log says.
    #[cfg(test)]
    pub(super) fn check(&self) {
        for (id, group) in &self.groups {
            group.check();
            if group.phase != Phase::Stable || group.in_flight > 0 {
                continue;
            }
            let stored = self.state().group(id).and_then(|facts| facts.stored.as_deref());
            let stored = stored.unwrap_or_else(|| panic!("{id} is stable and not in the log"));
            assert_eq!(stored.generation, group.generation, "{id}");
            assert_eq!(stored.protocol, group.protocol, "{id}");
            let logged: BTreeMap<_, _> =
                stored.members.iter().map(|m| (&m.id, &m.assignment)).collect();
            let live: BTreeMap<_, _> =
                group.members.values().map(|m| (&m.id, &m.assignment)).collect();
            assert_eq!(logged, live, "{id}");
        }
    }

    /// The groups as they are now.
    #[must_use]
    pub fn overview(&self) -> Overview {
        let live = self
            .groups
            .iter()
            .map(|(id, group)| (id.clone(), (group.phase.name(), group.members.len())));
        Overview { state: self.state().clone(), live: live.collect() }
    }
}
