//! The attached service that runs the share partitions of all groups on a partition's leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use synod_cluster::kafka_config::{ConfigView, ShareSettings, StaticConfigs, TopicConfig};
use synod_cluster::metadata::{BrokerId, TopicId};
use synod_cluster::state_log::Unserved;
use synod_groups::groups::partition_state::StateError;
use synod_log::key::PartitionKey;
use synod_replica::attached::{Attached, AttachedKind, Context, Next};
use synod_replica::calls::{AppendAccepted, Caller, Port};
use synod_replica::memory::{Budget, Charge};
use synod_wire::jobs::{Queue, UNLIMITED_DELIVERIES};

use super::context::{Command, Event, Settings, Step, Target};
use super::pages::PAGE_SIZE;
use super::share_partition::{BASE_SIZE, SharePartition};
use super::{Action, QueueError, QueueRequest};

/// Bytes that all groups together read or parse in one turn of the shard, and what each step of a
/// share partition counts for.
const TURN_EFFORT: usize = 4 << 20;
const STEP_EFFORT: usize = 2048;

/// The share partitions of one broker. Only tests choose another `page_size` than [`PAGE_SIZE`].
pub fn kind(
    broker: BrokerId,
    statics: Arc<StaticConfigs>,
    budget: Arc<Budget>,
    page_size: usize,
) -> AttachedKind {
    AttachedKind::on_request(move |port, context| Queues {
        page_size,
        ..Queues::new(broker, statics.clone(), &budget, port, context)
    })
}

type Group = Arc<str>;

#[derive(Debug)]
pub(super) struct Queues {
    broker: BrokerId,
    statics: Arc<StaticConfigs>,
    caller: Caller<(Group, Event)>,
    key: PartitionKey,
    round: u32,
    charge: Charge,
    groups: BTreeMap<Group, Box<Loaded>>,
    /// Groups that need a step now, at a time, and when the log grows.
    ready: VecDeque<Group>,
    timers: BTreeSet<(u64, Group)>,
    waiting: BTreeSet<Group>,
    floors: BTreeMap<Group, u64>,
    /// The high watermark and the last stable offset at the last step.
    ends: (u64, u64),
    effort: usize,
    page_size: usize,
}

#[derive(Debug)]
struct Loaded {
    partition: SharePartition,
    /// The end of the image that its settings are from.
    image_end: Option<u64>,
    is_ready: bool,
    wake_ms: u64,
    size: u64,
}

enum Input {
    Action(Action),
    Event(Event),
    Step,
}

impl Attached for Queues {
    type Request = QueueRequest;

    fn handle(&mut self, request: QueueRequest, context: &Context<'_>) {
        let QueueRequest { group, action, .. } = request;
        if !self.groups.contains_key(&group) {
            let is_admitted = || self.charge.budget().admits_new(&group, BASE_SIZE as u64);
            match action {
                Action::Describe { reply } => return reply.send(Ok(None)),
                Action::Release { .. } => return,
                _ if !is_admitted() => return action.fail(self.key, QueueError::MemoryLimit),
                _ => {}
            }
            let size = BASE_SIZE as u64;
            self.charge.set(self.charge.size() + size);
            let partition = SharePartition::new(&group, self.key, self.round, context.now.mono_ms);
            let loaded = Loaded { partition, image_end: None, is_ready: false, wake_ms: 0, size };
            self.groups.insert(group.clone(), Box::new(loaded));
        }
        self.run(&group, Input::Action(action), context);
    }

    fn step(&mut self, context: &Context<'_>) -> Next {
        let now_ms = context.now.mono_ms;
        self.effort = TURN_EFFORT;
        while let Some((group, event)) = self.caller.poll() {
            self.run(&group, Input::Event(event), context);
        }
        let ends = (context.view.high_watermark(), context.view.last_stable_offset());
        if std::mem::replace(&mut self.ends, ends) != ends {
            self.schedule_waiting();
        }
        while self.timers.first().is_some_and(|(time_ms, _)| *time_ms <= now_ms)
            && let Some((_, group)) = self.timers.pop_first()
        {
            self.schedule(&group);
        }
        while self.effort > 0
            && let Some(group) = self.ready.pop_front()
        {
            self.run(&group, Input::Step, context);
        }
        let wake_ms = self.timers.first().map_or(u64::MAX, |(time_ms, _)| *time_ms);
        match (self.groups.is_empty(), self.ready.is_empty()) {
            (true, _) => Next::Stop,
            (false, true) => Next::At(wake_ms),
            (false, false) => Next::At(now_ms),
        }
    }

    /// A queue may have been resumed, or its limits raised.
    fn handle_image(&mut self, _: &Context<'_>) {
        self.schedule_waiting();
    }

    fn retention_floor(&self) -> u64 {
        self.floors.values().copied().min().unwrap_or(u64::MAX)
    }

    fn stop(self, _: Unserved) {
        self.groups.into_values().for_each(|mut it| it.partition.stop(QueueError::NotLeader));
    }
}

impl Queues {
    pub(super) fn new(
        broker: BrokerId,
        statics: Arc<StaticConfigs>,
        budget: &Arc<Budget>,
        port: Port,
        context: &Context<'_>,
    ) -> Queues {
        Queues {
            broker,
            statics,
            caller: Caller::new(port),
            key: context.view.key(),
            round: context.round.unwrap_or_default(),
            charge: Charge::new(budget),
            groups: BTreeMap::new(),
            ready: VecDeque::new(),
            timers: BTreeSet::new(),
            waiting: BTreeSet::new(),
            floors: BTreeMap::new(),
            ends: (context.view.high_watermark(), context.view.last_stable_offset()),
            effort: 0,
            page_size: PAGE_SIZE,
        }
    }

    fn schedule(&mut self, group: &Group) {
        if self.groups.get_mut(group).is_some_and(|it| !std::mem::replace(&mut it.is_ready, true)) {
            self.ready.push_back(group.clone());
        }
    }

    fn schedule_waiting(&mut self) {
        std::mem::take(&mut self.waiting).iter().for_each(|group| self.schedule(group));
    }

    /// Hands an input to a share partition, and carries out what follows from it.
    fn run(&mut self, group: &Group, input: Input, context: &Context<'_>) {
        let Some(loaded) = self.groups.get_mut(group) else { return };
        if loaded.image_end.replace(context.image.end()) != Some(context.image.end()) {
            let view =
                ConfigView { image: context.image, statics: &self.statics, broker: self.broker };
            loaded.partition.settings = settings(group, self.key, &view, self.page_size);
        }
        let is_step = matches!(input, Input::Step);
        let mut step = Step {
            log: &context.view.reader(),
            high_watermark: context.view.high_watermark(),
            stable_end: context.view.last_stable_offset(),
            now: context.now,
            effort: self.effort,
            max_size: max_size(self.charge.budget()),
            wake_ms: u64::MAX,
            commands: Vec::new(),
        };
        match input {
            Input::Action(action) => loaded.partition.handle(action, &mut step),
            Input::Event(event) => loaded.partition.handle_event(event, &mut step),
            Input::Step => loaded.partition.step(&mut step),
        }
        let Step { effort, wake_ms, commands, .. } = step;
        commands.into_iter().for_each(|command| self.execute(group.clone(), command));
        if is_step {
            self.effort = effort.saturating_sub(STEP_EFFORT);
            self.finish_step(group, wake_ms, context.now.mono_ms);
        } else {
            self.schedule(group);
        }
    }

    /// Notes what a share partition waits for and holds, or unloads it.
    fn finish_step(&mut self, group: &Group, wake_ms: u64, now_ms: u64) {
        let Some(loaded) = self.groups.get_mut(group) else { return };
        let is_idle = loaded.partition.is_idle(now_ms);
        let size = if is_idle { 0 } else { loaded.partition.size() as u64 };
        self.charge.set(self.charge.size() + size - loaded.size);
        self.timers.remove(&(loaded.wake_ms, group.clone()));
        (loaded.is_ready, loaded.wake_ms, loaded.size) = (false, wake_ms, size);
        match loaded.partition.retention_floor() {
            Some(floor) => self.floors.insert(group.clone(), floor),
            None => self.floors.remove(group),
        };
        match loaded.partition.has_waiters() {
            true => self.waiting.insert(group.clone()),
            false => self.waiting.remove(group),
        };
        if is_idle {
            self.groups.remove(group);
        } else {
            self.timers.insert((wake_ms, group.clone()));
        }
    }

    fn execute(&self, group: Group, command: Command) {
        const FAILED: StateError = StateError::Unavailable;
        let caller = &self.caller;
        let coordinator = caller.calls().group_coordinator(&group);
        let respond = move |event| (group, event);
        match (command, coordinator) {
            (Command::Read(read), Some(key)) => {
                caller.call(key, read, |it| respond(Event::Read(it.unwrap_or(Err(FAILED)))));
            }
            (Command::Write(call, write), Some(key)) => {
                let event = move |it: Result<_, _>| Event::Written(call, it.unwrap_or(Err(FAILED)));
                caller.call(key, write, move |it| respond(event(it)));
            }
            (Command::TakePermits(request), Some(key)) => {
                let event = |it: Result<_, _>| respond(Event::Permitted(it.unwrap_or(Err(FAILED))));
                caller.call(key, request, event);
            }
            (Command::TakePermits(_), None) => {
                caller.spawn(|| respond(Event::Permitted(Err(FAILED))));
            }
            (Command::Read(_), None) => caller.spawn(|| respond(Event::Read(Err(FAILED)))),
            (Command::Write(call, _), None) => {
                caller.spawn(move || respond(Event::Written(call, Err(FAILED))));
            }
            (Command::Append { key, batch, epoch }, _) => {
                let reply = caller.reply(move |result| respond(Event::Appended { epoch, result }));
                caller.calls().append(key, AppendAccepted(batch), reply);
            }
            (Command::Spawn(work), _) => caller.spawn(|| respond(work())),
        }
    }
}

fn settings(group: &str, key: PartitionKey, view: &ConfigView<'_>, page_size: usize) -> Settings {
    let mut share = ShareSettings::new(group, view);
    let found = view.image.topic_by_id(TopicId::of(key));
    let topic = found.map(|it| it.name.clone()).unwrap_or_default();
    let partition_count = found.map_or(0, |it| it.partitions.len());
    let queue =
        view.image.queue(group).map(|_| Queue { group: group.into(), topic: topic.to_string() });
    let target = share.dead_letters.as_ref().and_then(|it| it.target(view.image));
    // In their own topic, dead letters would be delivered and copied without end.
    let target = target.filter(|topic| topic.id != TopicId::of(key)).and_then(|topic| {
        let index = key.partition.checked_rem(u32::try_from(topic.partitions.len()).ok()?)?;
        let config = TopicConfig::new(topic, view);
        let (max_batch_size, is_compacted) = (config.max_batch_size as usize, config.compact);
        Some(Target { key: topic.id.partition(index), max_batch_size, is_compacted })
    });
    // As in SQS, messages stay in their queue while its dead-letter queue does not exist.
    if share.archives_on_receive && share.dead_letters.is_some() && target.is_none() {
        share.delivery_count_limit = UNLIMITED_DELIVERIES;
    }
    let is_deleted =
        view.image.deleted_queue(group).is_some() && view.image.find_queue(group).is_none();
    Settings { share, topic, partition_count, queue, target, is_deleted, page_size }
}

/// Share partitions grow freely in the first half of the budget. After that each is limited to a
/// small size, so that all groups still make progress.
fn max_size(budget: &Budget) -> usize {
    match budget.used() {
        used if used < budget.limit / 2 => usize::MAX,
        used if used < budget.limit => 64 << 10,
        _ => BASE_SIZE,
    }
}
