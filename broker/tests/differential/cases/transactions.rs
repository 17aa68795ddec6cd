//! Transactions: validation of each step (begin, produce, commit offsets, end), and the records
//! visible to consumers meanwhile.

use std::time::Instant;

use kafka_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use kafka_protocol::messages::api_versions_request::ApiVersionsRequest;
use kafka_protocol::messages::describe_transactions_request::DescribeTransactionsRequest;
use kafka_protocol::messages::end_txn_request::EndTxnRequest;
use kafka_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use kafka_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsRequest, ListOffsetsTopic};
use kafka_protocol::messages::list_transactions_request::ListTransactionsRequest;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{BrokerId, GroupId, ProducerId, TransactionalId};

use super::{fetch, offsets, produce};
use crate::differential::run::{Answer, Run, error, list};
use crate::support::batch::Batch;
use crate::support::wire::{READ_TIMEOUT, produce_request, text, topic_name};

/// Codes after which clients ask again: loading, not available, not the coordinator, and the last
/// transaction is being ended.
const AGAIN: [i16; 4] = [14, 15, 16, 51];

/// What a coordinator is looked for by.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;

const INIT: i16 = 4;
const ADD: i16 = 3;
const END: i16 = 3;

/// A producer as its coordinator knows it.
#[derive(Clone, Copy)]
pub(super) struct Who(pub(super) i64, pub(super) i16);

pub(crate) fn run(run: &mut Run) {
    let topic = run.create("transacted", 2, &[]);
    let id = run.topic("tx");
    find(run, &id, TRANSACTION, "kind 1");
    beginnings(run, &id);
    let who = begin(run, &id);
    ends(run, &id, who, &topic);
    let who = begin(run, &id);
    data(run, &id, who, &topic);
    group_offsets(run, &id, who, &topic);
    leaders_that_add(run, &id, who);
    new_epochs(run);
    descriptions(run, &id);
}

/// Leaves a transaction open that has written to a topic's first partition.
pub(super) fn open(run: &Run, id: &str, topic: &str) -> Who {
    let who = begin(run, id);
    let added = add(run, id, who, &[(topic, 0)]);
    let written = added.and_then(|_| write(run, Some(id), topic, who, 0));
    assert!(written.is_ok_and(|answer| answer.contains("ok")), "a transaction is open");
    who
}

/// Repeats what clients would repeat, and notes the last answer.
pub(super) fn insist(mut ask: impl FnMut() -> Answer<i16>) -> Answer<String> {
    let deadline = Instant::now() + READ_TIMEOUT;
    loop {
        let code = ask()?;
        if !AGAIN.contains(&code) || Instant::now() > deadline {
            return Ok(error(code));
        }
        std::thread::yield_now();
    }
}

fn find(run: &mut Run, id: &str, kind: i8, case: &str) {
    let request =
        FindCoordinatorRequest::default().with_key_type(kind).with_coordinator_keys(vec![text(id)]);
    let answer =
        insist(|| run.call(4, &request).map(|response| response.coordinators[0].error_code));
    run.note(&format!("transactions, coordinator of {case}"), answer);
}

pub(super) fn init(id: &str) -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(id))))
        .with_transaction_timeout_ms(60_000)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1)
}

pub(super) fn begin(run: &Run, id: &str) -> Who {
    let mut who = Who(-1, -1);
    let begun = insist(|| {
        run.call(INIT, &init(id)).map(|response| {
            who = Who(response.producer_id.0, response.producer_epoch);
            response.error_code
        })
    });
    assert!(matches!(begun.as_deref(), Ok("ok")), "a producer begins");
    who
}

fn beginnings(run: &mut Run, id: &str) {
    let Who(first, epoch) = begin(run, id);
    let as_was = |id_was: i64, epoch: i16| {
        init(id).with_producer_id(ProducerId(id_was)).with_producer_epoch(epoch)
    };
    let cases = [
        ("again", init(id)),
        ("time-out 0", init(id).with_transaction_timeout_ms(0)),
        ("time-out 15 min", init(id).with_transaction_timeout_ms(900_000)),
        ("time-out over 15 min", init(id).with_transaction_timeout_ms(900_001)),
        ("as it is", as_was(first, epoch + 2)),
        ("as it was before, again", as_was(first, epoch + 2)),
        ("as it was long ago", as_was(first, epoch)),
        ("as somebody else", as_was(first + 1_000_000, 0)),
        ("id without epoch", as_was(first, -1)),
    ];
    for (case, request) in cases {
        let mut now = -1;
        let answer = insist(|| {
            run.call(INIT, &request).map(|response| {
                now = response.producer_epoch;
                response.error_code
            })
        });
        let answer = answer.map(|code| format!("{code}, {} later", now - epoch));
        run.note(&format!("transactions, begin {case}"), answer);
    }
}

fn add(
    run: &Run,
    id: &str,
    Who(producer, epoch): Who,
    partitions: &[(&str, i32)],
) -> Answer<String> {
    let topic = |(name, partition): &(&str, i32)| {
        AddPartitionsToTxnTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![*partition])
    };
    let request = AddPartitionsToTxnRequest::default()
        .with_v3_and_below_transactional_id(TransactionalId(text(id)))
        .with_v3_and_below_producer_id(ProducerId(producer))
        .with_v3_and_below_producer_epoch(epoch)
        .with_v3_and_below_topics(partitions.iter().map(topic).collect());
    let mut shown = String::new();
    let answer = insist(|| {
        let mut response = run.call(ADD, &request)?;
        // The oracle's order is a hash's.
        response.results_by_topic_v3_and_below.sort_by(|a, b| a.name.cmp(&b.name));
        shown = list(&response.results_by_topic_v3_and_below, |topic| {
            list(&topic.results_by_partition, |it| error(it.partition_error_code))
        });
        let first = response.results_by_topic_v3_and_below.first();
        Ok(first.map_or(0, |it| it.results_by_partition[0].partition_error_code))
    });
    answer.map(|_| shown)
}

pub(super) fn end_request(id: &str, Who(producer, epoch): Who, commit: bool) -> EndTxnRequest {
    EndTxnRequest::default()
        .with_transactional_id(TransactionalId(text(id)))
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_committed(commit)
}

fn end(run: &Run, id: &str, who: Who, commit: bool) -> Answer<String> {
    let request = end_request(id, who, commit);
    insist(|| run.call(END, &request).map(|response| response.error_code))
}

fn ends(run: &mut Run, id: &str, who: Who, topic: &str) {
    let Who(producer, epoch) = who;
    let (older, other) = (Who(producer, epoch - 1), Who(producer + 1_000_000, epoch));
    let answer = end(run, id, who, true);
    run.note("transactions, commit with nothing open", answer);
    for (case, who, partitions) in [
        ("older epoch", older, &[(topic, 0)][..]),
        ("another producer", other, &[(topic, 0)]),
        ("unknown topic", who, &[(topic, 0), ("zzz", 0)]),
        ("unknown partition", who, &[(topic, 7)]),
        ("nothing", who, &[]),
        ("one partition", who, &[(topic, 0)]),
        ("it again", who, &[(topic, 0)]),
    ] {
        let answer = add(run, id, who, partitions);
        run.note(&format!("transactions, add {case}"), answer);
    }
    for (case, who, commit) in [
        ("commit of an older epoch", older, true),
        ("commit of another producer", other, true),
        ("commit", who, true),
        ("commit, again", who, true),
        ("abort after that", who, false),
    ] {
        let answer = end(run, id, who, commit);
        run.note(&format!("transactions, {case}"), answer);
    }
    let answer = end(run, &run.topic("unknown-tx"), who, true);
    run.note("transactions, commit of an unknown id", answer);
}

fn write(run: &Run, id: Option<&str>, topic: &str, who: Who, sequence: i32) -> Answer<String> {
    write_in(9, run, id, topic, who, sequence)
}

fn write_in(
    version: i16,
    run: &Run,
    id: Option<&str>,
    topic: &str,
    Who(producer, epoch): Who,
    sequence: i32,
) -> Answer<String> {
    let batch = Batch { attributes: 0x10, ..Batch::of(&["a", "b"]) };
    let records = batch.with_producer(producer, epoch, sequence).encode();
    let request = produce_request(topic, 0, -1, records)
        .with_transactional_id(id.map(|id| TransactionalId(text(id))));
    run.call(version, &request).map(|response| produce::show(version, &response))
}

/// What clients of `transaction.version` 2 do: they leave it to others to add partitions, and go on
/// with another epoch after each transaction.
fn new_epochs(run: &mut Run) {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let answer = run.call(4, &request).map(|response| {
        let is_it = |name: &str| name == "transaction.version";
        let has = response.supported_features.iter().find(|it| is_it(&it.name));
        let in_force = response.finalized_features.iter().find(|it| is_it(&it.name));
        let has = has.map(|it| (it.min_version, it.max_version));
        let in_force = in_force.map(|it| (it.min_version_level, it.max_version_level));
        format!("{has:?} in force {in_force:?}")
    });
    run.note("transactions, the feature", answer);
    let (id, topic) = (run.topic("new-tx"), run.create("new-epochs", 2, &[]));
    find(run, &id, TRANSACTION, "a newer client");
    let Who(producer, first) = begin(run, &id);
    let at = |epoch| Who(producer, first + epoch);
    let write = |run: &mut Run, case: &str, epoch, sequence| {
        let answer = write_in(12, run, Some(&id), &topic, at(epoch), sequence);
        run.note(&format!("transactions, new epochs, write {case}"), answer);
    };
    let end = |run: &mut Run, case: &str, epoch, commit| {
        let mut next = String::new();
        let answer = insist(|| {
            let response = run.call(5, &end_request(&id, at(epoch), commit))?;
            if response.error_code == 0 {
                let is_same = response.producer_id.0 == producer;
                next = format!(", epoch {} same id {is_same}", response.producer_epoch - first);
            }
            Ok(response.error_code)
        });
        let answer = answer.map(|code| format!("{code}{next}"));
        run.note(&format!("transactions, new epochs, {case}"), answer);
    };
    end(run, "commit with nothing open", 0, true);
    write(run, "from 3 on", 0, 3);
    write(run, "", 0, 0);
    offsets_in(run, &id, at(0), &topic);
    end(run, "commit", 0, true);
    end(run, "commit, again", 0, true);
    end(run, "abort after that", 0, false);
    write(run, "in the last epoch", 0, 2);
    write(run, "the next one", 1, 0);
    end(run, "late commit", 0, true);
    end(run, "abort", 1, false);
    end(run, "abort, again", 1, false);
    end(run, "abort with nothing open", 2, false);
    end(run, "epoch to come", 5, false);
    settle(run, &topic, 6);
    readers(run, &topic, "new epochs");
}

/// Commits offsets of a group that nobody has added to the transaction.
fn offsets_in(run: &mut Run, id: &str, Who(producer, epoch): Who, topic: &str) {
    let group = run.topic("new-tx-group");
    find(run, &group, GROUP, "its group");
    let partition =
        TxnOffsetCommitRequestPartition::default().with_partition_index(0).with_committed_offset(3);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(TransactionalId(text(id)))
        .with_group_id(GroupId(text(&group)))
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_topics(vec![topic]);
    for version in [4, 5] {
        let answer = insist(|| {
            let response = run.call(version, &request)?;
            Ok(response.topics[0].partitions[0].error_code)
        });
        run.note(&format!("transactions, commit offsets that nobody added, v{version}"), answer);
    }
}

/// From version 12 on, the leader adds a partition to the transaction that writes to it.
fn leaders_that_add(run: &mut Run, id: &str, who: Who) {
    let topic = run.create("added", 1, &[]);
    for version in [10, 11, 12] {
        let answer = write_in(version, run, Some(id), &topic, who, 0);
        run.note(&format!("transactions, write before it is added, v{version}"), answer);
    }
    run.note("transactions, commit what the leader added", end(run, id, who, true));
    settle(run, &topic, 3);
    readers(run, &topic, "added by the leader");
}

fn data(run: &mut Run, id: &str, who: Who, topic: &str) {
    // The transaction before left a marker.
    let answer = produce::produce(run, topic, Batch::of(&["x"]).encode());
    run.note("transactions, plain records behind a marker", answer);
    let answer = write(run, None, topic, who, 0);
    run.note("transactions, write without an id", answer);
    let answer = write(run, Some(id), topic, who, 0);
    run.note("transactions, write before it is added", answer);
    let added = add(run, id, who, &[(topic, 0)]);
    run.note("transactions, add for data", added);
    let answer = write(run, Some(id), topic, who, 0);
    run.note("transactions, write", answer);
    readers(run, topic, "open");
    run.note("transactions, abort", end(run, id, who, false));
    settle(run, topic, 5);
    readers(run, topic, "aborted");
    let answer = write(run, Some(id), topic, who, 2);
    run.note("transactions, write after the end", answer);
}

/// Waits until the log has a marker, which brokers write after they have answered.
fn settle(run: &Run, topic: &str, end: i64) {
    let deadline = Instant::now() + READ_TIMEOUT;
    let stable = format!("stable {end}");
    let request = fetch::request(topic, vec![fetch::partition(0, end - 1)], 0);
    while !fetch::fetch(run, 12, &request).is_ok_and(|answer| answer.contains(&stable)) {
        assert!(Instant::now() < deadline, "no marker comes");
    }
}

pub(super) fn readers(run: &mut Run, topic: &str, case: &str) {
    for (level, name) in [(0, "all"), (1, "committed")] {
        let request = fetch::request(topic, vec![fetch::partition(0, 0)], 0);
        let request = request.with_isolation_level(level);
        let mut aborted = String::new();
        let answer = run.call(12, &request).map(|response| {
            let transactions = &response.responses[0].partitions[0].aborted_transactions;
            aborted = transactions
                .as_ref()
                .map_or("none told".into(), |all| list(all, |it| it.first_offset.to_string()));
            fetch::show(12, &response)
        });
        let answer = answer.map(|shown| format!("{shown} aborted {aborted}"));
        run.note(&format!("transactions, fetch {name}, {case}"), answer);
        let asked = ListOffsetsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![offsets::at(0, -1)]);
        let request = ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_isolation_level(level)
            .with_topics(vec![asked]);
        let answer = offsets::send(run, 5, &request);
        run.note(&format!("transactions, end of {name}, {case}"), answer);
    }
}

fn group_offsets(run: &mut Run, id: &str, who: Who, topic: &str) {
    let Who(producer, epoch) = who;
    let group = run.topic("tx-group");
    find(run, &group, GROUP, "kind 0");
    let group = GroupId(text(&group));
    let transactional_id = TransactionalId(text(id));
    let partition =
        TxnOffsetCommitRequestPartition::default().with_partition_index(0).with_committed_offset(3);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let commit = TxnOffsetCommitRequest::default()
        .with_transactional_id(transactional_id.clone())
        .with_group_id(group.clone())
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_topics(vec![topic]);
    let request = AddOffsetsToTxnRequest::default()
        .with_transactional_id(transactional_id)
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_group_id(group);
    let added = insist(|| run.call(3, &request).map(|response| response.error_code));
    run.note("transactions, add offsets", added);
    let answer = insist(|| {
        let response = run.call(3, &commit)?;
        Ok(response.topics[0].partitions[0].error_code)
    });
    run.note("transactions, commit offsets", answer);
    let of_a_member = commit.with_generation_id_or_member_epoch(4).with_member_id(text("m"));
    let answer = insist(|| {
        let response = run.call(3, &of_a_member)?;
        Ok(response.topics[0].partitions[0].error_code)
    });
    run.note("transactions, commit offsets of no member", answer);
    run.note("transactions, commit with offsets", end(run, id, who, true));
}

fn descriptions(run: &mut Run, id: &str) {
    let unknown = run.topic("unknown-tx");
    let ids = [id, &unknown].map(|id| TransactionalId(text(id)));
    let request = DescribeTransactionsRequest::default().with_transactional_ids(ids.to_vec());
    let answer = run.call(0, &request).map(|response| {
        list(&response.transaction_states, |it| {
            // Its markers may be on their way.
            let state = it.transaction_state.replace("Prepare", "Complete");
            format!("{} {state:?} {}", error(it.error_code), it.transaction_timeout_ms)
        })
    });
    run.note("transactions, describe", answer);
    let request = ListTransactionsRequest::default().with_state_filters(vec![text("Nonsense")]);
    let answer = run.call(0, &request).map(|response| {
        let unknown = list(&response.unknown_state_filters, |it| it.to_string());
        format!("{} {unknown} {}", error(response.error_code), response.transaction_states.len())
    });
    run.note("transactions, list by an unknown state", answer);
    let pattern = |text_of: &str| {
        let request = ListTransactionsRequest::default();
        request.with_transactional_id_pattern(Some(text(text_of)))
    };
    for (case, request) in
        [("id", pattern(id)), ("part of the id", pattern("tx")), ("(", pattern("("))]
    {
        let answer = run.call(2, &request).map(|response| {
            format!("{} {}", error(response.error_code), response.transaction_states.len())
        });
        run.note(&format!("transactions, list by pattern: {case}"), answer);
    }
}
