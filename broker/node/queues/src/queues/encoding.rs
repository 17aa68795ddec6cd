//! The stored form of [`Records`]. All numbers are unsigned varints:
//!
//! ```text
//! state   = version(0) (end - start) wall-clock-ms section(available) section(acquired)
//!           section(retrying) section(archiving)
//! section = range-count range*
//! range   = (gap << 2 | is-long << 1 | has-detail) [length] [detail]
//! ```
//!
//! The gap counts from the end of the previous range of the section, or from the start offset. The
//! detail's lowest byte is the delivery count. Above it is the remaining backoff in milliseconds
//! (retrying), or 1 for a rejected record (archiving). A lock is not stored: an acquired record is
//! read back as available, without its last delivery.

use std::ops::Range;

use bytes::Bytes;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::Now;

use super::records::{Attempts, Failure, Records, Retry};

const VERSION: u64 = 0;

impl Records {
    pub(super) fn encode(&self, now: Now) -> Bytes {
        let (mut out, start) = (Vec::new(), self.start());
        for number in [VERSION, self.end - start, now.wall_ms.max(0).cast_unsigned()] {
            put(&mut out, number);
        }
        let mut section =
            |count: usize, ranges: &mut dyn Iterator<Item = (Range<u64>, u8, u64)>| {
                put(&mut out, count as u64);
                let mut previous = start;
                for (offsets, delivery_count, extra) in ranges {
                    let length = offsets.end - offsets.start;
                    let detail = extra << 8 | u64::from(delivery_count);
                    let flags = u64::from(length > 1) << 1 | u64::from(detail > 0);
                    put(&mut out, (offsets.start - previous) << 2 | flags);
                    if length > 1 {
                        put(&mut out, length);
                    }
                    if detail > 0 {
                        put(&mut out, detail);
                    }
                    previous = offsets.end;
                }
            };
        let Records { available, acquired, retrying, archiving, .. } = self;
        section(available.range_count(), &mut available.iter().map(|(at, it)| (at, it.count, 0)));
        let mut locks = acquired.iter().map(|(at, it)| (at, it.attempts.count - 1, 0));
        section(acquired.range_count(), &mut locks);
        let left = |retry: &Retry| retry.due_ms.saturating_sub(now.mono_ms);
        let mut retries = retrying.iter().map(|(at, it)| (at, it.attempts.count, left(it)));
        section(retrying.range_count(), &mut retries);
        let mut failures =
            archiving.iter().map(|(at, it)| (at, it.delivery_count, u64::from(it.is_rejected)));
        section(archiving.range_count(), &mut failures);
        out.into()
    }

    /// `None` if the bytes are malformed. No bytes are the state after a reset.
    pub(super) fn decode(start: u64, mut bytes: &[u8], now: Now) -> Option<Records> {
        let mut records = Records { end: start, ..Records::default() };
        if bytes.is_empty() {
            return Some(records);
        }
        let bytes = &mut bytes;
        take(bytes).filter(|version| *version == VERSION)?;
        records.end = start.checked_add(take(bytes)?)?;
        // A clock that is behind the writer's cannot extend a backoff beyond what was left of it.
        let elapsed_ms = now.earliest_ms().max(0).cast_unsigned().saturating_sub(take(bytes)?);
        for section in 0..4 {
            let mut previous = start;
            for _ in 0..take(bytes)? {
                let head = take(bytes)?;
                let length = if head & 2 == 0 { 1 } else { take(bytes)? };
                let detail = if head & 1 == 0 { 0 } else { take(bytes)? };
                let first = previous.checked_add(head >> 2)?;
                previous = first.checked_add(length).filter(|end| *end <= records.end)?;
                let (offsets, count, extra) = (first..previous, detail as u8, detail >> 8);
                let size = if count == 0 { 0 } else { u16::try_from(length).unwrap_or(u16::MAX) };
                let attempts = Attempts { count, first_size: size, is_abandoned: false };
                match section {
                    1 if is_planted(PlantedBug::LocksStoredAsFinished) => {}
                    0 | 1 => records.available.insert(offsets, attempts),
                    2 => {
                        let due_ms = now.mono_ms + extra.saturating_sub(elapsed_ms);
                        records.retrying.insert(offsets, Retry { due_ms, attempts });
                    }
                    _ => {
                        let failure = Failure { delivery_count: count, is_rejected: extra == 1 };
                        records.archiving.insert(offsets, failure);
                    }
                }
            }
        }
        Some(records)
    }
}

fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take(bytes: &mut &[u8]) -> Option<u64> {
    let size = bytes.iter().take(10).position(|byte| *byte < 0x80)? + 1;
    let number = bytes.split_off(..size)?;
    Some(number.iter().rev().fold(0, |sum, byte| sum << 7 | u64::from(byte & 0x7f)))
}
