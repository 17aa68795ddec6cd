//! The loaded state of a share partition, and the search for the next record to deliver.

use std::ops::Range;

use synod_cluster::kafka_config::ShareSettings;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_wire::jobs;

use super::cache::{Cache, Need, Stall};
use super::context::Step;
use super::key_order::KeyOrder;
use super::pace::Pace;
use super::permits::Permits;
use super::records::{Attempts, Records, delivery_limit};
use super::turns::Turns;

/// Most offsets that get a state, or a key, at once.
const CHUNK: u64 = 4096;

/// With this many records in backoff, or ranges of unwritten dead letters, no record is delivered
/// for the first time. Together with the look-ahead, these bound the size of the stored state.
pub(super) const MAX_RETRYING: u64 = 1 << 20;
const MAX_ARCHIVING_RANGES: usize = 1 << 13;

/// A record whose timestamp is further ahead than this has a wrong one, and is not delayed.
const MAX_CLOCK_ERROR_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Queue {
    pub(super) records: Records,
    /// Only with `share.ordering=key`. It is derived from `records` and the log.
    pub(super) order: Option<KeyOrder>,
    pub(super) pace: Pace,
    pub(super) permits: Permits,
    pub(super) turns: Turns,
    /// An earlier leader may have delivered the records before this offset without storing that.
    pub(super) inherited_end: u64,
}

/// What a search reads with.
#[derive(Debug)]
pub(super) struct Search<'a, 'b> {
    pub(super) cache: &'a mut Cache,
    pub(super) settings: &'a ShareSettings,
    /// See [`Settings::queue`](super::context::Settings::queue).
    pub(super) queue: Option<&'a jobs::Queue>,
    pub(super) step: &'a mut Step<'b>,
}

/// Available records of one batch with the same attempts.
#[derive(Clone, Debug)]
pub(super) struct Piece {
    pub(super) offsets: Range<u64>,
    pub(super) attempts: Attempts,
    pub(super) batch: Range<u64>,
}

/// What becomes of some available records.
#[derive(Debug)]
enum Found {
    Piece(Piece),
    /// They needed no delivery, and are no longer available.
    Ended,
    /// They are younger than the minimum age, as are those after them.
    NotDue,
}

impl Search<'_, '_> {
    /// The end of the offsets that the group may read.
    pub(super) fn end(&self) -> u64 {
        if self.settings.read_committed { self.step.stable_end } else { self.step.high_watermark }
    }

    /// Whether the first of these offsets has a record for this group, the end of the offsets for
    /// which that is the same, and the offsets of their batch.
    /// Counts the records that are too old, which the caller then skips.
    fn run(
        &mut self,
        offsets: &Range<u64>,
        need: Need,
        expired_count: &mut u64,
    ) -> Result<(bool, u64, Range<u64>), Stall> {
        let need = Need { is_parsed: need.is_parsed || self.queue.is_some(), ..need };
        let batch = self.cache.get(offsets.start, need, self.step)?;
        let hides_aborted =
            self.settings.read_committed && !is_planted(PlantedBug::AbortedJobDelivered);
        if hides_aborted && batch.is_aborted(self.step.log.local()) {
            return Ok((false, offsets.end.min(batch.offsets().end), batch.offsets()));
        }
        let (has_records, end) = match (batch.run(offsets), self.queue) {
            ((true, end), Some(queue)) => batch.run_of(queue, &(offsets.start..end)),
            (run, _) => run,
        };
        let oldest_ms = self.step.now.expiry_ms().saturating_sub_unsigned(self.settings.max_age_ms);
        if has_records
            && self.settings.max_age_ms > 0
            && (0..oldest_ms).contains(&batch.timestamp())
        {
            *expired_count += end - offsets.start;
            return Ok((false, end, batch.offsets()));
        }
        Ok((has_records, end, batch.offsets()))
    }

    /// Whether a record has reached the minimum age. If not, a step follows when it has.
    fn is_due(&mut self, offset: u64, need: Need) -> Result<bool, Stall> {
        let min_age_ms = self.settings.min_age_ms;
        if min_age_ms == 0 {
            return Ok(true);
        }
        let timestamp = self.cache.get(offset, need, self.step)?.timestamp();
        let due_ms = timestamp.saturating_add_unsigned(min_age_ms);
        let left_ms = u64::try_from(due_ms.saturating_sub(self.step.now.wall_ms)).unwrap_or(0);
        let must_wait = (1..=min_age_ms + MAX_CLOCK_ERROR_MS).contains(&left_ms);
        if must_wait {
            self.step.wake_at(self.step.now.mono_ms + left_ms);
        }
        Ok(!must_wait)
    }
}

impl Queue {
    /// An estimate of its memory.
    pub(super) fn size(&self) -> usize {
        128 * self.records.range_count()
            + 1024 * self.records.errors.len()
            + self.order.as_ref().map_or(0, KeyOrder::size)
    }

    /// The offsets that wait for a delivery, or have no state yet.
    pub(super) fn backlog(&self, high_watermark: u64) -> u64 {
        self.records.available.offset_count() + high_watermark.saturating_sub(self.records.end)
    }

    /// Applies the settings, the log's start and the timers.
    pub(super) fn update(&mut self, settings: &ShareSettings, step: &mut Step<'_>) {
        let (records, now_ms) = (&mut self.records, step.now.mono_ms);
        if settings.ordered_by_key != self.order.is_some() {
            self.order = settings.ordered_by_key.then(KeyOrder::default);
        }
        let locked_count = records.acquired.offset_count();
        records.expire(settings, now_ms);
        if records.acquired.offset_count() < locked_count {
            self.pace = Pace::default();
        }
        records.expired_count += records.skip(&(0..step.log.start()));
        let returned = std::mem::take(&mut records.returned);
        let ended = std::mem::take(&mut records.ended);
        let Some(order) = &mut self.order else { return };
        returned.iter().for_each(|offsets| order.handle_returned(offsets.clone()));
        order.handle_ended(&ended, records, now_ms);
        if is_planted(PlantedBug::ReleaseUnblocksKey) {
            order.handle_ended(&returned, records, now_ms);
        }
    }

    /// The first records within `offsets` that may be delivered.
    pub(super) fn next(
        &mut self,
        offsets: Range<u64>,
        search: &mut Search<'_, '_>,
    ) -> Result<Option<Piece>, Stall> {
        let (mut from, until) = (offsets.start, offsets.end.min(search.end()));
        let is_full = self.is_full();
        loop {
            let Some((offsets, attempts)) = self.next_available(from) else {
                if self.look_ahead(until, is_full, search)? {
                    continue;
                }
                return Ok(None);
            };
            if offsets.start >= until {
                return Ok(None);
            }
            if is_full && attempts.count == 0 {
                from = offsets.end;
                continue;
            }
            match self.examine(offsets, attempts, search)? {
                Found::Piece(piece) => return Ok(Some(piece)),
                Found::Ended => {}
                Found::NotDue => return Ok(None),
            }
        }
    }

    /// Adds the records that follow `head` in its key, while they can be delivered with it.
    pub(super) fn add_successors(
        &mut self,
        head: u64,
        max_count: usize,
        search: &mut Search<'_, '_>,
        pieces: &mut Vec<Piece>,
    ) -> Result<(), Stall> {
        while self.order.as_ref().is_some_and(|order| order.end <= head + max_count as u64)
            && self.look_ahead(search.end(), self.is_full(), search)?
        {}
        let successors = self.order.iter().flat_map(|order| order.successors(head));
        for offset in Vec::from_iter(successors.take(max_count)) {
            let Some(&attempts) = self.records.available.get(offset) else { break };
            let Found::Piece(piece) = self.examine(offset..offset + 1, attempts, search)? else {
                break;
            };
            pieces.push(piece);
        }
        Ok(())
    }

    /// Decides about the first of some available records.
    fn examine(
        &mut self,
        offsets: Range<u64>,
        attempts: Attempts,
        search: &mut Search<'_, '_>,
    ) -> Result<Found, Stall> {
        let need = Need { is_parsed: false, is_sequential: false };
        let (has_records, end, batch) =
            search.run(&offsets, need, &mut self.records.expired_count)?;
        let offsets = offsets.start..end;
        let settings = search.settings;
        Ok(if !has_records {
            self.records.skip(&offsets);
            Found::Ended
        } else if settings.archives_on_receive && attempts.count >= delivery_limit(settings) {
            self.records.available.remove(&offsets);
            self.records.archive(offsets, attempts, false, settings);
            Found::Ended
        } else if attempts.count == 0 && !search.is_due(offsets.start, need)? {
            Found::NotDue
        } else {
            Found::Piece(Piece { offsets, attempts, batch })
        })
    }

    /// Whether no record may be delivered for the first time.
    fn is_full(&self) -> bool {
        self.records.retrying.offset_count() >= MAX_RETRYING
            || self.records.archiving.range_count() >= MAX_ARCHIVING_RANGES
    }

    fn next_available(&mut self, from: u64) -> Option<(Range<u64>, Attempts)> {
        let available = &self.records.available;
        let Some(order) = &mut self.order else {
            return available.next(from).map(|(offsets, attempts)| (offsets, *attempts));
        };
        loop {
            let (ready, ()) = order.ready.next(from)?;
            if let Some((offsets, attempts)) = available.within(ready.clone()).next() {
                return Some((offsets, *attempts));
            }
            order.ready.remove(&ready);
        }
    }

    /// Learns the keys of more records, or else makes more records available. Returns whether it
    /// has advanced.
    fn look_ahead(
        &mut self,
        until: u64,
        is_full: bool,
        search: &mut Search<'_, '_>,
    ) -> Result<bool, Stall> {
        let may_grow = !is_full && self.size() < search.step.max_size;
        let (records, step) = (&mut self.records, &mut *search.step);
        let need = Need { is_parsed: self.order.is_some(), is_sequential: true };
        if let Some(order) = &mut self.order {
            let open = records.next_open(order.end.max(step.log.start()));
            if open.as_ref().map_or(records.end, |it| it.start) >= until {
                return Ok(false);
            }
            if order.look_ahead_ms() > step.now.mono_ms {
                step.wake_at(order.look_ahead_ms());
                return Ok(false);
            }
            if let Some(open) = open {
                let batch = search.cache.get(open.start, need, step)?;
                let (has_records, end) = batch.run(&open);
                let end = end.min(open.start + CHUNK);
                // Compaction has removed a record that an earlier leader delivered. Its key is
                // unknown, so any later record may be its successor, and waits for the lock to end.
                if !has_records && records.acquired.within(open.start..end).next().is_some() {
                    return Ok(false);
                }
                order.push(open.start, batch.keys(open.start..end));
                if !has_records {
                    records.skip(&(open.start..end));
                }
                step.spend(64 * (end - open.start) as usize);
                return if step.has_effort() { Ok(true) } else { Err(Stall::Pending) };
            }
        }
        if records.end >= until || !may_grow {
            return Ok(false);
        }
        let (has_records, end, batch) =
            search.run(&(records.end..u64::MAX), need, &mut records.expired_count)?;
        match has_records {
            true => records.extend(end.min(records.end + CHUNK)),
            false => records.end = end,
        }
        if !has_records && end == batch.end {
            search.cache.remove(end);
        }
        Ok(true)
    }
}
