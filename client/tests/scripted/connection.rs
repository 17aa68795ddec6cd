//! Hostile and failing brokers: every misbehaviour ends in the right error, in bounded memory.

use std::time::Duration;

use synod_client::wire::messages::api_versions::{ApiVersion, ApiVersionsResponse};
use synod_client::wire::messages::metadata::{MetadataRequest, MetadataResponse};
use synod_client::wire::messages::produce::ProduceRequest;
use synod_client::wire::{ApiKey, ErrorCode, encode_response};
use synod_client::{Cluster, Connection, Error, Remedy};

use crate::fake::{Call, Fake, Reply, basics, config, versions};

/// Returns the result of a request that gets this reply. ApiVersions is served normally.
async fn outcome(reply: impl Fn(&Call) -> Reply + Send + 'static) -> Result<(), Error> {
    let fake = Fake::start(move |call| match call.key {
        ApiKey::API_VERSIONS => call.answer(&versions(&[])),
        _ => reply(call),
    })
    .await;
    let config = config(fake.address).max_response_size(1 << 20);
    let connection = Connection::open(&fake.address.to_string(), &config).await?;
    let result = connection.send(&MetadataRequest::default()).await.map(drop);
    assert!(
        result.is_ok() || connection.is_closed() || matches!(result, Err(Error::Protocol { .. }))
    );
    result
}

#[tokio::test]
async fn valid_response_is_returned() {
    outcome(|call| call.answer(&MetadataResponse::default())).await.unwrap();
}

#[tokio::test]
async fn oversized_frame_is_rejected_before_it_is_read() {
    for length in [1i32 << 20 | 1, i32::MAX, -1] {
        let error = outcome(move |_| Reply::Bytes(length.to_be_bytes().into())).await.unwrap_err();
        assert!(matches!(error, Error::Protocol { .. }), "{error}");
        assert!(error.to_string().contains("more than 1048576 bytes"), "{error}");
        assert_eq!(error.remedy(), Remedy::GiveUp);
    }
    let http = |_: &Call| Reply::Bytes(b"HTTP/1.1 400 Bad Request\r\n\r\n".into());
    assert!(matches!(outcome(http).await, Err(Error::Protocol { .. })));
}

#[tokio::test]
async fn early_close_is_a_disconnect_not_a_protocol_error() {
    let endings: [fn(&Call) -> Reply; 3] = [
        |_| Reply::Close,
        |_| Reply::BytesThenClose(vec![0, 0]),
        |_| Reply::BytesThenClose(vec![0, 0, 0, 9, 1, 2, 3]),
    ];
    for ending in endings {
        let error = outcome(ending).await.unwrap_err();
        assert!(matches!(error, Error::Disconnected { .. }), "{error}");
        assert_eq!(error.remedy(), Remedy::Reconnect);
    }
}

#[tokio::test]
async fn mismatched_or_malformed_response_is_a_protocol_error() {
    let nonsense: [fn(&Call) -> Reply; 5] = [
        // A wrong correlation id.
        |call| {
            let other = call.correlation_id + 1;
            let answer = encode_response(other, call.version, &MetadataResponse::default());
            Reply::Bytes(answer.unwrap().segments().concat())
        },
        // Too short for a correlation id.
        |_| Reply::Bytes(vec![0, 0, 0, 2, 0, 0]),
        |_| Reply::Bytes(vec![0, 0, 0, 0]),
        // The right correlation id, followed by garbage.
        |call| {
            let mut bytes = vec![0, 0, 0, 12];
            bytes.extend(call.correlation_id.to_be_bytes());
            bytes.extend([0xff; 8]);
            Reply::Bytes(bytes)
        },
        // An array of two billion brokers.
        |call| {
            let mut bytes = vec![0, 0, 0, 14];
            bytes.extend(call.correlation_id.to_be_bytes());
            bytes.extend([0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x07]);
            Reply::Bytes(bytes)
        },
    ];
    for reply in nonsense {
        let error = outcome(reply).await.unwrap_err();
        assert!(matches!(error, Error::Protocol { .. }), "{error}");
        assert!(!error.is_retriable());
    }
}

#[tokio::test]
async fn unsolicited_response_closes_the_connection() {
    let fake = Fake::start(|call| match call.key {
        ApiKey::API_VERSIONS => call.answer(&versions(&[])),
        _ => {
            let answer = call.answer(&MetadataResponse::default());
            let Reply::Bytes(bytes) = answer else { unreachable!() };
            Reply::Bytes([bytes.clone(), bytes].concat())
        }
    })
    .await;
    let connection =
        Connection::open(&fake.address.to_string(), &config(fake.address)).await.unwrap();
    connection.send(&MetadataRequest::default()).await.unwrap();
    // A later request fails. Its error depends on when the extra response is read.
    let error = loop {
        match connection.send(&MetadataRequest::default()).await {
            Ok(_) => {}
            Err(error) => break error,
        }
    };
    assert!(matches!(error, Error::Disconnected { .. } | Error::Protocol { .. }), "{error}");
}

#[tokio::test(start_paused = true)]
async fn missing_response_times_out_and_closes_the_connection() {
    // The paused clock advances whenever all tasks are idle, so this takes no real time.
    let fake = Fake::start(|call| match call.key {
        ApiKey::API_VERSIONS => call.answer(&versions(&[])),
        _ => Reply::Silence,
    })
    .await;
    let config = config(fake.address).request_timeout(Duration::from_secs(3600));
    let connection = Connection::open(&fake.address.to_string(), &config).await.unwrap();
    let request = MetadataRequest::default();
    let late = connection.start(&request, Duration::from_secs(7200)).await.unwrap();
    let first = connection.start(&request, Duration::from_secs(3600)).await.unwrap();
    let error = first.await.unwrap_err();
    assert!(matches!(error, Error::Timeout { .. }), "{error}");
    assert!(error.is_retriable());
    // Responses are ordered, so one timeout fails every request on the connection.
    assert!(late.await.is_err());
    assert!(connection.is_closed());
}

#[tokio::test]
async fn cancelling_a_pipelined_request_does_not_affect_the_others() {
    let mut held: Vec<Call> = Vec::new();
    let fake = Fake::start(move |call| match call.key {
        ApiKey::API_VERSIONS => call.answer(&versions(&[])),
        _ => {
            held.push(call.clone());
            if held.len() < 3 {
                return Reply::Silence;
            }
            // Respond only after all three requests have arrived.
            let answers = held.iter().enumerate().map(|(index, call)| {
                let controller_id = 100 + index as i32;
                let response = MetadataResponse { controller_id, ..MetadataResponse::default() };
                match call.answer(&response) {
                    Reply::Bytes(bytes) => bytes,
                    _ => unreachable!(),
                }
            });
            Reply::Bytes(answers.collect::<Vec<_>>().concat())
        }
    })
    .await;
    let connection =
        Connection::open(&fake.address.to_string(), &config(fake.address)).await.unwrap();
    let within = Duration::from_secs(20);
    let request = MetadataRequest::default();
    let first = connection.start(&request, within).await.unwrap();
    let given_up = connection.start(&request, within).await.unwrap();
    let third = connection.start(&request, within).await.unwrap();
    drop(given_up);
    assert_eq!(third.await.unwrap().controller_id, 102);
    assert_eq!(first.await.unwrap().controller_id, 100);
}

#[tokio::test]
async fn client_negotiates_lower_versions_with_an_older_broker() {
    let fake = Fake::start(|call| {
        if call.key == ApiKey::API_VERSIONS && call.version > 1 {
            // Brokers reject an unknown version in the format of version 0.
            let response = ApiVersionsResponse {
                error_code: ErrorCode::UNSUPPORTED_VERSION,
                api_keys: vec![ApiVersion {
                    api_key: 18,
                    min_version: 0,
                    max_version: 1,
                    ..ApiVersion::default()
                }],
                ..ApiVersionsResponse::default()
            };
            let answer = encode_response(call.correlation_id, 0, &response).unwrap();
            return Reply::Bytes(answer.segments().concat());
        }
        match call.key {
            ApiKey::API_VERSIONS => {
                let mut known = versions(&[(ApiKey::METADATA, 5)]);
                known.api_keys.retain(|api| api.api_key != ApiKey::PRODUCE.0);
                call.answer(&known)
            }
            _ => {
                assert_eq!(call.version, 5);
                call.answer(&MetadataResponse::default())
            }
        }
    })
    .await;
    let connection =
        Connection::open(&fake.address.to_string(), &config(fake.address)).await.unwrap();
    connection.send(&MetadataRequest::default()).await.unwrap();
    let error = connection.send(&ProduceRequest::default()).await.unwrap_err();
    assert!(matches!(error, Error::Unsupported { api: "Produce", .. }), "{error}");
}

#[tokio::test]
async fn bad_api_versions_response_fails_the_connection() {
    for reply in [Reply::Close, Reply::Bytes(b"220 smtp.example.com ESMTP\r\n".into())] {
        let fake = Fake::start(move |_| reply.clone()).await;
        let error =
            Connection::open(&fake.address.to_string(), &config(fake.address)).await.unwrap_err();
        assert!(
            error.to_string().contains(&fake.address.to_string()),
            "names the address: {error}"
        );
    }
    // Negotiation must end if the broker rejects even a version that it advertises.
    let fake = Fake::start(|call| {
        let response =
            ApiVersionsResponse { error_code: ErrorCode::UNSUPPORTED_VERSION, ..versions(&[]) };
        let answer = encode_response(call.correlation_id, 0, &response).unwrap();
        Reply::Bytes(answer.segments().concat())
    })
    .await;
    let error = Connection::open(&fake.address.to_string(), &config(fake.address)).await;
    assert!(matches!(error, Err(Error::Unsupported { .. })), "{error:?}");
}

#[tokio::test]
async fn bootstrap_uses_any_reachable_address_and_reports_failures() {
    let (listener, address) = Fake::bind().await;
    let fake =
        Fake::run(listener, move |call| basics(call, &[address], &[1]).unwrap_or(Reply::Close));
    // Connections to a port that was just released are refused.
    let (closed, refused) = Fake::bind().await;
    drop(closed);
    let both = [refused.to_string(), fake.address.to_string()];
    for _ in 0..8 {
        Cluster::connect(synod_client::ClientConfig::new(both.clone())).await.unwrap();
    }
    let error = Cluster::connect(config(refused)).await.unwrap_err();
    assert!(error.to_string().contains(&refused.to_string()), "{error}");
    assert!(error.to_string().contains("connection refused"), "{error}");
}
