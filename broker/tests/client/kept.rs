//! Records and offsets that no default and no single command deletes.

use std::time::{Duration, Instant};

use synod_client::producer::{ProducerConfig, ProducerRecord, TransactionalProducer};

use crate::chaos::cluster::TestCluster;
use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::requests::until_ok;

const OLD: &str = r#"{"value":"old","timestamp":1000}"#;

fn start(more: &[&str]) -> (Broker, Cli) {
    let args = ["--set=groups.offsets_partitions=2", "--set=groups.initial_rebalance_delay=0ms"];
    let broker = Broker::start_with(&[&args, more].concat());
    let cli = Cli(broker.kafka().into());
    (broker, cli)
}

#[test]
fn import_is_rejected_if_a_chosen_retention_would_delete_it_at_once() {
    let (_broker, cli) = start(&["--set=topic_defaults.retention.ms=86400000"]);
    cli.run("topic create own -c retention.ms=1h");
    for (topic, retention) in [("own", "(1h)"), ("created", "(24h)")] {
        let (is_done, _, errors) = cli.attempt(&format!("produce {topic} --json"), OLD);
        assert!(!is_done && errors.contains("line 1: its timestamp is older"), "{errors}");
        assert!(errors.contains(retention), "{errors}");
        assert_eq!(cli.run(&format!("consume {topic} --exit")), "");
    }
}

#[test]
fn import_is_accepted_if_the_retention_keeps_it() {
    let (_broker, cli) = start(&[]);
    let record = r#"{"key":"k","value":"old","timestamp":1000}"#;
    for (topic, configs) in [
        ("default", ""),
        ("unlimited", "-c retention.ms=-1"),
        ("long", "-c retention.ms=100000d"),
        ("stamped", "-c retention.ms=1h -c message.timestamp.type=LogAppendTime"),
        ("compacted", "-c retention.ms=1h -c cleanup.policy=compact"),
    ] {
        cli.run(&format!("topic create {topic} {configs}"));
        cli.feed(&format!("produce {topic} --json"), record);
    }
}

#[test]
fn choosing_a_longer_retention_warns_only_of_records_that_the_default_has_kept() {
    let (_broker, cli) = start(&[]);
    for (topic, input, warns) in [("old", OLD, true), ("new", "new", false)] {
        cli.feed(&format!("produce {topic} --json"), input);
        let line = format!("topic alter {topic} --set retention.ms=30d --dry-run");
        let (_, _, warnings) = cli.attempt(&line, "");
        assert_eq!(warnings.contains("deletes up to 1 of 1"), warns, "{warnings}");
    }
}

#[test]
#[ignore = "slow"]
fn old_offsets_stay_with_their_unread_records_also_after_a_restart() {
    let (mut broker, cli) = start(&[
        "--set=groups.offsets_retention=1m",
        "--set=groups.offsets_retention_check_interval=100ms",
    ]);
    cli.feed("produce t", "a\nb\nc\n");
    cli.run("consume t --group paused --count 1");
    broker.kill();
    broker.restart();
    let cli = Cli(broker.kafka().into());
    cli.run("consume t --group done --count 3");
    let has_group = |name| cli.run("group list").contains(name);
    // The shortest retention is longer than the usual deadline of a wait.
    let deadline = Instant::now() + Duration::from_secs(180);
    while has_group("done") {
        assert!(Instant::now() < deadline, "the offsets of a group without unread records stay");
        std::thread::sleep(Duration::from_millis(500));
    }
    assert!(has_group("paused"));
    cli.run("topic trim t --offset end");
    until_ok(|| i16::from(has_group("paused")));
}

#[test]
fn offsets_topic_is_deleted_only_when_it_holds_no_offsets() {
    let (_broker, cli) = start(&[]);
    let delete = "topic delete __consumer_offsets --yes";
    cli.feed("produce t", "a\nb\n");
    cli.run("consume t --group readers --count 1");
    cli.fails(delete, "it holds the offsets");
    cli.fails(&format!("{delete} --purge"), "it holds the offsets");
    cli.run("queue create t");
    cli.run("group delete readers");
    cli.fails(delete, "it holds the offsets");
    cli.run("queue delete t --yes");
    cli.fails(delete, "it holds the offsets");
    cli.run("topic delete t.delayed --purge --yes");
    until_ok(|| i16::from(!cli.attempt(delete, "").0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn transactions_topic_is_not_deleted_while_a_commit_waits_for_a_partition() {
    let mut cluster = TestCluster::start_with(3, &["--set=transactions.state_partitions=1"]).await;
    cluster.create_on("t", &[3]).await;
    let client = cluster.admin().await.cluster().clone();
    let config = ProducerConfig::default();
    let mut producer = TransactionalProducer::new(client, "tx", config).await.expect("a producer");
    let transaction = producer.begin().await.expect("begun");
    transaction.send(ProducerRecord::new("t").value("committed")).await.expect("taken");
    transaction.flush().await;
    cluster.kill(3);
    transaction.commit().await.expect("committed");
    cluster.refused("topic delete __transaction_state --yes", "it holds committed transactions");
}
