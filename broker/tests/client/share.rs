//! The client's share consumer against a live broker.

use std::collections::BTreeMap;
use std::time::Duration;

use synod_client::admin::{Admin, ConfigChange};
use synod_client::consumer::Acknowledgement::{Accept, Reject, Release, Renew};
use synod_client::consumer::{
    AcknowledgementMode, GroupConfig, ShareConfig, ShareConsumer, ShareRecord,
};
use synod_client::wire::ErrorCode;
use tokio::time::timeout;

use super::groups::{filled, member, number, until_shares};
use super::transactions::{producer, record};
use super::{WAIT_TIMEOUT, cluster};
use crate::support::broker::Broker;
use crate::support::cli::unique;

pub(super) fn broker() -> Broker {
    Broker::external_or_start_with(&[
        "--set",
        "group_defaults.group.share.min.record.lock.duration.ms=1000",
        "--set",
        "groups.initial_rebalance_delay=0s",
    ])
}

/// A short lock duration; Apache Kafka allows no less than 15 seconds by default.
pub(super) fn short_lock_ms() -> &'static str {
    if std::env::var_os("TEST_INTEROP_BROKERS").is_some() { "15000" } else { "2000" }
}

/// A new group that starts at the first record, with these configs too.
pub(super) async fn group(broker: &Broker, configs: &[(&str, &str)]) -> String {
    let (name, admin) = (unique("share"), Admin::new(cluster(broker).await));
    let all = configs.iter().chain(&[("share.auto.offset.reset", "earliest")]);
    let changes: Vec<_> =
        all.map(|&(key, value)| ConfigChange::Set(key.into(), value.into())).collect();
    admin.alter_group_configs(&name, &changes, false).await.expect("configured");
    let applied = async {
        while admin.group_configs(&name).await.expect("described").iter().all(|it| it.is_default) {}
    };
    timeout(WAIT_TIMEOUT, applied).await.expect("the broker applies the configs");
    name
}

fn explicit(group: &str) -> ShareConfig {
    let config = ShareConfig::new(group).max_fetch_wait(Duration::from_millis(100));
    config.acknowledgement_mode(AcknowledgementMode::Explicit)
}

async fn subscribed(broker: &Broker, config: ShareConfig, topic: &str) -> ShareConsumer {
    let consumer = ShareConsumer::new(cluster(broker).await, config).expect("a consumer");
    consumer.subscribe([topic]);
    consumer
}

async fn take(consumer: &ShareConsumer, count: usize) -> Vec<ShareRecord> {
    let mut records = Vec::new();
    while records.len() < count {
        let polled = consumer.poll(WAIT_TIMEOUT).await.expect("polled");
        assert!(!polled.is_empty(), "only {:?} of {count}", deliveries(&records));
        records.extend(polled);
    }
    records
}

fn deliveries(records: &[ShareRecord]) -> Vec<(i64, i16)> {
    records.iter().map(|record| (record.offset, record.delivery_count)).collect()
}

/// Waits until the group has finished every record.
async fn until_no_lag(broker: &Broker, group: &str) {
    let admin = Admin::new(cluster(broker).await);
    let finished = async {
        loop {
            let offsets = admin.share_group_offsets(group).await.expect("described");
            let lags: Vec<_> = offsets.into_values().map(|it| it.expect("known").lag).collect();
            if !lags.is_empty() && lags.iter().all(|lag| *lag == Some(0)) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(WAIT_TIMEOUT, finished).await.expect("the lag goes to 0");
}

#[tokio::test]
async fn implicit_members_receive_every_record_once() {
    const COUNT: usize = 6000;
    let broker = broker();
    let (topic, group) = (filled(&broker, 2, COUNT).await, group(&broker, &[]).await);
    let received = std::cell::RefCell::new(BTreeMap::new());
    let work = async |prefetch| {
        let config = ShareConfig::new(&*group).prefetch(prefetch).max_fetch_records(100);
        let consumer = subscribed(&broker, config, &topic).await;
        while received.borrow().len() < COUNT {
            for record in consumer.poll(Duration::from_millis(20)).await.expect("polled") {
                let number = number(record.value.clone());
                assert_eq!(received.borrow_mut().insert(number, record.delivery_count), None);
            }
        }
        assert!(consumer.commit().await.values().all(Result::is_ok));
        assert!(consumer.close().await.is_empty());
    };
    let all = async { tokio::join!(work(false), work(true), work(true)) };
    timeout(WAIT_TIMEOUT, all).await.expect("in time");
    assert!(received.borrow().values().all(|count| *count == 1));
    until_no_lag(&broker, &group).await;
    let described = Admin::new(cluster(&broker).await).share_group(&group).await;
    assert_eq!(described.expect("described").members, []);
}

#[tokio::test]
async fn released_records_and_those_held_at_close_are_delivered_again() {
    let broker = broker();
    let topic = filled(&broker, 1, 5).await;
    let group = group(&broker, &[("share.record.lock.duration.ms", "60000")]).await;
    let first = subscribed(&broker, explicit(&group), &topic).await;
    let records = take(&first, 5).await;
    for (index, kind) in [(2, Reject), (1, Release), (0, Accept)] {
        first.acknowledge(&records[index], kind);
    }
    let results = first.commit().await;
    assert_eq!(results.keys().cloned().collect::<Vec<_>>(), first.assignment());
    assert!(results.values().all(Result::is_ok), "{results:?}");
    let repeated = first.acknowledge(&records[0], Release).await.expect_err("a second time");
    assert!(repeated.to_string().contains("already acknowledged"), "{repeated}");
    let again = take(&first, 1).await;
    assert_eq!(deliveries(&again), [(1, 2)]);
    first.acknowledge(&again[0], Accept);
    first.acknowledge(&records[3], Accept);
    assert!(first.close().await.values().all(Result::is_ok));

    let second = subscribed(&broker, explicit(&group), &topic).await;
    // Sooner than the lock would expire.
    let rest = second.poll(Duration::from_secs(50)).await.expect("polled");
    assert_eq!(deliveries(&rest), [(4, 1)], "closing does not use up a delivery");
    second.acknowledge(&rest[0], Accept).await.expect("confirmed");
    until_no_lag(&broker, &group).await;
}

#[tokio::test]
async fn a_record_limit_leaves_the_rest_of_a_batch_to_other_members() {
    let broker = broker();
    let (topic, group) = (filled(&broker, 1, 20).await, group(&broker, &[]).await);
    let limited = subscribed(&broker, explicit(&group).record_limit(Some(3)), &topic).await;
    let held = take(&limited, 3).await;
    assert_eq!(deliveries(&held), [(0, 1), (1, 1), (2, 1)]);
    assert_eq!(deliveries(&limited.poll(Duration::from_millis(200)).await.expect("polled")), []);
    limited.acknowledge(&held[1], Accept);
    assert_eq!(deliveries(&take(&limited, 1).await), [(3, 1)]);
    let other = subscribed(&broker, explicit(&group), &topic).await;
    assert_eq!(deliveries(&take(&other, 16).await), Vec::from_iter((4..20).map(|it| (it, 1))));
}

#[tokio::test]
async fn a_renewed_lock_outlasts_one_that_expires() {
    let broker = broker();
    let topic = filled(&broker, 1, 2).await;
    let group = group(&broker, &[("share.record.lock.duration.ms", short_lock_ms())]).await;
    let consumer = subscribed(&broker, explicit(&group), &topic).await;
    let records = take(&consumer, 2).await;
    let lock_ms = consumer.lock_duration().expect("reported").as_millis();
    assert_eq!(lock_ms.to_string(), short_lock_ms());
    let again = loop {
        consumer.acknowledge(&records[0], Renew).await.expect("renewed");
        let polled = consumer.poll(Duration::from_millis(200)).await.expect("polled");
        if !polled.is_empty() {
            break polled;
        }
    };
    assert_eq!(deliveries(&again), [(1, 2)]);
    let late = consumer.acknowledge(&records[1], Reject);
    consumer.acknowledge(&records[0], Accept).await.expect("the late one does not affect it");
    assert_eq!(late.await.expect_err("expired").code(), Some(ErrorCode::INVALID_RECORD_STATE));
    assert!(consumer.commit().await.values().all(Result::is_err), "a commit reports it too");
    consumer.acknowledge(&again[0], Accept).await.expect("confirmed");
}

#[tokio::test]
async fn markers_and_aborted_records_are_finished_without_being_returned() {
    let broker = broker();
    let topic = filled(&broker, 1, 0).await;
    let group = group(&broker, &[("share.isolation.level", "read_committed")]).await;
    let mut producer = producer(&broker, &group).await;
    for (value, commits) in [("0", true), ("1", false), ("2", true)] {
        let transaction = producer.begin().await.expect("begun");
        transaction.send(record(&topic, 0, value)).await.expect("taken");
        transaction.flush().await;
        let ended = if commits { transaction.commit().await } else { transaction.abort().await };
        ended.expect("ended");
    }
    let consumer = subscribed(&broker, ShareConfig::new(&*group), &topic).await;
    let records = take(&consumer, 2).await;
    assert_eq!(records.into_iter().map(|it| number(it.record.value)).collect::<Vec<_>>(), [0, 2]);
    tokio::select! {
        polled = consumer.poll(WAIT_TIMEOUT) => panic!("{polled:?}"),
        () = until_no_lag(&broker, &group) => {}
    }
}

#[tokio::test]
async fn joining_a_consumer_group_fails_the_poll() {
    let broker = broker();
    let topic = filled(&broker, 1, 0).await;
    let mut classic = member(&broker, GroupConfig::new(&*topic), &topic).await;
    until_shares(&mut [&mut classic], &[1]).await;
    let consumer = subscribed(&broker, ShareConfig::new(&*topic), &topic).await;
    let error = consumer.poll(WAIT_TIMEOUT).await.expect_err("another type of group");
    assert_eq!(error.code(), Some(ErrorCode::GROUP_ID_NOT_FOUND));
}
