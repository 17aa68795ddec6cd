//! Tiered topics: reads, retention and settings.

use kafka_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};

use super::{Store, TIERED, until};
use crate::mirror::Cli;
use crate::support::share::{ACCEPT, REJECT, Worker};
use crate::support::wire::{Connection, topic_name};

/// The result of ListOffsets for the topic `t`.
fn offset(cli: &Cli, timestamp: i64) -> i64 {
    let partitions = vec![ListOffsetsPartition::default().with_timestamp(timestamp)];
    let topic = ListOffsetsTopic::default().with_name(topic_name("t")).with_partitions(partitions);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    Connection::open(&cli.0).call(9, &request).topics[0].partitions[0].offset
}

#[test]
fn consumers_and_searches_read_both_tiers_before_and_after_a_restart() {
    let store = Store::new();
    let (mut broker, cli) = store.start(&[]);
    cli.run("topic create t -c retention.ms=-1");
    let produce = |time: i64| {
        cli.feed("produce t --json", &format!(r#"{{"value":"{time}","timestamp":{time}}}"#))
    };
    for time in [1000, 2000, 3000] {
        produce(time);
    }
    cli.run("backup create first --wait");
    let objects = store.objects("/topics/");
    cli.run("topic trim t --offset 1");
    cli.run("topic alter t --set remote.storage.enable=true --set local.retention.ms=1");
    cli.wait_until_remote("t");
    assert_eq!(store.objects("/topics/"), objects, "tiering uses the objects of the backup");
    cli.run("topic alter t --set local.retention.ms=-2 --set remote.log.copy.disable=true");
    produce(4000);
    broker.kill();
    broker.restart();
    let cli = Cli(broker.kafka().into());
    assert_eq!(cli.run("consume t --exit"), "2000\n3000\n4000\n");
    assert_eq!([-1, -2, -4, -5].map(|it| offset(&cli, it)), [4, 1, 3, 2]);
    assert_eq!([0, 2001, 3001, 4001].map(|it| offset(&cli, it)), [1, 2, 3, -1]);
    cli.run("topic trim t --offset 2");
    assert_eq!(cli.run("consume t --exit"), "3000\n4000\n");
    cli.fails(
        "topic alter t --set remote.storage.enable=false",
        "remote.log.delete.on.disable=true",
    );
    cli.run(
        "topic alter t --set remote.storage.enable=false --set remote.log.delete.on.disable=true",
    );
    until(|| offset(&cli, -2) == 3);
    cli.run("backup verify first");
}

#[test]
fn retention_covers_both_tiers_and_frees_the_objects() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    cli.run(&format!("topic create t {TIERED}"));
    for _ in 0..3 {
        cli.feed("produce t", &"x".repeat(10_000));
        until(|| offset(&cli, -5) + 1 == offset(&cli, -1));
    }
    cli.run("topic alter t --set retention.bytes=15000");
    until(|| offset(&cli, -2) > 0);
    assert_eq!(cli.records("t").len(), 2);
    cli.run("topic alter t --set retention.ms=1");
    until(|| offset(&cli, -2) == 3 && store.objects("/topics/").is_empty());
    cli.run("topic alter t --set retention.ms=-1");
    cli.feed("produce t", "next");
    cli.wait_until_remote("t");
    assert_eq!(cli.run("consume t --exit"), "next\n");
}

#[test]
fn default_retention_keeps_tiered_records_with_old_timestamps() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    cli.run(&format!("topic create t {TIERED}"));
    // Each upload applies the retention.
    for _ in 0..2 {
        cli.feed("produce t --json", r#"{"value":"old","timestamp":1000}"#);
        cli.wait_until_remote("t");
    }
    assert_eq!(cli.run("consume t --exit"), "old\nold\n");
    cli.run("topic alter t --set retention.ms=7d");
    until(|| offset(&cli, -2) == 2);
}

#[test]
fn queues_and_dead_letters_read_from_the_store() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    cli.run("queue create jobs");
    cli.run("group config jobs --set share.auto.offset.reset=by_duration:PT1H");
    for topic in ["jobs", "dlq.jobs"] {
        cli.run(&format!(
            "topic alter {topic} --set remote.storage.enable=true --set local.retention.ms=1"
        ));
    }
    cli.feed("produce jobs", "a\nb\nc\n");
    cli.wait_until_remote("jobs");
    let mut worker = Worker::join(&cli.0, "jobs", "jobs");
    assert_eq!(worker.take(2), [(0, 1, 1)]);
    assert_eq!(worker.ack(&[(0, 0, ACCEPT), (1, 1, REJECT)]), 0);
    drop(worker);
    cli.until("consume dlq.jobs --exit", "b");
    cli.wait_until_remote("dlq.jobs");
    cli.run("queue redrive jobs");
    assert_eq!(cli.finish_jobs(), "c1 b1 ");
}

#[test]
fn contradictory_settings_are_rejected() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    for (setting, reason) in [
        ("cleanup.policy=compact,delete", "cannot be tiered"),
        ("schedule.target=due", "cannot be tiered"),
        ("local.retention.ms=-1", "must not exceed retention.ms"),
        ("retention.bytes=5 -c local.retention.bytes=6", "must not exceed retention.bytes"),
        ("local.retention.ms=1 -c remote.log.copy.disable=true", "must be -2"),
    ] {
        cli.fails(&format!("topic create t -c remote.storage.enable=true -c {setting}"), reason);
    }
}
