//! Chooses the shard thread on which a connection runs.
//!
//! New connections are spread evenly. A request for a partition of another shard then wakes that
//! thread, and its response wakes the first one. So a fast producer whose small batches all go to
//! one other shard moves to that shard's thread, if one thread can do the work of both. It returns
//! to its *home* when that is no longer so.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A placement is decided again after this time, from the requests in it.
const PERIOD: Duration = Duration::from_millis(100);

/// A request counts for at least this many bytes, since a small one costs the same wake-ups. So
/// 500 requests a second are as fast as 20 MB/s.
const MIN_COUNTED_SIZE: usize = 40_000;

/// When a connection leaves its home, and when it returns.
#[derive(Clone, Copy, Debug)]
pub(super) struct Thresholds {
    /// Least bytes a second. A slower producer has a lower latency if it uses two threads.
    leave_rate: f64,
    stay_rate: f64,
    /// Greatest share of the time for which both threads together were busy.
    leave_usage: f64,
    /// The same for the one thread, once the connection is there.
    stay_usage: f64,
}

impl Thresholds {
    const RELEASE: Thresholds =
        Thresholds { leave_rate: 20e6, stay_rate: 10e6, leave_usage: 0.75, stay_usage: 0.9 };

    /// Debug builds move a producer back and forth, so that all tests with brokers cover that.
    pub(super) const IN_FORCE: Thresholds = match cfg!(debug_assertions) {
        true => Thresholds {
            leave_rate: 0.0,
            stay_rate: f64::INFINITY,
            leave_usage: f64::INFINITY,
            stay_usage: 0.0,
        },
        false => Thresholds::RELEASE,
    };
}

/// How busy a shard's thread is.
#[derive(Debug, Default)]
pub(crate) struct ThreadUsage {
    busy_ns: AtomicU64,
    /// When a connection last moved here.
    admitted: Mutex<Option<Instant>>,
}

impl ThreadUsage {
    /// Only the thread itself calls this.
    pub(crate) fn add_busy(&self, time: Duration) {
        let ns = self.busy_ns.load(Relaxed).wrapping_add(time.as_nanos() as u64);
        self.busy_ns.store(ns, Relaxed);
    }

    /// Admits one connection at a time, whose load the next one then sees for a whole period.
    fn admit(&self, since: Instant, now: Instant) -> bool {
        let mut admitted = self.admitted.lock().unwrap_or_else(PoisonError::into_inner);
        let is_free = admitted.is_none_or(|at| at < since);
        if is_free {
            *admitted = Some(now);
        }
        is_free
    }
}

/// The decision for one connection, until its next move.
#[derive(Debug)]
pub(super) struct Placement {
    thresholds: Thresholds,
    /// By shard.
    threads: Arc<[ThreadUsage]>,
    home: usize,
    current: usize,
    period: Option<Period>,
}

#[derive(Debug)]
struct Period {
    began: Instant,
    /// The shard that all requests went to, if there is one.
    shard: Option<usize>,
    size: usize,
    /// Of that shard's thread and the current one, when the period began.
    busy_ns: u64,
}

impl Placement {
    pub(super) fn new(thresholds: Thresholds, threads: Arc<[ThreadUsage]>, home: usize) -> Self {
        Placement { thresholds, threads, home, current: home, period: None }
    }

    /// Takes a produce request of `size` bytes, with its `shard` if it has small batches for only
    /// one. Returns the shard to move to, if any.
    pub(super) fn handle_produce(
        &mut self,
        shard: Option<usize>,
        size: usize,
        now: Instant,
    ) -> Option<usize> {
        let mut period = self.period.take().unwrap_or_else(|| Period {
            began: now,
            shard,
            size: 0,
            busy_ns: self.busy_ns(shard),
        });
        period.shard = period.shard.filter(|it| Some(*it) == shard);
        period.size += size.max(MIN_COUNTED_SIZE);
        if now < period.began + PERIOD {
            self.period = Some(period);
            return None;
        }
        let next = self.decide(&period, now);
        (std::mem::replace(&mut self.current, next) != next).then_some(next)
    }

    fn decide(&self, period: &Period, now: Instant) -> usize {
        let Some(shard) = period.shard.filter(|it| *it != self.home) else { return self.home };
        let seconds = (now - period.began).as_secs_f64();
        let rate = period.size as f64 / seconds;
        let usage = self.busy_ns(Some(shard)).wrapping_sub(period.busy_ns) as f64 / 1e9 / seconds;
        let Thresholds { leave_rate, stay_rate, leave_usage, stay_usage } = self.thresholds;
        let is_better = if self.current == self.home {
            rate >= leave_rate
                && usage <= leave_usage
                && self.threads[shard].admit(period.began, now)
        } else {
            shard == self.current && rate >= stay_rate && usage <= stay_usage
        };
        if is_better { shard } else { self.home }
    }

    fn busy_ns(&self, shard: Option<usize>) -> u64 {
        let of = |shard: usize| self.threads[shard].busy_ns.load(Relaxed);
        of(self.current).wrapping_add(shard.filter(|it| *it != self.current).map_or(0, of))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAST: usize = 2_000_000;

    struct World {
        threads: Arc<[ThreadUsage]>,
        now: Instant,
    }

    impl World {
        fn new() -> World {
            World {
                threads: Arc::new([(); 3].map(|()| ThreadUsage::default())),
                now: Instant::now(),
            }
        }

        fn connection(&self) -> Placement {
            Placement::new(Thresholds::RELEASE, self.threads.clone(), 0)
        }

        /// A period in which each connection sends `size` bytes to `shards`, one after the other,
        /// and the threads are busy for these percentages of it.
        fn period<const N: usize>(
            &mut self,
            mut connections: [&mut Placement; N],
            shards: [Option<usize>; 2],
            size: usize,
            percents: [u32; 3],
        ) -> [Option<usize>; N] {
            self.now += Duration::from_millis(1);
            // The request that ends the period has the rest.
            let size = size - MIN_COUNTED_SIZE;
            for connection in &mut connections {
                assert_eq!(connection.handle_produce(shards[0], size, self.now), None);
            }
            for (thread, percent) in self.threads.iter().zip(percents) {
                thread.add_busy(PERIOD * percent / 100);
            }
            self.now += PERIOD;
            connections.map(|it| it.handle_produce(shards[1], MIN_COUNTED_SIZE, self.now))
        }
    }

    #[test]
    fn connection_moves_only_if_it_produces_fast_to_one_other_shard_with_spare_cpu() {
        for (shards, size, percents, expected) in [
            ([Some(1), Some(1)], FAST, [30, 40, 100], Some(1)),
            ([Some(1), Some(1)], FAST, [40, 40, 0], None),
            ([Some(1), Some(1)], FAST - 1, [0, 0, 0], None),
            ([Some(0), Some(0)], FAST, [0, 0, 0], None),
            ([Some(1), Some(2)], FAST, [0, 0, 0], None),
            ([Some(1), None], FAST, [0, 0, 0], None),
            ([None, Some(1)], FAST, [0, 0, 0], None),
        ] {
            let mut world = World::new();
            let moved = world.period([&mut world.connection()], shards, size, percents);
            assert_eq!(moved, [expected], "{shards:?}, {size} bytes, {percents:?} %");
        }
    }

    #[test]
    fn connection_moves_back_if_it_slows_down_changes_shard_or_saturates_the_thread() {
        for (shards, size, percents, expected) in [
            ([Some(1), Some(1)], FAST / 2, [100, 85, 0], None),
            ([Some(1), Some(1)], FAST, [0, 95, 0], Some(0)),
            ([Some(1), Some(1)], FAST / 2 - 1, [0, 0, 0], Some(0)),
            ([Some(2), Some(2)], FAST, [0, 0, 0], Some(0)),
            ([Some(1), None], FAST, [0, 0, 0], Some(0)),
        ] {
            let mut world = World::new();
            let mut connection = world.connection();
            assert_eq!(world.period([&mut connection], [Some(1); 2], FAST, [0; 3]), [Some(1)]);
            let moved = world.period([&mut connection], shards, size, percents);
            assert_eq!(moved, [expected], "{shards:?}, {size} bytes, {percents:?} %");
        }
    }

    #[test]
    fn small_requests_move_a_producer_at_500_a_second_and_return_it_below_250() {
        let mut world = World::new();
        let mut connection = world.connection();
        let moves = [49, 50, 25, 24].map(|count| {
            for _ in 1..count {
                assert_eq!(connection.handle_produce(Some(1), 100, world.now), None);
            }
            world.now += PERIOD;
            connection.handle_produce(Some(1), 100, world.now)
        });
        assert_eq!(moves, [None, Some(1), None, Some(0)]);
    }

    #[test]
    fn at_most_one_connection_moves_to_a_thread_per_period() {
        let mut world = World::new();
        let (mut first, mut second) = (world.connection(), world.connection());
        let mut period = || world.period([&mut first, &mut second], [Some(1); 2], FAST, [0; 3]);
        assert_eq!([period(), period()], [[Some(1), None], [None, Some(1)]]);
    }
}
