//! The fault plan. It is generated before the run, so that shrinking can omit individual faults.

use synod_log::random::Random;

use crate::agenda::{MS, Micros, SECOND};
use crate::options::Options;

/// The kinds of faults a seed can turn on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FaultKind {
    Cut,
    Clog,
    Kill,
    PowerLoss,
    PowerOff,
    Blackout,
    Pause,
    Slow,
    SlowDisk,
    SyncError,
    WriteError,
    ReadError,
    DiskFull,
    Corruption,
    EmptyDisk,
    Clock,
    AssignLeader,
    OldLeader,
}

impl FaultKind {
    /// Every kind.
    pub(crate) const ALL: [FaultKind; 18] = [
        FaultKind::Cut,
        FaultKind::Clog,
        FaultKind::Kill,
        FaultKind::PowerLoss,
        FaultKind::PowerOff,
        FaultKind::Blackout,
        FaultKind::Pause,
        FaultKind::Slow,
        FaultKind::SlowDisk,
        FaultKind::SyncError,
        FaultKind::WriteError,
        FaultKind::ReadError,
        FaultKind::DiskFull,
        FaultKind::Corruption,
        FaultKind::EmptyDisk,
        FaultKind::Clock,
        FaultKind::AssignLeader,
        FaultKind::OldLeader,
    ];
}

/// One thing that goes wrong. Durations count from its beginning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Packets on these directed links are lost.
    Cut { links: Vec<(usize, usize)>, lasts: Micros },
    /// Packets to or from a broker wait, and then all arrive at once.
    Clog { links: Vec<(usize, usize)>, lasts: Micros },
    /// These links pass only `rate` bytes a second.
    NarrowLinks { links: Vec<(usize, usize)>, rate: u64, lasts: Micros },
    /// These links drop large packets, as with a wrong MTU.
    LargePacketsLost { links: Vec<(usize, usize)>, lasts: Micros },
    /// These disks write only `rate` bytes a second.
    NarrowDisks { brokers: Vec<usize>, rate: u64, lasts: Micros },
    /// The process ends; the page cache stays.
    Kill { broker: usize, down: Micros },
    /// The machine ends: what was not synced is kept, lost or torn.
    PowerLoss { broker: usize, down: Micros },
    /// As `PowerLoss`, in the middle of that many storage operations from now.
    PowerOff { broker: usize, operations: u64, down: Micros },
    /// All machines lose power at once.
    Blackout { down: Micros },
    /// The process stands still.
    Pause { broker: usize, lasts: Micros },
    /// The process takes that many times as long for everything.
    Slow { broker: usize, factor: u64, lasts: Micros },
    /// The device takes that many times as long.
    SlowDisk { broker: usize, factor: u64, lasts: Micros },
    /// No sync and no background work ends.
    HungDisk { broker: usize, lasts: Micros },
    /// The next sync, write or read fails.
    Storage { broker: usize, fault: StorageFault },
    /// Every sync on these machines fails. Their processes restart with the page cache kept.
    FailingDisk { brokers: Vec<usize>, lasts: Micros },
    /// No space is left.
    DiskFull { broker: usize, lasts: Micros },
    /// The machine loses power, and something below a durability mark has been corrupted when it
    /// returns.
    Corruption { broker: usize, corruption: Corruption, place: u64, down: Micros },
    /// The machine starts with an empty disk, and gets the old one back later.
    EmptyDisk { broker: usize, lasts: Micros },
    /// The machine's disk is copied. Later the machine is set back to the copy, starts over and
    /// over, and gets the newest disk back.
    OlderCopy { broker: usize, lasts: Micros },
    /// The wall clock jumps.
    Clock { broker: usize, by_ms: i64 },
    /// The controller assigns a leader for no reason, or repeats an assignment, or repeats a round.
    AssignLeader { partition: u64, voter: u64, repeats: Repeat },
    /// A leader is cut off for long enough that another one is assigned, and comes back over links
    /// that lose much of what is sent.
    OldLeader { partition: u64, lasts: Micros },
}

/// Which operation of a device fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StorageFault {
    Sync,
    Write,
    Read,
}

/// What becomes of durable bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Corruption {
    BitFlip,
    Zeros,
    Stale,
    Unreadable,
}

/// What an unwanted leader assignment repeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    Nothing,
    /// The ballot in force.
    Ballot,
    /// The round of another node that is assigned at the same time.
    Round,
}

/// A fault and its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Planned {
    pub(crate) at: Micros,
    pub(crate) fault: Fault,
}

/// Everything that goes wrong in a run, by time.
pub(crate) fn plan(seed: u64, options: &Options) -> Vec<Planned> {
    let mut random = Random::of(seed, 2);
    if options.faults.is_empty() {
        return Vec::from_iter(overload(seed, options, 70));
    }
    let mut planned = Vec::new();
    let mut at = random.range(200, 800) * MS;
    while at < options.horizon {
        let kind = random.pick(&options.faults);
        planned.push(Planned { at, fault: draw(kind, options, &mut random) });
        // Now and then faults come together.
        if !random.chance(20) {
            at += random.range(options.fault_interval / 4, options.fault_interval * 2);
        }
    }
    planned.extend(older_copy(seed, options));
    planned.extend(failing_disk(seed, options).into_iter().flatten());
    planned.extend(hung_disk(seed, options));
    planned.extend(overload(seed, options, 15));
    planned.extend(wrong_mtu(seed, options));
    planned
}

/// All disks or all links are too narrow for a heavy load, in some percent of the runs.
fn overload(seed: u64, options: &Options, percent: u64) -> Option<Planned> {
    let mut random = Random::of(seed, 43);
    let at = random.range(SECOND, options.horizon / 2);
    let lasts = options.horizon - at;
    let rate = random.pick(&[500_000, 2_000_000]);
    let brokers = Vec::from_iter(0..options.broker_count);
    let fault = if random.chance(50) {
        Fault::NarrowDisks { brokers, rate, lasts }
    } else {
        let links = brokers.iter().flat_map(|broker| around(brokers.len(), *broker)).collect();
        Fault::NarrowLinks { links, rate: rate / 4, lasts }
    };
    random.chance(percent).then_some(Planned { at, fault })
}

/// One broker's links drop large packets, in some runs.
fn wrong_mtu(seed: u64, options: &Options) -> Option<Planned> {
    let mut random = Random::of(seed, 44);
    let at = random.range(SECOND, options.horizon / 2);
    let links = around(options.broker_count, random.index(options.broker_count));
    let fault = Fault::LargePacketsLost { links, lasts: random.range(SECOND, 8 * SECOND) };
    random.chance(10).then_some(Planned { at, fault })
}

/// One disk or all of them fail briefly, in some runs. A later power cut shows what they hold.
fn failing_disk(seed: u64, options: &Options) -> Option<[Planned; 2]> {
    let mut random = Random::of(seed, 0xfa11);
    let (at, lasts) = (random.range(SECOND, options.horizon / 2), random.range(20 * MS, 400 * MS));
    let count = options.broker_count;
    let brokers = if random.chance(70) { (0..count).collect() } else { vec![random.index(count)] };
    let faults = [
        Planned { at, fault: Fault::FailingDisk { brokers, lasts } },
        Planned { at: at + lasts + SECOND, fault: Fault::Blackout { down: 20 * MS } },
    ];
    let fits = options.faults.contains(&FaultKind::SyncError) && faults[1].at < options.horizon;
    (fits && random.chance(40)).then_some(faults)
}

/// A disk that is set back, in some runs. All others need time to learn that it is.
fn older_copy(seed: u64, options: &Options) -> Option<Planned> {
    let mut random = Random::of(seed, 4);
    let at = random.range(SECOND, options.horizon / 2);
    let lasts = random.range(800 * MS, 2 * SECOND);
    let fault = Fault::OlderCopy { broker: random.index(options.broker_count), lasts };
    random.chance(30).then_some(Planned { at, fault })
}

/// A disk that hangs, in some runs. It begins early, because brokers take seconds to react.
fn hung_disk(seed: u64, options: &Options) -> Option<Planned> {
    let mut random = Random::of(seed, 41);
    let (at, lasts) = (random.range(SECOND, options.horizon / 2), random.range(SECOND, 4 * SECOND));
    let fault = Fault::HungDisk { broker: random.index(options.broker_count), lasts };
    random.chance(15).then_some(Planned { at, fault })
}

fn draw(kind: FaultKind, options: &Options, random: &mut Random) -> Fault {
    let count = options.broker_count;
    let broker = random.index(count);
    // Some outlast every time-out, most do not.
    let lasts = random.pick(&[50, 300, 300, 1_000, 1_000, 2_500]) * MS + random.below(50 * MS);
    let down = random.pick(&[20, 200, 200, 1_000, 3_000]) * MS + random.below(50 * MS);
    match kind {
        FaultKind::Cut => Fault::Cut { links: cut(count, random), lasts },
        FaultKind::Clog => Fault::Clog { links: around(count, broker), lasts },
        FaultKind::Kill => Fault::Kill { broker, down },
        FaultKind::PowerLoss => Fault::PowerLoss { broker, down },
        FaultKind::PowerOff => Fault::PowerOff { broker, operations: random.below(40), down },
        FaultKind::Blackout => Fault::Blackout { down },
        FaultKind::Pause => Fault::Pause { broker, lasts },
        FaultKind::Slow => Fault::Slow { broker, factor: random.pick(&[10, 100]), lasts },
        FaultKind::SlowDisk => Fault::SlowDisk { broker, factor: random.pick(&[10, 100]), lasts },
        FaultKind::SyncError => Fault::Storage { broker, fault: StorageFault::Sync },
        FaultKind::WriteError => Fault::Storage { broker, fault: StorageFault::Write },
        FaultKind::ReadError => Fault::Storage { broker, fault: StorageFault::Read },
        FaultKind::DiskFull => Fault::DiskFull { broker, lasts },
        FaultKind::Corruption => {
            let all =
                [Corruption::BitFlip, Corruption::Zeros, Corruption::Stale, Corruption::Unreadable];
            Fault::Corruption { broker, corruption: random.pick(&all), place: random.next(), down }
        }
        FaultKind::EmptyDisk => Fault::EmptyDisk { broker, lasts: lasts + SECOND },
        FaultKind::Clock => {
            let year_ms = 365 * 24 * 3_600_000;
            let by_ms = random.range(0, 20 * year_ms) as i64 - 10 * year_ms as i64;
            Fault::Clock { broker, by_ms }
        }
        FaultKind::AssignLeader => Fault::AssignLeader {
            partition: random.next(),
            voter: random.next(),
            repeats: random.pick(&[Repeat::Nothing, Repeat::Ballot, Repeat::Round]),
        },
        FaultKind::OldLeader => {
            Fault::OldLeader { partition: random.next(), lasts: random.range(700 * MS, 2 * SECOND) }
        }
    }
}

/// The links that a partition of the network cuts: isolated, split, star, chain, bridge, one way.
fn cut(count: usize, random: &mut Random) -> Vec<(usize, usize)> {
    let one = random.index(count);
    let side = random.index(count.max(2) - 1) + 1;
    let kind = random.below(7);
    let other = random.index(count);
    let mut links = Vec::new();
    for from in 0..count {
        for to in 0..count {
            let cut = match kind {
                0 => (from == one) != (to == one),
                1 => (from < side) != (to < side),
                // All talk to one only.
                2 => from != one && to != one,
                3 => from.abs_diff(to) > 1,
                // Two halves and one that talks to both.
                4 => from != one && to != one && (from < side) != (to < side),
                5 => from == one,
                _ => (from, to) == (one, other),
            };
            if cut && from != to {
                links.push((from, to));
            }
        }
    }
    links
}

/// All links of a broker.
pub(crate) fn around(count: usize, broker: usize) -> Vec<(usize, usize)> {
    let others = (0..count).filter(|other| *other != broker);
    others.flat_map(|other| [(broker, other), (other, broker)]).collect()
}
