//! Clocks with known errors.

use proptest::prelude::*;

use super::*;

const START_MS: i64 = 1_800_000_000_000;
const WEEK: i64 = 7 * 86_400_000;
const ERRORS: &[i64] = &[0, 900, WEEK, -WEEK, i64::MAX, i64::MIN];
const HOUR_MS: u64 = 3_600_000;

/// All times in and out are errors against the true time.
struct Broker {
    clock: Clock,
    mono_ms: u64,
    has_peers: bool,
}

impl Broker {
    fn single(own: i64, saved: Option<i64>) -> Broker {
        let clock = Clock::new(0, START_MS + own, saved.map(|it| START_MS + it));
        Broker { clock, mono_ms: 0, has_peers: false }
    }

    fn member(own: i64) -> Broker {
        Broker { has_peers: true, ..Broker::single(own, None) }
    }

    /// The times for deletions, for schedules and for timestamps.
    fn after(&mut self, elapsed_ms: u64, own: i64, peers: &[i64]) -> [i64; 3] {
        self.mono_ms += elapsed_ms;
        let true_ms = START_MS + self.mono_ms.cast_signed();
        let times_ms = peers.iter().map(|it| true_ms.saturating_add(*it)).collect();
        self.clock.set_peers(self.mono_ms, PeerClocks { times_ms, are_expected: self.has_peers });
        let now = self.clock.read(self.mono_ms, true_ms.saturating_add(own));
        [now.expiry_ms(), now.earliest_ms(), now.wall_ms].map(|it| it - true_ms)
    }

    /// The time from which a delay counts.
    fn delay_start(&mut self, own: i64, delay_ms: u64) -> i64 {
        let true_ms = START_MS + self.mono_ms.cast_signed();
        self.clock.read(self.mono_ms, true_ms + own).delay_start_ms(|| delay_ms) - true_ms
    }
}

#[test]
fn single_broker_accepts_a_clock_jump_after_five_minutes() {
    let mut broker = Broker::single(0, None);
    assert_eq!(broker.after(1, 60, &[]), [60; 3], "drift");
    assert_eq!(broker.after(1, 0, &[]), [0; 3]);
    assert_eq!(broker.after(1, -WEEK, &[]), [-WEEK, -WEEK, 0]);
    assert_eq!(broker.after(1, 500, &[]), [0, 0, 500]);
    assert_eq!(broker.after(PROBATION_MS - 1, 500, &[]), [0, 0, 500]);
    assert_eq!(broker.after(1, WEEK, &[]), [0, 0, WEEK], "another jump starts again");
    assert_eq!(broker.clock.error_ms(), WEEK);
    assert_eq!(broker.after(PROBATION_MS, WEEK, &[]), [WEEK; 3]);
}

#[test]
fn jump_across_a_restart_delays_deletions() {
    let mut broker = Broker::single(WEEK, Some(0));
    assert_eq!(broker.after(PROBATION_MS - 1, WEEK, &[]), [DOWNTIME_MS, WEEK, WEEK]);
    assert_eq!(broker.after(1, WEEK, &[]), [WEEK; 3]);
    assert_eq!(Broker::single(-WEEK, Some(0)).after(1, -WEEK, &[]), [-WEEK, -WEEK, 0]);
    assert_eq!(Broker::single(0, Some(-DOWNTIME_MS)).after(1, 0, &[]), [0; 3]);
}

#[test]
fn clock_that_is_wrong_from_startup_is_outvoted_for_hours() {
    for own in [WEEK, -WEEK] {
        let mut broker = Broker::member(own);
        assert_eq!(broker.after(0, own, &[]), [-START_MS, -START_MS, own]);
        assert_eq!(broker.after(HOUR_MS, own, &[0]), [own.min(0), own.min(0), own.max(0)]);
        for peers in [&[0, 0][..], &[-300, -90], &[0], &[0]] {
            assert_eq!(broker.clock.error_ms(), own);
            assert_eq!(broker.after(HOUR_MS, own, peers), [own.min(0), 0, 0]);
        }
        assert_eq!(broker.after(1, 0, &[0, 0]), [0; 3], "a correction counts at once");
    }
}

#[test]
fn jump_of_all_clocks_is_accepted_after_five_minutes() {
    let mut broker = Broker::member(0);
    assert_eq!(broker.after(1, 0, &[-80, -40]), [0; 3]);
    assert_eq!(broker.after(1, WEEK, &[WEEK, WEEK]), [0, 0, WEEK]);
    assert_eq!(broker.after(PROBATION_MS, WEEK, &[WEEK, WEEK]), [WEEK; 3]);
}

#[test]
fn late_heartbeats_do_not_move_timestamps_back() {
    let mut broker = Broker::member(0);
    broker.after(1, 0, &[0, 0]);
    assert_eq!(broker.after(9_000, 0, &[-9_000, -9_000]), [-9_000, -9_000, 0]);
    assert_eq!(broker.clock.error_ms(), 0);
}

#[test]
fn delays_keep_their_length_after_a_sleep_and_after_a_restart_with_a_corrected_clock() {
    for delay_ms in [2_000, PROBATION_MS - 60_001, PROBATION_MS - 60_000, HOUR_MS] {
        for mut broker in [Broker::single(-WEEK, None), Broker::single(0, Some(WEEK))] {
            broker.after(1, 0, &[]);
            broker.after(60_000, 0, &[]);
            let start = broker.delay_start(0, delay_ms);
            let [_, delivery, _] = broker.after(delay_ms, 0, &[]);
            assert_eq!(delivery, start, "a delay of {delay_ms} ms");
        }
    }
}

#[test]
fn jump_back_cannot_shorten_a_long_delay() {
    let mut broker = Broker::single(0, Some(-1));
    broker.after(1, -WEEK, &[]);
    assert_eq!(broker.delay_start(-WEEK, 2_000), -WEEK);
    assert_eq!(broker.delay_start(-WEEK, PROBATION_MS), 0);
}

#[test]
fn outvoted_clock_and_late_heartbeats_shorten_no_delay() {
    for (own, peers) in [(-WEEK, [0, 0]), (0, [-60_000, -60_000])] {
        let mut broker = Broker::member(0);
        broker.after(1, 0, &[0, 0]);
        broker.after(1, own, &peers);
        assert_eq!(broker.delay_start(own, 2_000), 0);
    }
}

proptest! {
    #[test]
    fn one_wrong_clock_makes_nothing_look_older(
        wrong in 0..3usize,
        steps in prop::collection::vec(
            (0..HOUR_MS, prop::sample::select(ERRORS), 0..3usize),
            1..40,
        ),
    ) {
        let mut broker = Broker::member(if wrong == 0 { WEEK } else { 0 });
        for (elapsed_ms, error, heard) in steps {
            let mut clocks = [0; 3];
            clocks[wrong] = error;
            let [expiry, earliest, stamp] = broker.after(elapsed_ms, clocks[0], &clocks[1..=heard]);
            prop_assert!(expiry <= earliest && earliest <= 900 && stamp >= 0);
        }
    }
}
