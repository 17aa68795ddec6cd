//! Share groups on live brokers, with raw requests. The differential cases cover what Apache Kafka
//! has too; these cover long polls, faults, limits and Synod's own group configs.

mod delivery;
mod failover;
mod sessions;

use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::requests::until_ok;
use crate::support::share::{Acquired, Worker, acquired, configure};
use crate::support::wire::{Connection, create_topic, produce_request};

const TOPIC: &str = "jobs";
const GROUP: &str = "workers";

const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const INVALID_RECORD_STATE: i16 = 121;

/// A broker with [`TOPIC`], whose [`GROUP`] has these configs.
fn start(partitions: i32, configs: &[(&str, &str)]) -> (Broker, Connection) {
    let broker = Broker::start_with(&["--set=groups.offsets_partitions=1"]);
    let mut connection = Connection::open(broker.kafka());
    create_topic(&mut connection, TOPIC, partitions, &[]);
    configure(&mut connection, GROUP, configs);
    (broker, connection)
}

fn worker(broker: &Broker) -> Worker {
    Worker::join(broker.kafka(), GROUP, TOPIC)
}

/// Appends one batch whose records have these keys, and the same values.
fn produce(connection: &mut Connection, partition: i32, keys: &[&str]) {
    let batch = Batch::of(keys).with_keys(&keys.iter().map(Some).collect::<Vec<_>>());
    let request = produce_request(TOPIC, partition, -1, batch.encode());
    until_ok(|| connection.call(9, &request).responses[0].partition_responses[0].error_code);
}

/// What a fetch acquires without waiting.
fn available(worker: &mut Worker) -> Vec<Acquired> {
    let request = worker.fetch_request(&[]);
    acquired(&worker.connection.call(1, &request))
}
