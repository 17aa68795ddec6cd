//! The wall clock, guarded against jumps.

use crate::planted::{PlantedBug, is_planted};
use crate::state_log::Now;

/// The largest change of the wall clock against the monotonic clock that is not a jump.
const TOLERANCE_MS: u64 = 100;

/// How long the wall clock must stay where it jumped to before it is believed.
const PROBATION_MS: u64 = 5 * 60_000;

/// After a jump there are two candidates for the time: the wall clock, and the time before the jump
/// plus the monotonic time since. A record is due only when both say so.
#[derive(Debug)]
pub(super) struct Clock {
    /// Wall time minus monotonic time, as last believed.
    pub(super) offset_ms: i64,
    /// The offset after the latest jump, and the monotonic time of that jump.
    jump: Option<(i64, u64)>,
}

impl Clock {
    pub(super) fn new(now: Now) -> Clock {
        Clock { offset_ms: offset_of(now), jump: None }
    }

    /// The earlier candidate, in Unix milliseconds.
    pub(super) fn read(&mut self, now: Now) -> u64 {
        let offset = offset_of(now);
        let is_near = |other: i64| offset.abs_diff(other) <= TOLERANCE_MS;
        let since = self.jump.filter(|jump| is_near(jump.0)).map_or(now.mono_ms, |jump| jump.1);
        let is_believed = is_near(self.offset_ms)
            || now.mono_ms - since >= PROBATION_MS
            || is_planted(PlantedBug::ClockJumpBelieved);
        if is_believed {
            *self = Clock::new(now);
        } else {
            self.jump = Some((offset, since));
        }
        u64::try_from(self.offset_ms.min(offset).saturating_add_unsigned(now.mono_ms)).unwrap_or(0)
    }
}

fn offset_of(now: Now) -> i64 {
    now.wall_ms.saturating_sub_unsigned(now.mono_ms)
}
