//! The share consumers of Java, librdkafka and franz-go with default settings, and Kafka's tools.

use std::collections::{BTreeMap, HashMap};

use serde_json::{Value, json};
use synod_client::admin::NewTopic;

use crate::interop::client::Client;
use crate::interop::tools::{CONFIGS, run_on, step};
use crate::interop::world::World;
use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::cli::{json, printed};
use crate::support::requests::{start_coordinators, transact, until_ok};
use crate::support::share::{configure, create_dead_letter_topic, dead_letters};
use crate::support::wire::{self, Connection, create_topic};

const CLIENTS: [Client; 3] = [Client::Java, Client::Confluent, Client::FranzGo];

/// A member gets its assignment with a heartbeat, which by default takes five seconds.
const BROKERS: [&str; 2] = [
    "--set=groups.offsets_partitions=1",
    "--set=group_defaults.group.share.heartbeat.interval.ms=100",
];

/// Offset, delivery count, and whether the broker had already confirmed the record as finished.
type Delivery = (usize, i16, bool);

/// Appends records with these keys and values to partition 0, in batches of 50.
fn produce(connection: &mut Connection, topic: &str, records: &[(String, &str)]) {
    for batch in records.chunks(50) {
        let (keys, values): (Vec<_>, Vec<_>) = batch.iter().map(|it| (Some(&it.0), it.1)).unzip();
        let request =
            wire::produce_request(topic, 0, -1, Batch::of(&values).with_keys(&keys).encode());
        until_ok(|| connection.call(9, &request).responses[0].partition_responses[0].error_code);
    }
}

/// Records with seven keys. A worker does to each what its value says.
fn records(count: usize) -> Vec<(String, &'static str)> {
    let value = |offset| match offset % 100 {
        10 | 11 | 60 => "release",
        20 => "reject",
        30 => "renew",
        40 => "poison",
        _ => "accept",
    };
    (0..count).map(|offset| ((offset % 7).to_string(), value(offset))).collect()
}

fn deliveries(result: Value) -> Vec<Delivery> {
    serde_json::from_value(result).expect("deliveries")
}

/// Checks that each record was delivered as often as its value causes, with rising counts.
fn check_counts(client: Client, records: &[(String, &str)], deliveries: &[Delivery]) {
    let mut counts: BTreeMap<usize, Vec<i16>> = BTreeMap::new();
    for (offset, count, _) in deliveries {
        counts.entry(*offset).or_default().push(*count);
    }
    for (offset, (_, value)) in records.iter().enumerate() {
        let expected = match *value {
            "release" => vec![1, 2],
            "poison" => vec![1, 2, 3, 4, 5],
            _ => vec![1],
        };
        assert_eq!(
            counts.remove(&offset),
            Some(expected),
            "{}: {value} at {offset}",
            client.name()
        );
    }
}

/// Runs each client in a group of its own with these configs. Returns the deliveries of each.
fn work(broker: &Broker, job: &Value, configs: &[(&str, &str)]) -> [(Client, Vec<Delivery>); 3] {
    let running = CLIENTS.map(|client| {
        let connection = &mut Connection::open(broker.kafka());
        let dead = format!("dlq.{}", client.name());
        create_dead_letter_topic(connection, &dead);
        let configs = [configs, &[("errors.deadletterqueue.topic.name", &dead)]].concat();
        configure(connection, client.name(), &configs);
        let mut job = job.clone();
        (job["do"], job["topic"], job["group"]) =
            ("work".into(), "jobs".into(), client.name().into());
        (client, client.begin(broker.kafka(), job))
    });
    running.map(|(client, thread)| (client, deliveries(thread.join().expect("the client ends"))))
}

fn start(configs: &[(&str, &str)]) -> (Broker, Connection) {
    let broker = Broker::start_with(&BROKERS);
    let mut connection = Connection::open(broker.kafka());
    create_topic(&mut connection, "jobs", 1, configs);
    (broker, connection)
}

#[test]
#[ignore = "interop"]
fn two_workers_share_one_partition_and_failed_records_are_dead_lettered() {
    let (broker, mut connection) = start(&[]);
    let records = records(1600);
    produce(&mut connection, "jobs", &records);
    let dead = (0..).zip(&records).filter(|(_, it)| ["reject", "poison"].contains(&it.1));
    let dead: Vec<(i64, String)> = dead.map(|(offset, it)| (offset, it.1.to_owned())).collect();
    let job = json!({ "count": records.len(), "workers": 2, "together": 2 });
    let configs = [("errors.deadletterqueue.copy.record.enable", "true")];
    for (client, deliveries) in work(&broker, &job, &configs) {
        check_counts(client, &records, &deliveries);
        let topic = format!("dlq.{}", client.name());
        assert_eq!(dead_letters(&mut connection, &topic, dead.len()), dead, "{topic}");
    }
}

#[test]
#[ignore = "interop"]
fn python_workers_with_defaults_run_each_job_once_although_one_batch_outlasts_the_lock() {
    let (broker, mut connection) = start(&[]);
    printed(&broker, &["queue", "create", "jobs", "--lock-duration", "6s"]);
    let records = vec![(String::new(), "accept"); 40];
    produce(&mut connection, "jobs", &records);
    let job = json!({
        "do": "work", "topic": "jobs", "group": "jobs", "count": 40, "workers": 3, "seconds": 0.2,
    });
    let result = Client::Confluent.begin(broker.kafka(), job).join().expect("the client ends");
    check_counts(Client::Confluent, &records, &deliveries(result));
}

#[test]
#[ignore = "interop"]
fn keys_keep_their_order_across_retries() {
    let (broker, mut connection) = start(&[]);
    let records = records(100);
    produce(&mut connection, "jobs", &records);
    let job = json!({ "count": records.len(), "workers": 3 });
    let configs = [("share.ordering", "key"), ("share.retry.backoff.ms", "10")];
    for (client, deliveries) in work(&broker, &job, &configs) {
        check_counts(client, &records, &deliveries);
        let mut last = HashMap::new();
        for (offset, ..) in deliveries {
            let before = last.insert(&records[offset].0, offset);
            assert!(before <= Some(offset), "{}: {offset} after {before:?}", client.name());
        }
    }
}

#[test]
#[ignore = "interop"]
fn compacted_and_aborted_records_are_skipped() {
    let compacted = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "1048576"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("retention.ms", "-1"),
    ];
    let (broker, mut connection) = start(&compacted);
    // Compaction leaves holes at the start, in the middle and at the end of batches.
    let key = |offset: usize| if offset % 9 == 4 { offset.to_string() } else { "same".to_owned() };
    let records: Vec<_> = (0..200).map(|offset| (key(offset), "accept")).collect();
    produce(&mut connection, "jobs", &records);
    let large = "x".repeat(600_000);
    (0..3).for_each(|_| produce(&mut connection, "jobs", &[("same".to_owned(), &large)]));
    let mut kept: Vec<usize> = Vec::new();
    until_ok(|| {
        let read = wire::read_partition(&mut connection, "jobs", 0, 0);
        kept = read.iter().map(|it| it.offset as usize).collect();
        i16::from(kept[0] == 0)
    });
    printed(&broker, &["topic", "alter", "jobs", "--config", "cleanup.policy=delete"]);
    start_coordinators(&mut connection);
    transact(&mut connection, "producer", "jobs", false);
    transact(&mut connection, "producer", "jobs", true);
    kept.push(205);
    let job = json!({ "count": kept.len(), "workers": 1 });
    let expected: Vec<Delivery> = kept.iter().map(|offset| (*offset, 1, false)).collect();
    let configs = [("share.isolation.level", "read_committed")];
    for (client, deliveries) in work(&broker, &job, &configs) {
        assert_eq!(deliveries, expected, "{}", client.name());
        until_ok(|| {
            let described =
                json(&printed(&broker, &["queue", "describe", client.name(), "--json"]));
            i16::from(described[0]["lag"] != 0)
        });
    }
}

#[test]
#[ignore = "interop"]
fn workers_resume_after_a_killed_leader_without_repeating_confirmed_records() {
    let mut world = World::start_with(&BROKERS);
    let topic = NewTopic::new("jobs").partitions(1).replicas(3);
    world.runtime.block_on(world.admin.create_topic(topic)).expect("a topic");
    let leader = |world: &World, old| {
        let mut leader = None;
        until_ok(|| {
            leader = world.leader("jobs").filter(|leader| Some(*leader) != old);
            i16::from(leader.is_none())
        });
        let node = leader.expect("a leader");
        (node, Connection::open(&world.brokers.kafka(node.cast_unsigned()).to_string()))
    };
    let (first, mut connection) = leader(&world, None);
    let half = vec![(String::new(), "accept"); 1500];
    produce(&mut connection, "jobs", &half);
    let ready = |client: Client| world.directory.path().join(client.name());
    let running = CLIENTS.map(|client| {
        configure(&mut connection, client.name(), &[]);
        let job = json!({
            "do": "work", "topic": "jobs", "group": client.name(), "count": 3000, "workers": 1,
            "ready": ready(client),
        });
        (client, client.begin(&world.bootstrap(), job))
    });
    until_ok(|| i16::from(!CLIENTS.iter().all(|client| ready(*client).exists())));
    world.kill(first);
    produce(&mut leader(&world, Some(first)).1, "jobs", &half);
    for (client, thread) in running {
        let deliveries = deliveries(thread.join().expect("the client ends"));
        let repeated: Vec<_> = deliveries.iter().filter(|it| it.2).collect();
        assert!(repeated.is_empty(), "{}: {repeated:?}", client.name());
        let offsets: BTreeMap<_, _> = deliveries.iter().map(|it| (it.0, it.1)).collect();
        assert!(offsets.into_keys().eq(0..3000), "{}", client.name());
    }
}

#[test]
#[ignore = "interop"]
fn kafkas_tools_consume_describe_reset_and_delete() {
    const CONSOLE: &str = "org.apache.kafka.tools.consumer.ConsoleShareConsumer";
    const GROUPS: &str = "org.apache.kafka.tools.consumer.group.ShareGroupCommand";
    const PERFORMANCE: &str = "org.apache.kafka.tools.ShareConsumerPerformance";
    const VERIFIABLE: &str = "org.apache.kafka.tools.VerifiableShareConsumer";
    let (broker, mut connection) = start(&[]);
    produce(&mut connection, "jobs", &["one", "two", "three"].map(|it| (String::new(), it)));
    let reset = || step(GROUPS, "--group g --topic jobs --reset-offsets --to-earliest --execute");
    let console =
        "--group g --topic jobs --max-messages 3 --formatter-property print.delivery=true";
    run_on(
        broker.kafka(),
        &[
            step(CONFIGS, "--group g --alter --add-config share.auto.offset.reset=earliest"),
            step(CONSOLE, console).shows("Delivery:1\tone\nDelivery:1\ttwo\nDelivery:1\tthree\n"),
            step(GROUPS, "--list --state").shows("Empty"),
            step(GROUPS, "--describe --group g --state").shows("Empty"),
            step(GROUPS, "--describe --group g").shows("START-OFFSET").shows(" 3 "),
            reset().shows("NEW-OFFSET"),
            step(PERFORMANCE, "--group g --topic jobs --num-records 3").shows(", 3, "),
            reset(),
            step(
                VERIFIABLE,
                "--group-id g --topic jobs --max-messages 3 --acknowledgement-mode sync",
            )
            .shows(r#""name":"offsets_acknowledged","count":3"#)
            .hides(r#""success":false"#),
            step(GROUPS, "--delete-offsets --group g --topic jobs").shows("Successful"),
            step(GROUPS, "--delete --group g").shows("was successful"),
            step(GROUPS, "--list").hides("g\n"),
        ],
    );
}
