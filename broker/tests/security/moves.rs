//! TLS and SASL sessions survive the moves of their connections between the threads of shards. A
//! debug build moves them at any load.

use std::io::{Read, Write};
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use kafka_protocol::protocol::Decodable;

use super::logins::{SASL, log_in, start};
use super::site::{PASSWORD, Site, metric, says};
use crate::support::batch::Batch;
use crate::support::wire::{Connection, READ_TIMEOUT, create_topic, frame, produce_request};

const MOVES: &str = "synod_connection_moves_total";

fn request() -> ProduceRequest {
    produce_request("orders", 0, -1, Batch::of(&[[7; 3000]]).encode())
}

/// The base offset in the next response, which has version 8.
fn read_offset(stream: &mut impl Read) -> i64 {
    let mut size = [0; 4];
    stream.read_exact(&mut size).expect("a response");
    let mut body = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut body).expect("a whole response");
    let response = ProduceResponse::decode(&mut Bytes::from(body).split_off(4), 8).expect("valid");
    response.responses[0].partition_responses[0].base_offset
}

#[test]
fn requests_that_tls_has_read_ahead_move_with_their_connection() {
    let site = Site::new();
    let broker = site.start("listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0 shards=2");
    create_topic(&mut Connection::open(broker.listener("PLAINTEXT")), "orders", 1, &[]);
    // One of them has another shard than the partition as its home.
    let mut streams = [(); 2].map(|()| site.dial(broker.listener("SSL"), None));
    let requests = frame(1, 8, &request()).repeat(20);
    let (mut offsets, deadline) = (0.., Instant::now() + READ_TIMEOUT);
    while metric(&broker, MOVES) < 4 {
        assert!(Instant::now() < deadline, "too few moves");
        for stream in &mut streams {
            stream.write_all(&requests).and_then(|()| stream.flush()).expect("sent");
            offsets.by_ref().take(20).for_each(|offset| assert_eq!(read_offset(stream), offset));
        }
    }
}

#[tokio::test]
async fn the_session_of_a_moved_connection_ends() {
    let site = Site::new();
    let broker = start(&site, "sasl.session_lifetime=3s shards=2");
    let open = || {
        let mut connection = Connection::open(broker.listener(SASL));
        assert_eq!(log_in(&mut connection, "admin", PASSWORD).error_code, 0);
        connection
    };
    create_topic(&mut open(), "orders", 1, &[]);
    let deadline = Instant::now() + READ_TIMEOUT;
    // Each new connection has the other shard as its home.
    while metric(&broker, MOVES) == 0 {
        let mut connection = open();
        while let Ok(response) = connection.try_call(9, &request()) {
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
            assert!(Instant::now() < deadline, "the session has not ended");
        }
    }
    says(&broker, "the SASL session expired").await;
}
