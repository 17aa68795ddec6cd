//! Producer ids, and one transaction `x` from its beginning to its end.

use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    FindCoordinatorRequest, InitProducerIdRequest, InitProducerIdResponse as Producer,
    ListTransactionsRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
    WriteTxnMarkersRequest,
};

use super::groups::group;
use super::topics::MIXED;
use super::trial::{Trial, each};
use crate::support::batch::Batch;
use crate::support::wire::{produce_request, text, topic_name};

/// The attribute of a batch that belongs to a transaction.
const TRANSACTIONAL: i16 = 1 << 4;

pub(super) fn run(trial: &mut Trial) {
    let find =
        FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text("x")]);
    trial.until(4, &find, |it| it.coordinators[0].error_code == 0);
    let [x, _] = ["x", "y"].map(|name| trial.until(4, &init(Some(name)), |it| it.error_code == 0));
    trial.until(0, &ListTransactionsRequest::default(), |it| it.error_code == 0);
    trial.row("transaction", 4..=6, &find, "describe txn x");
    producer_ids(trial);
    partitions(trial, &x);
    batches(trial, &x);
    offsets(trial, &x);
    administration(trial);
    let end = EndTxnRequest::default()
        .with_transactional_id(id("x"))
        .with_producer_id(x.producer_id)
        .with_producer_epoch(x.producer_epoch);
    trial.under("abort", 5, &end, &["describe txn x, all topic *, all cluster"]);
    trial.row("", 0..=4, &end.with_committed(true), "write txn x");
}

fn id(name: &str) -> TransactionalId {
    TransactionalId(text(name))
}

fn init(name: Option<&str>) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(name.map(id))
        .with_transaction_timeout_ms(600_000)
}

fn producer_ids(trial: &mut Trial) {
    trial.row("transactional", 0..=5, &init(Some("y")), "write txn y");
    trial.under("fencing", 5, &init(Some("x")), &["write txn y, all topic *, all cluster"]);
    trial.under("empty id", 5, &init(Some("")), &["", "all cluster", "write txn *"]);
    trial.row("", 0..=5, &init(None), "idempotent-write cluster");
    let sets = [
        "write topic unknown",
        "write topic t*",
        "all topic *",
        "read topic *, write txn *",
        "write topic t, deny write topic t",
        "write topic t, deny write topic u",
        "write topic t, deny all topic *",
        "write topic tt, deny write topic t*",
        "write topic tt*, deny write topic t*",
        "write topic t*, deny write topic t",
        "write topic *, deny write topic t*",
        "write topic t from 127.0.0.2",
        "write topic t, deny idempotent-write cluster",
    ];
    trial.under("", 5, &init(None), &sets);
}

fn partitions(trial: &mut Trial, x: &Producer) {
    let topic = |name: &str| {
        AddPartitionsToTxnTopic::default().with_name(topic_name(name)).with_partitions(vec![0])
    };
    let add = |topics| {
        AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id("x"))
            .with_v3_and_below_producer_id(x.producer_id)
            .with_v3_and_below_producer_epoch(x.producer_epoch)
            .with_v3_and_below_topics(each(topics, topic))
    };
    trial.under("mixed", 3, &add(MIXED), &["write txn x, write topic t*"]);
    trial.row("", 0..=3, &add(&["t"]), "write txn x, write topic t");
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(id("x"))
        .with_producer_id(x.producer_id)
        .with_producer_epoch(x.producer_epoch)
        .with_topics(vec![topic("u")]);
    let of_brokers = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    trial.under("", 5, &of_brokers, &["all txn *, all topic *"]);
    trial.row("", 4..=5, &of_brokers, "cluster-action cluster");
}

fn batches(trial: &mut Trial, x: &Producer) {
    let produce = |name: Option<&str>, batch: Batch| {
        produce_request("t", 0, -1, batch.encode()).with_transactional_id(name.map(id))
    };
    let batch = |sequence| Batch {
        attributes: TRANSACTIONAL,
        ..Batch::of(&["a"]).with_producer(x.producer_id.0, x.producer_epoch, sequence)
    };
    trial.row("transactional", 3..=11, &produce(Some("x"), batch(0)), "write txn x, write topic t");
    trial.under("transactional", 12, &produce(Some("x"), batch(1)), &["write topic t"]);
    let sets = ["write topic t", "write topic t, write txn *"];
    trial.under("transactional without an id", 11, &produce(None, batch(1)), &sets);
    trial.under("plain with an id", 11, &produce(Some("x"), Batch::of(&["a"])), &sets[..1]);
}

fn offsets(trial: &mut Trial, x: &Producer) {
    let add = AddOffsetsToTxnRequest::default()
        .with_transactional_id(id("x"))
        .with_producer_id(x.producer_id)
        .with_producer_epoch(x.producer_epoch)
        .with_group_id(group("g"));
    trial.row("", 0..=4, &add, "write txn x, read group g");
    let topic = |name: &str| {
        let partitions = vec![TxnOffsetCommitRequestPartition::default()];
        TxnOffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions)
    };
    let commit = |topics| {
        TxnOffsetCommitRequest::default()
            .with_transactional_id(id("x"))
            .with_producer_id(x.producer_id)
            .with_producer_epoch(x.producer_epoch)
            .with_group_id(group("g"))
            .with_topics(each(topics, topic))
    };
    trial.row("", 0..=5, &commit(&["t"]), "write txn x, read group g, read topic t");
    trial.under("mixed", 4, &commit(MIXED), &["write txn x, read group g, read topic t*"]);
}

fn administration(trial: &mut Trial) {
    let describe =
        |ids| DescribeTransactionsRequest::default().with_transactional_ids(each(ids, id));
    trial.row("", 0..=0, &describe(&["x"]), "describe txn x");
    let mixed = describe(&["y", "x", "y-unknown", "x-unknown"]);
    trial.under("mixed", 0, &mixed, &["write txn x*, describe topic t", "all cluster"]);
    let list = ListTransactionsRequest::default();
    trial.row("", 0..=2, &list, "describe txn x");
    trial.under("", 2, &list, &["describe txn *", "all cluster"]);

    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name("u"))
        .with_partition_indexes(vec![0]);
    let marker =
        WritableTxnMarker::default().with_producer_id(ProducerId(777_777)).with_topics(vec![topic]);
    let write = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    trial.under("", 1, &write, &["all topic *, all txn *", "cluster-action cluster"]);
    trial.under("", 1, &write, &["all cluster, deny alter cluster"]);
    trial.row("", 1..=1, &write, "alter cluster");
}
