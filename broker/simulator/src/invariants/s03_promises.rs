//! S3: state that a replica has reported is durable. Its promised and accepted ballots, accepted
//! ends and deletions never go back after a crash. The promised ballot is never below the accepted
//! one.

use std::collections::BTreeMap;

use synod_log::journal::PartitionDurable;
use synod_log::key::PartitionKey;
use synod_paxos::{Ballot, Durable, Message, NodeId};

use crate::checks::violation::{Checked, demand};

pub(crate) const NAME: &str = "S3 said is durable";

#[derive(Clone, Copy, Debug, Default)]
struct Said {
    promised: Ballot,
    /// The greatest end accepted under the greatest accepted ballot.
    accepted: (Ballot, u64),
    deleted_end: u64,
}

/// The most that each replica ever said of itself.
#[derive(Debug, Default)]
pub(crate) struct PersistedPromises {
    said: BTreeMap<(NodeId, PartitionKey), Said>,
    /// What replicas had promised whose data was removed since.
    promised_before: BTreeMap<(NodeId, PartitionKey), Ballot>,
}

impl PersistedPromises {
    /// A message leaves a broker whose journal holds `journaled`.
    pub(crate) fn sent(
        &mut self,
        node: NodeId,
        key: PartitionKey,
        message: &Message,
        journaled: PartitionDurable,
    ) -> Checked {
        let said = self.said.entry((node, key)).or_default();
        let promise = journaled.promise.unwrap_or_default();
        let deleted_end = match message {
            Message::Promise(promise) => promise.deleted_end,
            Message::Deleted(deleted) => deleted.end,
            _ => 0,
        };
        demand(NAME, deleted_end <= journaled.start, || {
            format!("{node} says {message:?} of {key}, its journal holds {journaled:?}")
        })?;
        said.deleted_end = said.deleted_end.max(deleted_end);
        let (promised, accepted) = match message {
            Message::Promise(promise) => {
                (promise.ballot, (promise.accepted_ballot, promise.durable_end))
            }
            Message::Accepted(accepted) => {
                (accepted.ballot, (accepted.ballot, accepted.durable_end))
            }
            // What a candidate asks for, it has promised itself.
            Message::Prepare(prepare) => (prepare.ballot, (Ballot::ZERO, 0)),
            _ => return Ok(()),
        };
        let holds = ballot(promise.promised) >= promised && ballot(promise.accepted) >= accepted.0;
        demand(NAME, holds, || {
            format!("{node} says {message:?} of {key}, its journal holds {promise:?}")
        })?;
        said.promised = said.promised.max(promised);
        said.accepted = said.accepted.max(accepted);
        self.promises(node, key, promised)
    }

    /// A replica would vote in this ballot, whether or not an old leader comes to ask.
    pub(crate) fn promises(&self, node: NodeId, key: PartitionKey, promised: Ballot) -> Checked {
        let before = self.promised_before.get(&(node, key)).copied().unwrap_or_default();
        demand(NAME, promised >= before, || {
            format!("{node} promised {before} of {key}, left, came back and promises {promised}")
        })
    }

    /// A replica's data was removed by decision: it begins again. Its promises hold all the same.
    pub(crate) fn forget(&mut self, node: NodeId, key: PartitionKey) {
        if let Some(said) = self.said.remove(&(node, key)) {
            let before = self.promised_before.entry((node, key)).or_default();
            *before = said.promised.max(*before);
        }
    }

    /// A broker has another disk, under another id.
    pub(crate) fn forget_all(&mut self, node: NodeId) {
        self.said.retain(|it, _| it.0 != node);
        self.promised_before.retain(|it, _| it.0 != node);
    }

    /// A replica comes back with what it found on its disk.
    pub(crate) fn recovered(
        &self,
        node: NodeId,
        key: PartitionKey,
        durable: &Durable,
        corrupted: bool,
    ) -> Checked {
        let ordered = durable.promised >= durable.accepted_ballot;
        demand(NAME, ordered, || format!("{node} accepted beyond its promise: {durable:?}"))?;
        let Some(said) = self.said.get(&(node, key)) else { return Ok(()) };
        demand(NAME, durable.promised >= said.promised, || {
            format!("{node} forgot a promise of {key}: said {said:?}, found {durable:?}")
        })?;
        demand(NAME, durable.deleted_end >= said.deleted_end, || {
            format!("{node} forgot a deletion of {key}: said {said:?}, found {durable:?}")
        })?;
        let (accepted, end) = said.accepted;
        let held = durable.log_end.max(durable.faulty_end.unwrap_or(0));
        // A later leader may have cut what was not chosen, and its own log is not here yet. What
        // was chosen is looked at whenever something is decided, and at the end.
        let cut = durable.promised > accepted;
        let holds = durable.accepted_ballot > accepted
            || durable.accepted_ballot == accepted && (held >= end || corrupted || cut);
        demand(NAME, holds, || {
            format!("{node} lost what it accepted of {key}: said {said:?}, found {durable:?}")
        })
    }
}

pub(crate) fn ballot(ballot: synod_log::journal::Ballot) -> Ballot {
    Ballot { round: ballot.round, node: NodeId(ballot.node) }
}
