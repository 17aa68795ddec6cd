//! Finished and expired jobs give their space back.

use serde_json::json;

use super::{ARGS, Site, start, until};
use crate::chaos::full_disk::SmallDisk;
use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::metrics::scrape;
use crate::support::share::{ACCEPT, Worker};
use crate::support::wire::{Connection, produce_request};

const MIB: usize = 1 << 20;

/// Has each pass look at the topic, once it holds a MiB.
fn create_eager(site: &Site, queue: &str) {
    site.create(queue, json!({}));
    site.cli.run(&format!(
        "topic alter {queue} --set retention.finished.ms=0 --set segment.bytes=1MiB"
    ));
}

fn fill(site: &Site, queue: &str) {
    site.cli.feed(&format!("produce {queue}"), &format!("{}\n", "x".repeat(MIB / 2)).repeat(6));
}

fn first_offset(site: &Site, topic: &str) -> String {
    site.cli.run(&format!("consume {topic} --exit --count 1 -f %o"))
}

#[test]
fn records_are_deleted_only_when_all_queues_and_groups_have_finished_them() {
    let (broker, site) = start();
    let topics = ["by-queue", "by-group", "protected", "of-cli", "alone"];
    for topic in topics {
        match topic {
            "of-cli" => drop(site.cli.run("queue create of-cli")),
            _ => create_eager(&site, topic),
        }
        fill(&site, topic);
    }
    site.cli.run("queue create second --topic by-queue");
    site.finish("second", &site.take("second").1);
    site.cli.run("consume by-group --group readers --count 2");
    site.cli.run("topic alter protected --set record.protection=true");
    for topic in topics {
        (0..3).for_each(|_| site.finish(topic, &site.take(topic).1));
        site.take(topic);
        site.finish(topic, &site.take(topic).1);
    }
    // "alone" was finished last, so a pass has seen all the others since.
    until(|| topics.map(|it| first_offset(&site, it)) == ["1", "2", "0", "0", "3"]);
    assert_eq!(site.waiting_count("second"), 5);
    let metrics = scrape(&broker);
    let mut expired = metrics.lines().filter(|it| it.starts_with("synod_queue_expired_total"));
    assert!(expired.all(|it| it.ends_with(" 0")), "{metrics}");
}

#[test]
fn expired_messages_are_not_counted_revived_or_redriven() {
    let (_broker, site) = start();
    let old = r#"{"value": "old", "timestamp": 1000}"#;
    for queue in ["counted", "extended"] {
        site.cli.run(&format!("topic create {queue} --config retention.ms=-1"));
        site.cli.run(&format!("queue create {queue} --set share.record.max.age.ms=3600000"));
        site.cli.feed(&format!("produce {queue} --json"), old);
        site.send(queue, &["new"]);
    }
    assert_eq!(site.waiting_count("counted"), 1);
    assert_eq!(site.describe("counted")["lag"], 1);
    site.cli.run("queue alter extended --unset share.record.max.age.ms");
    assert_eq!(site.drain("extended"), ["new"]);

    site.create("dead", json!({}));
    site.create("jobs", super::redrive_policy("dead", 1));
    site.send("jobs", &["failing"]);
    site.release("jobs", &site.take("jobs").1);
    until(|| site.waiting_count("dead") == 1);
    site.cli.run("group config dead --set share.record.max.age.ms=1");
    assert!(site.cli.run("queue redrive jobs").contains("moved 0"));
}

#[test]
#[ignore = "manual: needs root, and takes minutes"]
fn queue_passes_twenty_times_the_size_of_its_disk() {
    const DISK_SIZE: usize = 128 * MIB;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let _disk = SmallDisk::mount_sized(directory.path().join("data"), DISK_SIZE);
    let broker = Broker::start_in_with(&directory.path().join("data"), &ARGS);
    let site = Site::of(&broker);
    site.create("jobs", json!({}));
    site.cli.run("topic alter jobs --set retention.finished.ms=0");
    let (mut producer, mut worker) =
        (Connection::open(broker.kafka()), Worker::join(broker.kafka(), "jobs", "jobs"));
    let request = produce_request("jobs", 0, -1, Batch::of(&[&"x".repeat(MIB / 2)]).encode());
    for offset in 0..(20 * DISK_SIZE / (MIB / 2)) as i64 {
        // This producer is faster than the passes, so it waits at the disk's reserve.
        until(|| producer.call(9, &request).responses[0].partition_responses[0].error_code == 0);
        assert_eq!(worker.take(1), [(offset, offset, 1)]);
        assert_eq!(worker.ack(&[(offset, offset, ACCEPT)]), 0);
    }
}
