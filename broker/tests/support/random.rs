//! The seed of randomized tests.

use std::env;

use synod_log::random::Random;

/// Seeds from `TEST_LIVE_SEED`, else with a fixed seed. The seed is printed, so that a failure
/// can be run again.
pub(crate) fn seeded_random() -> Random {
    let seed = env::var("TEST_LIVE_SEED").map_or(1, |seed| seed.parse().expect("a seed"));
    println!("TEST_LIVE_SEED={seed}");
    Random::new(seed)
}
