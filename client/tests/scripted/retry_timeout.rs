//! Persistent errors are reported after the retry timeout instead of being retried forever.

use std::time::Duration;

use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::cluster::TopicPartition;
use synod_client::consumer::{Consumer, ConsumerConfig, GroupConfig, Start};
use synod_client::wire::messages::find_coordinator::{
    Coordinator, FindCoordinatorRequest, FindCoordinatorResponse,
};
use synod_client::wire::messages::list_groups::{ListGroupsResponse, ListedGroup};
use synod_client::wire::{ApiKey, ErrorCode};

use crate::consumer::{fetch, list_offsets};
use crate::fake::{Call, Fake, Reply, basics, cluster, config};

/// How long the client retries transient errors in these tests.
const RETRY_TIMEOUT: Duration = Duration::from_millis(200);

/// Time limit that detects a hang; shorter than the timeouts of [`config`].
const LIMIT: Duration = Duration::from_secs(15);

/// Returns the error of the first poll from a broker that serves fetches with `answer`.
async fn first_error(answer: impl Fn(&Call) -> Reply + Send + 'static) -> Error {
    let (listener, address) = Fake::bind().await;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address], &[1]).unwrap_or_else(|| match call.key {
            ApiKey::LIST_OFFSETS => list_offsets(call, 0, 100),
            _ => answer(call),
        })
    });
    let config = ConsumerConfig::default().retry_timeout(Some(RETRY_TIMEOUT));
    let mut consumer = Consumer::new(cluster(fake.address).await, config).unwrap();
    consumer.assign([(TopicPartition::new("t", 0), Start::Offset(17))]).await.unwrap();
    consumer.poll(LIMIT).await.expect_err("not waited for")
}

#[tokio::test]
async fn unrepairable_corruption_is_reported_with_its_offset() {
    let error = first_error(|call| fetch(call, |_, _| Err(ErrorCode::CORRUPT_MESSAGE))).await;
    assert_eq!(error.code(), Some(ErrorCode::CORRUPT_MESSAGE));
    assert!(error.to_string().starts_with("t-0, offset 17: "), "{error}");
}

#[tokio::test]
async fn persistent_leader_error_or_disconnect_is_reported() {
    let error = first_error(|call| fetch(call, |_, _| Err(ErrorCode::KAFKA_STORAGE_ERROR))).await;
    assert_eq!(error.code(), Some(ErrorCode::KAFKA_STORAGE_ERROR));
    let error = first_error(|_| Reply::Close).await;
    assert!(matches!(error, Error::Disconnected { .. }), "{error}");
}

/// Returns the poll error when FindCoordinator returns `code` and group requests are disconnected.
async fn group_error(code: ErrorCode) -> Error {
    let (listener, address) = Fake::bind().await;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address], &[1]).unwrap_or_else(|| match call.key {
            ApiKey::FIND_COORDINATOR => {
                let request: FindCoordinatorRequest = call.request();
                let found = Coordinator {
                    key: request.coordinator_keys[0].clone(),
                    node_id: 1,
                    host: address.ip().to_string().into(),
                    port: i32::from(address.port()),
                    error_code: code,
                    ..Coordinator::default()
                };
                let coordinators = vec![found];
                call.answer(&FindCoordinatorResponse { coordinators, ..Default::default() })
            }
            _ => Reply::Close,
        })
    });
    let group = GroupConfig::new("g");
    let config = ConsumerConfig::default().retry_timeout(Some(RETRY_TIMEOUT)).group(group);
    let mut consumer = Consumer::new(cluster(fake.address).await, config).unwrap();
    consumer.subscribe(["t"]).unwrap();
    let error = consumer.poll(LIMIT).await.expect_err("not waited for");
    consumer.close().await;
    error
}

#[tokio::test]
async fn unavailable_coordinator_is_reported() {
    let error = group_error(ErrorCode::COORDINATOR_NOT_AVAILABLE).await;
    assert_eq!(error.code(), Some(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    assert!(error.to_string().contains("group g"), "{error}");
    let error = group_error(ErrorCode::NONE).await;
    assert!(matches!(error, Error::Disconnected { .. }), "{error}");
}

#[tokio::test]
async fn error_that_clears_within_the_retry_timeout_is_not_reported() {
    let (listener, address) = Fake::bind().await;
    let mut failures = 0;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address], &[1]).unwrap_or_else(|| match call.key {
            ApiKey::LIST_OFFSETS => list_offsets(call, 0, 100),
            _ => fetch(call, |_, offset| {
                failures += 1;
                match failures % 3 {
                    0 => Ok(crate::consumer::batch(offset, synod_client::Compression::None)),
                    _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
                }
            }),
        })
    });
    let config = ConsumerConfig::default().retry_timeout(Some(LIMIT));
    let mut consumer = Consumer::new(cluster(fake.address).await, config).unwrap();
    consumer.assign_topic("t", Start::Beginning).await.unwrap();
    for expected in 0..20 {
        assert_eq!(consumer.next().await.unwrap().offset, expected);
    }
}

#[tokio::test]
async fn group_listing_reports_an_unreachable_coordinator() {
    let (gone, gone_address) = Fake::bind().await;
    drop(gone);
    let (listener, address) = Fake::bind().await;
    let fake = Fake::run(listener, move |call| {
        basics(call, &[address, gone_address], &[1]).unwrap_or_else(|| {
            let group = ListedGroup { group_id: "g".into(), ..ListedGroup::default() };
            call.answer(&ListGroupsResponse { groups: vec![group], ..Default::default() })
        })
    });
    let config = config(fake.address).operation_timeout(RETRY_TIMEOUT);
    let admin = Admin::new(synod_client::Cluster::connect(config).await.unwrap());
    let found = admin.reachable_groups().await;
    assert_eq!((found.groups.len(), found.groups[0].coordinator), (1, 1));
    assert_eq!(found.silent.keys().collect::<Vec<_>>(), [&2]);
    assert!(found.silent[&2].to_string().contains(&gone_address.to_string()));
    assert!(admin.groups().await.is_err(), "the list would not be whole");
}
