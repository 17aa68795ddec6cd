//! What a shard has to be done.

use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use super::{Shard, Sync, Work};
use crate::controller::ControllerRequest;
use crate::limits::JOURNAL_SUBMISSION;
use crate::messages::{ControlMessage, PartitionMessage};
use crate::partition::ReplicaFaults;
use crate::partition::{Outgoing, PartitionError};
use crate::state_log::Now;

/// What there is to do after a turn, in no order: what has to wait for something else is not in
/// here yet.
#[derive(Debug, Default)]
pub struct Outputs {
    /// To the same shard of other brokers; may be lost.
    pub messages: Vec<(NodeId, Vec<PartitionMessage>)>,
    /// Of the metadata group and its controller, to other brokers; may be lost.
    pub control_messages: Vec<(NodeId, ControlMessage)>,
    /// To be made durable in the journal, in this order.
    pub journal: Vec<JournalRecord>,
    /// Marks that nobody waits for.
    pub lazy_marks: Vec<(PartitionKey, u64)>,
    /// Somebody waits for each of these.
    pub syncs: Vec<Sync>,
    /// What else takes too long to be done here.
    pub work: Vec<Work>,
    /// To the controller, wherever it is. One that is dropped is made again.
    pub requests: Vec<ControllerRequest>,
    /// All that is wrong with the replicas of this shard, each second or so.
    pub faults: Option<ReplicaFaults>,
}

impl Outputs {
    /// Takes the journal records, in order, in submissions that each fit one write.
    pub fn take_journal(&mut self) -> Vec<Vec<JournalRecord>> {
        std::mem::take(&mut self.journal).chunks(JOURNAL_SUBMISSION).map(<[_]>::to_vec).collect()
    }
}

impl Shard {
    /// Gathers what partitions and services have asked for.
    pub(super) fn gather(&mut self, now: Now) -> Result<(), PartitionError> {
        self.free_wal_files();
        self.invalidate_wal_entries()?;
        self.gather_syncs();
        if !self.outputs.syncs.is_empty() {
            self.compactor.turn().note_sync(now);
        }
        self.start_changes();
        self.start_reads();
        self.resign(now);
        let effects = &mut self.effects;
        let outputs = &mut self.outputs;
        // One hand-over per receiver, whatever the number of partitions.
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
