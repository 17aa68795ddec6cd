//! What a mirror copies, and its promotion.

use synod_client::producer::{ProducerConfig, TransactionalProducer};
use synod_client::{ClientConfig, Cluster};

use super::start;
use crate::client::block_on;
use crate::client::transactions::{producer, record};
use crate::support::batch::Batch;
use crate::support::cli;
use crate::support::metrics::{sample, scrape};
use crate::support::requests::until_ok;
use crate::support::wire::{Connection, produce_request};

#[test]
fn records_settings_and_groups_follow_and_continue_after_a_promotion() {
    let ((source, old), (target, new)) = (start(&[]), start(&[]));
    old.run("topic create orders -p 2 -c retention.ms=1234567890 -c segment.bytes=2000000");
    old.run("topic create other");
    old.produce("orders -p 0 -z zstd", 0..100);
    old.run("topic trim orders -p 0 --offset 30");
    block_on(async {
        let mut producer = producer(&source, "writer").await;
        for (value, is_committed) in [("kept", true), ("aborted", false), ("last", true)] {
            let transaction = producer.begin().await.unwrap();
            transaction.send(record("orders", 1, value)).await.unwrap();
            transaction.flush().await;
            if is_committed { transaction.commit().await } else { transaction.abort().await }
                .unwrap();
        }
    });
    old.run("group reset billing --topic orders:0 --to-offset 50");
    let options = format!("--source {} --topics orders|new.*", old.0);
    let check = new.run(&format!("mirror check {options}"));
    assert!(check.contains("1 topic with 2 partitions and 76 offsets"), "{check}");
    assert!(check.contains("topic orders: segment.bytes=2000000 is not copied"), "{check}");

    new.run(&format!("mirror create old {options}"));
    new.catch_up();
    assert_eq!((new.records("orders"), new.offsets("billing")), (old.records("orders"), vec![50]));
    assert_eq!(new.records("orders").len(), 72);
    assert!(new.run("topic describe orders").contains("1234567890"));
    let (_, _, errors) = new.attempt("produce orders", "a\n");
    assert!(errors.contains("read-only mirror") && errors.contains("POLICY_VIOLATION"), "{errors}");
    new.fails("topic trim orders -p 0 --offset 40", "POLICY_VIOLATION");
    new.fails("topic add-partitions orders --to 9", "mirror");

    old.run("topic add-partitions orders --to 3");
    old.run("topic alter orders --unset retention.ms --set max.message.bytes=7654321");
    old.run("topic create newer");
    old.produce("orders -p 2", 0..5);
    old.produce("newer", 0..5);
    old.run("group reset billing --topic orders:0 --to-offset 40");
    let status = new.catch_up();
    assert_eq!(status["topics"].as_array().unwrap().len(), 2, "{status}");
    assert_eq!((new.records("orders"), new.offsets("billing")), (old.records("orders"), vec![40]));
    let settings = new.run("topic describe orders");
    assert!(settings.contains("7654321") && !settings.contains("1234567890"), "{settings}");
    assert!(new.run("mirror verify old").contains("compared 82 records: no differences"));

    new.fails("mirror promote old", "--yes");
    new.run("mirror promote old newer --yes --wait=60");
    new.produce("newer", 5..6);
    new.fails("mirror delete old", "such as orders");
    new.run("mirror promote old --yes --wait=60");
    new.produce("orders -p 0", 100..101);
    assert_eq!(new.run("consume orders -p 0 -o -1 -c 1 -f %o"), "100");
    let written = "synod_mirror_source_written_topics{mirror=\"old\"}";
    assert_eq!(sample(&scrape(&target), written), Some(0.0));
    old.produce("orders -p 0", 0..2);
    new.until("mirror status", "topic orders: the source has records that were not copied");
    assert_eq!(sample(&scrape(&target), written), Some(1.0));
    new.fails("mirror verify old", "orders-0: offsets 100 to 101 were not copied");
    new.run("mirror delete old");
    assert_eq!((new.records("orders").len(), new.run("mirror status --json").trim()), (78, "[]"));
}

#[test]
fn a_failover_aborts_open_transactions_and_an_old_producer_id_is_no_duplicate() {
    let ((source, old), (mut target, new)) = (start(&[]), start(&[]));
    old.run("topic create t");
    // Both clusters have handed out this producer id.
    let write = |address: &str, value: &str| {
        let batch = Batch::of(&[value]).with_producer(7, 0, 0).encode();
        let response = Connection::open(address).call(9, &produce_request("t", 0, -1, batch));
        let partition = &response.responses[0].partition_responses[0];
        (partition.error_code, partition.base_offset)
    };
    assert_eq!(write(&old.0, "mirrored"), (0, 0));
    block_on(async {
        let mut producer = producer(&source, "writer").await;
        let transaction = producer.begin().await.unwrap();
        transaction.send(record("t", 0, "open")).await.unwrap();
        transaction.flush().await;
    });
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    new.run("mirror promote old --yes");
    new.until("mirror status", "has a transaction open at the source since offset 1");
    source.signal(rustix::process::Signal::STOP);
    let report = new.run("mirror failover old --yes");
    assert!(report.contains("t-0: aborted producer 0's transaction from offset 1"), "{report}");
    target.restart();
    assert_eq!(write(target.kafka(), "own"), (0, 3));
    let new = super::Cli(target.kafka().into());
    assert_eq!(new.run("consume t -o beginning -e -f %o=%s,"), "0=mirrored,3=own,");
    block_on(async {
        let cluster = Cluster::connect(ClientConfig::new([target.kafka()])).await.unwrap();
        TransactionalProducer::new(cluster, "new", ProducerConfig::default()).await.unwrap();
    });
    let listed = crate::support::cli::json(&new.run("transaction list --json"));
    assert!((1 << 40..1 << 53).contains(&listed[0]["producer_id"].as_u64().unwrap()), "{listed}");
}

#[test]
fn a_paused_or_throttled_mirror_shows_its_lag_and_holds_group_offsets_back() {
    let ((_source, old), (target, new)) = (start(&[]), start(&[]));
    old.run("topic create t");
    old.run("bench produce --topic t -n 3000 --batch-size 2000");
    old.run("group reset g --topic t --to-latest");
    new.run(&format!("mirror create old --source {} --rate 20KB", old.0));
    new.until("mirror status", "s left");
    assert_eq!(new.run("group list --json").trim(), "[]");
    assert!(sample(&scrape(&target), "synod_mirror_lag_bytes{mirror=\"old\"}") > Some(1e6));
    new.run("mirror pause old");
    new.fails("mirror status old --wait", "the mirror is paused");
    new.fails("mirror promote old --yes", "synod mirror resume old");
    new.run("mirror alter old --rate 0");
    new.run("mirror resume old");
    assert_eq!(new.catch_up()["lag"]["records"], 0);
    assert!(new.run("mirror verify old").contains("compared 3000 records"));
    assert_eq!(new.offsets("g"), [3000]);
}

#[test]
fn lists_select_and_exclude_and_check_names_what_is_left_out() {
    let acls = ["--set=acl.enabled=true", "--set=acl.allow_if_no_acl_found=true"];
    let (_source, old) = start(&acls);
    let (_target, new) = start(&acls);
    old.run("topic create orders log-a __schemas");
    for group in ["billing", "audit", "other"] {
        old.run(&format!("group reset {group} --topic orders --to-earliest"));
    }
    let options = format!("--source {} --groups billing,audit,tpyo --exclude-topics log.*", old.0);
    let check = new.run(&format!("mirror check {options}"));
    for text in [
        "1 topic",
        "2 groups",
        "--groups: expression 3 matches nothing",
        "topic __schemas: it begins with __",
    ] {
        assert!(check.contains(text), "{text}: {check}");
    }
    new.run(&format!("mirror create old {options}"));
    new.run("mirror alter old --topics .*");
    let status = new.catch_up();
    assert_eq!(
        (&status["settings"]["topics"], status["topics"].as_array().map(Vec::len)),
        (&".*,!log.*".into(), Some(2))
    );
    assert_eq!([new.offsets("billing"), new.offsets("audit")], [[0]; 2]);

    let (_open, open) = start(&[]);
    open.fails(&format!("mirror create old {options}"), "but this cluster does not");
    open.run(&format!("mirror create old {options} --skip-acls"));

    let (_strict, strict) = start(&[acls[0], "--set=acl.super_users=User:ANONYMOUS"]);
    let check = strict.run(&format!("mirror check {options}"));
    assert!(check.contains("no.acl.found is true at the source, and false here"), "{check}");
}

#[test]
fn paused_mirror_knows_its_lag_and_a_failover_names_it() {
    let ((_source, old), (_target, new)) = (start(&[]), start(&[]));
    old.produce("orders", 0..1);
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    new.run("mirror pause old");
    new.until("mirror status old", "paused");
    old.produce("orders", 1..5001);
    let lag = || cli::json(&new.run("mirror status old --json"))[0]["lag"]["records"].take();
    until_ok(|| i16::from(lag() != 5000));
    let question = new.fails("mirror failover old", "lack 5000 offsets");
    assert!(question.contains("the mirror is paused"), "{question}");
}

#[test]
fn file_that_declares_a_mirrored_topic_finds_no_change() {
    let ((_source, old), (_target, new)) = (start(&[]), start(&[]));
    old.run("topic create orders -c max.message.bytes=7654321");
    new.run(&format!("mirror create old --source {}", old.0));
    new.catch_up();
    new.feed("apply - --dry-run --fail-on-changes", "[topic.orders]\npartitions = 1\n");
}
