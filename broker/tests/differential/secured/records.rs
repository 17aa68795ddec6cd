//! Authorization of writes and reads. Creates the topics `t` and `u`, which later cases also use.

use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, BrokerId, DeleteRecordsRequest, DescribeProducersRequest, FetchRequest,
    ListOffsetsRequest, OffsetForLeaderEpochRequest, ProduceRequest,
};

use super::topics::{MIXED, UNKNOWN_ID, id_of};
use super::trial::{Trial, ask, each};
use crate::support::batch::Batch;
use crate::support::wire::{create_topic, fetch_request, produce_request, topic_name};

pub(super) fn run(trial: &mut Trial) {
    for topic in ["t", "u"] {
        create_topic(&mut trial.admin, topic, 1, &[]);
        trial.admin.call(9, &produce(&[topic]));
    }
    writing(trial);
    reading(trial);
    session(trial);
    offsets(trial);
}

fn produce(topics: &[&str]) -> ProduceRequest {
    let one = |topic: &str| produce_request(topic, 0, -1, Batch::of(&["a"]).encode());
    one("").with_topic_data(each(topics, |topic| one(topic).topic_data.remove(0)))
}

fn fetch(topics: &[&str]) -> FetchRequest {
    let one = |topic: &str| fetch_request(topic, 0, 0, 0);
    one("").with_topics(each(topics, |topic| one(topic).topics.remove(0)))
}

fn writing(trial: &mut Trial) {
    trial.row("", 3..=12, &produce(&["t"]), "write topic t");
    trial.under("mixed", 9, &produce(MIXED), &["write topic t*", "read topic *, all cluster"]);
    let mut by_id = produce(&[""]);
    by_id.topic_data[0].topic_id = id_of(trial, "t");
    trial.row("by id", 13..=13, &by_id, "write topic t");
    by_id.topic_data[0].topic_id = UNKNOWN_ID;
    trial.under("unknown id", 13, &by_id, &["", "write topic *"]);
    let beyond = produce_request("t", 7, -1, Batch::of(&["a"]).encode());
    trial.under("unknown partition", 9, &beyond, &["", "write topic t"]);
    let corrupted = Batch { crc: Some(1), ..Batch::of(&["a"]) };
    trial.under("damaged", 9, &produce_request("t", 0, -1, corrupted.encode()), &[""]);
    trial.under("acks 2", 9, &produce(&["t"]).with_acks(2), &[""]);
    trial.under("internal", 9, &produce(&["__consumer_offsets"]), &[""]);

    let mut nobody = trial.anonymous();
    nobody.send(9, &produce(&["t"]).with_acks(0)).expect("the broker reads");
    let answer = ask(&mut nobody, 2, &ApiVersionsRequest::default());
    trial.note("Produce v9 acks 0: anonymous, the next request", answer);
}

fn reading(trial: &mut Trial) {
    trial.row("", 4..=12, &fetch(&["t"]), "read topic t");
    trial.under("mixed", 12, &fetch(MIXED), &["read topic t*", "write topic *, all cluster"]);
    let mut by_id = fetch(&[""]);
    by_id.topics[0].topic_id = id_of(trial, "t");
    trial.row("by id", 13..=18, &by_id, "read topic t");
    by_id.topics[0].topic_id = UNKNOWN_ID;
    trial.under("unknown id", 17, &by_id, &["", "read topic *"]);
    trial.under("unknown partition", 12, &fetch_request("t", 7, 0, 0), &["", "read topic t"]);
    let follower = fetch(&["t"]).with_replica_id(BrokerId(2));
    trial.under("as a follower", 12, &follower, &["", "read topic t"]);

    let producers = |topics| {
        DescribeProducersRequest::default().with_topics(each(topics, |name| {
            TopicRequest::default().with_name(topic_name(name)).with_partition_indexes(vec![0])
        }))
    };
    trial.row("", 0..=0, &producers(&["t"]), "read topic t");
    trial.under("mixed", 0, &producers(MIXED), &["read topic t*"]);
}

/// A session names its partitions once, and must not carry a right that was taken away since.
fn session(trial: &mut Trial) {
    trial.grant(&["read topic u"]);
    let mut alice = trial.log_in("alice");
    let id = alice.call(12, &fetch(&["u"]).with_session_epoch(0)).session_id;
    let next = |epoch| fetch(&[]).with_session_id(id).with_session_epoch(epoch);
    trial.note("Fetch v12 in a session: allowed", ask(&mut alice, 12, &next(1)));
    trial.grant(&[]);
    trial.note("Fetch v12 in a session: no longer allowed", ask(&mut alice, 12, &next(2)));
    trial.grant(&["read topic u"]);
    trial.note("Fetch v12 in a session: allowed again", ask(&mut alice, 12, &next(3)));
    let answer = ask(&mut trial.log_in("bob"), 12, &next(4));
    trial.note("Fetch v12 in a session: of another principal", answer);
}

fn offsets(trial: &mut Trial) {
    let list = |topics| {
        ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(each(
            topics,
            |name| {
                let end = ListOffsetsPartition::default().with_timestamp(-1);
                ListOffsetsTopic::default().with_name(topic_name(name)).with_partitions(vec![end])
            },
        ))
    };
    trial.row("", 1..=10, &list(&["t"]), "describe topic t");
    trial.under("mixed", 7, &list(MIXED), &["describe topic t*", "all cluster"]);

    let epochs = |topics| {
        OffsetForLeaderEpochRequest::default().with_topics(each(topics, |name| {
            let none = OffsetForLeaderPartition::default().with_leader_epoch(-1);
            OffsetForLeaderTopic::default().with_topic(topic_name(name)).with_partitions(vec![none])
        }))
    };
    trial.row("", 2..=4, &epochs(&["t"]), "describe topic t");
    trial.under("mixed", 4, &epochs(MIXED), &["describe topic t*", "cluster-action cluster"]);

    let delete = |topics| {
        DeleteRecordsRequest::default().with_timeout_ms(10_000).with_topics(each(topics, |name| {
            let first = DeleteRecordsPartition::default().with_offset(1);
            DeleteRecordsTopic::default().with_name(topic_name(name)).with_partitions(vec![first])
        }))
    };
    trial.row("", 0..=2, &delete(&["t"]), "delete topic t");
    trial.under("mixed", 2, &delete(MIXED), &["delete topic t*", "all cluster"]);
    trial.case("after all that was refused", 12, &fetch(&["u"]));
}
