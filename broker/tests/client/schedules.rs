//! Scheduled delivery on one broker.

use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::Value;
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord, partition_for_key};

use super::transactions::{producer, record};
use super::{WAIT_TIMEOUT, block_on, cluster};
use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::cli::{feed, json, printed, refused};
use crate::support::metrics::{sample, scrape};
use crate::support::wire::{Connection, produce_request};

pub(super) fn synod(broker: &Broker, line: &str) -> String {
    printed(broker, &line.split(' ').collect::<Vec<_>>())
}

pub(super) fn rejected(broker: &Broker, line: &str, words: &str) {
    let (_, error) = refused(broker, &line.split(' ').collect::<Vec<_>>());
    assert!(error.contains(words), "{line}: {error}");
}

/// Produces lines to the topic `later`.
pub(super) fn schedule(broker: &Broker, options: &str, lines: &str) {
    let args: Vec<_> = ["produce", "later"].into_iter().chain(options.split_whitespace()).collect();
    feed(broker, &args, lines.as_bytes());
}

/// Returns whether the id was pending in the topic `later`.
fn cancel(broker: &Broker, id: &str) -> bool {
    let args = ["produce", "later", "--cancel", "--json", "--schedule-id", id];
    json(&feed(broker, &args, b""))["matched"].as_bool().expect("a result")
}

/// A broker with a topic `later` whose target is `due`.
pub(super) fn start(args: &[&str], target_options: &str) -> Broker {
    let broker = Broker::start_with(args);
    synod(&broker, format!("topic create due {target_options}").trim());
    synod(&broker, "topic create later -c schedule.target=due");
    broker
}

pub(super) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !is_so() {
        assert!(Instant::now() < deadline, "timed out waiting until {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn partition(broker: &Broker) -> Value {
    json(&synod(broker, "topic describe later --json"))[0]["partitions"][0].take()
}

pub(super) fn until_pending(broker: &Broker, count: u64) {
    until(&format!("{count} are pending"), || partition(broker)["schedule"]["pending"] == count);
}

/// The values of a topic, as soon as it has `count` records.
pub(super) fn values(broker: &Broker, topic: &str, count: usize) -> String {
    let read = || synod(broker, &format!("consume {topic} -e -f %s,"));
    until("the records are delivered", || read().matches(',').count() >= count);
    read()
}

#[test]
fn records_arrive_intact_by_key_and_not_before_their_time() {
    let broker = start(&[], "-p 5");
    schedule(&broker, "--delay 1h", "much later");
    schedule(&broker, "--delay 700ms -K : -z zstd -H own=1 -H null", "a:1\nb:2\nc:3\na:4");
    let appended = json(&synod(&broker, "consume later -o -1 -c 1 --json"))["timestamp"].as_i64();
    values(&broker, "due", 4);
    let headers = r#"[{"name":"own","value":"1"},{"name":"null","value":null},
        {"name":"synod-delay","value":"700ms"}]"#;
    let mut of_a = Vec::new();
    for record in synod(&broker, "consume due -e --json").lines().map(json) {
        let key = record["key"].as_str().expect("a key");
        assert_eq!(record["partition"], partition_for_key(key.as_bytes(), 5));
        assert_eq!(record["headers"], json(headers));
        if record["value"] == "4" {
            assert!(record["timestamp"].as_i64() >= appended.map(|ms| ms + 700), "{record}");
        }
        of_a.extend((key == "a").then(|| record["value"].clone()));
    }
    assert_eq!(of_a, ["1", "4"]);
    until_pending(&broker, 1);
    let (metrics, labels) = (scrape(&broker), r#"{topic="later",partition="0"}"#);
    let value = |name| sample(&metrics, &format!("synod_schedule_{name}{labels}"));
    assert_eq!(
        [value("pending_records"), value("delivered_records_total")],
        [Some(1.0), Some(4.0)]
    );
}

#[test]
fn later_record_replaces_or_cancels_its_id_also_across_kill_9() {
    let mut broker = start(&[], "");
    for id in ["kept", "replaced", "cancelled"] {
        schedule(&broker, &format!("--at 2033-01-31T12:00:00Z --schedule-id {id}"), id);
    }
    schedule(&broker, "", "at once");
    assert_eq!(values(&broker, "due", 1), "at once,");
    assert!(cancel(&broker, "cancelled"));
    broker.restart();
    schedule(&broker, "--schedule-id replaced", "replacement");
    assert_eq!(values(&broker, "due", 2), "at once,replacement,");
    until_pending(&broker, 1);
    assert!(synod(&broker, "topic describe later").contains("2033-01-31T12:00:00Z"));
    synod(&broker, "topic trim later -o end");
    until_pending(&broker, 0);
}

#[test]
fn invalid_targets_times_and_producer_ids_are_rejected() {
    let broker = start(&[], "");
    for (line, words) in [
        ("topic alter due --set schedule.target=later", "loop"),
        ("topic create own -c schedule.target=own", "loop"),
        ("topic create t -c schedule.target=__consumer_offsets", "internal"),
        ("topic create t -c schedule.target=a/b", "name is invalid"),
        ("topic alter later --set cleanup.policy=compact", "compaction"),
        ("produce due --delay 1s", "does not schedule"),
        ("produce later --delay 30", "units"),
        ("produce later --schedule-id i --cancel -H synod-delay=soon", "INVALID_RECORD"),
        ("produce later --schedule-id i --cancel -H synod-deliver-at=1900000000", "Unix seconds"),
    ] {
        rejected(&broker, line, words);
    }
    synod(&broker, "topic create first -c schedule.target=second");
    rejected(&broker, "topic create second -c schedule.target=first", "loop");
    let forged = Batch::of(&["v"]).with_producer(0x53 << 56, 0, 0).encode();
    let response = Connection::open(broker.kafka()).call(9, &produce_request("due", 0, -1, forged));
    assert_eq!(response.responses[0].partition_responses[0].error_code, 87);
    assert_eq!(partition(&broker)["end_offset"], 0);
}

#[test]
fn records_wait_for_a_missing_target_and_follow_a_changed_one() {
    let broker = Broker::start();
    synod(&broker, "topic create later");
    schedule(&broker, "-H synod-delay=soon", "malformed");
    synod(&broker, "topic alter later --set schedule.target=due");
    let is_blocked = |words| {
        partition(&broker)["schedule"]["blocked"].as_str().is_some_and(|it| it.contains(words))
    };
    until("the missing topic is reported", || is_blocked("due does not exist"));
    // No record can be appended to a fenced topic, so it stays in the outbox.
    synod(&broker, "topic create due -c fence.lock=l");
    until("the failed append is reported", || is_blocked("cannot append to due-0"));
    synod(&broker, "topic delete due");
    synod(&broker, "topic create due -p 2");
    assert_eq!(values(&broker, "due", 1), "malformed,");
    synod(&broker, "topic alter later --unset schedule.target");
    schedule(&broker, "", "meanwhile");
    synod(&broker, "topic create other");
    synod(&broker, "topic alter later --set schedule.target=other");
    assert_eq!(values(&broker, "other", 1), "meanwhile,");
    until_pending(&broker, 0);
    assert_eq!(values(&broker, "due", 1), "malformed,");
}

#[test]
fn record_is_delivered_although_a_producer_could_not_write_it_to_the_target() {
    let limits = "-c max.message.bytes=1000 -c segment.bytes=1MiB -c cleanup.policy=compact";
    let broker = start(&[], &format!("{limits} -c compression.type=uncompressed"));
    // Compaction would drop the keyless records before they are read.
    synod(&broker, "topic alter due --set min.compaction.lag.ms=1h");
    synod(&broker, "topic alter later --set max.message.bytes=3MiB");
    schedule(&broker, "", &format!("keyless\n{}\nlast", "x".repeat(2 << 20)));
    assert_eq!(values(&broker, "due", 3).len(), "keyless,,last,".len() + (2 << 20));
}

#[test]
fn only_committed_records_are_scheduled() {
    let broker = start(&[], "");
    block_on(async {
        let mut producer = producer(&broker, "tx").await;
        for (value, commits) in [("aborted", false), ("committed", true)] {
            let transaction = producer.begin().await.expect("begun");
            transaction.send(record("later", 0, value)).await.expect("sent");
            transaction.flush().await;
            let ended =
                if commits { transaction.commit().await } else { transaction.abort().await };
            ended.expect("ended");
        }
    });
    assert_eq!(values(&broker, "due", 1), "committed,");
}

#[test]
fn retention_stops_at_the_first_pending_record() {
    let broker = start(&["--set", "storage.retention_check_interval=1s"], "");
    synod(&broker, "topic alter later --set retention.ms=1 --set segment.bytes=1MiB");
    let large = "x".repeat(600_000);
    for options in ["", "--delay 1h --schedule-id i", ""] {
        schedule(&broker, options, &large);
    }
    values(&broker, "due", 2);
    until("retention has run", || partition(&broker)["start_offset"] != 0);
    assert_eq!(partition(&broker)["start_offset"], 1);
    assert!(cancel(&broker, "i"));
    until("retention has gone on", || partition(&broker)["start_offset"] == 4);
}

#[test]
fn producers_are_rejected_at_the_memory_limit_until_records_are_gone() {
    let broker = start(&["--set", "memory.schedules=64KiB"], "");
    let write = |count: u32| {
        block_on(async {
            let config = ProducerConfig::default().delivery_timeout(Duration::from_secs(2));
            let producer = Producer::new(cluster(&broker).await, config).expect("a producer");
            let delay = Some(Bytes::from("1h"));
            let record = ProducerRecord::new("later").value("v").header("synod-delay", delay);
            for _ in 1..count {
                drop(producer.send(record.clone()).await);
            }
            producer.write(record).await.map(drop).map_err(|error| error.to_string())
        })
    };
    until("a producer is rejected", || write(1000).is_err());
    let rejections = r#"synod_memory_rejections_total{budget="schedules"}"#;
    assert!(sample(&scrape(&broker), rejections) > Some(0.0));
    assert!(partition(&broker)["schedule"]["pending"].as_u64() < Some(8192));
    synod(&broker, "topic trim later -o end");
    until("a producer is accepted", || write(1000).is_ok());
}

#[test]
fn id_is_cancelled_or_replaced_in_the_partition_that_another_client_has_chosen() {
    let broker = start(&[], "");
    synod(&broker, "topic add-partitions later --to 8");
    for partition in 0..8 {
        let headers = "-H synod-delay=1h -H synod-schedule-id";
        schedule(&broker, &format!("--partition {partition} {headers}=id{partition}"), "old");
    }
    assert!((0..4).all(|it| cancel(&broker, &format!("id{it}"))));
    (4..8).for_each(|it| schedule(&broker, &format!("--schedule-id id{it}"), "new"));
    assert_eq!(values(&broker, "due", 4), "new,".repeat(4));
    let described = || synod(&broker, "topic describe later --json");
    until("nothing is pending", || described().matches(r#""pending": 0"#).count() == 8);
    assert!(!cancel(&broker, "id0"));
}

#[test]
fn records_that_a_blocked_target_holds_up_follow_a_changed_one() {
    let broker = start(&[], "-c fence.lock=l");
    schedule(&broker, "", "held up");
    until("delivery is blocked", || partition(&broker)["schedule"]["blocked"].is_string());
    synod(&broker, "topic create other");
    synod(&broker, "topic alter later --set schedule.target=other");
    assert_eq!(values(&broker, "other", 1), "held up,");
}
