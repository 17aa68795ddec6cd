//! One transaction in each request version, along with a fenced producer. The versions differ in
//! their error codes.

use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, GroupId, ListTransactionsRequest,
    OffsetFetchRequest, ProducerId, TransactionalId, TxnOffsetCommitRequest,
};

use super::committed::show_groups;
use super::transactions::{Who, begin, end_request, init, insist};
use crate::differential::run::{Answer, Run, error, list};
use crate::support::wire::{text, topic_name};

/// Sends a request in a version and returns its code. The name is that of the transactional id, the
/// topic and the group.
type Step = fn(&Run, i16, &str, Who) -> Answer<i16>;

pub(crate) fn run(run: &mut Run) {
    for version in 0..=5 {
        let name = run.create(&format!("tx-v{version}"), 1, &[]);
        let older = begin(run, &name);
        let mut who = older;
        let begun = insist(|| {
            let response = run.call(version, &init(&name))?;
            who = Who(response.producer_id.0, response.producer_epoch);
            Ok(response.error_code)
        });
        let begun = begun.map(|code| format!("{code}, {} later", who.1 - older.1));
        run.note(&format!("transaction v{version}, begin"), begun);
        let step = |run: &mut Run, case: &str, step: Step| {
            let unknown = Who(who.0 + 1_000_000, who.1);
            for (whose, who) in [(", superseded", older), (", a stranger", unknown), ("", who)] {
                let answer = insist(|| step(run, version, &name, who));
                run.note(&format!("transaction v{version}, {case}{whose}"), answer);
            }
        };
        if version >= 3 {
            let request =
                init(&name).with_producer_id(ProducerId(older.0)).with_producer_epoch(older.1);
            let answer = insist(|| Ok(run.call(version, &request)?.error_code));
            run.note(&format!("transaction v{version}, begin, superseded"), answer);
        }
        if version >= 4 {
            step(run, "verify before it is added", add::<true>);
        }
        step(run, "add", add::<false>);
        if version >= 4 {
            step(run, "verify", add::<true>);
        }
        if version <= 4 {
            step(run, "add offsets", add_offsets);
        }
        step(run, "commit offsets", commit_offsets);
        if version == 0 {
            pending_offsets(run, &name);
            durations(run, who);
        }
        step(run, "commit", |run, version, name, who| {
            Ok(run.call(version, &end_request(name, who, true))?.error_code)
        });
    }
}

fn add<const VERIFY_ONLY: bool>(run: &Run, version: i16, name: &str, who: Who) -> Answer<i16> {
    let topic =
        AddPartitionsToTxnTopic::default().with_name(topic_name(name)).with_partitions(vec![0]);
    let request = AddPartitionsToTxnRequest::default();
    let topics = if version < 4 {
        let request = request
            .with_v3_and_below_transactional_id(TransactionalId(text(name)))
            .with_v3_and_below_producer_id(ProducerId(who.0))
            .with_v3_and_below_producer_epoch(who.1)
            .with_v3_and_below_topics(vec![topic]);
        run.call(version, &request)?.results_by_topic_v3_and_below
    } else {
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(TransactionalId(text(name)))
            .with_producer_id(ProducerId(who.0))
            .with_producer_epoch(who.1)
            .with_verify_only(VERIFY_ONLY)
            .with_topics(vec![topic]);
        let request = request.with_transactions(vec![transaction]);
        run.call(version, &request)?.results_by_transaction.remove(0).topic_results
    };
    Ok(topics[0].results_by_partition[0].partition_error_code)
}

fn add_offsets(run: &Run, version: i16, name: &str, who: Who) -> Answer<i16> {
    let request = AddOffsetsToTxnRequest::default()
        .with_transactional_id(TransactionalId(text(name)))
        .with_producer_id(ProducerId(who.0))
        .with_producer_epoch(who.1)
        .with_group_id(GroupId(text(name)));
    Ok(run.call(version, &request)?.error_code)
}

fn commit_offsets(run: &Run, version: i16, name: &str, who: Who) -> Answer<i16> {
    let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(3);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(topic_name(name))
        .with_partitions(vec![partition]);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(TransactionalId(text(name)))
        .with_group_id(GroupId(text(name)))
        .with_producer_id(ProducerId(who.0))
        .with_producer_epoch(who.1)
        .with_topics(vec![topic]);
    Ok(run.call(version, &request)?.topics[0].partitions[0].error_code)
}

fn pending_offsets(run: &mut Run, name: &str) {
    for stable in [false, true] {
        let request = || OffsetFetchRequest::default().with_require_stable(stable);
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(name))
            .with_partition_indexes(vec![0]);
        let single = request().with_group_id(GroupId(text(name))).with_topics(Some(vec![topic]));
        let answer = run.call(7, &single).map(|response| {
            list(&response.topics[0].partitions, |it| {
                format!("{} {}", it.committed_offset, error(it.error_code))
            })
        });
        run.note(&format!("fetch pending offsets v7, stable {stable}"), answer);
        let topic = OffsetFetchRequestTopics::default()
            .with_name(topic_name(name))
            .with_partition_indexes(vec![0]);
        let one = Some(vec![topic]);
        for (version, case, topics) in [(8, "one", one.clone()), (9, "one", one), (9, "all", None)]
        {
            let group = OffsetFetchRequestGroup::default()
                .with_group_id(GroupId(text(name)))
                .with_topics(topics);
            let answer = show_groups(run, version, &request().with_groups(vec![group]));
            run.note(&format!("fetch pending offsets v{version}, {case}, stable {stable}"), answer);
        }
    }
}

fn durations(run: &mut Run, who: Who) {
    for least_ms in [-1, 0, 3_600_000] {
        let request = ListTransactionsRequest::default()
            .with_producer_id_filters(vec![ProducerId(who.0)])
            .with_duration_filter(least_ms);
        let answer = run.call(1, &request).map(|response| {
            let states = list(&response.transaction_states, |it| it.transaction_state.to_string());
            format!("{} {states}", error(response.error_code))
        });
        run.note(&format!("list transactions v1, open for over {least_ms} ms"), answer);
    }
}
