//! The stored form of [`Records`]. All numbers are unsigned varints:
//!
//! ```text
//! state   = version(1) (end - start) wall-clock-ms round expired-count key key
//!           section(available) section(acquired) section(retrying) section(archiving)
//!           list(member) list((offset - start) error)
//! section = list(range)
//! range   = (gap << 2 | is-long << 1 | has-detail) [length] [detail] [holder]
//! ```
//!
//! A list and a text begin with their length. The gap counts from the end of the previous range of
//! the section, or from the start offset. The detail's lowest 16 bits are the delivery count. Above
//! them is the remaining backoff in milliseconds (retrying), 1 for a rejected record (archiving),
//! or the remaining time and two bits for the kind of holder (acquired). The holder is the id of a
//! receive, or an index into the members.
//!
//! Version 0 is written below cluster version 8. It has only the first three numbers and the
//! sections, with 8 bits for the count. It stores an acquired record without its last delivery.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::Now;

use super::receipts::ReceiptKey;
use super::records::{Attempts, Failure, Holder, Lock, Records, Retry, Term};

/// The remaining time of a lock is rounded up to this, so that neighbours share a range.
const LOCK_UNIT_MS: u64 = 100;

/// The latest receives whose ids are stored, so that they can be repeated after a failover.
const STORED_RECEIVES: u64 = 1024;

/// The kinds of holders. Only the first is not followed by a number.
const OLD_RECEIVE: u64 = 0;
const RECEIVE: u64 = 1;
const SHORT: u64 = 2;
const LONG: u64 = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Detail {
    count: u16,
    extra: u64,
    holder: Option<u64>,
}

type Section = Vec<(Range<u64>, Detail)>;

impl Records {
    /// Without the leader's round, it writes version 0.
    pub(super) fn encode(&self, now: Now, round: Option<u32>) -> Bytes {
        let (mut out, start) = (Vec::new(), self.start());
        let version = u64::from(round.is_some());
        let mut header = vec![version, self.end - start, now.wall_ms.max(0).cast_unsigned()];
        if let Some(round) = round {
            header.extend([round.into(), self.expired_count]);
            header.extend(self.receipt_key.unwrap_or_default().0);
        }
        header.into_iter().for_each(|number| put(&mut out, number));
        let plain = |count, extra| Detail { count, extra, holder: None };
        let left = |due_ms: u64| due_ms.saturating_sub(now.mono_ms);
        let (mut members, mut indexes) = (Vec::new(), BTreeMap::new());
        let locks = section(self.acquired.iter(), |lock| {
            let (kind, holder) = match &lock.holder {
                _ if version == 0 => return plain(lock.attempts.count - 1, 0),
                Holder::Receive { id: id @ 1.., number }
                    if number + STORED_RECEIVES > self.receive_count =>
                {
                    (RECEIVE, Some(*id))
                }
                Holder::Receive { .. } => (OLD_RECEIVE, None),
                Holder::Member(member, term) => {
                    let index = indexes.entry(member).or_insert_with(|| {
                        members.push(member);
                        members.len() as u64 - 1
                    });
                    (if *term == Term::Long { LONG } else { SHORT }, Some(*index))
                }
            };
            let extra = left(lock.expiry_ms).div_ceil(LOCK_UNIT_MS) << 2 | kind;
            Detail { count: lock.attempts.count, extra, holder }
        });
        for section in [
            section(self.available.iter(), |it| plain(it.count, 0)),
            locks,
            section(self.retrying.iter(), |it| plain(it.attempts.count, left(it.due_ms))),
            section(self.archiving.iter(), |it| plain(it.delivery_count, it.is_rejected.into())),
        ] {
            put_section(&mut out, start, 8 << version, section);
        }
        if version > 0 {
            put(&mut out, members.len() as u64);
            members.into_iter().for_each(|member| put_text(&mut out, member));
            let errors =
                self.errors.range(start..).filter(|it| self.archiving.get(*it.0).is_some());
            put(&mut out, errors.clone().count() as u64);
            for (offset, error) in errors {
                put(&mut out, offset - start);
                put_text(&mut out, error);
            }
        }
        out.into()
    }

    /// Also returns the round of the writer, or `u32::MAX` if it is unknown. `None` if the bytes
    /// are malformed. No bytes are the state after a reset.
    pub(super) fn decode(start: u64, mut bytes: &[u8], now: Now) -> Option<(Records, u32)> {
        let (mut records, mut round) = (Records { end: start, ..Records::default() }, u32::MAX);
        if bytes.is_empty() {
            return Some((records, round));
        }
        let bytes = &mut bytes;
        let version = take(bytes).filter(|version| *version <= 1)?;
        records.end = start.checked_add(take(bytes)?)?;
        // A clock that is behind the writer's cannot extend a timer beyond what was left of it.
        let elapsed_ms = now.earliest_ms().max(0).cast_unsigned().saturating_sub(take(bytes)?);
        let due = |left_ms: u64| now.mono_ms + left_ms.saturating_sub(elapsed_ms);
        if version > 0 {
            (round, records.expired_count) = (take(bytes)?.try_into().ok()?, take(bytes)?);
            let key = ReceiptKey([take(bytes)?, take(bytes)?]);
            records.receipt_key = Some(key).filter(|key| *key != ReceiptKey::default());
        }
        let [available, locks, retrying, archiving] = [false, version > 0, false, false]
            .map(|has_holders| take_section(bytes, start..records.end, 8 << version, has_holders));
        let mut members: Vec<Arc<str>> = Vec::new();
        if version > 0 {
            for _ in 0..take(bytes)? {
                members.push(take_text(bytes)?.into());
            }
            for _ in 0..take(bytes)? {
                records.errors.insert(start.checked_add(take(bytes)?)?, take_text(bytes)?.into());
            }
        }
        for (offsets, detail) in available? {
            records.available.insert(offsets.clone(), attempts(&offsets, detail));
        }
        for (offsets, detail) in locks? {
            let attempts = attempts(&offsets, detail);
            if version == 0 || is_planted(PlantedBug::LocksForgotten) {
                records.available.insert(offsets, attempts);
            } else if !is_planted(PlantedBug::LocksStoredAsFinished) {
                let holder = holder(detail, &members)?;
                let expiry_ms = due((detail.extra >> 2) * LOCK_UNIT_MS);
                let lock =
                    Lock { is_inherited: true, holder, delivery: (0, 0), expiry_ms, attempts };
                records.acquired.insert(offsets, lock);
            }
        }
        for (offsets, detail) in retrying? {
            let retry = Retry { due_ms: due(detail.extra), attempts: attempts(&offsets, detail) };
            records.retrying.insert(offsets, retry);
        }
        for (offsets, Detail { count, extra, .. }) in archiving? {
            let failure = Failure { delivery_count: count, is_rejected: extra == 1 };
            records.archiving.insert(offsets, failure);
        }
        records.inherited.extend(members);
        Some((records, round))
    }
}

fn attempts(offsets: &Range<u64>, Detail { count, .. }: Detail) -> Attempts {
    let size = u16::try_from(offsets.end - offsets.start).unwrap_or(u16::MAX);
    Attempts { count, first_size: if count == 0 { 0 } else { size }, ..Attempts::default() }
}

fn holder(detail: Detail, members: &[Arc<str>]) -> Option<Holder> {
    let id = detail.holder.unwrap_or(0);
    let term = match detail.extra & 3 {
        SHORT => Term::Short,
        LONG => Term::Long,
        _ => return Some(Holder::Receive { id, number: 0 }),
    };
    Some(Holder::Member(members.get(usize::try_from(id).ok()?)?.clone(), term))
}

/// Joins the neighbours whose stored details are equal.
fn section<V>(
    ranges: impl Iterator<Item = (Range<u64>, V)>,
    mut detail: impl FnMut(V) -> Detail,
) -> Section {
    let mut joined = Section::new();
    for (offsets, value) in ranges {
        let detail = detail(value);
        match joined.last_mut() {
            Some(last) if (last.0.end, last.1) == (offsets.start, detail) => {
                last.0.end = offsets.end
            }
            _ => joined.push((offsets, detail)),
        }
    }
    joined
}

fn put_section(out: &mut Vec<u8>, mut previous: u64, count_bits: u32, section: Section) {
    put(out, section.len() as u64);
    for (offsets, Detail { count, extra, holder }) in section {
        let length = offsets.end - offsets.start;
        let detail = extra << count_bits | u64::from(count).min((1 << count_bits) - 1);
        let flags = u64::from(length > 1) << 1 | u64::from(detail > 0);
        put(out, (offsets.start - previous) << 2 | flags);
        let optional = [(length > 1).then_some(length), (detail > 0).then_some(detail), holder];
        optional.into_iter().flatten().for_each(|number| put(out, number));
        previous = offsets.end;
    }
}

fn take_section(
    bytes: &mut &[u8],
    mut rest: Range<u64>,
    count_bits: u32,
    has_holders: bool,
) -> Option<Section> {
    let mut section = Section::new();
    for _ in 0..take(bytes)? {
        let head = take(bytes)?;
        let length = if head & 2 == 0 { 1 } else { take(bytes)? };
        let detail = if head & 1 == 0 { 0 } else { take(bytes)? };
        let (count, extra) = ((detail % (1 << count_bits)) as u16, detail >> count_bits);
        let holder =
            if has_holders && extra & 3 != OLD_RECEIVE { Some(take(bytes)?) } else { None };
        let first = rest.start.checked_add(head >> 2)?;
        rest.start = first.checked_add(length).filter(|end| *end <= rest.end)?;
        section.push((first..rest.start, Detail { count, extra, holder }));
    }
    Some(section)
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    put(out, text.len() as u64);
    out.extend_from_slice(text.as_bytes());
}

fn take_text<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let size = usize::try_from(take(bytes)?).ok()?;
    str::from_utf8(bytes.split_off(..size)?).ok()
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
