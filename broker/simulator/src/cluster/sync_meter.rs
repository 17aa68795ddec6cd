//! Measures a process's syncs as the server does, and changes its write mode at random.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_log::random::Random;
use synod_replica::device::{SyncKind, SyncSample, stall_time};
use synod_replica::shard::{Bottleneck, Shard, Sync};

use crate::agenda::{MS, Micros};

/// `None` leaves the choice to the broker.
const MODES: [Option<Bottleneck>; 5] = [
    None,
    Some(Bottleneck::None),
    Some(Bottleneck::Latency),
    Some(Bottleneck::Latency),
    Some(Bottleneck::Bandwidth { operation_size: 500 }),
];

/// The chance that the mode changes when a sync ends, while others may be in flight.
const CHANGE_PERCENT: u64 = 5;

#[derive(Debug)]
pub(crate) struct SyncMeter {
    /// The time of the current turn, and whether the disk's bandwidth is limited in it.
    pub(crate) now: Micros,
    pub(crate) is_limited: bool,
    random: Random,
    mode: Option<Bottleneck>,
    /// The syncs in flight by their job numbers, with the time at which each began.
    syncs: BTreeMap<u64, (SyncKind, Micros)>,
    last_end: Micros,
    written_size: u64,
}

impl SyncMeter {
    pub(crate) fn new(seed: u64) -> SyncMeter {
        let mut random = Random::of(seed, 42);
        let mode = random.pick(&MODES);
        SyncMeter {
            now: 0,
            is_limited: false,
            random,
            mode,
            syncs: BTreeMap::new(),
            last_end: 0,
            written_size: 0,
        }
    }

    /// Returns the bytes that the device writes for the sync.
    pub(crate) fn begin(&mut self, job: u64, sync: &Sync) -> u64 {
        let size = match sync {
            // The segments get the same bytes later.
            Sync::Round(round) => 2 * round.size(),
            Sync::Log(..) | Sync::Group(_) => sync.size(),
            Sync::Change(..) => 0,
        };
        self.syncs.insert(job, (sync.kind(), self.now));
        self.written_size += size as u64;
        size as u64
    }

    /// Handles the end of any job.
    pub(crate) fn end(&mut self, job: u64, shard: &mut Shard) {
        let Some((kind, began)) = self.syncs.remove(&job) else { return };
        let took = Duration::from_micros(self.now - began);
        self.last_end = self.now;
        shard.note_sync(SyncSample {
            kind,
            took,
            now_ms: self.now / MS,
            written_size: self.written_size,
        });
        if self.random.chance(CHANGE_PERCENT) {
            self.mode = self.random.pick(&MODES);
        }
        if let Some(mode) = self.mode {
            shard.set_bottleneck(mode);
        }
    }

    /// What the server's watchdog would make of the queue of a disk with a limited bandwidth.
    pub(crate) fn stall_time(&self) -> Duration {
        let since = |at| Duration::from_micros(self.now - at);
        let oldest = self.syncs.values().next().filter(|_| self.is_limited);
        oldest.map_or(Duration::ZERO, |(_, began)| stall_time(since(*began), since(self.last_end)))
    }
}
