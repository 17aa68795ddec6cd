//! Consumer lag in `/metrics`.

use crate::support::broker::Broker;
use crate::support::metrics::{sample, scrape};
use crate::support::requests::{commit, start_coordinators, transact, until_ok};
use crate::support::wire::{self, Connection};

#[test]
fn lag_in_seconds_skips_markers_and_aborted_records() {
    let few = ["--set", "groups.offsets_partitions=1", "--set", "transactions.state_partitions=1"];
    let broker = Broker::start_with(&few);
    let connection = &mut Connection::open(broker.kafka());
    wire::create_topic(connection, "t", 1, &[]);
    start_coordinators(connection);
    let seconds_at_lag = |lag: f64| {
        let labels = r#"{consumergroup="g",topic="t",partition="0"}"#;
        let mut text = String::new();
        until_ok(|| {
            text = scrape(&broker);
            i16::from(sample(&text, &format!("kafka_consumergroup_lag{labels}")) != Some(lag))
        });
        sample(&text, &format!("synod_group_lag_seconds{labels}")).expect("a known lag")
    };
    transact(connection, "id", "t", true);
    commit(connection, "g", "t", 1);
    assert_eq!(seconds_at_lag(1.0), 0.0, "only a marker is left");
    transact(connection, "id", "t", false);
    assert_eq!(seconds_at_lag(3.0), 0.0, "only an aborted transaction is left");
    transact(connection, "id", "t", true);
    assert!(seconds_at_lag(5.0) >= 3600.0, "the committed record has a timestamp an hour ago");
}
