//! Backups and tiered topics together with mirrors, undeletion and unsafe recovery.

use std::fs;

use synod_client::producer::{ProducerConfig, TransactionalProducer};
use synod_client::{ClientConfig, Cluster};

use super::restoring::{assert_filled, fill, store_with_acls};
use super::{Store, TIERED, TIMEOUT};
use crate::client::block_on;
use crate::client::transactions::record;
use crate::mirror::Cli;
use crate::registry::{self, Registry, order};

#[test]
fn mirror_reads_and_writes_tiered_topics_and_is_restored_paused() {
    let store = Store::new();
    let ((_source, old), (_target, new)) = (store.start(&[]), store.start(&[]));
    old.run(&format!("topic create t {TIERED}"));
    old.produce("t", 0..10);
    old.wait_until_remote("t");
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    new.run("topic alter t --set remote.storage.enable=true --set local.retention.ms=1");
    new.wait_until_remote("t");
    new.run("backup create first --wait");
    old.produce("t", 10..20);
    let (_restored, restored) = store.start(&["--restore", "first"]);
    assert!(restored.run("mirror status").contains("paused") && restored.records("t").len() == 10);
    old.run("topic trim t --offset 5");
    restored.run("mirror resume old");
    restored.run("mirror promote old --yes --wait=60");
    assert_eq!(restored.records("t"), old.records("t"));
}

#[test]
fn deleted_topic_keeps_its_tiered_records_but_is_not_in_later_backups() {
    let store = Store::new();
    let (_broker, cli) = store.start(&[]);
    cli.run(&format!("topic create t purged {TIERED}"));
    for topic in ["t", "purged"] {
        cli.produce(topic, 0..10);
        cli.wait_until_remote(topic);
    }
    let purged = cli.topic_id("purged");
    cli.run("topic delete t --yes");
    cli.run("topic delete purged --purge --yes");
    cli.run("backup create first --wait");
    cli.fails("backup restore first --topic t", "has no topic t");
    super::until(|| store.objects(&purged).is_empty());
    cli.run("topic undelete t");
    assert_eq!(cli.records("t").len(), 10);
}

#[test]
fn unsafe_recovery_keeps_tiered_records_and_the_next_backup_has_the_new_log() {
    let store = Store::new();
    let (mut brokers, cli, _directory) = store.start_three(&[]);
    cli.run(&format!("topic create tiered {TIERED}"));
    cli.run("topic create plain");
    for topic in ["tiered", "plain"] {
        cli.produce(topic, 0..10);
        cli.run(&format!("topic reassign {topic} --to 3 --wait"));
    }
    cli.wait_until_remote("tiered");
    cli.run("backup create before --wait");
    brokers.kill(3);
    fs::remove_dir_all(brokers.data_dir(3)).expect("a directory");
    super::until(|| cli.attempt("cluster unsafe-recover 3 --yes", "").0);
    brokers.start(3).and_then(|()| brokers.wait_ready(3, TIMEOUT)).expect("a restart");
    ["tiered", "plain"].iter().for_each(|it| cli.produce(it, 100..120));
    cli.run("backup create after --wait");
    for (topic, count) in [("tiered", 30), ("plain", 20)] {
        cli.run(&format!("backup restore after --topic {topic} --as {topic}2"));
        assert_eq!(cli.records(topic).len(), count);
        assert_eq!(cli.records(&format!("{topic}2")), cli.records(topic));
    }
    cli.run("backup restore before --topic plain --as lost");
    assert_eq!(cli.records("lost").len(), 10);
}

/// Aborts one transaction in the topic `t`, and commits another with this value.
pub(super) fn transact(cli: &Cli, value: &str) {
    block_on(async {
        let cluster =
            Cluster::connect(ClientConfig::new(cli.0.split(','))).await.expect("a cluster");
        let mut producer = TransactionalProducer::new(cluster, "id", ProducerConfig::default())
            .await
            .expect("a producer");
        let aborted = producer.begin().await?;
        aborted.send(record("t", 0, "aborted")).await.expect("a record");
        aborted.flush().await;
        aborted.abort().await?;
        let committed = producer.begin().await?;
        committed.send(record("t", 0, value)).await.expect("a record");
        committed.commit().await
    })
    .expect("two transactions");
}

#[test]
fn unsafe_recovery_from_one_broker_keeps_every_kind_of_state_and_tiered_transactions() {
    let store = store_with_acls();
    let (mut brokers, cli, _directory) =
        store.start_three(&["--set=peers.allow_unauthenticated_join=true"]);
    cli.run(&format!("topic create t {TIERED}"));
    transact(&cli, "before");
    fill(&cli);
    cli.wait_until_remote("t");
    // Each broker hands its partitions to a follower that has caught up.
    for node in [3, 2, 1] {
        brokers.stop(node, TIMEOUT).expect("an exit");
    }
    for node in [3, 2] {
        fs::remove_dir_all(brokers.data_dir(node)).expect("a directory");
    }
    cli.run(&format!(
        "cluster unsafe-recover 2,3 --yes --data-dir {}",
        brokers.data_dir(1).display()
    ));
    brokers.start_all(TIMEOUT).expect("a restart");
    cli.run("cluster moves --wait=60");
    assert_filled(&cli);
    transact(&cli, "after");
    assert_eq!(cli.until("consume t --exit", "after"), "before\nafter\n");
}

#[test]
fn restored_records_decode_and_ids_that_the_backup_lacks_are_not_reused() {
    let store = Store::new();
    let (old, cli) = store.start(&registry::ARGS);
    cli.run("backup create unused --wait");
    let schemas = Registry::at(old.registry());
    schemas.register("t-value", &order(&[]));
    cli.run(&format!("topic create t {}", registry::VALIDATED));
    cli.feed("produce t --encode", r#"{"id": 3}"#);
    cli.run("backup create first --wait");
    let mut ids = vec![1, schemas.register("lost", r#""int""#)];
    for backup in ["unused", "first", "first"] {
        let (restored, cli) = store.start(&[registry::ARGS[0], "--restore", backup]);
        let id = Registry::at(restored.registry()).register("new", r#""long""#);
        assert!(!ids.contains(&id), "{id} is one of {ids:?}");
        ids.push(id);
        if backup == "first" {
            assert_eq!(cli.run("consume t -e --decode"), "{\"id\":3}\n");
            assert!(cli.attempt("produce t", "plain").2.contains("no schema id"));
        }
    }
}

#[test]
fn unsafe_recovery_that_loses_schemas_reuses_none_of_their_ids() {
    let store = Store::new();
    let (mut brokers, cli, _directory) =
        store.start_three(&[registry::ARGS[0], "--set=groups.offsets_replication_factor=1"]);
    let lost =
        Registry::at(brokers.registry(1).expect("a ready broker")).register("lost", &order(&[]));
    let (only_replica, others) = registry::faults::roles(&brokers);
    let schemas = Registry::at(brokers.registry(others[0]).expect("a ready broker"));
    brokers.kill(only_replica);
    fs::remove_dir_all(brokers.data_dir(only_replica)).expect("a directory");
    super::until(|| cli.attempt(&format!("cluster unsafe-recover {only_replica} --yes"), "").0);
    assert!(schemas.register("new", r#""long""#) > lost + 1_000_000);
    assert_eq!(schemas.get(&format!("/schemas/ids/{lost}"))["error_code"], 40403);
}
