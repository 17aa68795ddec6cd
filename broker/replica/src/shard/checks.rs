//! A shard's periodic check, about once a second: rolls and expires segments, expires producers,
//! reopens stopped replicas and reports faults. With many active replicas it takes several turns.

use std::collections::VecDeque;

use synod_cluster::limits::{IDLE_CHECKS, SCRUB_INTERVAL};
use synod_cluster::state_log::Now;
use synod_log::key::PartitionKey;

use super::Shard;
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::{Partition, PartitionError};

/// A scan of this many replicas takes about as long as a step for one.
const SCANNED_PER_STEP: usize = 4;

/// Due times of the periodic tasks (monotonic), and the remaining steps of the current check.
#[derive(Debug, Default)]
pub(super) struct Checks {
    /// How many checks have begun.
    pub(super) count: u64,
    steps: VecDeque<Step>,
    retention_due_ms: u64,
    /// `None` before the first check.
    scrub_due_ms: Option<u64>,
    /// The partition that was scrubbed last.
    scrubbed: Option<PartitionKey>,
}

#[derive(Debug)]
enum Step {
    Maintain { key: PartitionKey, retain: bool },
    Scan(Scan),
    SetAside(PartitionKey),
}

/// The steps that look at all active replicas.
#[derive(Debug)]
enum Scan {
    Compact,
    Nominate,
    TellSizes,
    Report,
}

impl Checks {
    pub(super) fn has_more(&self) -> bool {
        !self.steps.is_empty()
    }
}

impl Shard {
    /// Begins a check, unless one is in progress.
    pub(super) fn begin_check(&mut self, now: Now) -> Result<(), PartitionError> {
        if self.checks.has_more() {
            return Ok(());
        }
        self.checks.count += 1;
        self.data_dir.reserve().expire();
        self.reopen_ended();
        self.delete_again();
        let retain = now.mono_ms >= self.checks.retention_due_ms;
        if retain {
            // At the first check the WAL has nothing old.
            if self.checks.retention_due_ms > 0 {
                self.wal.erase();
            }
            let interval = self.configs.broker.storage.retention_check_interval;
            self.checks.retention_due_ms = now.mono_ms.saturating_add(interval.as_millis() as u64);
        }
        self.partitions.begin_check(IDLE_CHECKS, retain);
        self.wal.tick();
        let (partitions, control) = (&self.partitions, &self.control);
        let again = self.unwritten.take(|key| match control {
            Some(control) if key == METADATA_KEY => Some(control.partition().mark()),
            _ => partitions.get(&key).map(Partition::mark),
        });
        self.effects.journal.splice(0..0, again);
        let scrub_interval_ms = SCRUB_INTERVAL.as_millis() as u64;
        let due = self.checks.scrub_due_ms.get_or_insert(now.mono_ms + scrub_interval_ms);
        if now.mono_ms >= *due && self.disk_jobs.scrubs.is_idle() {
            *due = now.mono_ms + scrub_interval_ms;
            self.scrub();
        }
        if let Some(control) = &mut self.control {
            self.effects.journal.extend(control.poll_decided_record());
            control.maintain(now.expiry_ms(), &mut self.effects)?;
        }
        self.hosts.maintain(&mut self.partitions, now, &mut self.effects)?;
        let keys = || self.partitions.active_keys();
        let scans = [Scan::Compact, Scan::Nominate, Scan::TellSizes, Scan::Report].map(Step::Scan);
        let steps = keys().map(|key| Step::Maintain { key, retain }).chain(scans);
        self.checks.steps = steps.chain(keys().map(Step::SetAside)).collect();
        Ok(())
    }

    /// Takes the next steps of the check in progress.
    pub(super) fn continue_check(&mut self, now: Now) -> Result<(), PartitionError> {
        let mut cost = 0;
        while cost < self.configs.partitions_per_turn
            && let Some(step) = self.checks.steps.pop_front()
        {
            cost += 1;
            match step {
                Step::Maintain { key, retain } => {
                    if let Some(partition) = self.partitions.activate(&key) {
                        let image = self.reconciler.image();
                        self.effects.journal.extend(partition.poll_decided_record(image));
                        partition.follow_catalog(image.catalog());
                        partition.maintain(now.expiry_ms(), retain, &mut self.effects)?;
                    }
                }
                Step::Scan(scan) => {
                    cost += self.partitions.active_keys().len() / SCANNED_PER_STEP;
                    match scan {
                        Scan::Compact => self.compact(now)?,
                        Scan::Nominate => {
                            self.nominate();
                            self.report_slow_leaders();
                        }
                        Scan::TellSizes => {
                            self.tell_sizes(now);
                            self.report_traffic(now);
                        }
                        Scan::Report => self.outputs.faults = Some(self.faults()),
                    }
                }
                Step::SetAside(key) => self.partitions.set_aside_if_idle(key),
            }
            if self.checks.steps.is_empty() {
                self.checks.steps.shrink_to_fit();
                self.partitions.end_check();
            }
        }
        Ok(())
    }

    /// Starts a scrub of one segment. Successive calls go round-robin over the partitions.
    pub fn scrub(&mut self) {
        let filled = self.replicas().filter(|it| it.view().log_end() > 0);
        let mut keys: Vec<PartitionKey> = filled.map(Partition::key).collect();
        keys.sort_unstable();
        let scrubbed = self.checks.scrubbed;
        let after = keys.partition_point(|key| scrubbed.is_some_and(|last| *key <= last));
        keys.rotate_left(after);
        self.checks.scrubbed = keys.into_iter().find(|key| {
            self.partition(*key).is_some_and(|(partition, effects)| partition.scrub_next(effects))
        });
    }
}
