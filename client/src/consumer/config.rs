//! Consumer settings.

use std::time::Duration;

use super::group::config::GroupConfig;
use crate::Error;
use crate::cluster::Isolation;

/// The offset reset policy (`auto.offset.reset`). It applies when the position is out of range,
/// because records were deleted or lost, and when a group has no committed offset.
///
/// ```
/// use synod_client::consumer::{ConsumerConfig, OffsetReset};
/// assert_eq!(OffsetReset::default(), OffsetReset::Beginning);
/// let only_news = ConsumerConfig::default().offset_reset(OffsetReset::End);
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    /// Continue at the log start offset.
    #[default]
    Beginning,
    /// Continue at the end of the log.
    End,
    /// Return an error.
    Fail,
}

/// Settings of a [`Consumer`](super::Consumer).
///
/// ```
/// use synod_client::consumer::{ConsumerConfig, OffsetReset};
/// let config = ConsumerConfig::default().offset_reset(OffsetReset::Fail);
/// ```
#[derive(Debug, Clone)]
pub struct ConsumerConfig {
    pub(super) isolation: Isolation,
    pub(super) offset_reset: OffsetReset,
    pub(super) min_fetch_size: i32,
    pub(super) max_fetch_size: i32,
    pub(super) max_partition_fetch_size: i32,
    pub(super) max_fetch_wait: Duration,
    pub(super) max_buffered_size: usize,
    pub(super) max_batch_size: usize,
    pub(super) max_poll_records: usize,
    pub(super) retry_timeout: Option<Duration>,
    pub(super) group: Option<GroupConfig>,
    pub(super) rack: String,
    pub(super) is_brief: bool,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        Self {
            isolation: Isolation::default(),
            offset_reset: OffsetReset::default(),
            min_fetch_size: 1,
            max_fetch_size: 50 << 20,
            max_partition_fetch_size: 1 << 20,
            max_fetch_wait: Duration::from_millis(500),
            max_buffered_size: 64 << 20,
            max_batch_size: 256 << 20,
            max_poll_records: 1000,
            retry_timeout: None,
            group: None,
            rack: String::new(),
            is_brief: false,
        }
    }
}

impl ConsumerConfig {
    /// The isolation level. Default [`Isolation::ReadCommitted`].
    pub fn isolation(mut self, isolation: Isolation) -> Self {
        self.isolation = isolation;
        self
    }

    /// The offset reset policy. Default [`OffsetReset::Beginning`].
    pub fn offset_reset(mut self, reset: OffsetReset) -> Self {
        self.offset_reset = reset;
        self
    }

    /// Minimum bytes that a broker collects for a fetch response, unless `max_fetch_wait` expires
    /// first. Default 1.
    pub fn min_fetch_size(mut self, size: i32) -> Self {
        self.min_fetch_size = size;
        self
    }

    /// Maximum bytes in a fetch response; a larger first batch is still returned. Default 50 MiB.
    pub fn max_fetch_size(mut self, size: i32) -> Self {
        self.max_fetch_size = size;
        self
    }

    /// Maximum bytes per partition in a fetch response; a larger first batch is still returned.
    /// Default 1 MiB.
    pub fn max_partition_fetch_size(mut self, size: i32) -> Self {
        self.max_partition_fetch_size = size;
        self
    }

    /// Maximum time that a broker waits for records before it responds to a fetch. Default 500 ms.
    pub fn max_fetch_wait(mut self, wait: Duration) -> Self {
        self.max_fetch_wait = wait;
        self
    }

    /// Size of the prefetch buffer in bytes, before decompression. Fetching pauses while it is
    /// full. Default 64 MiB.
    pub fn max_buffered_size(mut self, size: usize) -> Self {
        self.max_buffered_size = size;
        self
    }

    /// Maximum batch size after decompression, in bytes. A larger batch causes an error instead of
    /// exhausting memory. A poll also returns early when its records reach this size. Default 256
    /// MiB.
    pub fn max_batch_size(mut self, size: usize) -> Self {
        self.max_batch_size = size;
        self
    }

    /// Maximum number of records that one poll returns. Default 1000.
    pub fn max_poll_records(mut self, count: usize) -> Self {
        self.max_poll_records = count;
        self
    }

    /// For a consumer that is dropped after a few records. It uses the cluster's shared
    /// connections, opens no fetch session, fetches nothing ahead, and its fetches do not wait for
    /// new records.
    pub fn brief(mut self) -> Self {
        self.is_brief = true;
        self.max_fetch_wait(Duration::ZERO).max_buffered_size(1)
    }

    /// How long a partition, or the group's coordinator, is retried before a poll returns the
    /// retriable error. Default: no limit.
    ///
    /// ```
    /// use std::time::Duration;
    /// use synod_client::consumer::ConsumerConfig;
    /// let config = ConsumerConfig::default().retry_timeout(Some(Duration::from_secs(10)));
    /// ```
    pub fn retry_timeout(mut self, timeout: Option<Duration>) -> Self {
        self.retry_timeout = timeout;
        self
    }

    /// Membership in a group, for [`Consumer::subscribe`](super::Consumer::subscribe) and commits.
    /// Default none.
    pub fn group(mut self, group: GroupConfig) -> Self {
        self.group = Some(group);
        self
    }

    /// The consumer's rack or zone (`client.rack`). If the cluster enables follower fetching, the
    /// consumer reads from followers in this rack, which may lag some milliseconds behind the
    /// leaders. Default none: it reads from leaders.
    ///
    /// ```
    /// use synod_client::consumer::ConsumerConfig;
    /// let config = ConsumerConfig::default().rack("zone-a");
    /// ```
    pub fn rack(mut self, rack: impl Into<String>) -> Self {
        self.rack = rack.into();
        self
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        if let Some(group) = &self.group {
            group.validate()?;
        }
        if self.max_fetch_size <= 0 || self.max_partition_fetch_size <= 0 || self.min_fetch_size < 0
        {
            return Err(Error::config("fetch sizes must be positive"));
        }
        if self.max_poll_records == 0 || self.max_buffered_size == 0 {
            return Err(Error::config("max_poll_records and max_buffered_size must not be 0"));
        }
        Ok(())
    }
}
