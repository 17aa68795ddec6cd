//! The memory of transactions: estimates of its size, and checks against the broker's budgets.

use synod_cluster::text::shown;
use synod_replica::memory::{Budgets, Charge};
use synod_wire::Str;

use super::error::TransactionError;
use super::state::{Phase, Transaction, TransactionsState};

/// Bytes besides strings: of a transactional id, and of one partition of its transaction.
const ID_SIZE: u64 = 512;
const PARTITION_SIZE: u64 = 256;

/// Bytes of a transactional id. The coordinator has a second copy, with the client's connection.
pub(super) fn id_size(id: &Str) -> u64 {
    ID_SIZE + 2 * id.as_bytes().len() as u64
}

/// Bytes of the partitions of a transaction.
pub(super) fn partitions_size(transaction: &Transaction) -> u64 {
    transaction.partitions.iter().map(|it| PARTITION_SIZE + it.topic.as_bytes().len() as u64).sum()
}

/// What one coordinator uses of the broker's budgets.
#[derive(Debug)]
pub(super) struct TransactionMemory {
    ids: Charge,
    open: Charge,
}

impl TransactionMemory {
    pub(super) fn new(budgets: &Budgets) -> TransactionMemory {
        let ids = Charge::new(&budgets.transactional_ids);
        TransactionMemory { ids, open: Charge::new(&budgets.open_transactions) }
    }

    pub(super) fn charge(&self, state: &TransactionsState) {
        self.ids.set(state.ids_size);
        self.open.set(state.partitions_size);
    }

    /// Checks that there is memory for the next state of a transaction, and charges for it. `state`
    /// has all earlier records applied. Ending a transaction always passes.
    pub(super) fn admit(
        &self,
        state: &TransactionsState,
        id: &Str,
        next: &Transaction,
    ) -> Result<(), TransactionError> {
        self.charge(state);
        match state.get(id) {
            None => {
                if !self.ids.budget().admits(shown(id), 0, id_size(id)) {
                    return Err(TransactionError::TooManyIds);
                }
                self.ids.set(state.ids_size + id_size(id));
            }
            Some(known) if next.phase == Phase::Ongoing => {
                let held = partitions_size(known);
                let growth = partitions_size(next).saturating_sub(held);
                if !self.open.budget().admits(shown(id), held, growth) {
                    return Err(TransactionError::Busy);
                }
                self.open.set(state.partitions_size + growth);
            }
            Some(_) => {}
        }
        Ok(())
    }
}
