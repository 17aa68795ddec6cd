//! Settings of a share consumer.

use std::sync::Arc;
use std::time::Duration;

use crate::Error;

/// How the records of a [`ShareConsumer`](super::ShareConsumer) are accepted.
///
/// ```
/// use synod_client::consumer::{AcknowledgementMode, ShareConfig};
/// let config = ShareConfig::new("mailers").acknowledgement_mode(AcknowledgementMode::Explicit);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AcknowledgementMode {
    /// The next poll or commit accepts the returned records that are not acknowledged by then.
    #[default]
    Implicit,
    /// The application acknowledges every record, in any order and across polls.
    Explicit,
}

/// Settings of a [`ShareConsumer`](super::ShareConsumer). The lock duration, the delivery limit,
/// the isolation level and the start offset are group configs on the broker.
///
/// ```
/// use synod_client::consumer::{AcknowledgementMode, ShareConfig};
/// let config = ShareConfig::new("mailers")
///     .acknowledgement_mode(AcknowledgementMode::Explicit)
///     .record_limit(Some(8));
/// ```
#[derive(Debug, Clone)]
pub struct ShareConfig {
    pub(super) group: Arc<str>,
    pub(super) mode: AcknowledgementMode,
    pub(super) max_fetch_records: usize,
    pub(super) max_fetch_size: i32,
    pub(super) max_fetch_wait: Duration,
    pub(super) record_limit: Option<usize>,
    pub(super) prefetch: bool,
}

impl ShareConfig {
    /// Creates default settings for a member of the share group with this id.
    pub fn new(group: impl Into<Arc<str>>) -> Self {
        Self {
            group: group.into(),
            mode: AcknowledgementMode::default(),
            max_fetch_records: 500,
            max_fetch_size: 50 << 20,
            max_fetch_wait: Duration::from_millis(500),
            record_limit: None,
            prefetch: false,
        }
    }

    /// How records are accepted. Default implicit.
    pub fn acknowledgement_mode(mut self, mode: AcknowledgementMode) -> Self {
        self.mode = mode;
        self
    }

    /// Records to acquire from one broker in one fetch. Without a record limit, the broker rounds
    /// it up to whole batches. Default 500.
    pub fn max_fetch_records(mut self, count: usize) -> Self {
        self.max_fetch_records = count;
        self
    }

    /// Maximum bytes in a fetch response; a larger first batch is still returned. Default 50 MiB.
    pub fn max_fetch_size(mut self, size: i32) -> Self {
        self.max_fetch_size = size;
        self
    }

    /// How long a broker waits for records to arrive. Default 500 ms.
    pub fn max_fetch_wait(mut self, wait: Duration) -> Self {
        self.max_fetch_wait = wait;
        self
    }

    /// The most unacknowledged records that the consumer holds, from all brokers together. Set it
    /// for slow jobs, so that no record waits here while another member is idle. Default none.
    pub fn record_limit(mut self, limit: Option<usize>) -> Self {
        self.record_limit = limit;
        self
    }

    /// Whether to fetch the next records while the application processes the last ones. This raises
    /// the throughput of short jobs, but the locks of prefetched records run while they wait.
    /// Default false.
    pub fn prefetch(mut self, prefetch: bool) -> Self {
        self.prefetch = prefetch;
        self
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        if self.group.is_empty() {
            return Err(Error::config("a share group needs an id"));
        }
        if self.max_fetch_records == 0 || self.max_fetch_size <= 0 {
            return Err(Error::config("max_fetch_records and max_fetch_size must be positive"));
        }
        Ok(())
    }
}
