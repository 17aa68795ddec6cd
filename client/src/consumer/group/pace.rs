//! Heartbeat timing and member ids for consumer groups (KIP-848) and share groups.

use std::time::Duration;

use synod_wire::{ErrorCode, Str, Uuid};

use crate::backoff::Backoff;
use crate::security::random;
use crate::{ClientConfig, Error};

/// The member epoch that joins a group.
pub(crate) const JOIN_EPOCH: i32 = 0;

/// The member epoch that leaves a group.
pub(crate) const LEAVE_EPOCH: i32 = -1;

/// The first pause after joining.
const FIRST_PAUSE: Duration = Duration::from_millis(100);

/// In these protocols the member chooses its id.
pub(crate) fn new_member_id() -> Result<Str, Error> {
    let bytes = random()?;
    Ok(Uuid(std::array::from_fn(|index| bytes[index])).to_string().into())
}

/// When the next heartbeat is sent, and how long its response may take.
pub(crate) struct Pace {
    /// Doubles up to the group's interval: an assignment usually follows soon after a join.
    pause: Duration,
    retries: Backoff,
    /// The pause after an error that a retry alone does not resolve.
    error_pause: Duration,
    timeout: Duration,
    /// The timeout doubles within these bounds while the coordinator misses it.
    timeouts: (Duration, Duration),
}

impl Pace {
    pub(crate) fn new(config: &ClientConfig) -> Self {
        let timeout = config.suspect_after.saturating_mul(4).min(config.request_timeout);
        Self {
            pause: FIRST_PAUSE,
            retries: Backoff::new(config.backoff_first, config.backoff_max),
            error_pause: config.backoff_max,
            timeout,
            timeouts: (timeout, config.request_timeout),
        }
    }

    /// Whether the group no longer knows a member that had joined.
    pub(crate) fn is_fenced(error: &Error) -> bool {
        matches!(
            error.code(),
            Some(
                ErrorCode::FENCED_MEMBER_EPOCH
                    | ErrorCode::UNKNOWN_MEMBER_ID
                    | ErrorCode::GROUP_ID_NOT_FOUND
            )
        )
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Starts with short pauses again, because a new assignment is expected.
    pub(crate) fn hurry(&mut self) {
        self.pause = FIRST_PAUSE;
    }

    pub(crate) fn after_response(&mut self, interval_ms: i32) -> Duration {
        self.retries.reset();
        self.timeout = self.timeouts.0;
        let interval = Duration::from_millis(u64::try_from(interval_ms).unwrap_or(0).max(1));
        let pause = self.pause.min(interval);
        self.pause = pause * 2;
        pause
    }

    pub(crate) fn after_error(&mut self, error: &Error) -> Duration {
        if matches!(error, Error::Timeout { .. }) {
            self.timeout = self.timeout.saturating_mul(2).min(self.timeouts.1);
        }
        let is_brief = error.is_retriable() || Self::is_fenced(error);
        if is_brief { self.retries.next() } else { self.error_pause }
    }
}
