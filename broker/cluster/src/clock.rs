//! The broker's wall clock: the system clock, checked against the peers' clocks and against jumps.
//!
//! 1. The clocks vote. A system clock that is far from the median is ignored for as long as that
//!    lasts. The trusted time, advanced by the monotonic clock, breaks a tie.
//! 2. A jump in the result of the vote is accepted only after it has lasted for five minutes.
//!
//! Where two times are possible, a [`Now`] has both. All times here are *offsets*: wall time minus
//! monotonic time, which is constant for a steady clock.

#[cfg(test)]
mod tests;

use crate::planted::{PlantedBug, is_planted};
use crate::state_log::{Doubt, Now};

/// The largest change of an offset that is not a jump.
pub const DRIFT_MS: u64 = 100;

/// The largest difference between clocks that agree. It includes the age of a heartbeat.
pub const SKEW_MS: u64 = 2_000;

/// How long a jump must last before it is believed.
const PROBATION_MS: u64 = 5 * 60_000;

/// The largest jump that is simply added to the delays of new scheduled records.
const SMALL_JUMP_MS: u64 = 10_000;

/// The longest downtime that is believed at once.
pub const DOWNTIME_MS: i64 = 10 * 60_000;

/// What a broker knows about the system clocks of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerClocks {
    /// The Unix milliseconds in the recent heartbeats, one for each peer.
    pub times_ms: Vec<i64>,
    /// The cluster cannot work without a peer that reports its clock.
    pub are_expected: bool,
}

/// One broker's clock.
#[derive(Debug)]
pub struct Clock {
    trusted: i64,
    /// At least two clocks have agreed on `trusted`.
    is_confirmed: bool,
    /// The offset by the time that the last incarnation saved.
    saved: Option<i64>,
    peers: Vec<i64>,
    expects_peers: bool,
    /// The offset after a jump, and the monotonic time of the jump.
    jump: Option<(i64, u64)>,
    /// After a restart: the highest offset for deletions, and until which monotonic time.
    expiry_limit: Option<(i64, u64)>,
    error_ms: i64,
}

impl Clock {
    /// `saved_ms` is a time that the broker trusted shortly before it last stopped.
    pub fn new(mono_ms: u64, system_ms: i64, saved_ms: Option<i64>) -> Clock {
        let own = system_ms.saturating_sub_unsigned(mono_ms);
        let saved = saved_ms.map(|it| it.saturating_sub_unsigned(mono_ms));
        Clock {
            trusted: saved.map_or(own, |it| it.max(own)),
            is_confirmed: false,
            saved,
            peers: Vec::new(),
            expects_peers: true,
            jump: None,
            // A long downtime looks like a jump ahead. It is common, so it delays only deletions.
            expiry_limit: saved.map(|it| (it.saturating_add(DOWNTIME_MS), mono_ms + PROBATION_MS)),
            error_ms: 0,
        }
    }

    /// Replaces the peers' clocks. Call it at every tick.
    pub fn set_peers(&mut self, mono_ms: u64, peers: PeerClocks) {
        (self.peers, self.expects_peers) = (peers.times_ms, peers.are_expected);
        self.peers.iter_mut().for_each(|it| *it = it.saturating_sub_unsigned(mono_ms));
    }

    /// The time when the monotonic clock and the system clock have these values.
    pub fn read(&mut self, mono_ms: u64, system_ms: i64) -> Now {
        let own = system_ms.saturating_sub_unsigned(mono_ms);
        let (earliest, latest) = self.bounds(mono_ms, own);
        if is_planted(PlantedBug::ClockJumpBelieved) {
            return Now { mono_ms, wall_ms: system_ms, doubt: Doubt::default() };
        }
        self.expiry_limit.take_if(|(_, until_ms)| mono_ms >= *until_ms);
        let limit = self.expiry_limit.map_or(i64::MAX, |(limit, _)| limit);
        // Segments without timestamps are dated by their files, and so by the system clock.
        let expiry = earliest.min(own).min(limit);
        let time = |offset: i64| offset.saturating_add_unsigned(mono_ms).max(0);
        let before = |offset| time(latest).abs_diff(time(offset));
        let doubt = Doubt {
            earliest_ms: before(earliest),
            expiry_ms: before(expiry),
            short_delay_ms: self.short_delay_ms(mono_ms, own),
        };
        Now { mono_ms, wall_ms: time(latest), doubt }
    }

    /// How far the system clock was ahead of the trusted time at the last reading. In a tie without
    /// a trusted time: how far it was ahead of the other side.
    pub fn error_ms(&self) -> i64 {
        self.error_ms
    }

    /// Whether at least two clocks have agreed on the trusted time.
    pub fn is_confirmed(&self) -> bool {
        self.is_confirmed
    }

    /// Records are stamped by the later time and delivered by the earlier one, which would add a
    /// jump to each new delay. So delays below the result count from the earlier time. They end
    /// early if the broker switches to the later time meanwhile, which is why they must be short.
    fn short_delay_ms(&self, mono_ms: u64, own: i64) -> u64 {
        let Some((to, since_ms)) = self.jump else { return 0 };
        if to != own || to.abs_diff(self.trusted) <= SMALL_JUMP_MS {
            0
        } else if to > self.trusted {
            // A longer delay ends when the later time is believed.
            (since_ms + PROBATION_MS).saturating_sub(mono_ms)
        } else if self.saved == Some(self.trusted) {
            // No running clock has shown the later time.
            u64::MAX
        } else {
            PROBATION_MS
        }
    }

    /// The lowest and the highest offset that may be right.
    fn bounds(&mut self, mono_ms: u64, own: i64) -> (i64, i64) {
        let agree = |a: i64, b: i64| a.abs_diff(b) <= SKEW_MS;
        let (low, high) = self.medians(own);
        let is_cut_off = self.expects_peers && self.peers.is_empty();
        if !self.is_confirmed && is_cut_off {
            self.error_ms = own.saturating_sub(self.trusted);
            return (i64::MIN, own.max(self.trusted));
        }
        if !self.is_confirmed && !self.peers.is_empty() {
            if !agree(low, high) {
                self.error_ms = own.saturating_sub(if own <= low { high } else { low });
                return (low, high);
            }
            self.trusted = if agree(own, high) { own } else { high };
            self.is_confirmed = true;
        }
        // Heartbeats are late by varying amounts, so a steady offset is better than the median.
        let median = self.trusted.clamp(low, high);
        let voted = [own, self.trusted].into_iter().find(|it| agree(*it, median)).unwrap_or(median);
        let noise_ms = if voted == own { DRIFT_MS } else { SKEW_MS };
        let ongoing = self.jump.filter(|(to, _)| to.abs_diff(voted) <= noise_ms && !is_cut_off);
        let since_ms = ongoing.map_or(mono_ms, |(_, since_ms)| since_ms);
        if voted.abs_diff(self.trusted) <= DRIFT_MS || mono_ms >= since_ms + PROBATION_MS {
            (self.trusted, self.jump) = (voted, None);
        } else {
            self.jump = Some((voted, since_ms));
        }
        self.error_ms = own.saturating_sub(self.trusted);
        (voted.min(self.trusted), voted.max(self.trusted))
    }

    /// The two middle offsets of all clocks, which are the same one if their number is odd.
    fn medians(&self, own: i64) -> (i64, i64) {
        let mut all = [&self.peers[..], &[own]].concat();
        all.sort_unstable();
        (all[(all.len() - 1) / 2], all[all.len() / 2])
    }
}
