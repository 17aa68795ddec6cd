//! Transaction coordinator settings.

use std::time::Duration;

/// A coordinator's settings, under the meaning and with the defaults of Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transaction.state.log.num.partitions`; of a topic that exists, its own number counts.
    pub state_partitions: u32,
    /// `transaction.state.log.replication.factor`, likewise.
    pub state_replication_factor: u16,
    /// `transaction.max.timeout.ms`.
    pub max_timeout: Duration,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            state_partitions: 50,
            state_replication_factor: 1,
            max_timeout: Duration::from_secs(15 * 60),
            id_expiration: Duration::from_secs(7 * 24 * 60 * 60),
        }
    }
}
