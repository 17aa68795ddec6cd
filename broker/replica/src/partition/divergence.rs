//! Protects decided records against a second history of the partition.
//!
//! A broker whose disk was rolled back has forgotten what it accepted. With a lagging replica it
//! can form a majority that lacks acknowledged records. A replica that knows those records to be
//! decided stops instead of truncating them, since it may have their last copy. It journals its
//! decided end so that it still knows them after a restart.

use synod_cluster::metadata::{DEFAULTS_LEVEL, MetadataImage, named};
use synod_log::journal::JournalRecord;
use synod_paxos::Message;

use super::{EndReason, Partition, journal_ballot, payload};

impl Partition {
    /// The record that brings the journal's decided end up to date, if one is due. The caller must
    /// submit it.
    pub fn poll_decided_record(&mut self, image: &MetadataImage) -> Option<JournalRecord> {
        // Until the acceptance is durable, a restart may have to adopt the leader's log again,
        // which truncates the batches of the leader's own round.
        let accepted = self.durability.promise?.accepted;
        let is_accepted = accepted == journal_ballot(self.replica.accepted_ballot());
        let end = self.decided_end().min(self.log.durable_end());
        let is_due = end > self.durability.decided_end && is_accepted && self.ended.is_none();
        (is_due && self.has_peers() && image.has_level(DEFAULTS_LEVEL)).then(|| {
            self.durability.decided_end = end;
            JournalRecord::Decided { key: self.key, end }
        })
    }

    /// Whether the replica has stopped to keep records that the other replicas lack.
    pub fn has_diverged(&self) -> bool {
        self.ended == Some(EndReason::Diverged)
    }

    /// Whether the leader sends a batch that differs from the decided one at its offset. A leader
    /// that was rolled back with its memory reuses its round, so the core cannot tell them apart.
    pub(super) fn resends_other_batch(&self, message: &Message) -> bool {
        let Message::Accept(accept) = message else { return false };
        let end = self.replica.protected_end().min(self.readable_end());
        let Some(theirs) = accept.batches.iter().rfind(|batch| batch.base < end) else {
            return false;
        };
        let log = self.view.log();
        // Each replica compacts on its own, and this check is not worth a wait for the disk.
        let is_comparable = accept.ballot == self.replica.accepted_ballot()
            && !self.view.config().compact
            && !self.is_being_cut()
            && !self.log.is_lent()
            && theirs.base >= log.start()
            && log.is_resident(theirs.base, theirs.size as usize);
        is_comparable
            && payload::describe_range(log, theirs.base, end, 0)
                .is_ok_and(|own| own.first().is_some_and(|own| own != theirs))
    }

    pub(super) fn log_divergence(&self) {
        tracing::error!(
            partition = %named(self.key), decided_end = self.replica.protected_end(),
            "this replica has diverged: it holds acknowledged records that the other replicas \
             lack, because another broker's disk or machine was rolled back; stopping the replica \
             and keeping its records; see \"Diverged replicas\" in the manual's page on recovery"
        );
    }
}
