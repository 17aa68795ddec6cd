//! The client's transactions against a live broker: one that the test starts, or the one that
//! `TEST_INTEROP_BROKERS` names (for example a real Apache Kafka, see `tests/oracle`).

use synod_client::cluster::{Isolation, TopicPartition};
use synod_client::consumer::{Consumer, ConsumerConfig, GroupConfig, OffsetReset, Start};
use synod_client::producer::{
    ProducerConfig, ProducerRecord, TransactionError, TransactionalProducer,
};

use super::{WAIT_TIMEOUT, block_on, cluster};
use crate::support::broker::Broker;
use crate::support::cli::{json, printed, refused, topic, unique};

pub(crate) fn record(topic: &str, partition: i32, value: &str) -> ProducerRecord {
    ProducerRecord::new(topic).partition(partition).value(value.to_owned())
}

pub(crate) async fn producer(broker: &Broker, id: &str) -> TransactionalProducer {
    let config = ProducerConfig::default();
    TransactionalProducer::new(cluster(broker).await, id, config).await.expect("a producer")
}

/// What a reader of committed records finds in a partition until `last` comes.
pub(super) async fn committed(
    broker: &Broker,
    topic: &str,
    partition: i32,
    last: &str,
) -> Vec<String> {
    let config = ConsumerConfig::default().isolation(Isolation::ReadCommitted);
    let mut consumer = Consumer::new(cluster(broker).await, config).expect("a consumer");
    let partition = TopicPartition::new(topic, partition);
    consumer.assign([(partition, Start::Beginning)]).await.expect("assigned");
    let mut values = Vec::new();
    while values.last().is_none_or(|value| value != last) {
        let record = tokio::time::timeout(WAIT_TIMEOUT, consumer.next()).await;
        let record = record.expect("in time").expect("a record");
        values.push(String::from_utf8(record.value.expect("there").to_vec()).expect("text"));
    }
    values
}

#[test]
fn transactions_count_as_a_whole() {
    let broker = Broker::external_or_start();
    let (topic, id) = (topic(&broker, "transactions", "2"), unique("tx"));
    block_on(async {
        let mut producer = producer(&broker, &id).await;
        for (value, counts) in [("a", true), ("b", false), ("c", true)] {
            let transaction = producer.begin().await.expect("begun");
            for partition in [0, 1] {
                transaction.send(record(&topic, partition, value)).await.expect("taken");
            }
            match counts {
                true => transaction.commit().await.expect("committed"),
                false => transaction.abort().await.expect("aborted"),
            }
        }
        // Nobody ends this one.
        let transaction = producer.begin().await.expect("begun");
        transaction.send(record(&topic, 0, "lost")).await.expect("taken");
        transaction.flush().await;
        let transaction = producer.begin().await.expect("begun");
        transaction.commit().await.expect("nothing was to be committed");
        let transaction = producer.begin().await.expect("begun");
        for partition in [0, 1] {
            transaction.send(record(&topic, partition, "last")).await.expect("taken");
        }
        transaction.commit().await.expect("committed");
        for partition in [0, 1] {
            assert_eq!(committed(&broker, &topic, partition, "last").await, ["a", "c", "last"]);
        }
    });
}

#[test]
fn the_next_producer_of_an_id_ends_the_one_before() {
    let broker = Broker::external_or_start();
    let (topic, id) = (topic(&broker, "fenced", "1"), unique("tx"));
    block_on(async {
        let mut old = producer(&broker, &id).await;
        let open = old.begin().await.expect("begun");
        open.send(record(&topic, 0, "old")).await.expect("taken");
        open.flush().await;
        let mut new = producer(&broker, &id).await;
        let fenced = open.commit().await.expect_err("another producer took over");
        assert!(matches!(fenced, TransactionError::Fatal(_)), "{fenced}");
        let transaction = new.begin().await.expect("begun");
        transaction.send(record(&topic, 0, "new")).await.expect("taken");
        transaction.commit().await.expect("committed");
        assert_eq!(committed(&broker, &topic, 0, "new").await, ["new"]);
    });
}

#[test]
fn a_consumer_s_offsets_go_with_the_transaction() {
    let broker = Broker::external_or_start_with(&["--set", "groups.initial_rebalance_delay=0s"]);
    let (from, to) = (topic(&broker, "from", "1"), topic(&broker, "to", "1"));
    let (id, group) = (unique("tx"), unique("group"));
    block_on(async {
        let mut producer = producer(&broker, &id).await;
        let transaction = producer.begin().await.expect("begun");
        for value in ["1", "2", "3", "4"] {
            transaction.send(record(&from, 0, value)).await.expect("taken");
        }
        transaction.commit().await.expect("committed");
        for counts in [false, true] {
            let config = ConsumerConfig::default()
                .isolation(Isolation::ReadCommitted)
                .offset_reset(OffsetReset::Beginning)
                .group(GroupConfig::new(&*group).auto_commit(None));
            let mut consumer = Consumer::new(cluster(&broker).await, config).expect("a consumer");
            consumer.subscribe([&*from]).expect("subscribed");
            let transaction = producer.begin().await.expect("begun");
            for value in ["1", "2", "3", "4"] {
                let read = consumer.next().await.expect("a record");
                assert_eq!(read.value.as_deref(), Some(value.as_bytes()), "counts: {counts}");
                transaction.send(record(&to, 0, value)).await.expect("taken");
            }
            transaction.send_offsets(&consumer).await.expect("taken");
            match counts {
                true => transaction.commit().await.expect("committed"),
                false => transaction.abort().await.expect("aborted"),
            }
            let partition = TopicPartition::new(&*from, 0);
            // The next transaction begins when all have heard of this one's end, the group's
            // coordinator included.
            let next = producer.begin().await.expect("begun");
            next.send(record(&to, 0, "never")).await.expect("taken");
            next.abort().await.expect("aborted");
            let found = consumer.committed(std::slice::from_ref(&partition)).await.expect("told");
            let found = found.get(&partition).map(|found| found.offset);
            // Behind the last record is a marker, which the consumer may have seen or not.
            assert_eq!(found.is_some_and(|offset| offset >= 4), counts, "committed: {found:?}");
            consumer.close().await;
        }
        assert_eq!(committed(&broker, &to, 0, "4").await, ["1", "2", "3", "4"]);
    });
}

#[test]
fn transactions_are_shown_and_aborted_by_command() {
    let broker = Broker::external_or_start();
    let (topic, id) = (topic(&broker, "shown", "1"), unique("tx"));
    block_on(async {
        let mut producer = producer(&broker, &id).await;
        let open = producer.begin().await.expect("begun");
        open.send(record(&topic, 0, "x")).await.expect("taken");
        open.flush().await;
        let listed = json(&printed(&broker, &["transaction", "list", "--open", "--json"]));
        let listed = listed.as_array().expect("a list").iter().find(|it| it["id"] == *id);
        assert_eq!(listed.expect("it is listed")["state"], "Ongoing");
        let described = json(&printed(&broker, &["transaction", "describe", &id, "--json"]));
        assert_eq!(described["partitions"][0]["topic"], *topic);
        assert!(described["open_seconds"].as_f64().is_some_and(|seconds| seconds < 60.0));
        printed(&broker, &["transaction", "abort", &id]);
        let error = open.commit().await.expect_err("it is aborted");
        assert!(matches!(error, TransactionError::Fatal(_)), "{error}");
    });
    let nobody = unique("nobody");
    for command in ["describe", "abort"] {
        let (code, error) = refused(&broker, &["transaction", command, &nobody]);
        assert_eq!(code, 1);
        assert!(error.contains("TRANSACTIONAL_ID_NOT_FOUND"), "{error}");
    }
}
