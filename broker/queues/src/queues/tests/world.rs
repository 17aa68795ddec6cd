//! A share partition with a log in memory, and models of its coordinator and dead-letter topic.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::Receiver;

use bytes::Bytes;
use synod_cluster::kafka_config::{DeadLetters, OffsetReset, ShareSettings};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Now;
use synod_groups::groups::partition_state::{
    Demand, Grant, PartitionState, StateError, StateRead, TakePermits, WritePages,
};
use synod_log::batch::{Batch as StoredBatch, Marker};
use synod_log::key::PartitionKey;
use synod_log::{Log, LogConfig, MemoryStorage, Storage};
use synod_wire::ErrorCode;
use synod_wire::batch::{BatchBuilder, Batches, Compression, NewRecord, ProducerStamp, Record};

use crate::queues::context::{Command, Event, Settings, Step, Target};
use crate::queues::share_partition::SharePartition;
use crate::queues::{
    Ack, AckKind, Acquired, Action, Description, Fetch, FetchLimits, Fetched, PAGE_SIZE,
    QueueError, Worker,
};

pub(super) const KEY: PartitionKey = PartitionKey { topic: [7; 16], partition: 3 };
pub(super) const TARGET: Target = Target {
    key: PartitionKey { topic: [8; 16], partition: 0 },
    max_batch_size: 1 << 20,
    is_compacted: false,
};
pub(super) const LOCK_MS: u64 = 30_000;
pub(super) const RETRY_MS: u64 = 20;

pub(super) fn exactly(max_records: u64) -> FetchLimits {
    FetchLimits { max_records, max_bytes: usize::MAX, min_bytes: 1, is_exact: true, may_wait: true }
}

pub(super) fn dead_letters(copy_record: bool) -> Option<DeadLetters> {
    Some(DeadLetters { topic: "dlq.jobs".into(), copy_record })
}

pub(super) fn records_of(batches: &[Bytes]) -> Vec<Record> {
    let batches = batches.iter().cloned().flat_map(Batches::new).map(Result::unwrap);
    let batches = batches.inspect(|batch| batch.verify_crc().unwrap());
    batches.flat_map(|batch| batch.records(1 << 26).unwrap()).map(Result::unwrap).collect()
}

/// The acquired offsets. Each must be in the batches, with the value that was produced.
pub(super) fn offsets_of(acquired: &Acquired) -> Vec<u64> {
    let offsets: Vec<u64> = acquired.ranges.iter().flat_map(|it| it.offsets.clone()).collect();
    let records = records_of(&acquired.batches);
    assert!(records.is_sorted_by(|a, b| a.offset < b.offset));
    for offset in &offsets {
        let index = records.binary_search_by_key(&offset.cast_signed(), |it| it.offset).unwrap();
        assert!(records[index].value.as_ref().unwrap().starts_with(&offset.to_be_bytes()));
    }
    offsets
}

pub(super) struct World {
    pub(super) disk: MemoryStorage,
    pub(super) log: Log,
    pub(super) partition: SharePartition,
    pub(super) now: Now,
    pub(super) max_size: usize,
    pub(super) stable_end: u64,
    round: u32,
    wake_ms: u64,
    pub(super) commands: Vec<Command>,
    /// Commands stay in flight.
    pub(super) is_holding: bool,
    /// With its pages, as a read returns it.
    pub(super) stored: StateRead,
    pub(super) pages: BTreeMap<u64, Bytes>,
    /// Bytes of all states and pages that were written.
    pub(super) written_size: usize,
    pub(super) state_error: Option<StateError>,
    pub(super) write_count: usize,
    /// The records that the group has in flight in other partitions.
    pub(super) held_elsewhere: u64,
    pub(super) demands: Vec<Demand>,
    pub(super) dead: Vec<Record>,
    pub(super) append_error: Option<ErrorCode>,
    pub(super) value_size: usize,
    pub(super) codec: Compression,
}

impl World {
    pub(super) fn new(change: impl FnOnce(&mut ShareSettings)) -> World {
        let disk = MemoryStorage::new(1);
        disk.create_dir(Path::new("/p")).unwrap();
        let log = Log::create(Arc::new(disk.clone()), Path::new("/p"), LogConfig::default());
        let mut share = ShareSettings { offset_reset: OffsetReset::Earliest, ..Default::default() };
        change(&mut share);
        let mut partition = SharePartition::new("workers", KEY, 1, 0);
        partition.settings = Settings {
            is_deleted: false,
            share,
            topic: "jobs".into(),
            partition_count: 4,
            queue: None,
            target: Some(TARGET),
            page_size: PAGE_SIZE,
        };
        World {
            disk,
            log: log.unwrap(),
            partition,
            now: Now { mono_ms: 0, wall_ms: 1_000_000_000, ..Now::default() },
            max_size: usize::MAX,
            stable_end: u64::MAX,
            round: 1,
            wake_ms: 0,
            commands: Vec::new(),
            is_holding: false,
            stored: StateRead { epoch: 1, sequence: 0, state: None },
            pages: BTreeMap::new(),
            written_size: 0,
            state_error: None,
            write_count: 0,
            held_elsewhere: 0,
            demands: Vec::new(),
            dead: Vec::new(),
            append_error: None,
            value_size: 8,
            codec: Compression::None,
        }
    }

    /// A batch with a record for each character, which is its key; `-` is none.
    pub(super) fn build(
        &self,
        keys: &str,
        mut builder: BatchBuilder,
        stamp: ProducerStamp,
    ) -> Bytes {
        for (offset, key) in (self.log.end()..).zip(keys.chars()) {
            let mut value = offset.to_be_bytes().to_vec();
            value.resize(self.value_size, 0);
            let key = (key != '-').then(|| key.to_string());
            let (key, timestamp) = (key.as_ref().map(String::as_bytes), self.now.wall_ms);
            builder
                .append(&NewRecord { timestamp, key, value: Some(&value), headers: &[] })
                .unwrap();
        }
        builder.build(self.codec, stamp).unwrap()
    }

    pub(super) fn append(&mut self, bytes: Bytes) {
        let mut batch = StoredBatch::parse(bytes).unwrap().0;
        batch.stamp(self.log.end(), self.round.cast_signed());
        self.log.append(&[batch]).unwrap();
        // Only what is synced can be cold.
        self.log.sync_segments().unwrap();
        self.settle();
    }

    pub(super) fn produce(&mut self, keys: &str) {
        self.append(self.build(keys, BatchBuilder::new(), ProducerStamp::NONE));
    }

    /// Appends a batch and its marker.
    pub(super) fn transact(&mut self, keys: &str, is_commit: bool) {
        let (producer_id, producer_epoch) = (self.log.end().cast_signed(), 0);
        let stamp = ProducerStamp { producer_id, producer_epoch, base_sequence: 0 };
        self.stable_end = self.log.end();
        self.append(self.build(keys, BatchBuilder::new().transactional(), stamp));
        self.stable_end = u64::MAX;
        let marker =
            Marker { producer_id, producer_epoch, is_commit, coordinator_epoch: 0, number: 1 };
        self.append(marker.batch(5).to_bytes());
    }

    pub(super) fn delete_before(&mut self, offset: u64) {
        self.log.trim(offset).unwrap();
    }

    /// Gives the share partition an input, and then a step.
    fn run(&mut self, input: impl FnOnce(&mut SharePartition, &mut Step<'_>)) {
        let mut step = Step {
            log: &self.log.view().into(),
            high_watermark: self.log.end(),
            stable_end: self.stable_end.min(self.log.end()),
            now: self.now,
            effort: 1 << 20,
            max_size: self.max_size,
            wake_ms: u64::MAX,
            commands: Vec::new(),
        };
        input(&mut self.partition, &mut step);
        self.partition.step(&mut step);
        self.wake_ms = step.wake_ms;
        self.commands.append(&mut step.commands);
    }

    pub(super) fn execute(&mut self, command: Command) -> Event {
        match (command, self.state_error) {
            (Command::Read(_), Some(error)) => Event::Read(Err(error)),
            (Command::Write(call, _), Some(error)) => Event::Written(call, Err(error)),
            (Command::TakePermits(_), Some(error)) => Event::Permitted(Err(error)),
            (Command::TakePermits(request), None) => Event::Permitted(self.grant(&request)),
            (Command::Read(_), None) => Event::Read(Ok(self.stored.clone())),
            (Command::Write(call, pages), None) => Event::Written(call, self.write(pages)),
            (Command::Append { batch, epoch, .. }, _) => {
                if self.append_error.is_none() {
                    let (size, records) = (batch.len(), records_of(&[batch]));
                    assert!(
                        size <= self.partition.settings.target.unwrap().max_batch_size
                            || records.len() == 1
                    );
                    self.dead.extend(records);
                }
                Event::Appended { epoch, result: self.append_error.map_or(Ok(0), Err) }
            }
            (Command::Spawn(work), _) => work(),
        }
    }

    fn grant(&mut self, request: &TakePermits) -> Result<Grant, StateError> {
        self.demands.push(request.demand);
        let is_current =
            (request.epoch, request.sequence) == (self.stored.epoch, self.stored.sequence);
        let state = self.stored.state.as_mut().filter(|_| is_current);
        let in_flight = &mut state.ok_or(StateError::StaleEpoch)?.counts.in_flight;
        let limit = request.limits.in_flight.unwrap_or(u64::MAX);
        let free_count = limit.saturating_sub(*in_flight + self.held_elsewhere);
        let count = request.demand.wanted.min(free_count);
        *in_flight += count;
        Ok(Grant { count, retry_ms: RETRY_MS })
    }

    pub(super) fn stored_in_flight(&self) -> u64 {
        self.stored.state.as_ref().map_or(0, |state| state.counts.in_flight)
    }

    fn write(
        &mut self,
        WritePages { write, replaced, pages, .. }: WritePages,
    ) -> Result<(), StateError> {
        if write.epoch != self.stored.epoch {
            return Err(StateError::StaleEpoch);
        }
        assert_ne!(write.sequence, self.stored.sequence);
        if write.sequence < self.stored.sequence {
            return Ok(());
        }
        if self.partition.settings.share.limits.in_flight.is_some() {
            assert!(write.state.counts.in_flight <= self.stored_in_flight(), "a permit is missing");
        }
        self.write_count += 1;
        self.written_size += write.state.data.len();
        self.written_size += pages.iter().map(|(_, page)| page.len()).sum::<usize>();
        self.pages.retain(|start, _| !replaced.iter().any(|offsets| offsets.contains(start)));
        self.pages.extend(pages);
        let mut data = write.state.data.to_vec();
        self.pages.values().for_each(|page| data.extend_from_slice(page));
        self.stored.sequence = write.sequence;
        self.stored.state = Some(PartitionState { data: data.into(), ..write.state });
        Ok(())
    }

    pub(super) fn deliver(&mut self, event: Event) {
        self.run(|partition, step| partition.handle_event(event, step));
    }

    /// Completes the oldest command.
    pub(super) fn complete_one(&mut self) {
        self.complete(0);
    }

    pub(super) fn complete(&mut self, index: usize) {
        let command = self.commands.remove(index);
        let event = self.execute(command);
        self.deliver(event);
    }

    /// Runs until nothing happens without time passing.
    pub(super) fn settle(&mut self) {
        self.run(|_, _| {});
        for _ in 0..10_000 {
            if !self.is_holding && !self.commands.is_empty() {
                self.complete_one();
            } else if self.wake_ms <= self.now.mono_ms {
                self.run(|_, _| {});
            } else {
                return;
            }
        }
        panic!("the share partition does not come to rest");
    }

    /// Lets time pass, with steps only when the share partition has asked for them.
    pub(super) fn pass(&mut self, ms: u64) {
        let end_ms = self.now.mono_ms + ms;
        while self.now.mono_ms < end_ms {
            let next_ms = self.wake_ms.clamp(self.now.mono_ms, end_ms);
            self.now.wall_ms += (next_ms - self.now.mono_ms).cast_signed();
            self.now.mono_ms = next_ms;
            if next_ms >= self.wake_ms {
                self.settle();
            }
        }
    }

    /// Another leader takes over. Commands in flight are lost.
    pub(super) fn fail_over(&mut self) {
        self.partition.stop(QueueError::NotLeader);
        let settings = self.partition.settings.clone();
        self.round += 1;
        self.partition = SharePartition::new("workers", KEY, self.round, self.now.mono_ms);
        self.partition.settings = settings;
        self.commands.clear();
    }

    pub(super) fn reset(&mut self, start_offset: u64) {
        self.pages.clear();
        self.stored.epoch += 1;
        self.stored.state = Some(PartitionState { start_offset, ..Default::default() });
    }

    pub(super) fn send(&mut self, action: Action) {
        self.run(|partition, step| partition.handle(action, step));
        self.settle();
    }

    pub(super) fn wait(&mut self, member: &str, limits: FetchLimits) -> Waiting {
        let waiting = Waiting::new(member, limits, &[KEY]);
        self.send(Action::Acquire { fetch: waiting.fetch.clone(), is_new: false });
        waiting
    }

    pub(super) fn fetch_with(&mut self, member: &str, limits: FetchLimits) -> Acquired {
        let waiting = self.wait(member, FetchLimits { may_wait: false, ..limits });
        waiting.fetch.close();
        waiting.response.try_recv().unwrap().pop().map(|it| it.1.unwrap()).unwrap_or_default()
    }

    pub(super) fn fetch(&mut self, member: &str, max_records: u64) -> Vec<u64> {
        offsets_of(&self.fetch_with(member, exactly(max_records)))
    }

    pub(super) fn begin_acks(
        &mut self,
        member: &str,
        acks: Vec<Ack>,
    ) -> Receiver<Result<(), QueueError>> {
        let (reply, response) = Reply::channel();
        self.send(Action::acknowledge(member.into(), acks, reply));
        response
    }

    pub(super) fn try_ack(
        &mut self,
        member: &str,
        offsets: Range<u64>,
        kind: AckKind,
    ) -> Result<(), QueueError> {
        self.begin_acks(member, vec![Ack { offsets, kind }]).try_recv().unwrap()
    }

    pub(super) fn ack(&mut self, member: &str, offsets: &[u64], kind: AckKind) {
        let response = self.begin_acks(member, acks(offsets, kind));
        assert_eq!(response.try_recv(), Ok(Ok(())));
    }

    pub(super) fn crash(&mut self, member: &str) {
        self.send(Action::Release { member: member.into(), is_clean: false });
    }

    pub(super) fn describe(&mut self) -> Description {
        let (reply, response) = Reply::channel();
        self.send(Action::Describe { reply });
        response.try_recv().unwrap().unwrap().unwrap()
    }

    /// The offsets that the dead letters name.
    pub(super) fn dead_offsets(&self) -> Vec<u64> {
        let offset = |it: &Record| str::from_utf8(it.headers[2].1.as_ref()?).ok()?.parse().ok();
        self.dead.iter().map(|it| offset(it).unwrap()).collect()
    }
}

pub(super) fn acks(offsets: &[u64], kind: AckKind) -> Vec<Ack> {
    let runs = offsets.chunk_by(|a, b| a + 1 == *b);
    runs.map(|run| Ack { offsets: run[0]..run[0] + run.len() as u64, kind }).collect()
}

pub(super) struct Waiting {
    pub(super) fetch: Arc<Fetch>,
    pub(super) response: Receiver<Fetched>,
}

impl Waiting {
    pub(super) fn new(member: &str, limits: FetchLimits, partitions: &[PartitionKey]) -> Waiting {
        let (reply, response) = Reply::channel();
        Waiting {
            fetch: Fetch::new(Worker::Member(member.into()), limits, partitions, reply),
            response,
        }
    }

    /// The offsets of the response, if it has come.
    pub(super) fn poll(&self) -> Option<Vec<u64>> {
        let fetched = self.response.try_recv().ok()?;
        Some(fetched.iter().flat_map(|it| offsets_of(it.1.as_ref().unwrap())).collect())
    }
}
