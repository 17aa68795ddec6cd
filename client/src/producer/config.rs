//! Producer settings.

use std::time::Duration;

use synod_wire::batch::Compression;

use crate::Error;

/// The replicas that must have a record before it is acknowledged (`acks`).
///
/// ```
/// use synod_client::producer::{Acks, ProducerConfig};
/// assert_eq!(Acks::default(), Acks::All);
/// let fast_and_loose = ProducerConfig::default().acks(Acks::Leader);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// A majority of the replicas (Synod), or all replicas in sync (Apache Kafka).
    #[default]
    All,
    /// `acks=1`. Synod waits for a majority, unless the topic sets `leader.acks.enable`. Kafka
    /// waits for the leader alone, so a failover may drop the record.
    Leader,
    /// No acknowledgement: the broker sends no response, so its errors go unnoticed.
    None,
}

impl Acks {
    pub(super) fn code(self) -> i16 {
        match self {
            Self::All => -1,
            Self::Leader => 1,
            Self::None => 0,
        }
    }
}

/// Settings of a [`Producer`](super::Producer). By default, each record is written once, in order,
/// and acknowledged by a majority. Records are batched automatically under load.
///
/// ```
/// use synod_client::producer::ProducerConfig;
/// use synod_client::Compression;
/// let config = ProducerConfig::default().compression(Compression::Zstd);
/// ```
#[derive(Debug, Clone)]
pub struct ProducerConfig {
    pub(super) acks: Acks,
    pub(super) idempotent: bool,
    pub(super) compression: Compression,
    pub(super) linger: Duration,
    pub(super) batch_size: usize,
    pub(super) max_request_size: usize,
    pub(super) buffer_size: usize,
    pub(super) delivery_timeout: Duration,
    pub(super) waits_for_quota: bool,
    pub(super) max_in_flight: usize,
    pub(super) transaction_timeout: Duration,
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            idempotent: true,
            compression: Compression::None,
            linger: Duration::ZERO,
            batch_size: 1_000_000,
            max_request_size: 1_000_000,
            buffer_size: 32 << 20,
            delivery_timeout: Duration::from_secs(120),
            waits_for_quota: false,
            max_in_flight: 5,
            transaction_timeout: Duration::from_secs(60),
        }
    }
}

impl ProducerConfig {
    /// The acknowledgement level. Any but [`Acks::All`] also disables idempotence. Default all.
    pub fn acks(mut self, acks: Acks) -> Self {
        self.acks = acks;
        self.idempotent &= acks == Acks::All;
        self
    }

    /// Enables idempotence, so that retries neither duplicate nor reorder records. Default true.
    pub fn idempotent(mut self, idempotent: bool) -> Self {
        self.idempotent = idempotent;
        self
    }

    /// The compression codec for batches. Default none.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self
    }

    /// How long a batch waits for more records before it is sent (`linger.ms`). Under load, batches
    /// fill while earlier ones are in flight, so lingering gains little. Default 0.
    pub fn linger(mut self, linger: Duration) -> Self {
        self.linger = linger;
        self
    }

    /// Bytes at which a batch is full, before compression; a larger record gets a batch of its own.
    /// Batches grow only while earlier ones are in flight. Default 1,000,000.
    pub fn batch_size(mut self, size: usize) -> Self {
        self.batch_size = size;
        self
    }

    /// Maximum bytes of batches in one request; also the maximum record size. Default 1,000,000.
    pub fn max_request_size(mut self, size: usize) -> Self {
        self.max_request_size = size;
        self
    }

    /// Maximum bytes of queued and in-flight records. `send` waits while the buffer is full. At
    /// most 512 MiB. Default 32 MiB.
    pub fn buffer_size(mut self, size: usize) -> Self {
        self.buffer_size = size;
        self
    }

    /// Maximum time from sending a record to its success or failure, including retries. Default 120
    /// s.
    pub fn delivery_timeout(mut self, timeout: Duration) -> Self {
        self.delivery_timeout = timeout;
        self
    }

    /// Whether the delivery timeout restarts after each quota throttle, so that a quota delays
    /// records but does not fail them. Default false.
    pub fn wait_for_quota(mut self, waits: bool) -> Self {
        self.waits_for_quota = waits;
        self
    }

    /// Requests in flight to one broker, 1 to 5. Default 5.
    pub fn max_in_flight(mut self, count: usize) -> Self {
        self.max_in_flight = count;
        self
    }

    /// How long a transaction may stay open before the cluster aborts it. This limits how long a
    /// crashed producer can block `read_committed` consumers. Brokers enforce their own maximum,
    /// usually 15 minutes. Default 60 s.
    pub fn transaction_timeout(mut self, timeout: Duration) -> Self {
        self.transaction_timeout = timeout;
        self
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        if self.idempotent && self.acks != Acks::All {
            return Err(Error::config("an idempotent producer needs acks=all"));
        }
        if !(1..=5).contains(&self.max_in_flight) {
            // Brokers remember five batches of each producer.
            return Err(Error::config("max_in_flight must be 1 to 5"));
        }
        if self.batch_size == 0 || self.max_request_size < 1024 {
            return Err(Error::config(
                "batch_size must not be 0, and max_request_size must be at least 1024",
            ));
        }
        if self.buffer_size < self.max_request_size || self.buffer_size > 512 << 20 {
            return Err(Error::config("buffer_size must be between max_request_size and 512 MiB"));
        }
        if self.delivery_timeout < self.linger || self.delivery_timeout.is_zero() {
            return Err(Error::config("delivery_timeout must be longer than linger"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_settings_are_rejected() {
        let good = ProducerConfig::default;
        assert!(good().validate().is_ok());
        assert!(good().acks(Acks::Leader).validate().is_ok());
        let bad = [
            good().acks(Acks::Leader).idempotent(true),
            good().max_in_flight(6),
            good().max_in_flight(0),
            good().batch_size(0),
            good().buffer_size(1),
            good().delivery_timeout(Duration::ZERO),
        ];
        for config in bad {
            assert!(matches!(config.validate(), Err(Error::Config(_))), "{config:?}");
        }
    }
}
