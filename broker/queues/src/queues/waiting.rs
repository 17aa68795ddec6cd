//! The fetches and watches that wait for the records of one share partition.

use std::collections::VecDeque;

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::reply::Reply;

use super::acquire::MAX_IN_FLIGHT;
use super::cache::Stall;
use super::fetch::Waiter;
use super::linger::Linger;
use super::queue::{Queue, Search};
use super::store::Store;
use super::{QueueError, Worker};

/// How long a watch waits: less than the timeout of its call.
const WATCH_MS: u64 = 3000;

/// After a failover, a member with a record limit has this long from its first fetch to renew or
/// acknowledge its short locks. Other members hold so many that the partition would stand still.
const INHERITED_LOCK_MS: u64 = 2000;

#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// In the order of their arrival.
    pub(super) fetches: VecDeque<Waiter>,
    /// With their deadlines.
    watches: Vec<(u64, Reply<Result<bool, QueueError>>)>,
    linger: Linger,
    /// A search of this step has found nothing.
    is_drained: bool,
    /// A fetch of this step will try again shortly, so it needs the permits that are left.
    is_stalled: bool,
}

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.fetches.is_empty() && self.watches.is_empty()
    }

    pub(super) fn watch(&mut self, reply: Reply<Result<bool, QueueError>>, now_ms: u64) {
        self.watches.push((now_ms + WATCH_MS, reply));
    }

    pub(super) fn wake_watches(&mut self) {
        self.watches.drain(..).for_each(|(_, reply)| reply.send(Ok(true)));
    }

    pub(super) fn fail(&mut self, error: QueueError) {
        self.fetches.drain(..).for_each(|mut waiter| waiter.fail(error));
        self.watches.drain(..).for_each(|(_, reply)| reply.send(Err(error)));
    }

    /// Delivers the available records, and reports to the watches whether any are left.
    pub(super) fn step(
        &mut self,
        mut queue: Option<&mut Queue>,
        store: &mut Store,
        search: &mut Search<'_, '_>,
    ) {
        let mut fetches = std::mem::take(&mut self.fetches);
        fetches.retain(|waiter| !waiter.is_closed());
        let mut has_records = false;
        self.is_stalled = false;
        if store.is_failing() {
            fetches.iter_mut().for_each(|waiter| match waiter.worker() {
                Worker::Member(_) => waiter.visit(),
                Worker::Receiver(_) => waiter.fail(QueueError::TimedOut),
            });
        } else if let Some(queue) = queue.as_deref_mut() {
            end_inherited_locks(&fetches, queue, search);
            if !fetches.is_empty() {
                queue.permits.reuse(queue.records.acquired.offset_count(), search.settings.limits);
            }
            self.is_drained = false;
            fetches
                .retain_mut(|it| store.succeeded < it.call || self.serve(it, queue, store, search));
            has_records = !self.watches.is_empty()
                && !search.settings.is_paused
                && !queue.permits.is_denied(search.step)
                && queue.records.acquired.offset_count() < MAX_IN_FLIGHT
                && matches!(queue.next(0..u64::MAX, search), Ok(Some(_)));
        }
        if let Some(queue) = queue.filter(|_| !self.is_stalled) {
            let had_permits = queue.permits.give_back();
            queue.records.is_dirty |= had_permits && search.settings.limits.in_flight.is_some();
        }
        self.fetches = fetches;
        let now_ms = search.step.now.mono_ms;
        for (_, reply) in self.watches.extract_if(.., |it| has_records || it.0 <= now_ms) {
            reply.send(Ok(has_records));
        }
        self.watches.first().into_iter().for_each(|it| search.step.wake_at(it.0));
    }

    /// Gives a fetch its records if there are any. Returns whether it goes on waiting.
    fn serve(
        &mut self,
        waiter: &mut Waiter,
        queue: &mut Queue,
        store: &mut Store,
        search: &mut Search<'_, '_>,
    ) -> bool {
        let outcome = match self.waits_for_more(waiter, queue, search) {
            true => Ok(false),
            false => self.deliver(waiter, queue, store, search),
        };
        match outcome {
            Ok(_) => waiter.visit(),
            Err(Stall::Pending) => self.is_stalled = true,
            Err(Stall::Unreadable) => waiter.fail(QueueError::Storage),
        }
        matches!(outcome, Ok(false) | Err(Stall::Pending))
    }

    fn waits_for_more(
        &self,
        waiter: &mut Waiter,
        queue: &mut Queue,
        search: &mut Search<'_, '_>,
    ) -> bool {
        let (limits, step) = (waiter.limits(), &mut *search.step);
        if !limits.may_wait {
            return false;
        }
        let backlog = queue.backlog(step.high_watermark);
        if step.now.mono_ms < self.linger.until_ms() && (1..limits.max_records).contains(&backlog) {
            step.wake_at(self.linger.until_ms());
            return true;
        }
        limits.min_bytes > 1 && !waiter.offer(queue.available_size(limits, search))
    }

    /// Returns whether the fetch has got records. Its response then waits for the next write.
    fn deliver(
        &mut self,
        waiter: &Waiter,
        queue: &mut Queue,
        store: &mut Store,
        search: &mut Search<'_, '_>,
    ) -> Result<bool, Stall> {
        let (worker, now_ms) = (waiter.worker(), search.step.now.mono_ms);
        let locked = queue.locked_before(worker, search)?;
        if locked.is_empty() {
            if self.is_drained || queue.free_locks(worker, search.settings) == 0 {
                return Ok(false);
            }
            self.is_drained = queue.next(0..u64::MAX, search)?.is_none();
            if self.is_drained || !has_permits(waiter, queue, search)? {
                return Ok(false);
            }
        }
        let Some(claim) = waiter.claim(now_ms) else {
            search.step.wake_at(now_ms + 1);
            return Err(Stall::Pending);
        };
        let delivery = queue.acquire(worker, claim, locked, search);
        let count = delivery.acquired.record_count();
        let delivered = match worker {
            Worker::Member(member) => Some((member.clone(), delivery.acquired.ranges.clone())),
            // It repeats its call after a timeout, and then gets these records.
            Worker::Receiver(_) => None,
        };
        waiter.complete(delivery.acquired, delivery.is_alone);
        if count == 0 {
            return delivery.stall.map_or(Ok(false), Err);
        }
        self.linger.handle_delivered(count, now_ms);
        match is_planted(PlantedBug::DeliveryUnconfirmed) {
            true => waiter.stored().send(Ok(())),
            false => store.confirm(waiter.stored(), delivered, now_ms),
        }
        Ok(true)
    }
}

/// Whether the group's limits allow a delivery. The fetch stalls while the coordinator is asked.
fn has_permits(
    waiter: &Waiter,
    queue: &mut Queue,
    search: &mut Search<'_, '_>,
) -> Result<bool, Stall> {
    if !search.settings.limits.has_any() || queue.permits.count() > 0 {
        return Ok(true);
    }
    if queue.permits.is_denied(search.step) {
        return Ok(false);
    }
    let limits = waiter.limits();
    let count = queue.paced_count(limits, search.settings).unwrap_or(limits.max_records);
    queue.permits.want(count.max(1), queue.backlog(search.step.high_watermark));
    Err(Stall::Pending)
}

fn end_inherited_locks(fetches: &VecDeque<Waiter>, queue: &mut Queue, search: &mut Search<'_, '_>) {
    if queue.records.inherited.is_empty() {
        return;
    }
    for waiter in fetches {
        let Worker::Member(member) = waiter.worker() else { continue };
        let is_limited = search.settings.has_record_limit || waiter.limits().is_exact;
        let left_ms = if is_limited { INHERITED_LOCK_MS } else { 0 };
        queue.records.end_inherited(member, search.step.now.mono_ms + left_ms);
    }
    queue.update(search.settings, search.step);
}
