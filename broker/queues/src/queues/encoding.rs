//! The stored form of [`Records`]. All numbers are unsigned varints:
//!
//! ```text
//! state   = version(2) (end - start) round expired-count key key unfinished-count
//!           page(tail) page...
//! page    = first-offset wall-clock-ms ranges
//! ranges  = section(available) section(acquired) section(retrying) section(archiving)
//!           list(member) list((offset - first-offset) error)
//! section = list(range)
//! range   = (gap << 2 | is-long << 1 | has-detail) [length] [delivery-count extra] [holder]
//! ```
//!
//! A list and a text begin with their length. The gap counts from the end of the previous range of
//! the section, or from the page's first offset. The extra number is the remaining backoff in
//! milliseconds (retrying), 1 for a rejected record (archiving), or the remaining time and two bits
//! for the kind of holder (acquired). The holder is the id of a receive, or an index into the
//! members. The coordinator stores the pages after the tail separately, and joins them for a read.
//! The number of unfinished records shows that none of them is missing.
//!
//! Version 1, which release 0.3 stored and mirrors copy, has no pages. The detail of a range is one
//! number, with the delivery count in its lowest 16 bits:
//!
//! ```text
//! state   = version(1) (end - start) wall-clock-ms round expired-count key key ranges
//! ```
//!
//! Version 0, of release 0.2, is only read. It has the first three numbers and the sections, with 8
//! bits for the count. It stores an acquired record without its last delivery.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::Now;

use super::pages::Pages;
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

/// The versions of the stored form, by what each has added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Format {
    Counts = 0,
    Locks = 1,
    Pages = 2,
}

impl Format {
    /// The bits of the delivery count, if the extra number follows in the same varint.
    fn count_bits(self) -> Option<u32> {
        match self {
            Format::Counts => Some(8),
            Format::Locks => Some(16),
            Format::Pages => None,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Detail {
    count: u16,
    extra: u64,
    holder: Option<u64>,
}

type Section = Vec<(Range<u64>, Detail)>;

impl Records {
    /// All but the pages. `round` is that of the leader.
    pub(super) fn encode(&self, round: u32, now: Now) -> Bytes {
        let mut out = Vec::new();
        put(&mut out, Format::Pages as u64);
        put(&mut out, self.end - self.start());
        self.put_summary(&mut out, round);
        put(&mut out, self.unfinished_count());
        self.put_page(&mut out, self.start().max(self.pages.end)..self.end, now);
        out.into()
    }

    /// The whole state in one piece, as mirrors copy it.
    pub(super) fn encode_unpaged(&self, round: u32, now: Now) -> Bytes {
        let mut out = Vec::new();
        put(&mut out, Format::Locks as u64);
        put(&mut out, self.end - self.start());
        put(&mut out, wall_ms(now));
        self.put_summary(&mut out, round);
        self.put_ranges(&mut out, self.start()..self.end, Format::Locks, now);
        out.into()
    }

    fn put_summary(&self, out: &mut Vec<u8>, round: u32) {
        put(out, round.into());
        put(out, self.expired_count);
        for half in self.receipt_key.unwrap_or_default().0 {
            put(out, half);
        }
    }

    pub(super) fn encode_page(&self, offsets: Range<u64>, now: Now) -> Bytes {
        let mut out = Vec::new();
        self.put_page(&mut out, offsets, now);
        out.into_boxed_slice().into()
    }

    fn put_page(&self, out: &mut Vec<u8>, offsets: Range<u64>, now: Now) {
        put(out, offsets.start);
        put(out, wall_ms(now));
        self.put_ranges(out, offsets, Format::Pages, now);
    }

    fn put_ranges(&self, out: &mut Vec<u8>, offsets: Range<u64>, format: Format, now: Now) {
        let plain = |count, extra| Detail { count, extra, holder: None };
        let left = |due_ms: u64| due_ms.saturating_sub(now.mono_ms);
        let mut members = Vec::new();
        let mut indexes = BTreeMap::new();
        let locks = section(self.acquired.within(offsets.clone()), |lock| {
            let (kind, holder) = match &lock.holder {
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
        let retry = |it: &Retry| plain(it.attempts.count, left(it.due_ms));
        let failure = |it: &Failure| plain(it.delivery_count, it.is_rejected.into());
        for section in [
            section(self.available.within(offsets.clone()), |it| plain(it.count, 0)),
            locks,
            section(self.retrying.within(offsets.clone()), retry),
            section(self.archiving.within(offsets.clone()), failure),
        ] {
            put_section(out, offsets.start, format, section);
        }
        put(out, members.len() as u64);
        members.into_iter().for_each(|member| put_text(out, member));
        let errors = self.errors.range(offsets.clone());
        put(out, errors.clone().count() as u64);
        for (offset, error) in errors {
            put(out, offset - offsets.start);
            put_text(out, error);
        }
    }

    /// Also returns the round of the writer, or `u32::MAX` if it is unknown. `None` if the bytes
    /// are malformed. No bytes are the state after a reset.
    pub(super) fn decode(start: u64, mut bytes: &[u8], now: Now) -> Option<(Records, u32)> {
        let mut records = Records { end: start, ..Records::default() };
        let mut round = u32::MAX;
        if bytes.is_empty() {
            return Some((records, round));
        }
        let bytes = &mut bytes;
        let version = usize::try_from(take(bytes)?).ok()?;
        let format = *[Format::Counts, Format::Locks, Format::Pages].get(version)?;
        records.end = start.checked_add(take(bytes)?)?;
        let written_ms = if format < Format::Pages { Some(take(bytes)?) } else { None };
        if format >= Format::Locks {
            round = take(bytes)?.try_into().ok()?;
            records.expired_count = take(bytes)?;
            let key = ReceiptKey([take(bytes)?, take(bytes)?]);
            records.receipt_key = Some(key).filter(|key| *key != ReceiptKey::default());
        }
        match written_ms {
            Some(written_ms) => records.take_ranges(bytes, start, format, written_ms, now)?,
            None => records.take_pages(bytes, now)?,
        }
        if is_planted(PlantedBug::LocksStoredAsFinished) {
            records.acquired.remove(&(0..u64::MAX));
        }
        Some((records, round))
    }

    fn take_pages(&mut self, bytes: &mut &[u8], now: Now) -> Option<()> {
        let unfinished_count = take(bytes)?;
        let tail_start = self.take_page(bytes, now)?;
        let mut starts = BTreeSet::new();
        while !bytes.is_empty() {
            starts.insert(self.take_page(bytes, now).filter(|start| *start < tail_start)?);
        }
        self.set_pages(Pages::stored(starts, tail_start));
        (self.unfinished_count() == unfinished_count).then_some(())
    }

    /// Returns the page's first offset.
    fn take_page(&mut self, bytes: &mut &[u8], now: Now) -> Option<u64> {
        let start = take(bytes).filter(|start| *start <= self.end)?;
        let written_ms = take(bytes)?;
        self.take_ranges(bytes, start, Format::Pages, written_ms, now)?;
        Some(start)
    }

    fn take_ranges(
        &mut self,
        bytes: &mut &[u8],
        start: u64,
        format: Format,
        written_ms: u64,
        now: Now,
    ) -> Option<()> {
        // A clock that is behind the writer's cannot extend a timer beyond what was left of it.
        let elapsed_ms = now.earliest_ms().max(0).cast_unsigned().saturating_sub(written_ms);
        let due = |left_ms: u64| now.mono_ms.saturating_add(left_ms.saturating_sub(elapsed_ms));
        let has_locks = format >= Format::Locks;
        let [available, locks, retrying, archiving] = [false, has_locks, false, false]
            .map(|has_holders| take_section(bytes, start..self.end, format, has_holders));
        let mut members: Vec<Arc<str>> = Vec::new();
        if has_locks {
            for _ in 0..take(bytes)? {
                members.push(take_text(bytes)?.into());
            }
            for _ in 0..take(bytes)? {
                self.errors.insert(start.checked_add(take(bytes)?)?, take_text(bytes)?.into());
            }
        }
        for (offsets, detail) in available? {
            self.available.insert(offsets.clone(), attempts(&offsets, detail));
        }
        for (offsets, detail) in locks? {
            let attempts = attempts(&offsets, detail);
            if !has_locks || is_planted(PlantedBug::LocksForgotten) {
                self.available.insert(offsets, attempts);
            } else {
                let holder = holder(detail, &members)?;
                let expiry_ms = due((detail.extra >> 2).saturating_mul(LOCK_UNIT_MS));
                let lock =
                    Lock { is_inherited: true, holder, delivery: (0, 0), expiry_ms, attempts };
                self.acquired.insert(offsets, lock);
            }
        }
        for (offsets, detail) in retrying? {
            let retry = Retry { due_ms: due(detail.extra), attempts: attempts(&offsets, detail) };
            self.retrying.insert(offsets, retry);
        }
        for (offsets, Detail { count, extra, .. }) in archiving? {
            let failure = Failure { delivery_count: count, is_rejected: extra == 1 };
            self.archiving.insert(offsets, failure);
        }
        self.inherited.extend(members);
        Some(())
    }
}

fn wall_ms(now: Now) -> u64 {
    now.wall_ms.max(0).cast_unsigned()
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

fn put_section(out: &mut Vec<u8>, mut previous: u64, format: Format, section: Section) {
    put(out, section.len() as u64);
    for (offsets, Detail { count, extra, holder }) in section {
        let length = offsets.end - offsets.start;
        let has_detail = count > 0 || extra > 0;
        put(
            out,
            (offsets.start - previous) << 2 | u64::from(length > 1) << 1 | u64::from(has_detail),
        );
        if length > 1 {
            put(out, length);
        }
        match format.count_bits() {
            _ if !has_detail => {}
            Some(bits) => put(out, extra << bits | u64::from(count).min((1 << bits) - 1)),
            None => [count.into(), extra].into_iter().for_each(|number| put(out, number)),
        }
        holder.into_iter().for_each(|number| put(out, number));
        previous = offsets.end;
    }
}

fn take_section(
    bytes: &mut &[u8],
    mut rest: Range<u64>,
    format: Format,
    has_holders: bool,
) -> Option<Section> {
    let mut section = Section::new();
    for _ in 0..take(bytes)? {
        let head = take(bytes)?;
        let length = if head & 2 == 0 { 1 } else { take(bytes)? };
        let (count, extra) = match format.count_bits() {
            _ if head & 1 == 0 => (0, 0),
            Some(bits) => take(bytes).map(|both| (both % (1 << bits), both >> bits))?,
            None => (take(bytes)?, take(bytes)?),
        };
        let holder =
            if has_holders && extra & 3 != OLD_RECEIVE { Some(take(bytes)?) } else { None };
        let first = rest.start.checked_add(head >> 2)?;
        rest.start = first.checked_add(length).filter(|end| *end <= rest.end)?;
        section.push((first..rest.start, Detail { count: count.try_into().ok()?, extra, holder }));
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
