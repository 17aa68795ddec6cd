//! The lag of a queue or a group is what the user would get by counting, or else unknown.

use std::time::Duration;

use synod_client::consumer::{Consumer, ConsumerConfig, GroupConfig, OffsetReset};
use synod_client::{ClientConfig, Cluster};

use super::{start, until};
use crate::support::metrics::{sample, scrape};

#[test]
fn records_in_added_partitions_are_counted_before_anyone_fetches_them() {
    let (broker, site) = start();
    site.cli.run("queue create mail");
    site.cli.run("group reset billing --topic mail --to-earliest");
    site.cli.run("topic add-partitions mail --to 4");
    for partition in 1..4 {
        site.cli.feed(&format!("produce mail -p {partition}"), &"job\n".repeat(10));
    }
    assert_eq!(site.describe("mail")["waiting"], 30);
    assert_eq!(site.waiting_count("mail"), 30);
    assert_eq!(site.cli.run("queue peek mail --count 100").lines().count(), 31);
    assert!(site.cli.run("group describe billing").contains("lag 30\n"));
    for series in [
        r#"synod_queue_lag{consumergroup="mail",topic="mail"}"#,
        r#"kafka_consumergroup_lag_sum{consumergroup="billing",topic="mail"}"#,
    ] {
        until(|| sample(&scrape(&broker), series) == Some(30.0));
    }
}

#[test]
fn trimmed_records_are_no_lag_and_their_loss_is_reported() {
    let (_broker, site) = start();
    site.cli.feed("produce orders", &"order\n".repeat(100));
    site.cli.run("group reset billing --topic orders --to-offset 10");
    site.cli.run("topic trim orders --offset 10 --yes");
    assert!(!site.cli.run("group describe billing").contains("deleted"));
    assert!(!site.cli.attempt("doctor", "").1.contains("billing"));

    site.cli.run("topic trim orders --offset 90 --yes");
    let described = site.cli.run("group describe billing");
    assert!(described.contains("lag 10\n"), "{described}");
    assert!(described.contains("orders-0: 80 records were deleted before"), "{described}");
    assert!(site.cli.attempt("doctor", "").1.contains("lost 80 unread records"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lag_of_a_member_that_never_commits_is_unknown() {
    let (broker, site) = start();
    site.cli.feed("produce orders", &"order\n".repeat(1000));
    let cluster = Cluster::connect(ClientConfig::new([broker.kafka()])).await.expect("a cluster");
    let group = GroupConfig::new("billing").auto_commit(None);
    let config = ConsumerConfig::default().group(group).offset_reset(OffsetReset::Beginning);
    let mut consumer = Consumer::new(cluster, config).expect("a consumer");
    consumer.subscribe(["orders"]).expect("a subscription");
    while consumer.poll(Duration::from_secs(1)).await.expect("records").is_empty() {}
    assert!(site.cli.run("group describe billing").contains("lag unknown\n"));
    assert!(site.cli.attempt("doctor", "").1.contains("has committed nothing in 1 partition"));
}

#[test]
fn group_shows_its_last_commit_and_its_rebalances() {
    let (_broker, site) = start();
    site.cli.feed("produce orders", "a\nb\n");
    site.cli.run("consume orders --group billing --count 2");
    let described = site.cli.run("group describe billing");
    assert!(described.contains("last commit at 2"), "{described}");
    assert!(described.contains("rebalance at 2"), "{described}");
}
