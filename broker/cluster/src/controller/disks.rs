//! The brokers' free disk space, and what it means for placing and moving replicas.
//!
//! A disk is short only in comparison with another one, so disks that are equally full, or are one
//! file system, are treated as if all had space. The same holds for a disk that is not reported.

use std::collections::BTreeMap;

use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::BrokerId;

/// A replica that must move does not take its target below this, or below 1 GiB if that is less.
const RESERVED: f64 = 0.05;
const MAX_RESERVED_SIZE: f64 = (1 << 30) as f64;

/// An automatic replacement leaves space for its target's replicas to grow by this fraction, as
/// they do between two retention checks. On a disk of its own that is about [`RELIEVED`].
const GROWTH: f64 = 0.25;

/// Below this a disk gives replicas away, and is avoided for new ones.
const LOW: f64 = 0.15;

/// It gives replicas away until this much is free.
const RELIEVED: f64 = 0.20;

/// A replica that need not move does not take its target below this. The distance from [`RELIEVED`]
/// keeps replicas from moving back.
const AMPLE: f64 = 0.25;

/// The file system of one data directory, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disk {
    pub free_size: u64,
    pub total_size: u64,
    /// Its broker reports that it cannot append.
    pub is_full: bool,
}

impl Disk {
    /// The fraction that is free after `size` more bytes; negative if they do not fit.
    fn free_after(self, size: u64) -> f64 {
        (self.free_size as f64 - size as f64) / self.total_size.max(1) as f64
    }

    fn free(self) -> f64 {
        self.free_after(0)
    }

    /// The bytes that it should give away.
    pub fn excess_size(self) -> u64 {
        ((self.total_size as f64 * RELIEVED) as u64).saturating_sub(self.free_size)
    }
}

/// The disks of the brokers that have reported them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Disks(pub BTreeMap<BrokerId, Disk>);

impl Disks {
    /// The disks of this broker and of those that it hears.
    pub fn reported(me: BrokerId, connectivity: &Connectivity) -> Disks {
        let disk = |id| {
            let it = connectivity.status(id).filter(|it| it.total_size > 0)?;
            Some((
                id,
                Disk { free_size: it.free_size, total_size: it.total_size, is_full: it.is_full },
            ))
        };
        Disks(connectivity.heard().chain([me]).filter_map(disk).collect())
    }

    /// The disks that are low while another one has clearly more space, the fullest first.
    pub fn short(&self) -> Vec<(BrokerId, Disk)> {
        let is_short = |disk: &Disk| {
            let is_better =
                |it: &Disk| it.free_size > disk.free_size && it.free() > 1.5 * disk.free();
            disk.free() < LOW && self.0.values().any(is_better)
                || disk.is_full && self.0.values().any(|it| !it.is_full)
        };
        let mut short: Vec<_> = self.0.clone().into_iter().filter(|it| is_short(&it.1)).collect();
        short.sort_by(|a, b| a.1.free().total_cmp(&b.1.free()));
        short
    }

    /// Whether any disk is low, whatever the others have.
    pub fn has_low_disk(&self) -> bool {
        self.0.values().any(|it| it.is_full || it.free() < LOW)
    }

    /// Whether a broker can take `size` bytes without filling up.
    pub fn can_hold(&self, broker: BrokerId, size: u64) -> bool {
        let reserved = |it: &Disk| RESERVED.min(MAX_RESERVED_SIZE / it.total_size.max(1) as f64);
        size == 0 || self.0.get(&broker).is_none_or(|it| it.free_after(size) >= reserved(it))
    }

    /// Whether a broker can take `size` bytes, and the `stored_size` bytes of replicas that it then
    /// has can still grow.
    pub fn leaves_headroom(&self, broker: BrokerId, size: u64, stored_size: u64) -> bool {
        let needed_size = size.saturating_add((stored_size as f64 * GROWTH) as u64);
        self.0.get(&broker).is_none_or(|disk| disk.free_size >= needed_size)
    }

    /// Whether a broker still has plenty of space after taking `size` bytes.
    pub fn is_ample(&self, broker: BrokerId, size: u64) -> bool {
        self.0.get(&broker).is_none_or(|it| it.free_after(size) >= AMPLE)
    }

    /// Whether `to` has plenty of space after taking `size` bytes, or about as much as `from` has.
    pub fn may_balance(&self, from: BrokerId, to: BrokerId, size: u64) -> bool {
        let least = self.0.get(&from).map_or(0.0, |it| AMPLE.min(it.free() * 0.9));
        self.can_hold(to, size) && self.0.get(&to).is_none_or(|it| it.free_after(size) >= least)
    }

    /// Whether a disk is new, or has changed by one percent of its size.
    pub fn differ_from(&self, old: &Disks) -> bool {
        let is_same = |a: &Disk, b: &Disk| (a.free() - b.free()).abs() < 0.01;
        !self.0.iter().all(|(id, disk)| old.0.get(id).is_some_and(|it| is_same(it, disk)))
    }
}

#[cfg(test)]
impl Disks {
    /// Disks of one size for brokers 1, 2 and so on, with these percentages free.
    pub(super) fn of(total_size: u64, percents: &[u64]) -> Disks {
        let disk = |percent: &u64| Disk {
            free_size: total_size * percent / 100,
            total_size,
            is_full: *percent == 0,
        };
        Disks((1..).map(BrokerId).zip(percents.iter().map(disk)).collect())
    }
}
