//! A broker with the state that the tests of the API and the operations pages need.

use std::process::{Child, Stdio};

use serde_json::Value;
use synod_client::producer::TransactionalProducer;

use crate::client::transactions::{producer, record};
use crate::support::broker::Broker;
use crate::support::cli::{self, command, printed};
use crate::support::requests::until_ok;
use crate::support::share::{REJECT, Worker};

/// The arguments of a broker that has a KV store and keeps ACLs, but does not authenticate.
pub(super) const ARGS: [&str; 13] = [
    // The tests place replicas on a second broker themselves.
    "--set=default_replication_factor=1",
    "--set=groups.offsets_replication_factor=1",
    "--set=transactions.state_replication_factor=1",
    "--kv-listen=127.0.0.1:0",
    "--set=kv.protocol=PLAINTEXT",
    "--shards=1",
    "--set=auto_rebalance=false",
    "--set=peers.allow_unauthenticated_join=true",
    "--set=acl.enabled=true",
    "--set=acl.super_users=User:ANONYMOUS",
    "--set=groups.offsets_partitions=1",
    "--set=groups.initial_rebalance_delay=0ms",
    "--set=transactions.state_partitions=1",
];

/// The JSON output of a command.
pub(super) fn synod(broker: &Broker, words: &[&str]) -> Value {
    cli::json(&printed(broker, &[words, &["--json", "--timeout=60"]].concat()))
}

#[track_caller]
pub(super) fn eventually(mut condition: impl FnMut() -> bool) {
    until_ok(|| i16::from(!condition()));
}

/// Starts a second broker, whose id is 2.
pub(super) fn join(first: &Broker) -> Broker {
    Broker::start_with(&[&ARGS[..], &["--join", first.peer(), "--node-id", "2"]].concat())
}

/// Has a worker reject the first record of a queue's topic, and waits for its dead letter.
pub(super) fn reject_one(broker: &Broker, queue: &str, topic: &str) -> Worker {
    let mut worker = Worker::join(broker.kafka(), queue, topic);
    worker.take(1);
    assert_eq!(worker.ack(&[(0, 0, REJECT)]), 0);
    eventually(|| {
        let queue = &synod(broker, &["queue", "describe", queue])[0];
        queue["dead"] == 1 && queue["archiving"] == 0
    });
    worker
}

/// Leaves a transaction open on partition 0, for as long as the producer lives.
pub(super) async fn open_transaction(
    broker: &Broker,
    id: &str,
    topic: &str,
) -> TransactionalProducer {
    let mut producer = producer(broker, id).await;
    let transaction = producer.begin().await.expect("a transaction");
    transaction.send(record(topic, 0, "open")).await.expect("a record");
    transaction.flush().await;
    producer
}

/// A command that runs until this is dropped.
pub(super) struct Background(Child);

impl Background {
    pub(super) fn start(broker: &Broker, words: &[&str]) -> Background {
        let mut command = command(broker, words);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        Background(command.spawn().expect("the binary runs"))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
