//! Several requests in flight on one connection.

use std::time::Duration;

use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use kafka_protocol::messages::api_versions_request::ApiVersionsRequest;
use kafka_protocol::messages::create_topics_request::CreateTopicsRequest;
use kafka_protocol::messages::end_txn_request::EndTxnRequest;
use kafka_protocol::messages::fetch_request::FetchRequest;
use kafka_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use kafka_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use kafka_protocol::messages::metadata_request::MetadataRequest;
use kafka_protocol::messages::produce_request::ProduceRequest;
use kafka_protocol::messages::{InitProducerIdResponse, TransactionalId};

use crate::bad_input::Watched;
use crate::support::batch::Batch;
use crate::support::wire::{
    Connection, fetch_request, frame, new_topic_request, produce_request, read_partition, text,
    topic_name,
};

/// A wait in ms that no test sits out: something must end it.
const FOR_EVER: i32 = 1_000_000;

#[test]
fn a_parked_fetch_delays_no_later_produce() {
    let mut watched = Watched::start();
    watched.create("quiet");
    watched.create("busy");
    let mut first = watched.connect();
    first.send(11, &fetch_request("quiet", 0, 0, FOR_EVER)).expect("a request can be sent");
    let records = Batch::of(&["behind a fetch"]).encode();
    first.send(9, &produce_request("busy", 0, -1, records)).expect("a request can be sent");
    first.send(0, &ApiVersionsRequest::default()).expect("a request can be sent");

    // The produce is done although the fetch before it still waits.
    let mut second = watched.connect();
    let seen = second.call(11, &fetch_request("busy", 0, 0, FOR_EVER));
    assert_eq!(seen.responses[0].partitions[0].high_watermark, 1);
    assert!(first.stays_silent(Duration::from_millis(20)), "an answer before its turn");

    // What ends the fetch lets all three answers go, in the order of the requests.
    let records = Batch::of(&["wakes the fetch"]).encode();
    second.call(9, &produce_request("quiet", 0, -1, records));
    let (id, fetched) = first.receive::<FetchRequest>(11).expect("the first answer");
    assert_eq!((id, fetched.responses[0].partitions[0].high_watermark), (1, 1));
    let (id, produced) = first.receive::<ProduceRequest>(9).expect("the second answer");
    assert_eq!((id, produced.responses[0].partition_responses[0].error_code), (2, 0));
    let (id, _) = first.receive::<ApiVersionsRequest>(0).expect("the third answer");
    assert_eq!(id, 3);
    watched.check();
}

#[test]
fn hundreds_of_requests_in_flight_are_answered_in_order() {
    const COUNT: i32 = 500;
    let mut watched = Watched::start();
    watched.create("busy");
    let mut connection = watched.connect();
    let mut bytes = Vec::new();
    for id in 1..=COUNT {
        bytes.extend(match id % 3 {
            0 => frame(id, 0, &ApiVersionsRequest::default()),
            1 => {
                let records = Batch::of(&[format!("record {id}")]).encode();
                frame(id, 9, &produce_request("busy", 0, -1, records))
            }
            _ => {
                let request = MetadataRequest::default().with_topics(Some(Vec::new()));
                frame(id, 1, &request)
            }
        });
    }
    connection.send_bytes(&bytes).expect("requests can be sent");
    for id in 1..=COUNT {
        let frame = connection.receive_frame().expect("an answer");
        let answered = i32::from_be_bytes(frame[..4].try_into().expect("a correlation id"));
        assert_eq!(answered, id);
    }
    let read = read_partition(&mut connection, "busy", 0, 0);
    let read: Vec<_> = read.iter().map(|record| record.value.clone().unwrap_or_default()).collect();
    let expected: Vec<_> =
        (1..=COUNT).filter(|id| id % 3 == 1).map(|id| format!("record {id}")).collect();
    assert_eq!(read, expected);
    watched.check();
}

/// A producer that wants no answer (`acks=0`) learns of a refusal by the end of its connection,
/// also where only the partition's leader refuses; whoever wants one gets the code.
#[test]
fn a_refusal_that_cannot_be_answered_ends_the_connection_after_earlier_answers() {
    const OUT_OF_ORDER: i16 = 45;
    let mut watched = Watched::start();
    watched.create("sequenced");
    let produce = |acks, sequence| {
        let batch = Batch::of(&["x"]).with_producer(9, 0, sequence);
        produce_request("sequenced", 0, acks, batch.encode())
    };
    let mut connection = watched.connect();
    for (acks, sequence, expected) in [(-1, 0, 0), (1, 5, OUT_OF_ORDER), (-1, 5, OUT_OF_ORDER)] {
        let response = connection.call(9, &produce(acks, sequence));
        assert_eq!(response.responses[0].partition_responses[0].error_code, expected);
    }
    let parked = fetch_request("sequenced", 0, 1, 300);
    connection.send(11, &parked).expect("a request can be sent");
    connection.send(9, &produce(0, 5)).expect("a request can be sent");
    let (_, fetched) = connection.receive::<FetchRequest>(11).expect("the earlier answer");
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, 1);
    assert!(connection.is_closed_silently(), "the producer was told nothing");
    watched.check();
}

/// What cannot be a request ends the connection, and takes no answer with it that was due before.
#[test]
fn requests_before_garbage_are_answered() {
    let mut watched = Watched::start();
    let unknown = frame(2, 0, &ApiVersionsRequest::default());
    let unknown = [&unknown[..4], &[0x7f, 0x7f], &unknown[6..]].concat();
    for garbage in [&i32::MAX.to_be_bytes()[..], &unknown] {
        let mut connection = watched.connect();
        connection.send(11, &fetch_request("watched", 0, 1, 300)).expect("a request can be sent");
        connection.send_bytes(garbage).expect("bytes can be sent");
        connection.receive::<FetchRequest>(11).expect("the earlier answer");
        assert!(connection.is_closed_silently());
    }
    watched.check();
}

/// Two clients say nothing while one fills the pipe and never reads: they must not notice.
#[test]
fn a_client_that_never_reads_harms_nobody() {
    let mut watched = Watched::start();
    let mut greedy = watched.connect();
    let request = frame(1, 1, &MetadataRequest::default().with_topics(None));
    let many = request.repeat(1000);
    greedy.limit_writes(Duration::from_millis(500));
    // The broker stops reading at some point, and so does this loop.
    for _ in 0..1000 {
        if greedy.send_bytes(&many).is_err() {
            break;
        }
    }
    watched.check_memory();
    drop(greedy);
    watched.check_memory();
}

/// The connection rejects these first batches, so the shard never sees them.
#[test]
fn second_batch_does_not_overtake_a_first_one_that_was_corrupt_or_came_before_its_topic() {
    const CORRUPT: i16 = 2;
    const UNKNOWN_TOPIC: i16 = 3;
    const NOT_LEADER: i16 = 6;
    let mut watched = Watched::start();
    watched.create("old");
    for (topic, crc, code) in [("old", Some(0), CORRUPT), ("new", None, UNKNOWN_TOPIC)] {
        let mut connection = watched.connect();
        let mut produce = |sequence, crc| {
            let batch = Batch { crc, ..Batch::of(&["x"]).with_producer(9, 0, sequence) };
            let response = connection.call(9, &produce_request(topic, 0, -1, batch.encode()));
            let partition = &response.responses[0].partition_responses[0];
            (partition.error_code, partition.base_offset)
        };
        assert_eq!(produce(0, crc), (code, -1));
        watched.create(topic);
        assert_eq!([1, 0, 1].map(|it| produce(it, None)), [(NOT_LEADER, -1), (0, 0), (0, 1)]);
    }
}

#[test]
fn requests_sent_at_once_see_the_effects_of_those_before_them() {
    let watched = Watched::start();
    let mut connection = watched.connect();
    let requests = [
        frame(1, 5, &new_topic_request("new", 1, &[])),
        frame(2, 9, &produce_request("new", 0, -1, Batch::of(&["x"]).encode())),
        frame(3, 11, &fetch_request("new", 0, 0, 0)),
    ];
    connection.send_bytes(&requests.concat()).expect("requests can be sent");
    let (_, created) = connection.receive::<CreateTopicsRequest>(5).expect("a response");
    assert_eq!(created.topics[0].error_code, 0);
    let (_, produced) = connection.receive::<ProduceRequest>(9).expect("a response");
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    let (_, fetched) = connection.receive::<FetchRequest>(11).expect("a response");
    assert_eq!(fetched.responses[0].partitions[0].high_watermark, 1);
}

/// Starts a transactional producer. Returns it with the request that adds `watched-0`.
fn init_producer(
    connection: &mut Connection,
    id: &TransactionalId,
) -> (InitProducerIdResponse, AddPartitionsToTxnRequest) {
    let find = FindCoordinatorRequest::default().with_key_type(1).with_key(id.0.clone());
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(id.clone()))
        .with_transaction_timeout_ms(60_000);
    let attempts = (0..1_000).map(|_| (connection.call(1, &find), connection.call(1, &init)).1);
    let who = attempts.into_iter().find(|it| it.error_code == 0).expect("a coordinator");
    let topic = AddPartitionsToTxnTopic::default().with_name(topic_name("watched"));
    let add = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(id.clone())
        .with_v3_and_below_producer_id(who.producer_id)
        .with_v3_and_below_producer_epoch(who.producer_epoch)
        .with_v3_and_below_topics(vec![topic.with_partitions(vec![0])]);
    (who, add)
}

#[test]
fn batch_behind_one_that_got_invalid_txn_state_is_out_of_order() {
    let watched = Watched::start();
    let (mut connection, id) = (watched.connect(), TransactionalId(text("early")));
    let (who, add) = init_producer(&mut connection, &id);
    let write = |connection: &mut Connection, sequence| {
        let batch =
            Batch::of(&["x"]).with_producer(who.producer_id.0, who.producer_epoch, sequence);
        let request =
            produce_request("watched", 0, -1, Batch { attributes: 1 << 4, ..batch }.encode());
        let response = connection.call(9, &request.with_transactional_id(Some(id.clone())));
        response.responses[0].partition_responses[0].error_code
    };
    assert_eq!(write(&mut connection, 0), 48);
    connection.call(0, &add);
    assert_eq!([1, 1, 0, 1].map(|it| write(&mut connection, it)), [45, 45, 0, 0]);
}

/// As librdkafka does when the application aborts right after `produce()`.
#[test]
fn abort_waits_for_the_add_partitions_before_it() {
    let watched = Watched::start();
    let (mut connection, id) = (watched.connect(), TransactionalId(text("pipelined")));
    let (who, add) = init_producer(&mut connection, &id);
    let end = EndTxnRequest::default()
        .with_transactional_id(id)
        .with_producer_id(who.producer_id)
        .with_producer_epoch(who.producer_epoch);
    for round in 0..20 {
        let end = end.clone().with_committed(round % 2 == 0);
        let requests = [frame(1, 0, &add), frame(2, 0, &end)].concat();
        connection.send_bytes(&requests).expect("requests can be sent");
        let (_, added) = connection.receive::<AddPartitionsToTxnRequest>(0).expect("a response");
        let (_, ended) = connection.receive::<EndTxnRequest>(0).expect("a response");
        let added = &added.results_by_topic_v3_and_below[0].results_by_partition[0];
        assert_eq!((added.partition_error_code, ended.error_code), (0, 0), "round {round}");
    }
}
