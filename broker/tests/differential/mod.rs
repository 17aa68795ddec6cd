//! Behaviour at the edges, case by case, against what a real Apache Kafka answers.
//!
//! `oracle.txt` holds the oracle's answers, one line for each case. Without further settings the
//! suite runs the cases against a `synod serve` of its own and compares; what differs on purpose
//! stands in `differences.toml`. With `SYNOD_ORACLE_BROKERS=host:port` it runs them against the
//! oracle and checks the recorded answers; with `SYNOD_ORACLE_RECORD=1` as well it records them
//! anew.

mod cases;
mod recorded;
mod run;
mod secured;

use std::env;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{DescribeClusterRequest, MetadataRequest};

use self::recorded::Recorded;
use self::run::Run;
use crate::support::broker::Broker;
use crate::support::cluster::start_three;
use crate::support::wire::Connection;

/// Bound on the broker's resident memory through all cases, in bytes. The cases move a few
/// MiB; a count or size taken from the wire on trust would show as far more.
const RESIDENT_SIZE_MAX: u64 = 256 << 20;

/// How long three brokers may take until they serve.
const START_TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn answers_are_the_oracles() {
    match env::var("SYNOD_ORACLE_BROKERS") {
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

/// Waits until no broker counts as lost: one that does leads nothing new.
fn wait_all_there(address: &str) {
    let request =
        DescribeClusterRequest::default().with_endpoint_type(1).with_include_fenced_brokers(true);
    let deadline = Instant::now() + START_TIMEOUT;
    while Connection::open(address).call(2, &request).brokers.iter().any(|it| it.is_fenced) {
        assert!(Instant::now() < deadline, "a broker stays lost");
    }
}

/// What a partition's leader answers is the same where it has followers, and waits for no more than
/// a majority: each of three brokers is asked while a follower of its partitions stands still.
#[test]
fn three_brokers_answer_as_one() {
    let (mut brokers, _directory) = start_three(&[], START_TIMEOUT);
    let mut recorded = Recorded::of("differential");
    for asked in 1..=3 {
        let address = brokers.kafka(asked).to_string();
        wait_all_there(&address);
        let metadata = Connection::open(&address).call(9, &MetadataRequest::default());
        let mut ids = [asked, asked % 3 + 1, (asked + 1) % 3 + 1];
        // The last one stands still; without the controller, the others would first elect another.
        if i32::try_from(ids[2]) == Ok(metadata.controller_id.0) {
            ids.swap(1, 2);
        }
        let still = ids[2];
        brokers.pause(still);
        let mut run = Run::among(&address, ids.map(u32::cast_signed).into());
        cases::run_of_leaders(&mut run);
        recorded.check(run.answers());
        brokers.resume(still);
        assert!(brokers.is_running(asked), "broker {asked} ended:\n{}", brokers.log_tail(asked));
    }
}
