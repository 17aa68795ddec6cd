//! Reopens replicas whose incarnation ended while the broker keeps running.

use synod_cluster::limits::REOPEN_FREE_SIZE;
use synod_cluster::metadata::{TopicId, named};
use synod_log::data_dir::{DataDir, SpacePriority};
use synod_log::key::PartitionKey;

use super::{Shard, Work};
use crate::partition::{Copies, EndReason, Ended, Past};

/// While only reserved space is free, a replica is reopened at one check in this many. It can then
/// delete records, but a follower stops again at its next append.
const RESERVE_RETRY_CHECKS: u64 = 30;

impl Shard {
    /// Closes and reopens stopped replicas once they have no I/O in flight. Those that ran out of a
    /// resource wait until it is available again.
    pub(super) fn reopen_ended(&mut self) {
        let ended: Vec<(PartitionKey, Ended)> = self
            .partitions
            .active()
            .filter_map(|partition| Some((partition.key(), partition.poll_ended()?)))
            .collect();
        for (key, Ended { reason, journaled, corrupt }) in ended {
            if reason == EndReason::Diverged && !self.set_aside_if_reassigned(key) {
                continue;
            }
            if let Some(partition) = self.partitions.remove(&key) {
                drop(partition.close());
            }
            self.directory.update([], [(TopicId::of(key), key.partition)]);
            // The metadata decides on `copies` when it is opened.
            let past = Past { journaled, corrupt, copies: Copies::Several };
            self.reconciler.pasts.insert(key, past);
            match reason {
                _ if !self.is_kept(key) => self.release(key),
                EndReason::ResourceExhausted => {
                    self.reconciler.waiting.insert(key);
                }
                EndReason::Corrupt | EndReason::Misled | EndReason::Left => self.reopen(key),
                EndReason::Diverged => self.release(key),
            }
        }
        if let Some(control) = &mut self.control {
            let reopening = control.poll_reopening(|| has_space(&self.data_dir));
            self.outputs.work.extend(reopening.map(|it| Work::OpenMetadata(Box::new(it))));
        }
        if self.reconciler.waiting.is_empty() || !has_space(&self.data_dir) {
            return;
        }
        if self.checks.count.is_multiple_of(RESERVE_RETRY_CHECKS)
            || self.data_dir.reserve().admits(SpacePriority::Replication, REOPEN_FREE_SIZE)
        {
            for key in self.reconciler.waiting.clone() {
                self.reopen(key);
            }
        }
    }

    /// Keeps the files of a diverged replica from being deleted with the replica. Returns true if
    /// the partition has left this broker, and its directory is renamed.
    fn set_aside_if_reassigned(&self, key: PartitionKey) -> bool {
        if self.is_kept(key) {
            return false;
        }
        let renamed = self.data_dir.set_partition_aside(key);
        tracing::warn!(
            partition = %named(key), error = renamed.as_ref().err().map(tracing::field::display),
            "a diverged replica was reassigned; keeping its records by renaming its directory to \
             {key}.corrupt"
        );
        renamed.is_ok()
    }
}

pub(super) fn has_space(data_dir: &DataDir) -> bool {
    data_dir.free_size().is_ok_and(|size| size >= REOPEN_FREE_SIZE)
}
