//! Transactions that are large, numerous or late, or whose records are deleted. Each must commit if
//! it can, and none may hang.

use std::collections::VecDeque;
use std::time::Duration;

use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, GroupConfig, Start};
use synod_client::producer::{
    Producer, ProducerConfig, ProducerRecord, TransactionError, TransactionalProducer,
};
use synod_client::wire::messages::init_producer_id::InitProducerIdRequest;
use synod_client::wire::{ErrorCode, Str};
use synod_client::{ClientConfig, Connection};

use super::transactions::{committed, producer, record};
use super::{WAIT_TIMEOUT, block_on, cluster};
use crate::operations::http::scrape;
use crate::support::broker::Broker;
use crate::support::cli::{feed, json, printed, refused, topic, unique};

#[test]
fn a_topic_deleted_in_the_middle_takes_its_own_records_only() {
    let broker = Broker::external_or_start();
    let (stays, goes) = (topic(&broker, "stays", "1"), topic(&broker, "goes", "1"));
    block_on(async {
        let mut producer = producer(&broker, &unique("tx")).await;
        let transaction = producer.begin().await.expect("begun");
        transaction.send(record(&stays, 0, "first")).await.expect("taken");
        transaction.send(record(&goes, 0, "first")).await.expect("taken");
        transaction.flush().await;
        printed(&broker, &["topic", "delete", &goes]);
        transaction.commit().await.expect("the rest of it is there");
        let transaction = producer.begin().await.expect("begun");
        transaction.send(record(&stays, 0, "second")).await.expect("taken");
        transaction.commit().await.expect("nothing of the first is left open");
        assert_eq!(committed(&broker, &stays, 0, "second").await, ["first", "second"]);
    });
}

#[test]
fn a_part_that_is_refused_at_once_keeps_the_rest_from_being_committed() {
    let broker = Broker::external_or_start();
    let (input, topic) = (topic(&broker, "input", "1"), topic(&broker, "halves", "1"));
    feed(&broker, &["produce", &input], b"read\n");
    block_on(async {
        let mut producer = producer(&broker, &unique("tx")).await;
        let config = ConsumerConfig::default();
        let mut groupless = Consumer::new(cluster(&broker).await, config).expect("a consumer");
        let start = (TopicPartition::new(&*input, 0), Start::Beginning);
        groupless.assign([start]).await.expect("assigned");
        groupless.next().await.expect("a record");
        let large = record(&topic, 0, &"x".repeat(2 << 20));
        for part in [Some(large), Some(record(&topic, 7, "nowhere")), None] {
            let transaction = producer.begin().await.expect("begun");
            transaction.send(record(&topic, 0, "half")).await.expect("taken");
            transaction.flush().await;
            match part {
                Some(record) => transaction.send(record).await.expect_err("refused"),
                None => transaction.send_offsets(&groupless).await.expect_err("refused"),
            };
            let ended = transaction.commit().await;
            assert!(matches!(ended, Err(TransactionError::Aborted(_))), "{ended:?}");
        }
        let transaction = producer.begin().await.expect("it goes on");
        transaction.send(record(&topic, 0, "whole")).await.expect("taken");
        transaction.commit().await.expect("committed");
        assert_eq!(committed(&broker, &topic, 0, "whole").await, ["whole"]);
    });
}

#[test]
fn a_transaction_that_no_coordinator_knows_is_found_and_aborted_alone() {
    let broker = Broker::start();
    let topic = topic(&broker, "hanging", "2");
    let hanging = || json(&printed(&broker, &["transaction", "list", "--hanging", "--json"]));
    let abort = ["transaction", "abort", "--topic", &topic, "--partition", "1", "--json"];
    block_on(async {
        let mut first = producer(&broker, "first").await;
        let forgotten = first.begin().await.expect("begun");
        forgotten.send(record(&topic, 1, "hangs")).await.expect("taken");
        forgotten.flush().await;
        assert_eq!(hanging(), json("[]"));
        assert!(refused(&broker, &abort).1.contains("no hanging transaction"));

        printed(&broker, &["topic", "delete", "__transaction_state"]);
        let found = hanging();
        assert_eq!((&found[0]["partition"], &found[0]["first_offset"]), (&1.into(), &0.into()));
        let mut second = producer(&broker, "second").await;
        let known = second.begin().await.expect("begun");
        known.send(record(&topic, 1, "counts")).await.expect("taken");
        known.flush().await;
        assert_eq!(json(&printed(&broker, &abort)), found);
        assert_eq!(hanging(), json("[]"));
        known.commit().await.expect("it was left alone");
        assert_eq!(committed(&broker, &topic, 1, "counts").await, ["counts"]);
    });
}

#[test]
fn offsets_of_a_transaction_that_hangs_give_way_to_a_reset() {
    let broker = Broker::start();
    let topic = topic(&broker, "pending", "1");
    feed(&broker, &["produce", &topic], b"a\nb\n");
    printed(&broker, &["group", "reset", "g", "-t", &topic, "--to-earliest"]);
    block_on(async {
        let config = ConsumerConfig::default().group(GroupConfig::new("g").auto_commit(None));
        let mut consumer = Consumer::new(cluster(&broker).await, config).expect("a consumer");
        let partition = TopicPartition::new(&*topic, 0);
        consumer.assign([(partition.clone(), Start::Beginning)]).await.expect("assigned");
        consumer.next().await.expect("a record");
        let mut producer = producer(&broker, "tx").await;
        let transaction = producer.begin().await.expect("begun");
        transaction.send_offsets(&consumer).await.expect("taken");
        printed(&broker, &["topic", "delete", "__transaction_state"]);
        printed(&broker, &["group", "describe", "g"]);
        printed(&broker, &["group", "reset", "g", "--to-latest"]);
        let found = consumer.committed(std::slice::from_ref(&partition)).await;
        assert_eq!(found.expect("nothing is pending")[&partition].offset, 2);
    });
}

#[test]
fn records_trimmed_in_the_middle_hold_up_nobody() {
    let broker = Broker::external_or_start();
    let topic = topic(&broker, "trimmed", "1");
    block_on(async {
        let mut producer = producer(&broker, &unique("tx")).await;
        let transaction = producer.begin().await.expect("begun");
        for value in ["a", "b"] {
            transaction.send(record(&topic, 0, value)).await.expect("taken");
        }
        transaction.flush().await;
        printed(&broker, &["topic", "trim", &topic, "-o", "1"]);
        transaction.send(record(&topic, 0, "c")).await.expect("taken");
        transaction.commit().await.expect("committed");
        assert_eq!(committed(&broker, &topic, 0, "c").await, ["b", "c"]);
    });
}

#[test]
fn a_commit_after_the_time_out_commits_nothing() {
    let broker = Broker::external_or_start();
    let (topic, id) = (topic(&broker, "late", "1"), unique("tx"));
    block_on(async {
        let config = ProducerConfig::default().transaction_timeout(Duration::from_millis(200));
        let late = TransactionalProducer::new(cluster(&broker).await, &id, config).await;
        let mut late = late.expect("a producer");
        let transaction = late.begin().await.expect("begun");
        transaction.send(record(&topic, 0, "late")).await.expect("taken");
        transaction.flush().await;
        let plain = Producer::new(cluster(&broker).await, ProducerConfig::default());
        let plain = plain.expect("a producer");
        plain.write(record(&topic, 0, "behind it")).await.expect("written");
        // It can be read as soon as the transaction in front of it is aborted.
        assert_eq!(committed(&broker, &topic, 0, "behind it").await, ["behind it"]);
        let refused = transaction.commit().await.expect_err("it is aborted");
        match refused {
            // Apache Kafka takes it for one that was replaced.
            TransactionError::Fatal(_) if !broker.is_ours() => {}
            TransactionError::Aborted(_) => {
                let transaction = late.begin().await.expect("it goes on");
                transaction.abort().await.expect("aborted");
            }
            refused => panic!("{refused}"),
        }
        let mut next = producer(&broker, &id).await;
        let transaction = next.begin().await.expect("begun");
        transaction.send(record(&topic, 0, "last")).await.expect("taken");
        transaction.commit().await.expect("committed");
        assert_eq!(committed(&broker, &topic, 0, "last").await, ["behind it", "last"]);
    });
}

#[test]
fn an_open_transaction_is_in_the_metrics() {
    let broker = Broker::start();
    let topic = topic(&broker, "open", "1");
    let labels = format!("{{topic=\"{topic}\",partition=\"0\"}}");
    let values = || {
        let series = scrape(broker.http());
        ["open_transactions", "last_stable_offset", "high_watermark"]
            .map(|name| series[&format!("synod_partition_{name}{labels}")])
    };
    block_on(async {
        let mut producer = producer(&broker, &unique("tx")).await;
        let transaction = producer.begin().await.expect("begun");
        transaction.send(record(&topic, 0, "x")).await.expect("taken");
        transaction.flush().await;
        assert_eq!(values(), [1.0, 0.0, 1.0]);
        transaction.commit().await.expect("committed");
        assert_eq!(committed(&broker, &topic, 0, "x").await, ["x"]);
        assert_eq!(values(), [0.0, 2.0, 2.0]);
    });
}

#[test]
fn a_transaction_spans_a_thousand_partitions() {
    const PARTITIONS: i32 = 1000;
    let broker = Broker::external_or_start();
    let topic = topic(&broker, "wide", &PARTITIONS.to_string());
    block_on(async {
        let mut producer = producer(&broker, &unique("tx")).await;
        let transaction = producer.begin().await.expect("begun");
        for partition in 0..PARTITIONS {
            transaction.send(record(&topic, partition, "wide")).await.expect("taken");
        }
        transaction.commit().await.expect("committed");
        let consumer = Consumer::new(cluster(&broker).await, ConsumerConfig::default());
        let mut consumer = consumer.expect("a consumer");
        let all = (0..PARTITIONS).map(|it| (TopicPartition::new(&*topic, it), Start::Beginning));
        consumer.assign(all).await.expect("assigned");
        let mut seen = vec![false; PARTITIONS as usize];
        while !seen.iter().all(|seen| *seen) {
            let record = tokio::time::timeout(WAIT_TIMEOUT, consumer.next()).await;
            let partition = record.expect("in time").expect("a record").partition as usize;
            assert!(!std::mem::replace(&mut seen[partition], true), "partition {partition} twice");
        }
    });
}

#[test]
fn ten_thousand_ids_are_remembered() {
    const COUNT: usize = 10_000;
    /// So many are asked for at once.
    const TOGETHER: usize = 500;
    let mut broker = Broker::start();
    let topic = topic(&broker, "many", "1");
    block_on(async {
        let config = ClientConfig::new([broker.kafka()]);
        let coordinator = Connection::open(broker.kafka(), &config).await.expect("a connection");
        // The first one waits until there is a coordinator.
        producer(&broker, "id-0").await;
        let mut asked = VecDeque::new();
        for number in 0..COUNT {
            let request = InitProducerIdRequest {
                transactional_id: Some(Str::from(&*format!("id-{number}"))),
                transaction_timeout_ms: 60_000,
                producer_id: -1,
                producer_epoch: -1,
                ..InitProducerIdRequest::default()
            };
            asked.push_back(coordinator.start(&request, WAIT_TIMEOUT).await.expect("sent"));
            while asked.len() == TOGETHER || number == COUNT - 1 && !asked.is_empty() {
                let answer = asked.pop_front().expect("a request").await.expect("an answer");
                assert_eq!(answer.error_code, ErrorCode::NONE);
            }
        }
    });
    broker.kill();
    broker.restart();
    let listed = json(&printed(&broker, &["transaction", "list", "--json"]));
    assert_eq!(listed.as_array().expect("a list").len(), COUNT);
    block_on(async {
        let mut producer = producer(&broker, &format!("id-{}", COUNT - 1)).await;
        let transaction = producer.begin().await.expect("begun");
        transaction.send(record(&topic, 0, "last")).await.expect("taken");
        transaction.commit().await.expect("committed");
        assert_eq!(committed(&broker, &topic, 0, "last").await, ["last"]);
    });
}

#[test]
fn a_large_record_without_a_key_is_no_part_of_a_compacted_topic() {
    let broker = Broker::external_or_start();
    let topic = unique("compacted");
    let limit = "max.message.bytes=20000000";
    let create = ["topic", "create", &topic, "-c", "cleanup.policy=compact", "-c", limit];
    printed(&broker, &create);
    block_on(async {
        let config = ProducerConfig::default().max_request_size(20_000_000);
        let cluster = cluster(&broker).await;
        let mut producer =
            TransactionalProducer::new(cluster, &unique("tx"), config).await.expect("a producer");
        let transaction = producer.begin().await.expect("begun");
        let keyless = ProducerRecord::new(&*topic).partition(0).value(vec![b'x'; 10_000_000]);
        transaction.send(keyless).await.expect("taken");
        let refused = transaction.commit().await.expect_err("a record was refused");
        let TransactionError::Aborted(error) = refused else { panic!("{refused}") };
        assert!(error.to_string().contains("INVALID_RECORD"), "{error}");
        let transaction = producer.begin().await.expect("begun");
        transaction.send(record(&topic, 0, "small").key("k")).await.expect("taken");
        transaction.commit().await.expect("committed");
        assert_eq!(committed(&broker, &topic, 0, "small").await, ["small"]);
    });
}
