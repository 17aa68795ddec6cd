//! The copier of one partition in one round.
//!
//! It has at most one read, one append and one report in flight. It decides what to append or to
//! report only while its whole log is decided and the metadata shows its last report.

use std::ops::Range;
use std::sync::Arc;

use synod_cluster::controller::request::LedPartition;
use synod_cluster::metadata::mirror::{MirroredPartition, Seal};
use synod_cluster::metadata::{TopicId, TopicImage, named};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::Now;
use synod_log::batch::Batch;
use synod_replica::attached::Context;
use synod_replica::calls::{Caller, Port};
use synod_replica::partition::{
    Acks, AppendError, AppendItem, AppendOutcome, AppendReply, AppendRequest, MemoryShare,
    PartitionView,
};
use synod_wire::mirror::{MirrorState, MirroredPartitionStatus};

use super::checks::{check_compaction, check_prefix, check_shared, deleted, divergent_offsets};
use super::predecessor;
use crate::batches::{Run, aborts};
use crate::lag::Lag;
use crate::{Fault, Fetched, Hub, Located, Place, Read};

/// The longest time between two steps, and between two sendings of a report.
const STEP_MS: u64 = 1000;

/// Delays after the first fault, and the longest ones after passing and lasting faults.
const FIRST_RETRY_MS: u64 = 50;
const PASSING_RETRY_MS: u64 = 1000;
const LASTING_RETRY_MS: u64 = 2000;

/// A passing fault is shown when it has lasted this long. Changes of leader take less.
const SHOWN_AFTER_MS: u64 = 2000;

/// Fetched batches that wait this long are dropped, so that other partitions get their memory.
const HELD_MS: u64 = 2000;

/// A draining partition is sealed when the source's end has not moved for this long.
const QUIET_MS: u64 = 1000;

/// The least time between two reports that only update `synced_ms`.
const SYNCED_REPORT_MS: i64 = 60_000;

/// Aborted transactions that a seal names.
const NAMED_ABORTS: usize = 100;

/// The partition and its metadata in one step.
#[derive(Debug)]
pub(super) struct Subject<'a> {
    view: &'a PartitionView,
    now: Now,
    place: Place,
    state: MirrorState,
    known: Arc<MirroredPartition>,
    /// Whether the copy keeps the records that the source deletes.
    is_protected: bool,
}

impl<'a> Subject<'a> {
    pub(super) fn new(context: &Context<'a>, topic: &TopicImage) -> Option<Subject<'a>> {
        let (mirrored, partition) = (topic.mirror.as_ref()?, context.view.key().partition);
        let mirror = context.image.mirror(mirrored.mirror)?.clone();
        Some(Subject {
            view: context.view,
            now: context.now,
            place: Place {
                mirror,
                topic: topic.name.clone(),
                topic_id: mirrored.source_id,
                partition,
            },
            state: topic.mirror_state()?,
            known: topic.partition(partition)?.mirror.clone().unwrap_or_default(),
            is_protected: topic.has_record_protection(),
        })
    }

    fn end(&self) -> u64 {
        self.view.log_end()
    }

    fn divergent_offsets(&self) -> Option<Range<u64>> {
        divergent_offsets(&self.known, self.end(), |epoch| self.view.reader().end_as_of(epoch))
    }

    /// The next version of the metadata, as yet unchanged.
    fn next(&self) -> MirroredPartition {
        MirroredPartition {
            version: self.known.version + 1,
            ..MirroredPartition::clone(&self.known)
        }
    }

    /// For how long compaction keeps tombstones, if the topic is compacted.
    fn tombstone_ms(&self) -> Option<i64> {
        let config = self.view.config();
        config
            .compact
            .then(|| config.compaction.delete_retention.as_millis().try_into().unwrap_or(i64::MAX))
    }
}

#[derive(Debug)]
enum Response {
    Located(Result<Located, Fault>),
    Fetched(Result<Fetched, Fault>),
}

#[derive(Debug)]
enum Reading {
    /// The source must be located before anything is fetched.
    Unlocated,
    InFlight,
    /// The source has responded; the log then ended, or was about to end, at `Leader::read_from`.
    Located(Located),
    Fetched(Fetched),
    /// The batches wait for the report of their leader epochs.
    Planned(Run, MemoryShare),
}

#[derive(Debug)]
pub(super) struct Leader {
    pub(super) round: u32,
    hub: Arc<Hub>,
    port: Port,
    /// Replacing it discards the response to the read in flight.
    reads: Caller<Response>,
    reading: Reading,
    read_from: u64,
    responded_ms: u64,
    /// The source's leader epoch in which its log was last seen to begin with the copy.
    source_epoch: Option<i32>,
    appends: Caller<Vec<AppendOutcome>>,
    is_appending: bool,
    /// The report that the metadata does not show yet, and when it is sent again.
    report: Option<(Arc<MirroredPartition>, u64)>,
    /// The current fault, and when the first one since the last progress occurred.
    fault: Option<(Fault, u64)>,
    retry_ms: u64,
    lag: Lag,
}

impl Leader {
    pub(super) fn new(hub: &Arc<Hub>, port: &Port, round: u32) -> Leader {
        Leader {
            round,
            hub: hub.clone(),
            port: port.clone(),
            reads: Caller::new(port.clone()),
            reading: Reading::Unlocated,
            read_from: 0,
            responded_ms: 0,
            source_epoch: None,
            appends: Caller::new(port.clone()),
            is_appending: false,
            report: None,
            fault: None,
            retry_ms: 0,
            lag: Lag::default(),
        }
    }

    /// Drops what has been read from the source and is not appended.
    pub(super) fn restart(&mut self) {
        if !matches!(std::mem::replace(&mut self.reading, Reading::Unlocated), Reading::Unlocated) {
            self.reads = Caller::new(self.port.clone());
        }
    }

    /// Returns the time of the next step, and the partition's status.
    pub(super) fn step(&mut self, it: &Subject<'_>) -> (u64, MirroredPartitionStatus) {
        let now_ms = it.now.mono_ms;
        if let Err(fault) = self.poll(it) {
            self.fail(fault, it);
        }
        let lag = self.lag.measure(it.view, it.known.synced_ms, it.now);
        if let Err(fault) = self.advance(it) {
            self.fail(fault, it);
        }
        let is_shown = |(fault, since_ms): &&(Fault, u64)| {
            fault.is_lasting || now_ms >= since_ms + SHOWN_AFTER_MS
        };
        let fault = self.fault.as_ref().filter(is_shown).map(|(fault, _)| fault);
        let status = MirroredPartitionStatus {
            end: Some(it.view.high_watermark()),
            source_end: self.lag.source_end.map(|(end, _)| end),
            synced_ms: self.lag.synced.map(|it| it.wall_ms),
            lag,
            problem: fault.map(|it| it.reason.clone()).or_else(|| self.obstacle(it)),
            stopped: fault.is_some_and(|it| it.is_lasting),
            ..MirroredPartitionStatus::default()
        };
        let timers = [self.retry_ms, self.report.as_ref().map_or(0, |(_, resend_ms)| *resend_ms)];
        (timers.into_iter().filter(|it| *it > now_ms).fold(now_ms + STEP_MS, u64::min), status)
    }

    /// Takes in responses.
    fn poll(&mut self, it: &Subject<'_>) -> Result<(), Fault> {
        self.report.take_if(|(next, _)| next.version <= it.known.version);
        if let Some(outcomes) = self.appends.poll() {
            self.is_appending = false;
            let failed = |error| Fault::passing(format!("cannot append: {error}"));
            outcomes.into_iter().try_for_each(|outcome| outcome.map(drop)).map_err(failed)?;
            self.recover(it);
        }
        match self.reads.poll() {
            Some(Response::Located(located)) => self.reading = Reading::Located(located?),
            Some(Response::Fetched(fetched)) => {
                let fetched = fetched?;
                self.lag.handle_source_end(fetched.high_watermark, it.now);
                self.reading = Reading::Fetched(fetched);
            }
            None => return Ok(()),
        }
        self.responded_ms = it.now.mono_ms;
        Ok(())
    }

    fn advance(&mut self, it: &Subject<'_>) -> Result<(), Fault> {
        let now_ms = it.now.mono_ms;
        let holds_memory = matches!(self.reading, Reading::Fetched(_) | Reading::Planned(..));
        let is_sealed = it.known.seal.is_some() && !is_planted(PlantedBug::CopiedAfterSeal);
        let is_idle =
            is_sealed || it.place.mirror.is_paused || it.state == MirrorState::FailingOver;
        let is_watching =
            it.place.mirror.is_paused && !is_sealed && it.state != MirrorState::FailingOver;
        let is_overdue = holds_memory && (is_watching || now_ms >= self.responded_ms + HELD_MS);
        if (is_idle && !is_watching) || is_overdue {
            self.restart();
        }
        if let Some((next, resend_ms)) = &mut self.report {
            if now_ms >= *resend_ms {
                *resend_ms = now_ms + STEP_MS;
                let (topic, partition) = (TopicId::of(it.view.key()), it.place.partition);
                let led = LedPartition { topic, partition, round: self.round };
                self.hub.report(self.appends.calls(), led, next.clone());
            }
            return Ok(());
        }
        if self.is_appending || it.end() != it.view.high_watermark() || now_ms < self.retry_ms {
            return Ok(());
        }
        match it.state {
            MirrorState::FailingOver => self.fail_over(it),
            _ if is_watching => self.watch(it),
            _ if is_idle => self.fault = None,
            _ => self.copy(it)?,
        }
        if self.report.is_some() { self.advance(it) } else { Ok(()) }
    }

    /// A paused mirror copies nothing, but follows the source's end in order to know its lag.
    fn watch(&mut self, it: &Subject<'_>) {
        match self.reading {
            Reading::Located(source) => {
                self.lag.handle_source_end(source.high_watermark, it.now);
                self.restart();
                (self.fault, self.retry_ms) = (None, it.now.mono_ms + STEP_MS);
            }
            Reading::Unlocated => self.locate(it),
            _ => {}
        }
    }

    fn locate(&mut self, it: &Subject<'_>) {
        let epoch = it.known.epoch_before(it.end()).filter(|epoch| *epoch >= 0);
        let reply = self.reads.reply(Response::Located).or_if_dropped(Err(unserved()));
        self.read(it, it.end(), Read::Locate { epoch, reply });
    }

    fn copy(&mut self, it: &Subject<'_>) -> Result<(), Fault> {
        let (end, start) = (it.end(), it.known.start.unwrap_or(0));
        if self.read_from != end {
            self.restart();
        }
        match std::mem::replace(&mut self.reading, Reading::InFlight) {
            Reading::InFlight => {}
            Reading::Unlocated => self.locate(it),
            Reading::Located(source) => self.begin(it, &source)?,
            Reading::Fetched(Fetched { start: source_start, batches, share, .. }) => {
                // A replica that is copied later must see every open transaction, or it would not
                // abort it in a failover.
                let own_start = source_start.min(it.view.last_stable_offset());
                if own_start > it.view.start() && !it.is_protected {
                    self.appends.calls().delete_here(it.view.key(), own_start);
                }
                let run = Run::new((end, start), batches, || it.view.log().open_transactions())?;
                self.plan(it, run, share)?;
            }
            Reading::Planned(run, share) => self.plan(it, run, share)?,
        }
        Ok(())
    }

    /// Checks that the copy may continue from the source's present log.
    fn begin(&mut self, it: &Subject<'_>, source: &Located) -> Result<(), Fault> {
        let (end, known) = (it.end(), &it.known);
        let may_skip =
            it.place.mirror.settings.skip_deleted || is_planted(PlantedBug::DeletedRangeFilled);
        self.lag.handle_source_end(source.high_watermark, it.now);
        if known.start.is_none_or(|start| source.start > start.max(end)) {
            if known.start.is_some() {
                if !may_skip {
                    return Err(deleted(end, source.start));
                }
                tracing::warn!(
                    partition = %named(it.view.key()), from = end, to = source.start,
                    "the mirror's source has deleted records that were not copied; skipping them"
                );
            }
            self.reading = Reading::Located(*source);
            self.send(MirroredPartition {
                start: Some(source.start),
                synced_ms: it.now.wall_ms,
                ..it.next()
            });
            return Ok(());
        }
        // What lies before the start is about to be deleted, unless it is protected.
        let reaches_start = known.start.is_some_and(|start| end >= start);
        if reaches_start || it.is_protected {
            let divergent = it.divergent_offsets();
            if divergent.is_some() && divergent != known.divergent {
                self.reading = Reading::Located(*source);
                self.send(MirroredPartition { divergent, ..it.next() });
                return Ok(());
            }
            check_shared(known, divergent)?;
        }
        if reaches_start {
            check_prefix(known, end, source)?;
        }
        self.source_epoch = Some(source.leader_epoch);
        self.fetch(it, end);
        Ok(())
    }

    /// Appends a run once the metadata has its leader epochs.
    fn plan(&mut self, it: &Subject<'_>, run: Run, share: MemoryShare) -> Result<(), Fault> {
        let (end, known) = (it.end(), &it.known);
        let synced_ms = self.lag.synced.map_or(known.synced_ms, |it| it.wall_ms);
        let has_records = known.start.is_some_and(|start| end > start);
        if let Some(retention_ms) = it.tombstone_ms()
            && run.is_sparse
            && has_records
            && !it.place.mirror.settings.skip_deleted
        {
            check_compaction(it.now.wall_ms.saturating_sub(synced_ms), retention_ms)?;
        }
        let last = known.epochs.iter().rfind(|(offset, _)| *offset < end).copied();
        let epochs = run.epochs(last.map(|(_, epoch)| epoch));
        let is_recorded = known.epochs.iter().filter(|(offset, _)| *offset >= end).eq(&epochs);
        // A later leader needs this time only to judge the holes of a compacted log.
        let is_outdated = |retention_ms: i64| {
            synced_ms - known.synced_ms > SYNCED_REPORT_MS.max(retention_ms / 8)
        };
        if !is_recorded || it.tombstone_ms().is_some_and(is_outdated) {
            self.reading = Reading::Planned(run, share);
            let epochs = last.into_iter().chain(epochs).collect();
            self.send(MirroredPartition { epochs, synced_ms, ..it.next() });
        } else if !run.batches.is_empty() {
            self.fetch(it, run.end());
            self.append(it, run.batches, share);
        } else {
            self.recover(it);
            self.fetch(it, end);
            if it.state == MirrorState::Draining && self.is_drained(it) && known.seal.is_none() {
                self.seal(it, Vec::new());
            }
        }
        Ok(())
    }

    fn is_drained(&self, it: &Subject<'_>) -> bool {
        let is_quiet =
            |(end, since_ms)| end == it.end() && self.responded_ms >= since_ms + QUIET_MS;
        self.lag.source_end.is_some_and(is_quiet) && it.view.log().open_transaction_count() == 0
    }

    /// Why a draining partition that has no fault is not sealed.
    fn obstacle(&self, it: &Subject<'_>) -> Option<String> {
        if it.state != MirrorState::Draining || it.known.seal.is_some() {
            return None;
        }
        let (source_end, since_ms) = self.lag.source_end?;
        if it.now.mono_ms < since_ms + QUIET_MS {
            return Some("the source is still being written to; stop its producers".into());
        }
        let open = it.view.log().open_transactions();
        let (producer, offset) = open.first().filter(|_| source_end == it.end())?;
        Some(format!(
            "producer {producer} has a transaction open at the source since offset {offset}"
        ))
    }

    /// The copied end is decided before the first abort marker, which a reversed mirror must not
    /// take for a copy.
    fn fail_over(&mut self, it: &Subject<'_>) {
        self.fault = None;
        let mut open = it.view.log().open_transactions();
        open.retain(|_| !is_planted(PlantedBug::AbortMarkersOmitted));
        match &it.known.seal {
            None => self.seal(it, open),
            Some(Seal { end: Some(_), .. }) => {}
            Some(seal) if open.is_empty() => {
                let seal = Some(Seal { end: Some(it.end()), ..seal.clone() });
                self.send(MirroredPartition { seal, ..it.next() });
            }
            Some(_) => self.append(it, aborts(&open, it.end(), -1, it.now.wall_ms), Arc::new(())),
        }
    }

    fn seal(&mut self, it: &Subject<'_>, mut open: Vec<(i64, u64)>) {
        let (copied_end, end) = (it.end(), open.is_empty().then_some(it.end()));
        open.truncate(NAMED_ABORTS);
        let source = self.lag.source_end.map(|(end, _)| (self.source_epoch.unwrap_or(-1), end));
        let seal = Some(Seal { copied_end, end, aborted: open, source });
        let synced_ms = self.lag.synced.map_or(it.known.synced_ms, |it| it.wall_ms);
        // A failover can come before a reversed mirror has compared its log with the source's.
        let divergent = it.divergent_offsets().or_else(|| it.known.divergent.clone());
        self.send(MirroredPartition { seal, synced_ms, divergent, ..it.next() });
    }

    fn send(&mut self, next: MirroredPartition) {
        self.report = Some((Arc::new(next), 0));
    }

    /// Fetches what follows a log that ends at `end`.
    fn fetch(&mut self, it: &Subject<'_>, end: u64) {
        let (leader_epoch, offset) =
            (self.source_epoch.unwrap_or(-1), end.max(it.known.start.unwrap_or(0)));
        let reply = self.reads.reply(Response::Fetched).or_if_dropped(Err(unserved()));
        let (calls, source_end) = (self.reads.calls(), self.lag.source_end.map_or(0, |it| it.0));
        let local = it.known.predecessor.filter(|_| self.fault.is_none());
        if let Some(read) = local
            .and_then(|old| predecessor::reader(calls, old, it.place.partition, offset, source_end))
        {
            calls.spawn(|| reply.send(read()));
            (self.reading, self.read_from) = (Reading::InFlight, end);
            return;
        }
        self.read(it, end, Read::Fetch { leader_epoch, offset, reply });
    }

    fn read(&mut self, it: &Subject<'_>, end: u64, read: Read) {
        (self.reading, self.read_from) = (Reading::InFlight, end);
        if let Some(source) = self.hub.source.get() {
            source.read(it.place.clone(), read);
        }
    }

    fn append(&mut self, it: &Subject<'_>, batches: Vec<Batch>, share: MemoryShare) {
        self.is_appending = true;
        self.lag.copied_size += batches.iter().map(|it| it.size() as u64).sum::<u64>();
        let (key, mirrored_in) = (it.view.key(), Some(self.round));
        let item = |batch| AppendItem { mirrored_in, ..AppendItem::new(key, batch) };
        let reply =
            self.appends.reply(|outcomes| outcomes).or_if_dropped(vec![Err(AppendError::Unknown)]);
        let (items, reply) =
            (batches.into_iter().map(item).collect(), AppendReply::Outcomes(reply));
        let request = AppendRequest { items, acks: Acks::All, reply, share };
        self.appends.calls().append_here(it.view.shard(), request);
    }

    fn fail(&mut self, fault: Fault, it: &Subject<'_>) {
        self.restart();
        // A paused mirror has nothing to stop.
        let fault = Fault { is_lasting: fault.is_lasting && !it.place.mirror.is_paused, ..fault };
        let (now_ms, before) = (it.now.mono_ms, self.fault.take());
        let since_ms = before.as_ref().map_or(now_ms, |(_, since_ms)| *since_ms);
        if fault.is_lasting && before.is_none_or(|(before, _)| !before.is_lasting) {
            let (partition, reason) = (named(it.view.key()), &fault.reason);
            tracing::warn!(%partition, reason, "the mirror has stopped copying this partition");
        }
        let longest_ms = if fault.is_lasting { LASTING_RETRY_MS } else { PASSING_RETRY_MS };
        self.retry_ms = now_ms + (now_ms - since_ms).clamp(FIRST_RETRY_MS, longest_ms);
        self.fault = Some((fault, since_ms));
    }

    fn recover(&mut self, it: &Subject<'_>) {
        if self.fault.take().is_some_and(|(fault, _)| fault.is_lasting) {
            tracing::info!(partition = %named(it.view.key()), "the mirror is copying this partition again");
        }
    }
}

fn unserved() -> Fault {
    Fault::passing("the source has not responded")
}
