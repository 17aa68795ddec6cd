//! The scheduling headers of a record.

use std::ops::Range;

use synod_log::batch::Batch;
use synod_wire::batch::BatchHeader;
use synod_wire::schedule::{DELAY, DELIVER_AT, SCHEDULE_ID, parse_any_delay, parse_any_time};

/// How far ahead a record may be scheduled: ten years.
const MAX_DELAY_MS: i64 = 3653 * 86_400_000;

/// Values that are plausible as Unix seconds. As milliseconds they would fall in 1970 to 1973.
const UNIX_SECONDS: Range<i64> = 1_000_000_000..100_000_000_000;

/// The latest due time that the index can hold.
const MAX_DUE_MS: i64 = 1 << 54;

/// The most bytes that [`longest_delay_ms`] decompresses, because it runs on a shard's thread.
const INSPECTED_SIZE: usize = 2 << 20;

/// The values of a record's scheduling headers. Of repeated headers the last one counts.
#[derive(Clone, Copy, Debug, Default)]
pub struct ScheduleHeaders<'a> {
    deliver_at: Option<&'a [u8]>,
    delay: Option<&'a [u8]>,
    pub id: Option<&'a [u8]>,
}

impl<'a> ScheduleHeaders<'a> {
    /// Adds one of the record's headers. Ignores headers that are not for scheduling.
    pub fn add(&mut self, name: &str, value: Option<&'a [u8]>) {
        let field = match name {
            DELIVER_AT => &mut self.deliver_at,
            DELAY => &mut self.delay,
            SCHEDULE_ID => &mut self.id,
            _ => return,
        };
        *field = Some(value.unwrap_or_default());
    }

    /// Whether the record has none of these headers.
    pub fn is_empty(&self) -> bool {
        self.deliver_at.or(self.delay).or(self.id).is_none()
    }

    /// Whether delivering the record at `now_ms` would ignore its headers.
    pub fn needs_scheduler(&self, now_ms: i64) -> bool {
        self.id.is_some()
            || self.check(now_ms).is_err()
            || self.due_ms(now_ms).cast_signed() > now_ms
    }

    /// When a record with this timestamp is due, in Unix milliseconds; 0 means immediately. A
    /// malformed header is ignored. The stored cursor depends on this function, so its result
    /// must never change for a header that [`ScheduleHeaders::check`] has accepted.
    pub fn due_ms(&self, timestamp: i64) -> u64 {
        let at = self.deliver_at.and_then(|value| parse(value, parse_any_time));
        let delay = self.delay.and_then(|value| parse(value, parse_any_delay));
        let due = at.max(delay.map(|delay| timestamp.saturating_add(delay)));
        due.unwrap_or(0).clamp(0, MAX_DUE_MS).unsigned_abs()
    }

    /// Checks the headers of a record that is produced at `now_ms`.
    ///
    /// # Errors
    /// The message for the producer.
    pub fn check(&self, now_ms: i64) -> Result<(), String> {
        const TOO_FAR: &str = "is more than 10 years ahead";
        let invalid = |name: &str, value: &[u8], reason: &str| {
            let shown = String::from_utf8_lossy(&value[..value.len().min(64)]);
            Err(format!("header {name}={shown:?} {reason}"))
        };
        if let Some(value) = self.deliver_at {
            let reason = match parse(value, parse_any_time) {
                None => Some(
                    "is neither Unix milliseconds nor ISO 8601 with a time zone, such as \
                     2030-01-31T12:00:00Z",
                ),
                Some(at) if UNIX_SECONDS.contains(&at) => {
                    Some("looks like Unix seconds; use milliseconds")
                }
                Some(at) => (at > now_ms.saturating_add(MAX_DELAY_MS)).then_some(TOO_FAR),
            };
            reason.map_or(Ok(()), |reason| invalid(DELIVER_AT, value, reason))?;
        }
        if let Some(value) = self.delay {
            let reason = match parse(value, parse_any_delay) {
                None => Some("is not a duration such as 30s or 2h (units: ms, s, m, h, d, w)"),
                Some(delay) => (delay > MAX_DELAY_MS).then_some(TOO_FAR),
            };
            reason.map_or(Ok(()), |reason| invalid(DELAY, value, reason))?;
        }
        match self.id {
            Some([]) => invalid(SCHEDULE_ID, &[], "is empty"),
            _ => Ok(()),
        }
    }
}

/// The longest delay in a valid batch; `u64::MAX` if the batch is too large to inspect.
pub(super) fn longest_delay_ms(batch: &Batch) -> u64 {
    let records = BatchHeader::from(batch.header()).records(batch.body().clone(), INSPECTED_SIZE);
    let Ok(mut records) = records else { return u64::MAX };
    let mut longest_ms = 0;
    for _ in 0..batch.header().record_count() {
        let mut headers = ScheduleHeaders::default();
        records.next_encoded(|name, value| headers.add(name, value));
        let delay_ms = headers.delay.and_then(|value| parse(value, parse_any_delay));
        longest_ms = longest_ms.max(delay_ms.unwrap_or(0));
    }
    longest_ms.unsigned_abs()
}

fn parse(value: &[u8], parse_text: fn(&str) -> Option<i64>) -> Option<i64> {
    parse_text(std::str::from_utf8(value).ok()?)
}
