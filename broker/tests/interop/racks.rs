//! Consumers that read from the follower in their rack.

use std::time::Instant;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use kafka_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{BrokerId, FetchRequest};
use serde_json::json;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, Start};
use synod_client::producer::{ProducerConfig, ProducerRecord, TransactionalProducer};
use tokio::time::timeout;

use crate::interop::client::Client;
use crate::interop::kcat;
use crate::interop::world::{WAIT_TIMEOUT, World};
use crate::operations::http::scrape;
use crate::support::batch::Batch;
use crate::support::process::{RUN_TIMEOUT, run};
use crate::support::wire::{
    Connection, create_topic_on, fetch_request, produce_request, text, topic_name,
};

/// Each broker is a rack of its own; broker 1 leads.
const ARGS: [&str; 4] = [
    "--set",
    "rack=r{node}",
    "--set",
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
];

const TOPIC: &str = "racked";

/// Last version without a rack, first with one, and first that tells who leads.
const BEFORE: i16 = 10;
const WITH_RACK: i16 = 11;

const NOT_LEADER: i16 = 6;
const FENCED: i16 = 74;
const UNKNOWN_EPOCH: i16 = 75;

/// Waits in ms: long where an answer must come before, short where nothing will end the wait.
const LONG_WAIT: i32 = 20_000;
const SHORT_WAIT: i32 = 50;

fn start() -> World {
    let world = World::start_with(&ARGS);
    create_topic_on(&mut connect(&world, 1), TOPIC, 1, &[], &[1, 2, 3]);
    world
}

fn connect(world: &World, node: u32) -> Connection {
    Connection::open(&world.brokers.kafka(node).to_string())
}

fn produce(world: &World, value: &str) -> i64 {
    let request = produce_request(TOPIC, 0, -1, Batch::of(&[value]).encode());
    let response = connect(world, 1).call(9, &request);
    let produced = &response.responses[0].partition_responses[0];
    assert_eq!(produced.error_code, 0, "{value}");
    produced.base_offset
}

fn request(rack: &str, offset: i64, wait_ms: i32) -> FetchRequest {
    fetch_request(TOPIC, 0, offset, wait_ms).with_rack_id(text(rack))
}

fn found(response: &FetchResponse) -> &PartitionData {
    &response.responses[0].partitions[0]
}

/// Error, preferred replica, and whether there are records.
fn shown(response: &FetchResponse) -> (i16, i32, bool) {
    let found = found(response);
    let has_records = found.records.as_ref().is_some_and(|records| !records.is_empty());
    (found.error_code, found.preferred_read_replica.0, has_records)
}

/// Asks the leader until it sends a consumer in this rack to the follower there, which it does once
/// that is known to be in sync.
fn await_preferred(world: &World, rack: &str, replica: i32) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let leader = &mut connect(world, 1);
    loop {
        let response = leader.call(WITH_RACK, &request(rack, 0, 0));
        let (error, preferred, has_records) = shown(&response);
        assert_eq!(error, 0);
        if preferred == replica {
            assert!(!has_records, "it is sent away with empty hands");
            return;
        }
        assert!(preferred == -1 && Instant::now() < deadline, "{rack}: {preferred}");
    }
}

#[test]
#[ignore = "interop"]
fn a_leader_sends_consumers_to_the_follower_in_their_rack() {
    let world = start();
    assert_eq!(produce(&world, "a"), 0);
    await_preferred(&world, "r2", 2);
    await_preferred(&world, "r3", 3);
    let leader = &mut connect(&world, 1);
    for rack in ["r1", "r9", ""] {
        let response = leader.call(WITH_RACK, &request(rack, 0, 0));
        assert_eq!(shown(&response), (0, -1, true), "{rack:?}");
    }
    let response = leader.call(WITH_RACK, &request("r2", 5, LONG_WAIT));
    assert_eq!(shown(&response), (1, -1, false), "an offset that nobody has");
    let opened = leader.call(WITH_RACK, &request("r2", 0, LONG_WAIT).with_session_epoch(0));
    assert_eq!(shown(&opened), (0, 2, false));
    let mut next = request("r2", 0, LONG_WAIT);
    next.topics.clear();
    let next = next.with_session_id(opened.session_id).with_session_epoch(1);
    assert_eq!(shown(&leader.call(WITH_RACK, &next)), (0, 2, false), "again, in a session");
}

#[test]
#[ignore = "interop"]
fn a_follower_serves_what_it_knows_to_be_decided_and_holds_the_rest() {
    let world = start();
    assert_eq!(produce(&world, "a"), 0);
    await_preferred(&world, "r2", 2);
    let follower = &mut connect(&world, 2);
    let response = follower.call(WITH_RACK, &request("r2", 0, LONG_WAIT));
    assert_eq!(shown(&response), (0, -1, true));
    // Nobody writes any more after the one record that ends each wait.
    for offset in 1..4 {
        follower.send(WITH_RACK, &request("r2", offset, LONG_WAIT)).expect("sent");
        assert_eq!(produce(&world, "b"), offset);
        let (_, response) = follower.receive::<FetchRequest>(WITH_RACK).expect("an answer");
        assert_eq!(shown(&response), (0, -1, true), "offset {offset}");
    }
    follower.send(WITH_RACK, &request("r2", 5, LONG_WAIT)).expect("sent");
    assert_eq!((produce(&world, "c"), produce(&world, "d")), (4, 5));
    let (_, response) = follower.receive::<FetchRequest>(WITH_RACK).expect("an answer");
    assert_eq!(shown(&response), (0, -1, true), "beyond the end when it was asked for");

    let response = follower.call(WITH_RACK, &request("r2", 77, SHORT_WAIT));
    assert_eq!(shown(&response), (NOT_LEADER, -1, false), "the leader has to say what is wrong");
    for (epoch, error) in [(0, FENCED), (1000, UNKNOWN_EPOCH)] {
        let mut request = request("r2", 0, LONG_WAIT);
        request.topics[0].partitions[0].current_leader_epoch = epoch;
        assert_eq!(shown(&follower.call(WITH_RACK, &request)).0, error, "epoch {epoch}");
    }
}

#[test]
#[ignore = "interop"]
fn a_follower_refuses_what_only_leaders_do_and_names_the_leader() {
    let world = start();
    produce(&world, "a");
    await_preferred(&world, "r2", 2);
    let follower = &mut connect(&world, 2);
    for version in [BEFORE, WITH_RACK] {
        let response = follower.call(version, &request("", 0, LONG_WAIT));
        assert_eq!(shown(&response).0, NOT_LEADER, "version {version}, without a rack");
    }
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-1)]);
    let request =
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
    assert_eq!(follower.call(5, &request).topics[0].partitions[0].error_code, NOT_LEADER);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(topic_name(TOPIC))
        .with_partitions(vec![OffsetForLeaderPartition::default()]);
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![topic]);
    assert_eq!(follower.call(3, &request).topics[0].partitions[0].error_code, NOT_LEADER);

    let port = i32::from(world.brokers.kafka(1).port());
    let request = produce_request(TOPIC, 0, -1, Batch::of(&["b"]).encode());
    let response = follower.call(10, &request);
    let refused = &response.responses[0].partition_responses[0];
    assert_eq!(ResponseError::try_from_code(refused.error_code), ResponseError::try_from_code(6));
    assert_eq!(refused.current_leader.leader_id.0, 1);
    let [leader] = &response.node_endpoints[..] else { panic!("{response:?}") };
    assert_eq!((leader.node_id.0, leader.port), (1, port));

    let topic = world.runtime.block_on(world.admin.cluster().refresh_topic(TOPIC));
    let mut request = fetch_request("", 0, 0, LONG_WAIT);
    request.topics[0].topic_id = uuid::Uuid::from_bytes(topic.expect("the topic").id.0);
    let response = follower.call(16, &request);
    let refused = found(&response);
    assert_eq!((refused.error_code, refused.current_leader.leader_id.0), (NOT_LEADER, 1));
    let [leader] = &response.node_endpoints[..] else { panic!("{response:?}") };
    assert_eq!((leader.node_id.0, leader.port), (1, port));
}

#[test]
#[ignore = "interop"]
fn a_follower_tells_which_transactions_were_aborted() {
    let world = start();
    world.runtime.block_on(async {
        let cluster = world.admin.cluster().clone();
        let config = ProducerConfig::default();
        let mut producer = TransactionalProducer::new(cluster, "tx", config).await.expect("one");
        for counts in [false, true] {
            let transaction = producer.begin().await.expect("begun");
            let record = ProducerRecord::new(TOPIC).partition(0).value("a");
            transaction.send(record).await.expect("taken");
            match counts {
                true => transaction.commit().await.expect("committed"),
                false => transaction.abort().await.expect("aborted"),
            }
        }
    });
    await_preferred(&world, "r2", 2);
    // Two records and their markers.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let follower = &mut connect(&world, 2);
    loop {
        let request = request("r2", 0, SHORT_WAIT).with_isolation_level(1);
        let response = follower.call(WITH_RACK, &request);
        let found = found(&response);
        assert_eq!(found.error_code, 0);
        if found.last_stable_offset == 4 {
            let aborted = found.aborted_transactions.as_ref().expect("a list");
            assert_eq!(aborted.iter().map(|it| it.first_offset).collect::<Vec<_>>(), [0]);
            return;
        }
        assert!(Instant::now() < deadline, "{found:?}");
    }
}

#[test]
#[ignore = "interop"]
fn our_own_client_reads_from_its_rack_and_goes_on_without_it() {
    let mut world = start();
    produce(&world, "a");
    await_preferred(&world, "r2", 2);
    let config = ConsumerConfig::default().rack("r2");
    let mut consumer = Consumer::new(world.admin.cluster().clone(), config).expect("a consumer");
    let place = [(TopicPartition::new(TOPIC, 0), Start::Beginning)];
    world.runtime.block_on(consumer.assign(place)).expect("assigned");
    let next = |world: &World, consumer: &mut Consumer| {
        let next = async { timeout(WAIT_TIMEOUT, consumer.next()).await };
        world.runtime.block_on(next).expect("in time").expect("a record").offset
    };
    assert_eq!(next(&world, &mut consumer), 0);
    assert!(sent_records(&world, 2) >= 1.0, "the follower sent it");
    world.kill(2);
    produce(&world, "b");
    assert_eq!(next(&world, &mut consumer), 1);
}

/// How many records of the topic a broker has handed to consumers.
fn sent_records(world: &World, node: u32) -> f64 {
    let metrics = scrape(world.brokers.http(node).expect("a broker that is ready"));
    metrics[&format!("synod_topic_sent_records_total{{topic=\"{TOPIC}\"}}")]
}

#[test]
#[ignore = "interop"]
fn kcat_and_java_read_from_their_rack() {
    let world = start();
    let lines: Vec<String> = (0..100).map(|n| format!("value {n}")).collect();
    for line in &lines {
        produce(&world, line);
    }
    await_preferred(&world, "r2", 2);
    let mut command = kcat::command(&world.bootstrap());
    let args = ["-C", "-t", TOPIC, "-p", "0", "-o", "beginning", "-c", "100", "-q"];
    command.args(args).args(["-X", "client.rack=r2", "-d", "fetch"]);
    let output = run(command, b"", RUN_TIMEOUT);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    let read = String::from_utf8(output.stdout).expect("text");
    assert_eq!(read.lines().collect::<Vec<_>>(), lines);
    let sent = sent_records(&world, 2);
    assert!(sent >= 100.0, "the follower sent {sent} records:\n{errors}");

    let bootstrap = world.bootstrap();
    let place = ["--topic", TOPIC, "--partition", "0", "--offset", "earliest"];
    let args = ["--bootstrap-server", &bootstrap, "--max-messages", "100"];
    let args = [&args[..], &place, &["--consumer-property", "client.rack=r2"]].concat();
    let class = "org.apache.kafka.tools.consumer.ConsoleConsumer";
    let job = json!({ "do": "tool", "class": class, "args": args, "stdin": "" });
    let result = Client::Java.run(&bootstrap, &[job]).remove(0);
    let output = result["out"].as_str().unwrap_or_default();
    assert!(lines.iter().all(|line| output.lines().any(|read| read == line)), "{result:#}");
    let sent = sent_records(&world, 2) - sent;
    assert!(sent >= 100.0, "the follower sent {sent} records to Java");
}
