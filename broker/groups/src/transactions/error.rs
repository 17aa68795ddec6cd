//! Transaction coordinator errors.

use synod_cluster::state_log::{NotDone, Unserved};
use synod_wire::ErrorCode;

/// Why a coordinator of transactions does not do what it is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    /// Another broker coordinates the id.
    #[error("another broker coordinates this transactional id")]
    NotCoordinator,
    /// The log is being read.
    #[error("the coordinator is loading")]
    Loading,
    /// The log takes nothing at the moment, or cannot be read.
    #[error("the coordinator is not available")]
    NotAvailable,
    /// Too many requests wait.
    #[error("too many requests are waiting")]
    Busy,
    /// The transactional id is new, and the memory for ids is used up.
    #[error("memory limit for transactional ids reached (memory.transactional_ids)")]
    TooManyIds,
    /// The producer id is not the one that goes with the transactional id.
    #[error("the producer id does not match this transactional id")]
    UnknownProducer,
    /// Another producer took over the transactional id.
    #[error("another producer took over this transactional id")]
    Fenced,
    /// The last transaction is not at its end yet.
    #[error("the previous transaction of this id is still completing")]
    Concurrent,
    /// There is no transaction that could be ended so.
    #[error("the transaction is not in a state that allows this operation")]
    InvalidState,
    /// The transaction would stay open for too long, or for no time.
    #[error("the transaction timeout must be positive and at most transactions.max_timeout")]
    InvalidTimeout,
}

impl TransactionError {
    /// Kafka's code. Clients of old versions do not know the one for a fenced producer.
    pub fn code(self, knows_fenced: bool) -> ErrorCode {
        match self {
            Self::NotCoordinator => ErrorCode::NOT_COORDINATOR,
            Self::Loading | Self::Busy => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
            Self::NotAvailable => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            Self::TooManyIds => ErrorCode::POLICY_VIOLATION,
            Self::UnknownProducer => ErrorCode::INVALID_PRODUCER_ID_MAPPING,
            Self::Fenced if knows_fenced => ErrorCode::PRODUCER_FENCED,
            Self::Fenced => ErrorCode::INVALID_PRODUCER_EPOCH,
            Self::Concurrent => ErrorCode::CONCURRENT_TRANSACTIONS,
            Self::InvalidState => ErrorCode::INVALID_TXN_STATE,
            Self::InvalidTimeout => ErrorCode::INVALID_TRANSACTION_TIMEOUT,
        }
    }

    /// The error behind a code in another broker's response to a verification.
    pub(super) fn of_code(code: ErrorCode) -> TransactionError {
        let known = [
            Self::NotCoordinator,
            Self::Loading,
            Self::TooManyIds,
            Self::UnknownProducer,
            Self::Fenced,
            Self::Concurrent,
            Self::InvalidState,
        ];
        known.into_iter().find(|error| error.code(true) == code).unwrap_or(Self::NotAvailable)
    }
}

impl From<NotDone> for TransactionError {
    fn from(reason: NotDone) -> TransactionError {
        match reason {
            // An unknown outcome, too: whoever asks again asks the coordinator that knows.
            NotDone::NotLeading | NotDone::Unknown => TransactionError::NotCoordinator,
            NotDone::Busy => TransactionError::Busy,
            NotDone::Refused | NotDone::TooLarge | NotDone::DiskFull => {
                TransactionError::NotAvailable
            }
        }
    }
}

impl From<Unserved> for TransactionError {
    fn from(reason: Unserved) -> TransactionError {
        match reason {
            Unserved::NotLeading => TransactionError::NotCoordinator,
            Unserved::Loading => TransactionError::Loading,
            Unserved::Broken => TransactionError::NotAvailable,
        }
    }
}
