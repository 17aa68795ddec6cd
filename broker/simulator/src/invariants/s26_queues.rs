//! S26: share groups, checked only against what their workers send and receive, and against the
//! final logs.
//!
//! A worker does not know when the broker handled its request, only that it was between sending and
//! the response. Each check assumes whichever moment favours the broker.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::kafka_config::DeliveryLimits;
use synod_log::transactions::AbortedTransaction;
use synod_queues::queues::{Ack, AckKind};
use synod_wire::batch::{Batches, Record};

use crate::agenda::{MS, Micros};
use crate::checks::violation::{Checked, Violation, demand};

pub(crate) const FINISHED: &str = "S26 every record is accepted or dead-lettered";
const ONCE: &str = "S26 no delivery after a confirmed acknowledgement";
const ONE_HOLDER: &str = "S26 one holder at a time";
const KEY_ORDER: &str = "S26 a key's order is kept";
const BACKOFF: &str = "S26 a released record waits for its backoff";
const IN_FLIGHT: &str = "S26 a group keeps its limit of records in flight";
const CONTENT: &str = "S26 deliveries match the log";

/// A group's configs.
#[derive(Debug)]
pub(crate) struct Rules {
    pub(crate) group: Arc<str>,
    pub(crate) is_ordered: bool,
    pub(crate) read_committed: bool,
    pub(crate) has_dead_letters: bool,
    pub(crate) delivery_limit: u16,
    pub(crate) lock: Micros,
    pub(crate) backoff: Micros,
    pub(crate) max_locks: usize,
    pub(crate) limits: DeliveryLimits,
}

impl Rules {
    /// `held_count` is over all the group's partitions.
    pub(crate) fn check_in_flight(&self, held_count: u64) -> Checked {
        let is_within = self.limits.in_flight.is_none_or(|limit| held_count <= limit);
        demand(IN_FLIGHT, is_within, || format!("{self:?}: its workers hold {held_count} records"))
    }
}

/// A request and its response.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(crate) member: Arc<str>,
    pub(crate) sent_at: Micros,
    pub(crate) seen_at: Micros,
    /// The leader's round, if it was the same at both times. S29 checks locks across rounds.
    pub(crate) round: Option<u32>,
}

impl Exchange {
    /// The earliest end of a timer that the request has started. Brokers count whole milliseconds.
    fn earliest_end(&self, duration: Micros) -> Micros {
        (self.sent_at + duration).saturating_sub(MS)
    }
}

/// A time during which a member certainly has a record's lock, unless it gives it up.
#[derive(Debug)]
struct Hold {
    member: Arc<str>,
    round: u32,
    since: Micros,
    until: Micros,
    /// The member has sent an acknowledgement that ends the lock.
    is_ending: bool,
}

/// What has happened to one offset.
#[derive(Debug, Default)]
struct Job {
    record: Option<Record>,
    hold: Option<Hold>,
    /// The acknowledgements that were sent and not refused, so they may have taken effect.
    accepts: u32,
    rejects: u32,
    /// When a worker first saw that its accept or reject was confirmed.
    confirmed_at: Option<Micros>,
    /// Its holder's accept was confirmed.
    is_accepted: bool,
    /// In this round it is not delivered before this time.
    backoff: Option<(u32, Micros)>,
}

impl Job {
    fn holder(&self, exchange: &Exchange) -> Option<&Hold> {
        let hold = self.hold.as_ref();
        hold.filter(|it| Some(it.round) == exchange.round && exchange.seen_at < it.until)
    }

    fn count(&mut self, kind: AckKind, change: i32) {
        match kind {
            AckKind::Accept => self.accepts = self.accepts.saturating_add_signed(change),
            AckKind::Reject => self.rejects = self.rejects.saturating_add_signed(change),
            AckKind::Gap | AckKind::Release | AckKind::Renew | AckKind::Unused => {}
        }
    }
}

/// The history of one group in one partition.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    jobs: BTreeMap<u64, Job>,
    /// The offsets that were delivered for each key, and when each was first seen.
    keys: BTreeMap<Bytes, BTreeMap<u64, Micros>>,
}

fn each(acks: &[Ack]) -> impl Iterator<Item = (u64, AckKind)> {
    acks.iter().flat_map(|ack| ack.offsets.clone().map(|offset| (offset, ack.kind)))
}

impl Ledger {
    /// A fetch has acquired an offset. Without a record, compaction has removed it.
    pub(crate) fn delivered(
        &mut self,
        rules: &Rules,
        fetch: &Exchange,
        offset: u64,
        record: Option<&Record>,
    ) -> Checked {
        let until = fetch.earliest_end(rules.lock);
        let is_held =
            |job: &Job| fetch.seen_at < until && job.holder(fetch).is_some_and(|it| !it.is_ending);
        let event = || format!("{}: {fetch:?} acquires {offset}", rules.group);
        if let Some(key) = record.and_then(|it| it.key.clone()).filter(|_| rules.is_ordered) {
            let offsets = self.keys.entry(key).or_default();
            let later = offsets.range(offset + 1..).find(|(_, seen)| **seen < fetch.sent_at);
            demand(KEY_ORDER, later.is_none(), || format!("{} after {later:?}", event()))?;
            let held = offsets.keys().find(|it| **it != offset && is_held(&self.jobs[*it]));
            demand(KEY_ORDER, held.is_none(), || format!("{} while {held:?} is held", event()))?;
            offsets.entry(offset).or_insert(fetch.seen_at);
        }
        let job = self.jobs.entry(offset).or_default();
        let is_early = |(round, end)| Some(round) == fetch.round && fetch.seen_at < end;
        for (name, is_broken) in [
            (ONCE, job.confirmed_at.is_some_and(|it| it < fetch.sent_at)),
            (ONE_HOLDER, is_held(job)),
            (BACKOFF, fetch.seen_at < until && job.backoff.is_some_and(is_early)),
        ] {
            demand(name, !is_broken, || format!("{}, which is {job:?}", event()))?;
        }
        job.record = record.cloned().or(job.record.take());
        if let Some(round) = fetch.round.filter(|_| fetch.seen_at < until) {
            let (member, since) = (fetch.member.clone(), fetch.seen_at);
            job.hold = Some(Hold { member, round, since, until, is_ending: false });
        }
        Ok(())
    }

    pub(crate) fn sent(&mut self, member: &Arc<str>, acks: &[Ack]) {
        for (offset, kind) in each(acks) {
            let job = self.jobs.entry(offset).or_default();
            job.count(kind, 1);
            if let Some(hold) = job.hold.as_mut().filter(|it| it.member == *member) {
                hold.is_ending |= kind != AckKind::Renew;
            }
        }
    }

    /// The broker has confirmed acknowledgements, or refused all of them.
    pub(crate) fn responded(
        &mut self,
        rules: &Rules,
        request: &Exchange,
        acks: &[Ack],
        is_confirmed: bool,
    ) -> Checked {
        for (offset, kind) in each(acks) {
            let job = self.jobs.entry(offset).or_default();
            if !is_confirmed {
                job.count(kind, -1);
                continue;
            }
            let holder = job.holder(request).filter(|it| it.since < request.sent_at);
            let is_own = holder.is_some_and(|it| it.member == request.member);
            demand(ONE_HOLDER, is_own || holder.is_none_or(|it| it.is_ending), || {
                format!("{}: {request:?} has {kind:?} confirmed for {offset}: {job:?}", rules.group)
            })?;
            if matches!(kind, AckKind::Accept | AckKind::Reject) {
                job.confirmed_at.get_or_insert(request.seen_at);
            }
            // Another member's acknowledgement is confirmed too if the record is long finished.
            let Some(hold) = job.hold.take_if(|_| is_own) else { continue };
            job.is_accepted |= kind == AckKind::Accept;
            if kind == AckKind::Renew {
                job.hold = Some(Hold { until: request.earliest_end(rules.lock), ..hold });
            } else if kind == AckKind::Release {
                job.backoff = Some((hold.round, request.earliest_end(rules.backoff)));
            }
        }
        Ok(())
    }

    /// A member has asked for the release of all its records.
    pub(crate) fn closed(&mut self, member: &Arc<str>) {
        for job in self.jobs.values_mut() {
            job.hold.take_if(|it| it.member == *member);
        }
    }

    /// The records that are certainly locked by the leader of this round.
    pub(crate) fn held_count(&self, round: u32, now: Micros) -> u64 {
        let holds = self.jobs.values().filter_map(|job| job.hold.as_ref());
        holds.filter(|it| it.round == round && now < it.until && !it.is_ending).count() as u64
    }

    pub(crate) fn job_count(&self) -> usize {
        self.jobs.len()
    }

    /// The offsets whose rejection was confirmed.
    #[cfg(test)]
    pub(crate) fn rejected(&self) -> BTreeSet<u64> {
        let is_rejected = |it: &Job| it.confirmed_at.is_some() && it.accepts == 0;
        self.jobs.iter().filter(|(_, job)| is_rejected(job)).map(|(offset, _)| *offset).collect()
    }

    /// `dead` has the offsets that the dead-letter topic names.
    pub(crate) fn check_finished(&self, rules: &Rules, log: &Log, dead: &BTreeSet<u64>) -> Checked {
        let is_finished = |job: &Job| job.accepts > 0 || job.rejects > 0 && !rules.has_dead_letters;
        let left = log.records.keys().find(|offset| {
            let is_hidden = rules.read_committed && log.aborted.contains(offset);
            !(is_hidden || dead.contains(offset) || self.jobs.get(offset).is_some_and(is_finished))
        });
        demand(FINISHED, left.is_none(), || {
            let job = left.and_then(|it| self.jobs.get(it));
            format!("{rules:?}: offset {left:?} is {job:?}; the dead letters are {dead:?}")
        })
    }

    pub(crate) fn check_end(&self, rules: &Rules, log: &Log, dead: &BTreeSet<u64>) -> Checked {
        for (offset, job) in &self.jobs {
            let stored = log.records.get(offset);
            let text = || format!("{rules:?}: offset {offset} is {job:?}; the log has {stored:?}");
            let is_hidden = rules.read_committed && log.aborted.contains(offset);
            let is_same = job.record.as_ref().zip(stored).is_none_or(|(a, b)| a == b);
            demand(CONTENT, is_same && !(is_hidden && job.record.is_some()), text)?;
            demand(FINISHED, !(job.is_accepted && dead.contains(offset)), || {
                format!("{}, and it has a dead letter", text())
            })?;
        }
        Ok(())
    }
}

/// The records of some batches.
#[derive(Debug, Default)]
pub(crate) struct Log {
    pub(crate) records: BTreeMap<u64, Record>,
    /// The offsets of those in aborted transactions.
    aborted: BTreeSet<u64>,
}

impl Log {
    pub(crate) fn parse(
        parts: impl IntoIterator<Item = Bytes>,
        mut aborted: Vec<AbortedTransaction>,
    ) -> Result<Log, Violation> {
        let malformed = |error| Violation::new(CONTENT, format!("a malformed batch: {error}"));
        let (mut log, mut aborting) = (Log::default(), BTreeSet::new());
        for batch in parts.into_iter().flat_map(Batches::new) {
            let batch = batch.map_err(malformed)?;
            let header = batch.header();
            let base = header.base_offset.cast_unsigned();
            let begun = aborted.extract_if(.., |it| it.first_offset <= base);
            aborting.extend(begun.map(|it| it.producer_id));
            if header.is_control() {
                aborting.remove(&header.producer_id);
                continue;
            }
            for record in batch.records(1 << 20).map_err(malformed)? {
                let record = record.map_err(malformed)?;
                let offset = record.offset.cast_unsigned();
                log.aborted.extend(aborting.contains(&header.producer_id).then_some(offset));
                log.records.insert(offset, record);
            }
        }
        Ok(log)
    }

    /// The offsets that this log of dead letters names for a group and a topic.
    pub(crate) fn dead_offsets(
        &self,
        group: &str,
        topic: &str,
    ) -> Result<BTreeSet<u64>, Violation> {
        let mut offsets = BTreeSet::new();
        for record in self.records.values() {
            let header = |name: &str| {
                let mut headers = record.headers.iter();
                let found = headers.find(|it| it.0.strip_prefix("__dlq.errors.") == Some(name));
                std::str::from_utf8(found?.1.as_ref()?).ok()
            };
            let offset = header("offset").and_then(|it| it.parse::<u64>().ok());
            demand(CONTENT, offset.is_some(), || format!("a dead letter is {record:?}"))?;
            let is_ours = header("group") == Some(group) && header("topic") == Some(topic);
            offsets.extend(offset.filter(|_| is_ours));
        }
        Ok(offsets)
    }
}
