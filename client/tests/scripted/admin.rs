//! Which admin operations are retried, and which must not be.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_client::admin::{Admin, NewTopic};
use synod_client::wire::messages::create_topics::{
    CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use synod_client::wire::messages::delete_topics::{
    DeletableTopicResult, DeleteTopicsRequest, DeleteTopicsResponse,
};
use synod_client::wire::{ApiKey, ErrorCode};
use synod_client::{ClientConfig, Cluster, Error};

use crate::fake::{Call, Fake, Reply, basics, cluster};
use crate::world::World;

pub(crate) fn created(call: &Call, code: ErrorCode) -> Reply {
    let request: CreateTopicsRequest = call.request();
    let topic = CreatableTopicResult {
        name: request.topics[0].name.clone(),
        error_code: code,
        error_message: Some("in the broker's words".into()),
        ..CreatableTopicResult::default()
    };
    call.answer(&CreateTopicsResponse { topics: vec![topic], ..CreateTopicsResponse::default() })
}

/// Confirms the deletion of `t`, which the request must name once.
pub(crate) fn deleted(call: &Call) -> Reply {
    let request: DeleteTopicsRequest = call.request();
    let names = request.topics.into_iter().filter_map(|it| it.name).chain(request.topic_names);
    assert_eq!(names.map(|it| it.to_string()).collect::<Vec<_>>(), ["t"]);
    let responses = vec![DeletableTopicResult { name: Some("t".into()), ..Default::default() }];
    call.answer(&DeleteTopicsResponse { responses, ..DeleteTopicsResponse::default() })
}

/// Creates a topic, with one scripted reply per attempt. Also returns the number of attempts.
async fn create(replies: Vec<fn(&Call) -> Reply>) -> (Result<(), Error>, usize) {
    let attempts = Arc::new(Mutex::new(0));
    let (listener, address) = Fake::bind().await;
    let fake = Fake::run(listener, {
        let attempts = attempts.clone();
        move |call| {
            basics(call, &[address], &[1]).unwrap_or_else(|| {
                assert_eq!(call.key, ApiKey::CREATE_TOPICS);
                let mut attempts = attempts.lock().unwrap();
                *attempts += 1;
                replies[*attempts - 1](call)
            })
        }
    });
    let admin = Admin::new(cluster(fake.address).await);
    let result = admin.create_topic(NewTopic::new("new")).await.map(drop);
    let attempts = *attempts.lock().unwrap();
    (result, attempts)
}

#[tokio::test]
async fn not_controller_error_is_retried() {
    let (result, attempts) = create(vec![
        |call| created(call, ErrorCode::NOT_CONTROLLER),
        |call| created(call, ErrorCode::NOT_CONTROLLER),
        |call| created(call, ErrorCode::NONE),
    ])
    .await;
    assert!(result.is_ok(), "{result:?}");
    assert_eq!(attempts, 3);
}

#[tokio::test]
async fn deletion_goes_to_the_successor_of_a_dead_controller() {
    for older in [false, true] {
        let mut world = World::start(3, 1, 0).await;
        world.state().older = older;
        let second = world.state().addresses[1].to_string();
        let admin = Admin::new(Cluster::connect(ClientConfig::new([second])).await.unwrap());
        assert_eq!(admin.cluster().metadata().controller(), Some(1));
        world.kill(1);
        world.state().lose(1);
        admin.delete_topic("t").await.unwrap();
        assert!(world.state().calls.contains(&(2, ApiKey::DELETE_TOPICS)));
    }
}

#[tokio::test]
async fn change_with_an_unknown_outcome_is_not_retried() {
    let (result, attempts) = create(vec![|_| Reply::Close]).await;
    assert!(matches!(result, Err(Error::Disconnected { .. })), "{result:?}");
    assert_eq!(attempts, 1);
    let (result, attempts) = create(vec![|call| created(call, ErrorCode::REQUEST_TIMED_OUT)]).await;
    assert_eq!(result.unwrap_err().code(), Some(ErrorCode::REQUEST_TIMED_OUT));
    assert_eq!(attempts, 1);
}

#[tokio::test]
async fn reads_after_a_change_go_to_the_broker_that_acknowledged_it() {
    let world = World::start(3, 1, 0).await;
    world.state().controller = 2;
    let config = world.config().suspect_after(Duration::from_secs(60));
    let admin = Admin::new(Cluster::connect(config).await.unwrap());
    admin.create_topic(NewTopic::new("t")).await.unwrap();
    world.state().calls.clear();
    for _ in 0..20 {
        admin.topic("t").await.unwrap();
        admin.topics().await.unwrap();
    }
    assert_eq!(world.state().calls, [(2, ApiKey::METADATA); 40]);

    // A former controller would keep reporting itself, so refreshes must use any broker.
    while world.state().calls.iter().all(|(broker, _)| *broker == 2) {
        admin.cluster().refresh_metadata().await.unwrap();
        assert!(world.state().calls.len() < 200);
    }
}

#[tokio::test]
async fn rejection_includes_the_brokers_message() {
    let (result, attempts) =
        create(vec![|call| created(call, ErrorCode::TOPIC_ALREADY_EXISTS)]).await;
    let error = result.unwrap_err();
    let expected = "topic new: in the broker's words (TOPIC_ALREADY_EXISTS)";
    assert_eq!(error.to_string(), expected);
    assert!(!error.is_retriable());
    assert_eq!(attempts, 1);
}

#[tokio::test]
async fn unknown_topic_is_an_error() {
    let (listener, address) = Fake::bind().await;
    let fake =
        Fake::run(listener, move |call| basics(call, &[address], &[1]).unwrap_or(Reply::Close));
    let admin = Admin::new(cluster(fake.address).await);
    let error = admin.topic("nope").await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION));
    assert_eq!(admin.topics().await.unwrap().len(), 1);
}
