//! The scheduler as a service that is attached to every replica of a scheduled topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use synod_cluster::kafka_config::topic_config_table::SCHEDULE_PAUSED;
use synod_cluster::metadata::{TopicImage, named};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::Unserved;
use synod_replica::attached::{Attached, AttachedKind, Context, Next};
use synod_replica::calls::Port;
use synod_replica::memory::{Budget, Charge};
use synod_replica::partition::{PartitionView, Schedule, ScheduleStatus};

use super::leader::Leader;
use super::query::Query;
use super::tail::Tail;

/// The longest time between two looks at the wall clock.
const MAX_SLEEP_MS: u64 = 1000;

/// A fault is reported when records have waited this long. Failovers take less.
const BLOCKED_MS: u64 = 3000;

/// The time between two looks at the switch that skips delays.
const SWITCH_INTERVAL_MS: u64 = 50;

/// More than the longest delay.
const SKIPPED_MS: u64 = 11 * 365 * 86_400_000;

/// The scheduler, for a shard's list of attached services.
///
/// Only the brokers of a throwaway cluster have the switch `skips_delays`. While it is on, all
/// records are due. For the scheduler, its clock jumps ahead and later goes back.
pub fn kind(budget: Arc<Budget>, skips_delays: Option<&'static AtomicBool>) -> AttachedKind {
    AttachedKind::on_topics(
        // A mirror gets the deliveries of its source's scheduler.
        |config| config.schedule_target.is_some() && config.mirror.is_none(),
        move |port, context| Scheduler {
            view: context.view.clone(),
            tail: Tail::new(port.clone(), Charge::new(&budget)),
            port,
            leader: None,
            queries: Vec::new(),
            is_blocked: false,
            skips_delays,
        },
    )
}

/// Whether `schedule.paused` is set.
pub fn is_paused(topic: &TopicImage) -> bool {
    topic.configs.get(SCHEDULE_PAUSED.name).is_some_and(|it| it == "true")
}

#[derive(Debug)]
struct Scheduler {
    view: Arc<PartitionView>,
    port: Port,
    tail: Tail,
    leader: Option<Leader>,
    /// Each waits for the index to reach an offset, until a deadline.
    queries: Vec<(u64, u64, Query)>,
    is_blocked: bool,
    skips_delays: Option<&'static AtomicBool>,
}

impl Attached for Scheduler {
    type Request = Query;

    fn handle(&mut self, query: Query, context: &Context<'_>) {
        let deadline_ms = context.now.mono_ms + MAX_SLEEP_MS;
        self.queries.push((context.view.last_stable_offset(), deadline_ms, query));
    }

    fn step(&mut self, context: &Context<'_>) -> Next {
        let now_ms = context.now.mono_ms;
        let (skipped_ms, sleep_ms) = match self.skips_delays {
            None => (0, MAX_SLEEP_MS),
            Some(switch) if switch.load(Ordering::SeqCst) => (SKIPPED_MS, SWITCH_INTERVAL_MS),
            Some(_) => (0, SWITCH_INTERVAL_MS),
        };
        let time_ms = context.now.earliest_ms().max(0).cast_unsigned() + skipped_ms;
        if self.leader.as_ref().map(Leader::round) != context.round {
            self.leader = context.round.map(|round| Leader::new(&self.port, round));
        }
        let tail = &mut self.tail;
        tail.poll(context);
        let may_index = self.leader.as_ref().is_none_or(Leader::may_index);
        tail.is_paused = tail.is_out_of_memory() || !may_index;
        let mut timer_ms = now_ms + sleep_ms;
        match &mut self.leader {
            Some(leader) => timer_ms = timer_ms.min(leader.step(tail, context, time_ms)),
            None => tail.peek(context, time_ms),
        }
        tail.scan(context);
        if tail.index.sweep() || self.leader.take_if(|leader| leader.is_fenced()).is_some() {
            timer_ms = now_ms;
        }
        self.respond(now_ms);
        self.publish(now_ms);
        Next::At(timer_ms)
    }

    fn retention_floor(&self) -> u64 {
        match is_planted(PlantedBug::PendingRecordExpired) {
            true => self.tail.index.end(),
            false => self.tail.index.cursor().start,
        }
    }

    fn stop(self, _: Unserved) {
        self.view.set_schedule(None);
    }
}

impl Scheduler {
    fn respond(&mut self, now_ms: u64) {
        let index = &self.tail.index;
        let ready = self.queries.extract_if(.., |it| it.0 <= index.end() || it.1 <= now_ms);
        for (end, _, query) in ready {
            query.respond((end <= index.end()).then_some(index));
        }
    }

    /// Updates what producers and operators see.
    fn publish(&mut self, now_ms: u64) {
        let Tail { index, charge, fault, .. } = &self.tail;
        charge.set((index.size() + self.leader.as_ref().map_or(0, Leader::size)) as u64);
        // The switch is turned off when nothing is pending, so new records must count at once.
        let unindexed = self.view.last_stable_offset().saturating_sub(index.end());
        let unindexed = self.skips_delays.map_or(0, |_| unindexed);
        let status = self.leader.as_ref().map(|leader| {
            let late_ms = leader.late_ms(now_ms);
            let fault = fault.as_ref().or(leader.fault()).filter(|_| late_ms >= BLOCKED_MS);
            ScheduleStatus {
                pending: (index.count() + leader.stored_count()) as u64 + unindexed,
                next_due_ms: index.next_due_ms(),
                late_ms,
                delivered: leader.outbox.delivered,
                blocked: fault.cloned(),
            }
        });
        let blocked = status.as_ref().and_then(|status| status.blocked.as_ref());
        let partition = named(self.view.key());
        match blocked {
            Some(reason) if !self.is_blocked => tracing::warn!(
                %partition, %reason,
                "scheduled delivery is blocked; keeping the due records and retrying"
            ),
            None if self.is_blocked && status.is_some() => {
                tracing::info!(%partition, "scheduled delivery has resumed");
            }
            _ => {}
        }
        self.is_blocked = blocked.is_some();
        self.view.set_schedule(Some(Schedule { charge: charge.clone(), status }));
    }
}
