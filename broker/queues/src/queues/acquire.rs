//! Acquiring records for one fetch: how many, which may go together, and their bytes.

use std::ops::Range;

use bytes::Bytes;
use synod_cluster::kafka_config::ShareSettings;
use synod_wire::jobs::UNLIMITED_DELIVERIES;

use super::cache::{Need, Stall};
use super::fetch::Claim;
use super::pace::DEFAULT_RECORDS;
use super::queue::{MAX_RETRYING, Piece, Queue, Search};
use super::records::{Attempts, Holder, Lock, Term, delivery_limit};
use super::{Acquired, AcquiredRange, FetchLimits, Receiver, Worker};

const UNPARSED: Need = Need { is_parsed: false, is_sequential: false };

/// No receiver gets records while this many are locked. It bounds the size of the stored state.
pub(super) const MAX_IN_FLIGHT: u64 = 120_000;

/// The longest lock that is [`Term::Short`]: the most that Kafka allows by default.
const SHORT_LOCK_MS: u64 = 60_000;

/// Deliveries get smaller after this many at the latest, however high the delivery limit is.
const FULL_SIZE_DELIVERIES: u16 = 5;

#[derive(Debug, Default)]
pub(super) struct Delivery {
    pub(super) acquired: Acquired,
    /// The fetch must get nothing else.
    pub(super) is_alone: bool,
    pub(super) stall: Option<Stall>,
}

impl Queue {
    /// How many more records may be acquired, apart from the limits of the whole group.
    pub(super) fn free_locks(&self, worker: &Worker, settings: &ShareSettings) -> u64 {
        let limit = match worker {
            _ if settings.is_paused => 0,
            Worker::Member(_) => settings.max_record_locks as u64,
            Worker::Receiver(_) => MAX_IN_FLIGHT,
        };
        limit.saturating_sub(self.records.acquired.offset_count())
    }

    fn allowed_count(&self, worker: &Worker, settings: &ShareSettings) -> u64 {
        let permit_count = if settings.limits.has_any() { self.permits.count() } else { u64::MAX };
        self.free_locks(worker, settings).min(permit_count)
    }

    /// The size of a fetch, if that has left it at the clients' default and the pace decides.
    pub(super) fn paced_count(&self, limits: FetchLimits, settings: &ShareSettings) -> Option<u64> {
        let is_default = !limits.is_exact && limits.max_records >= DEFAULT_RECORDS;
        (settings.has_record_limit && is_default)
            .then(|| limits.max_records.min(self.pace.max_records()))
    }

    /// The size of the batches that a fetch could get, up to its minimum. Enough records count as
    /// enough bytes.
    pub(super) fn available_size(
        &mut self,
        limits: FetchLimits,
        search: &mut Search<'_, '_>,
    ) -> usize {
        let (mut from, mut count, mut size) = (0, 0, 0);
        let max_records = limits.max_records.min(search.settings.max_record_locks as u64);
        while size < limits.min_bytes && count < max_records {
            let Ok(Some(piece)) = self.next(from..u64::MAX, search) else { return size };
            if piece.batch.start >= from {
                let batch = search.cache.get(piece.offsets.start, UNPARSED, search.step);
                size += batch.map_or(0, |it| it.bytes().len());
            }
            (from, count) = (piece.offsets.end, count + count_of(&[piece]));
        }
        limits.min_bytes
    }

    /// The records that an earlier call of a repeated receive has locked, as they were before it.
    pub(super) fn locked_before(
        &self,
        worker: &Worker,
        search: &mut Search<'_, '_>,
    ) -> Result<Vec<Piece>, Stall> {
        let mut pieces = Vec::new();
        let Worker::Receiver(Receiver { id: own, is_repeated: true, .. }) = worker else {
            return Ok(pieces);
        };
        let locks = self.records.acquired.within(search.step.log.start()..u64::MAX);
        let is_own = |lock: &Lock| matches!(lock.holder, Holder::Receive { id, .. } if id == *own);
        for (mut rest, lock) in locks.filter(|(_, lock)| is_own(lock)) {
            let attempts = Attempts { count: lock.attempts.count - 1, ..lock.attempts };
            while !rest.is_empty() {
                let batch = search.cache.get(rest.start, UNPARSED, search.step)?.offsets();
                let offsets = rest.start..rest.end.min(batch.end);
                rest.start = offsets.end;
                pieces.push(Piece { offsets, attempts, batch });
            }
        }
        Ok(pieces)
    }

    /// Locks `pieces` again, or other records if there are none.
    pub(super) fn acquire(
        &mut self,
        worker: &Worker,
        mut claim: Claim,
        mut pieces: Vec<Piece>,
        search: &mut Search<'_, '_>,
    ) -> Delivery {
        let (mut delivery, limits) = (Delivery::default(), &mut claim.left);
        if let Some(count) = self.paced_count(*limits, search.settings) {
            limits.max_records = count;
            // Another partition would add as many records again.
            delivery.is_alone = true;
        }
        limits.is_exact |= search.settings.has_record_limit;
        let is_repeated = !pieces.is_empty();
        if !is_repeated {
            delivery.stall = self.choose(worker, claim, search, &mut pieces).err();
        }
        let (mut size, mut included) = (0, 0);
        for pieces in pieces.chunk_by(|a, b| a.batch.end == b.batch.end) {
            let bytes = read(pieces, search).inspect_err(|stall| delivery.stall = Some(*stall));
            let Ok(bytes) = bytes else { break };
            size += bytes.len();
            if size > claim.left.max_bytes && !(claim.is_empty && included == 0) {
                break;
            }
            delivery.acquired.batches.push(bytes);
            included += pieces.len();
        }
        pieces.truncate(included);
        if !is_repeated {
            self.turns.handle_delivered(&pieces, search.end());
            self.permits.spend(count_of(&pieces));
        }
        delivery.is_alone |= pieces.iter().any(|it| is_last_try(it.attempts, search.settings));
        delivery.acquired.ranges = self.lock(worker, &pieces, search);
        delivery.acquired.receipt_key = self.records.receipt_key.unwrap_or_default();
        delivery
    }

    /// Collects the records of one delivery, ascending. A plain share group gets the lowest ones,
    /// as in Kafka.
    fn choose(
        &mut self,
        worker: &Worker,
        claim: Claim,
        search: &mut Search<'_, '_>,
        pieces: &mut Vec<Piece>,
    ) -> Result<(), Stall> {
        let settings = search.settings;
        let mut preferred = [None, None];
        match worker {
            Worker::Receiver(receiver) if settings.ordered_by_key && receiver.takes_runs => {
                let max_count = claim.left.max_records.min(self.allowed_count(worker, settings));
                let result = self.choose_runs(max_count as usize, search, pieces);
                pieces.sort_unstable_by_key(|piece| piece.offsets.start);
                return result;
            }
            _ if settings.ordered_by_key => {}
            Worker::Member(_) if !settings.has_record_limit => {}
            _ => preferred = self.turns.preferred(&self.records, MAX_RETRYING),
        }
        for offsets in preferred.into_iter().chain([Some(0..u64::MAX)]).flatten() {
            if pieces.is_empty() {
                self.choose_within(offsets, worker, claim, search, pieces)?;
            }
        }
        Ok(())
    }

    /// Collects the first record of some keys, each with as many of its successors as fit.
    fn choose_runs(
        &mut self,
        max_count: usize,
        search: &mut Search<'_, '_>,
        pieces: &mut Vec<Piece>,
    ) -> Result<(), Stall> {
        let mut from = 0;
        while pieces.len() < max_count
            && let Some(heads) = self.next(from..u64::MAX, search)?
        {
            let head = heads.offsets.start;
            from = head + 1;
            pieces.push(Piece { offsets: head..from, ..heads });
            self.add_successors(head, max_count - pieces.len(), search, pieces)?;
        }
        Ok(())
    }

    /// Collects the lowest records within `offsets` that the worker may have.
    fn choose_within(
        &mut self,
        offsets: Range<u64>,
        worker: &Worker,
        claim: Claim,
        search: &mut Search<'_, '_>,
        pieces: &mut Vec<Piece>,
    ) -> Result<(), Stall> {
        let settings = search.settings;
        // Up to `soft` records, and then the rest of their last batch up to `hard`.
        let (soft, mut hard) = (claim.left.max_records, self.allowed_count(worker, settings));
        if claim.left.is_exact {
            hard = hard.min(soft);
        }
        let mut count = 0;
        let mut from = offsets.start;
        let mut is_reduced = false;
        let mut suspects = None;
        while count < hard {
            let until =
                if count < soft { offsets.end } else { pieces.last().map_or(0, |it| it.batch.end) };
            let Some(mut piece) = self.next(from..until, search)? else { break };
            from = piece.offsets.end;
            let is_last = is_last_try(piece.attempts, settings);
            if let Worker::Member(member) = worker
                && piece.attempts.is_abandoned
            {
                let held = *suspects.get_or_insert_with(|| self.suspects(member, settings));
                if held.is_some_and(|has_last| has_last || is_last) {
                    continue;
                }
            }
            if let Worker::Member(_) = worker
                && let Some(size) = reduced_size(piece.attempts, settings)
            {
                if (count > 0 && (is_last || !is_reduced)) || (is_last && !claim.is_empty) {
                    break;
                }
                (hard, is_reduced) = (hard.min(size).min(soft), true);
            }
            piece.offsets.end = from.min(piece.offsets.start + hard.saturating_sub(count));
            count += piece.offsets.end - piece.offsets.start;
            pieces.extend(Some(piece).filter(|it| !it.offsets.is_empty()));
        }
        Ok(())
    }

    /// `Some` if the member holds records that may have crashed a worker before, and `true` if one
    /// of them is on its last try. A worker that prefetches must not hold such a last try together
    /// with another suspect, or both would be archived.
    fn suspects(&self, member: &str, settings: &ShareSettings) -> Option<bool> {
        let locks = self.records.acquired.iter().map(|(_, lock)| lock);
        let held = locks.filter(|lock| lock.attempts.is_abandoned && lock.is_of(member));
        held.map(|lock| lock.attempts.count >= delivery_limit(settings)).max()
    }

    fn lock(
        &mut self,
        worker: &Worker,
        pieces: &[Piece],
        search: &mut Search<'_, '_>,
    ) -> Vec<AcquiredRange> {
        let (now_ms, mut lock_ms) = (search.step.now.mono_ms, search.settings.lock_duration_ms);
        let holder = match worker {
            Worker::Member(member) => {
                let term = if lock_ms > SHORT_LOCK_MS { Term::Long } else { Term::Short };
                Holder::Member(member.clone(), term)
            }
            Worker::Receiver(receiver) => {
                lock_ms = receiver.lock_ms.unwrap_or(lock_ms);
                self.records.receipt_key.get_or_insert(receiver.new_key);
                self.records.receive_count += 1;
                Holder::Receive { id: receiver.id, number: self.records.receive_count }
            }
        };
        let size = u16::try_from(count_of(pieces)).unwrap_or(u16::MAX);
        let mut ranges: Vec<AcquiredRange> = Vec::new();
        let is_run =
            |a: &Piece, b: &Piece| a.offsets.end == b.offsets.start && a.attempts == b.attempts;
        for run in pieces.chunk_by(is_run) {
            let offsets = run[0].offsets.start..run[run.len() - 1].offsets.end;
            let mut attempts = run[0].attempts;
            if attempts.count == 0 {
                attempts.first_size = size;
            }
            attempts.count = UNLIMITED_DELIVERIES.min(attempts.count.saturating_add(1));
            self.order.iter_mut().for_each(|order| order.ready.remove(&offsets));
            let (holder, delivery, expiry_ms) = (holder.clone(), (now_ms, size), now_ms + lock_ms);
            self.records.lock(
                offsets.clone(),
                Lock { is_inherited: false, holder, delivery, expiry_ms, attempts },
            );
            match ranges.last_mut() {
                Some(last)
                    if last.offsets.end == offsets.start
                        && last.delivery_count == attempts.count =>
                {
                    last.offsets.end = offsets.end;
                }
                _ => ranges.push(AcquiredRange { offsets, delivery_count: attempts.count }),
            }
        }
        for Piece { batch, .. } in pieces {
            let available = self.records.available.within(batch.clone()).next();
            if available.is_none() && batch.end <= self.records.end {
                search.cache.remove(batch.end);
            }
        }
        ranges
    }
}

fn count_of(pieces: &[Piece]) -> u64 {
    pieces.iter().map(|it| it.offsets.end - it.offsets.start).sum()
}

fn is_last_try(attempts: Attempts, settings: &ShareSettings) -> bool {
    attempts.count > 0 && attempts.count >= delivery_limit(settings).saturating_sub(1)
}

/// Most records that may be delivered together with one that has failed often. From half the
/// delivery limit on, each try has half the records of the one before, as in Kafka. The last try is
/// alone, so that a record which crashes every worker is archived without its neighbours.
fn reduced_size(attempts: Attempts, settings: &ShareSettings) -> Option<u64> {
    if is_last_try(attempts, settings) {
        return Some(1);
    }
    let full_count = delivery_limit(settings).div_ceil(2).clamp(2, FULL_SIZE_DELIVERIES);
    let halvings = attempts.count.checked_sub(full_count)? + 1;
    Some(attempts.first_size.checked_shr(halvings.into()).unwrap_or(0).max(1).into())
}

/// The batch of these pieces, without its other records if that saves much.
fn read(pieces: &[Piece], search: &mut Search<'_, '_>) -> Result<Bytes, Stall> {
    let (offset, count) = (pieces[0].offsets.start, count_of(pieces));
    let batch = search.cache.get(offset, UNPARSED, search.step)?;
    let whole = batch.bytes().clone();
    if batch.is_sent_whole(count) {
        return Ok(whole);
    }
    let Ok(batch) = search.cache.get(offset, Need { is_parsed: true, ..UNPARSED }, search.step)
    else {
        return Ok(whole);
    };
    let Range { start, end } = batch.offsets();
    // An excerpt is not compressed. A small part is worth that, as the client parses less.
    let is_better = |it: &Bytes| it.len() < whole.len() || 8 * count <= end - start;
    let excerpt = batch.excerpt(pieces.iter().map(|it| it.offsets.clone())).filter(is_better);
    Ok(excerpt.unwrap_or(whole))
}
