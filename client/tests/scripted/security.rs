//! Authentication, authorization and quota cases that a real broker cannot produce on demand.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use synod_client::consumer::{Consumer, ConsumerConfig, GroupConfig};
use synod_client::producer::{Producer, ProducerConfig, ProducerRecord};
use synod_client::security::{Sasl, ScramMechanism};
use synod_client::wire::messages::metadata::MetadataRequest;
use synod_client::wire::messages::produce::ProduceResponse;
use synod_client::wire::messages::sasl_authenticate::{
    SaslAuthenticateRequest, SaslAuthenticateResponse as Step,
};
use synod_client::wire::messages::sasl_handshake::SaslHandshakeResponse;
use synod_client::wire::{ApiKey, ErrorCode};
use synod_client::{Cluster, Connection, Error};

use crate::fake::{Fake, Reply, basics, cluster, config, metadata};
use crate::producer::answer;

/// Starts a broker with scripted SaslAuthenticate responses.
async fn guarded(mut script: impl FnMut(&str) -> Step + Send + 'static) -> Fake {
    let (listener, address) = Fake::bind().await;
    Fake::run(listener, move |call| match call.key {
        ApiKey::SASL_HANDSHAKE => call.answer(&SaslHandshakeResponse::default()),
        ApiKey::SASL_AUTHENTICATE => {
            let token = call.request::<SaslAuthenticateRequest>().auth_bytes;
            call.answer(&script(str::from_utf8(&token).unwrap()))
        }
        _ => basics(call, &[address], &[1]).unwrap_or(Reply::Close),
    })
}

#[tokio::test]
async fn session_is_renewed_with_a_new_token_until_one_is_rejected() {
    let fake = guarded(|token| match token {
        "n,,\x01auth=Bearer 1\x01\x01" | "n,,\x01auth=Bearer 2\x01\x01" => {
            Step { session_lifetime_ms: 20, ..Step::default() }
        }
        _ => Step { auth_bytes: "invalid_token\n".into(), ..Step::default() },
    })
    .await;
    let numbers = Arc::new(Mutex::new(1..));
    let source = numbers.clone();
    let token = move || source.lock().unwrap().next().map(|it| it.to_string()).ok_or("none");
    let config = config(fake.address).sasl(Sasl::token(move || std::future::ready(token())));
    let connection = Connection::open(&fake.address.to_string(), &config).await.unwrap();
    let request = MetadataRequest::default();
    let error = loop {
        if let Err(error) = tokio::try_join!(connection.send(&request), connection.send(&request)) {
            break error;
        }
    };
    assert!(error.to_string().ends_with(r"the token was rejected: invalid_token\n"), "{error}");
    assert_eq!(*numbers.lock().unwrap(), 4..);
}

#[tokio::test]
async fn scram_rejects_a_broker_without_a_valid_signature() {
    let fake = guarded(|token| {
        let nonce = token.strip_prefix("n,,n=alice,r=");
        let challenge = nonce.map(|nonce| format!("r={nonce}x,s=c2FsdA==,i=4096"));
        Step { auth_bytes: challenge.unwrap_or_default().into(), ..Step::default() }
    })
    .await;
    let config = config(fake.address).sasl(Sasl::scram(ScramMechanism::Sha256, "alice", "sesame"));
    assert!(!format!("{config:?}").contains("sesame"));
    let error = Cluster::connect(config).await.unwrap_err();
    assert!(error.to_string().contains("impostor") && !error.is_retriable(), "{error}");
}

#[tokio::test]
async fn revoked_password_fails_the_write_immediately() {
    let mut first = Some(ErrorCode::NONE);
    let fake = guarded(move |_| {
        let error_code = first.take().unwrap_or(ErrorCode::SASL_AUTHENTICATION_FAILED);
        Step { error_code, ..Step::default() }
    })
    .await;
    let cluster = Cluster::connect(config(fake.address).sasl(Sasl::plain("a", "b"))).await.unwrap();
    let producer = Producer::new(cluster, ProducerConfig::default()).unwrap();
    let error = producer.write(ProducerRecord::new("t")).await.unwrap_err();
    assert!(matches!(error, Error::Authentication { .. }), "{error}");
}

#[tokio::test]
async fn denied_topic_fails_without_waiting_for_a_leader() {
    let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    let mut code = ErrorCode::NONE;
    let (listener, address) = Fake::bind().await;
    let _fake = Fake::run(listener, move |call| match call.key {
        ApiKey::METADATA => {
            let mut response = metadata(&call.request(), &[address], &[1]);
            response.topics.iter_mut().for_each(|topic| topic.error_code = code);
            call.answer(&response)
        }
        ApiKey::PRODUCE => {
            code = denied;
            Reply::Close
        }
        _ => basics(call, &[address], &[1]).unwrap_or(Reply::Close),
    });
    let producer = Producer::new(cluster(address).await, ProducerConfig::default()).unwrap();
    let error = producer.write(ProducerRecord::new("t")).await.unwrap_err();
    assert!(matches!(error, Error::Expired { sent: true, .. }), "its fate is unknown: {error}");
    assert_eq!(error.code(), Some(denied));

    let member = ConsumerConfig::default().group(GroupConfig::new("g"));
    let mut consumer = Consumer::new(cluster(address).await, member).unwrap();
    consumer.subscribe(["t"]).unwrap();
    assert_eq!(consumer.poll(Duration::from_secs(20)).await.unwrap_err().code(), Some(denied));
}

#[tokio::test]
async fn throttle_delays_requests_without_causing_timeouts() {
    let (second, pause) = (Duration::from_secs(1), Duration::from_millis(1500));
    let (listener, address) = Fake::bind().await;
    let _fake = Fake::run(listener, move |call| {
        basics(call, &[address], &[1]).unwrap_or_else(|| {
            call.answer(&ProduceResponse { throttle_time_ms: 1500, ..answer(call, |_, _| Ok(0)) })
        })
    });
    let cluster = Cluster::connect(config(address).request_timeout(second)).await.unwrap();
    let config = ProducerConfig::default().delivery_timeout(second).wait_for_quota(true);
    let producer = Producer::new(cluster, config.batch_size(100).max_in_flight(1)).unwrap();
    let write = || producer.write(ProducerRecord::new("t").value(vec![0; 200]));
    let began = Instant::now();
    // The second waits on the connection, the third in the producer.
    tokio::try_join!(write(), write(), write()).unwrap();
    assert!(began.elapsed() >= pause * 2);
}
