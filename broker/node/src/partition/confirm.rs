//! Leadership confirmation by a quorum, for linearizable reads of the decided state.

use super::{Effects, Partition, PartitionError};

impl Partition {
    /// Requests a quorum's confirmation that this replica still leads, and returns the request's
    /// number; `None` if that is not possible now. Once [`Partition::confirmed`] reaches that
    /// number, this replica knows everything that was decided before the call.
    ///
    /// # Errors
    /// The log failed permanently.
    pub fn confirm(&mut self, effects: &mut Effects) -> Result<Option<u64>, PartitionError> {
        let number = if self.is_ready() { self.replica.handle_confirm().ok() } else { None };
        if number.is_some() {
            self.step(effects)?;
        }
        Ok(number)
    }

    /// The number of the latest confirmation request that a quorum has acknowledged.
    pub fn confirmed(&self) -> u64 {
        self.replica.confirmed()
    }
}
