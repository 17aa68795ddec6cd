//! The system clock, and the process's [`Clock`], which checks it.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::sync::{LazyLock, Mutex, OnceLock, PoisonError};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use synod_cluster::clock::{Clock, DRIFT_MS, PeerClocks};
use synod_cluster::state_log::Now;

/// From when monotonic time counts. Shards share budgets, so they share the clock.
pub(crate) static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);

static CLOCK: LazyLock<Mutex<Clock>> =
    LazyLock::new(|| Mutex::new(Clock::new(mono_ms(Instant::now()), unix_time_ms(), None)));

/// System time minus monotonic time while the system clock is beyond doubt. Readings that match it
/// need no lock.
static TRUSTED_OFFSET_MS: AtomicI64 = AtomicI64::new(i64::MIN);

pub(crate) static DELAY_SWITCH: OnceLock<AtomicBool> = OnceLock::new();

/// Gives the broker that this process is about to run a switch. While that is on, all scheduled
/// records are due. It is only for a cluster that is thrown away.
pub fn add_delay_switch() -> &'static AtomicBool {
    DELAY_SWITCH.get_or_init(AtomicBool::default)
}

/// Unix milliseconds by the system clock, which may be wrong: never for anything that is stored.
pub(crate) fn unix_time_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

/// The checked time.
pub(crate) fn now() -> Now {
    time_at(Instant::now())
}

/// The checked time, with the monotonic time of a recent instant.
pub(crate) fn time_at(instant: Instant) -> Now {
    let now = unchecked(instant);
    match offset_ms(now).abs_diff(TRUSTED_OFFSET_MS.load(Relaxed)) <= DRIFT_MS {
        true => now,
        false => Now { mono_ms: now.mono_ms, ..update(|_, _| {}) },
    }
}

/// Starts again from the time that the last incarnation saved.
pub(crate) fn resume(saved_ms: i64) {
    update(|clock, now| *clock = Clock::new(now.mono_ms, now.wall_ms, Some(saved_ms)));
}

/// See [`Clock::set_peers`].
pub(crate) fn set_peers(peers: PeerClocks) {
    update(|clock, now| clock.set_peers(now.mono_ms, peers));
}

/// See [`Clock::error_ms`].
pub(crate) fn error_ms() -> i64 {
    CLOCK.lock().unwrap_or_else(PoisonError::into_inner).error_ms()
}

fn update(change: impl FnOnce(&mut Clock, Now)) -> Now {
    let mut clock = CLOCK.lock().unwrap_or_else(PoisonError::into_inner);
    // A pause between reading the two clocks would look like a jump.
    let readings = [(); 2].map(|()| unchecked(Instant::now()));
    let system = std::cmp::min_by_key(readings[0], readings[1], |it| offset_ms(*it));
    change(&mut clock, system);
    let now = clock.read(system.mono_ms, system.wall_ms);
    TRUSTED_OFFSET_MS.store(if now == system { offset_ms(now) } else { i64::MIN }, Relaxed);
    now
}

fn unchecked(instant: Instant) -> Now {
    Now { mono_ms: mono_ms(instant), wall_ms: unix_time_ms(), ..Now::default() }
}

fn offset_ms(now: Now) -> i64 {
    now.wall_ms.saturating_sub_unsigned(now.mono_ms)
}

fn mono_ms(instant: Instant) -> u64 {
    u64::try_from((instant - *STARTED).as_millis()).unwrap_or(u64::MAX)
}
