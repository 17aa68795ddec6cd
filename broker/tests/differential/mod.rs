//! Differential tests: compares Synod's responses in edge cases with those of Apache Kafka (the
//! *oracle*).
//!
//! `oracle.txt` holds the oracle's responses, one line for each case. Without further settings the
//! suite runs the cases against a `synod serve` of its own and compares; intended differences are
//! listed in `differences.toml`. With `TEST_ORACLE_BROKERS=host:port` it runs them against the
//! oracle and checks the recorded responses; with `TEST_ORACLE_RECORD=1` as well it records them
//! again.

mod cases;
mod recorded;
mod run;
mod secured;
mod three;

use std::env;

use self::recorded::Recorded;
use self::run::Run;
use crate::support::broker::Broker;

/// Bound on the broker's resident memory through all cases, in bytes. The cases move a few
/// MiB; a count or size taken from the wire on trust would show as far more.
const RESIDENT_SIZE_MAX: u64 = 256 << 20;

#[test]
fn answers_are_the_oracles() {
    match env::var("TEST_ORACLE_BROKERS") {
        Ok(address) => check_oracle(&address),
        Err(_) => check_synod(),
    }
}

fn check_oracle(address: &str) {
    let mut run = Run::against(address);
    cases::run_all(&mut run);
    Recorded::of("differential").check_oracle(run.answers());
}

fn check_synod() {
    // As the oracle is set.
    let mut broker = Broker::start_with(&["--set", "groups.initial_rebalance_delay=0ms"]);
    let mut run = Run::against(broker.kafka());
    cases::run_all(&mut run);
    assert!(broker.is_running(), "the broker ended:\n{}", broker.stderr());
    let resident = broker.peak_resident_size();
    assert!(resident < RESIDENT_SIZE_MAX, "{resident} bytes resident at the peak");
    Recorded::of("differential").check_all(run.answers());
}
