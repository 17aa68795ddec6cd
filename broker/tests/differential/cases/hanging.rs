//! A hanging transaction, unknown to its coordinator, which an administrator finds and ends.

use kafka_protocol::messages::describe_producers_request::{
    DescribeProducersRequest, TopicRequest,
};
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use kafka_protocol::messages::{ProducerId, TopicName};
use synod_wire::messages::write_txn_markers as own;

use super::topic_ids::{call, code};
use super::transactions::{self, Who};
use crate::differential::run::{Run, error, list};
use crate::support::wire::topic_name;

pub(crate) fn run(run: &mut Run) {
    let (topic, id) = (run.create("hanging", 2, &[]), run.topic("hanging-tx"));
    let who = transactions::open(run, &id, &topic);
    describe(run, &topic, who, "that is open");
    let older = Who(who.0, who.1 - 1);
    let unknown = topic_name("zzz");
    let name = topic_name(&topic);
    for (case, who, topic, partition) in [
        ("of an unknown topic", who, unknown, 0),
        ("of an unknown partition", who, name.clone(), 7),
        ("of an older epoch", older, name.clone(), 0),
        ("where nothing was written", who, name.clone(), 1),
        ("where it hangs", who, name.clone(), 0),
        ("where it hung", who, name, 0),
    ] {
        mark(run, case, who, topic, partition);
    }
    transactions::readers(run, &topic, "ended by an administrator");
    describe(run, &topic, who, "that was ended");
    marks_with_a_version(run);
}

/// From `transaction.version` 2 on, a marker has a newer epoch than its records.
fn marks_with_a_version(run: &mut Run) {
    for (transaction_version, later) in [(0, 0), (1, 0), (2, 1)] {
        let topic = run.create(&format!("hanging-{transaction_version}"), 1, &[]);
        let who = transactions::open(run, &topic, &topic);
        let name = topic.as_str().into();
        let marker = own::WritableTxnMarker {
            producer_id: who.0,
            producer_epoch: who.1 + later,
            topics: vec![own::WritableTxnMarkerTopic { name, partition_indexes: vec![0] }],
            transaction_version,
            ..Default::default()
        };
        let request = own::WriteTxnMarkersRequest { markers: vec![marker] };
        let case = format!("marker v2 of transaction version {transaction_version}");
        for again in ["", ", again"] {
            let answer = call(run, 2, &request);
            let answer = answer.map(|it| code(it.markers[0].topics[0].partitions[0].error_code));
            run.note(&format!("hanging transaction, {case}{again}"), answer);
        }
        describe(run, &topic, who, &format!("with a {case}"));
    }
}

fn mark(run: &mut Run, case: &str, who: Who, topic: TopicName, partition: i32) {
    let topic =
        WritableTxnMarkerTopic::default().with_name(topic).with_partition_indexes(vec![partition]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(ProducerId(who.0))
        .with_producer_epoch(who.1)
        .with_topics(vec![topic]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let answer = run.call(1, &request).map(|response| {
        list(&response.markers, |marker| {
            list(&marker.topics, |topic| list(&topic.partitions, |it| error(it.error_code)))
        })
    });
    run.note(&format!("hanging transaction, marker {case}"), answer);
}

fn describe(run: &mut Run, topic: &str, who: Who, case: &str) {
    let topic =
        TopicRequest::default().with_name(topic_name(topic)).with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    let answer = run.call(0, &request).map(|response| {
        list(&response.topics[0].partitions[0].active_producers, |it| {
            let (is_it, epoch) = (it.producer_id.0 == who.0, it.producer_epoch - i32::from(who.1));
            let (sequence, start) = (it.last_sequence, it.current_txn_start_offset);
            let has_marker = it.coordinator_epoch >= 0;
            format!(
                "same {is_it} epoch {epoch} sequence {sequence} from {start} marked {has_marker}"
            )
        })
    });
    run.note(&format!("hanging transaction, producer of one {case}"), answer);
}
