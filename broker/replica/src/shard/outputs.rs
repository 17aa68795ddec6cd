//! The I/O and background work that a shard requests from its driver.

use synod_cluster::controller::ControllerRequest;
use synod_cluster::limits::JOURNAL_SUBMISSION;
use synod_cluster::state_log::Now;
use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::{Shard, Sync, Work};
use crate::messages::{ControlMessage, PartitionMessage};
use crate::partition::{Outgoing, PartitionError, ReplicaFaults};

/// The outputs of a turn. The fields can be executed in any order: an output appears only after
/// everything that it depends on has completed.
#[derive(Debug, Default)]
pub struct Outputs {
    /// Messages to the corresponding shard of other brokers. They may be lost.
    pub messages: Vec<(NodeId, Vec<PartitionMessage>)>,
    /// Metadata group and controller messages to other brokers. They may be lost.
    pub control_messages: Vec<(NodeId, ControlMessage)>,
    /// To be made durable in the journal, in this order.
    pub journal: Vec<JournalRecord>,
    /// Durability marks that no response waits for.
    pub lazy_marks: Vec<(PartitionKey, u64)>,
    /// Syncs, which are latency-sensitive.
    pub syncs: Vec<Sync>,
    /// Other work that is too slow for the shard's thread.
    pub work: Vec<Work>,
    /// Requests to the local or remote controller. The shard repeats a dropped one.
    pub requests: Vec<ControllerRequest>,
    /// All faults of this shard's replicas. Set about once a second.
    pub faults: Option<ReplicaFaults>,
}

impl Outputs {
    /// Takes the journal records, in order, in submissions that each fit one write.
    pub fn take_journal(&mut self) -> Vec<Vec<JournalRecord>> {
        std::mem::take(&mut self.journal).chunks(JOURNAL_SUBMISSION).map(<[_]>::to_vec).collect()
    }
}

impl Shard {
    /// Collects the effects of partitions and services into the outputs.
    pub(super) fn gather(&mut self, now: Now) -> Result<(), PartitionError> {
        self.free_wal_files();
        self.invalidate_wal_entries()?;
        self.gather_syncs();
        self.start_changes();
        self.start_reads(now.mono_ms);
        self.resign(now);
        let effects = &mut self.effects;
        let outputs = &mut self.outputs;
        // Group the messages of all partitions into one send per receiver.
        for Outgoing { to, message } in effects.messages.drain(..) {
            match outputs.messages.iter_mut().find(|(receiver, _)| *receiver == to) {
                Some((_, messages)) => messages.push(message),
                None => outputs.messages.push((to, vec![message])),
            }
        }
        if !self.unwritten.is_empty() {
            self.unwritten.add(effects.journal.drain(..));
        }
        outputs.journal.append(&mut effects.journal);
        outputs.lazy_marks.append(&mut effects.lazy_marks);
        let maintenance =
            effects.background.drain(..).map(|(key, job)| Work::Maintenance(key, job));
        outputs.work.extend(maintenance);
        outputs.work.extend(self.reconciler.blank.poll().map(Work::FindBlank));
        outputs.work.extend(self.reconciler.take_opening().map(Work::Open));
        Ok(())
    }
}
