//! Duplicate entries in one request, which get one result, two results or an error.

use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use kafka_protocol::messages::describe_log_dirs_request::{
    DescribableLogDirTopic, DescribeLogDirsRequest,
};
use kafka_protocol::messages::describe_producers_request::{
    DescribeProducersRequest, TopicRequest,
};
use kafka_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use kafka_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use kafka_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{DeleteGroupsRequest, DescribeGroupsRequest};

use super::describe::TOPIC;
use super::members::group_id;
use crate::differential::run::{Run, error, list};
use crate::support::batch::Batch;
use crate::support::wire::{fetch_request, produce_request, text, topic_name};

pub(crate) fn run(run: &mut Run) {
    let topic = run.create("doubled", 2, &[]);
    records(run, &topic);
    offsets(run, &topic);
    tools(run, &topic);
    let group = run.topic("doubled-group");
    committed(run, &group, &topic);
    groups(run, &group);
}

/// The first item and a copy of it.
fn twice<T: Clone>(item: T) -> Vec<T> {
    vec![item.clone(), item]
}

fn records(run: &mut Run, topic: &str) {
    let mut request = produce_request(topic, 0, -1, Batch::of(&["a"]).encode());
    let data = request.topic_data[0].clone();
    request.topic_data = twice(data.clone());
    let answer = run.call(9, &request).map(|answer| super::produce::show(9, &answer));
    run.note("twice: produce, the topic", answer);
    let partitions = twice(data.partition_data[0].clone());
    request.topic_data = vec![data.with_partition_data(partitions)];
    let answer = run.call(9, &request).map(|answer| super::produce::show(9, &answer));
    run.note("twice: produce, the partition", answer);

    let other = produce_request(topic, 1, -1, Batch::of(&["a"]).encode());
    assert!(run.call(9, &other).is_ok());
    let mut request = fetch_request(topic, 1, 0, 0);
    let asked = request.topics[0].clone();
    request.topics = twice(asked.clone());
    let answer = run.call(11, &request).map(|answer| super::fetch::show(11, &answer));
    run.note("twice: fetch, the topic", answer);
    let partitions = twice(asked.partitions[0].clone());
    request.topics = vec![asked.with_partitions(partitions)];
    let answer = run.call(11, &request).map(|answer| super::fetch::show(11, &answer));
    run.note("twice: fetch, the partition", answer);
}

fn offsets(run: &mut Run, topic: &str) {
    let partition = ListOffsetsPartition::default().with_partition_index(0).with_timestamp(-2);
    let asked = ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition.clone()]);
    let partitions = asked.clone().with_partitions(twice(partition));
    for (case, topics) in [("topic", twice(asked)), ("partition", vec![partitions])] {
        let request =
            ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(topics);
        let answer = run.call(5, &request).map(|answer| {
            list(&answer.topics, |topic| {
                list(&topic.partitions, |it| format!("{} {}", error(it.error_code), it.offset))
            })
        });
        run.note(&format!("twice: list offsets, the {case}"), answer);
    }
    let partition = OffsetForLeaderPartition::default().with_leader_epoch(0);
    let asked = OffsetForLeaderTopic::default()
        .with_topic(topic_name(topic))
        .with_partitions(vec![partition.clone()]);
    let partitions = asked.clone().with_partitions(twice(partition));
    for (case, topics) in [("topic", twice(asked)), ("partition", vec![partitions])] {
        let request = OffsetForLeaderEpochRequest::default().with_topics(topics);
        let answer = run.call(4, &request).map(|answer| {
            list(&answer.topics, |topic| list(&topic.partitions, |it| error(it.error_code)))
        });
        run.note(&format!("twice: end of an epoch, the {case}"), answer);
    }
    let partition = DeleteRecordsPartition::default().with_offset(0);
    let asked = DeleteRecordsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition.clone()]);
    let partitions = asked.clone().with_partitions(twice(partition));
    for (case, topics) in [("topic", twice(asked)), ("partition", vec![partitions])] {
        let request = DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(10_000);
        let answer = run.call(2, &request).map(|answer| {
            list(&answer.topics, |topic| list(&topic.partitions, |it| error(it.error_code)))
        });
        run.note(&format!("twice: delete records, the {case}"), answer);
    }
}

fn tools(run: &mut Run, topic: &str) {
    let keys = |names: &[&str]| Some(names.iter().map(|name| text(name)).collect());
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(text(topic))
        .with_configuration_keys(keys(&["retention.ms"]));
    let doubled = resource.clone().with_configuration_keys(keys(&["retention.ms", "retention.ms"]));
    for (case, resources) in [("topic", twice(resource)), ("name", vec![doubled])] {
        let request = DescribeConfigsRequest::default().with_resources(resources);
        let answer = run.call(4, &request).map(|answer| {
            list(&answer.results, |it| format!("{} {}", error(it.error_code), it.configs.len()))
        });
        run.note(&format!("twice: describe configs, the {case}"), answer);
    }
    let asked =
        DescribableLogDirTopic::default().with_topic(topic_name(topic)).with_partitions(vec![0]);
    let partitions = asked.clone().with_partitions(vec![0, 0]);
    for (case, topics) in [("topic", twice(asked)), ("partition", vec![partitions])] {
        let request = DescribeLogDirsRequest::default().with_topics(Some(topics));
        let answer = run.call(4, &request).map(|answer| {
            list(&answer.results, |dir| {
                list(&dir.topics, |topic| {
                    list(&topic.partitions, |it| it.partition_index.to_string())
                })
            })
        });
        run.note(&format!("twice: describe log dirs, the {case}"), answer);
    }
    let asked =
        TopicRequest::default().with_name(topic_name(topic)).with_partition_indexes(vec![0]);
    let partitions = asked.clone().with_partition_indexes(vec![0, 0]);
    for (case, topics) in [("topic", twice(asked)), ("partition", vec![partitions])] {
        let request = DescribeProducersRequest::default().with_topics(topics);
        let answer = run.call(0, &request).map(|answer| {
            list(&answer.topics, |topic| list(&topic.partitions, |it| error(it.error_code)))
        });
        run.note(&format!("twice: describe producers, the {case}"), answer);
    }
    let asked = TopicPartitions::default().with_topic(topic_name(topic)).with_partitions(vec![0]);
    let partitions = asked.clone().with_partitions(vec![0, 0]);
    for (case, topics) in [("topic", twice(asked)), ("partition", vec![partitions])] {
        let request = ElectLeadersRequest::default()
            .with_topic_partitions(Some(topics))
            .with_timeout_ms(10_000);
        let answer = run.call(2, &request).map(|answer| {
            list(&answer.replica_election_results, |topic| {
                list(&topic.partition_result, |it| error(it.error_code))
            })
        });
        run.note(&format!("twice: elect leaders, the {case}"), answer);
    }
}

fn committed(run: &mut Run, group: &str, topic: &str) {
    let at = |offset| {
        OffsetCommitRequestPartition::default()
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("")))
    };
    let asked = |partitions| {
        OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(partitions)
    };
    for (case, topics) in [
        ("topic", vec![asked(vec![at(1)]), asked(vec![at(2)])]),
        // Another partition's offset keeps the group when this one's is deleted.
        ("partition", vec![asked(vec![at(3), at(4), at(5).with_partition_index(1)])]),
    ] {
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(topics);
        let answer = run.call(8, &request).map(|answer| super::members::show_commit(&answer));
        run.note(&format!("twice: commit, the {case}"), answer);
    }
    let asked = |partitions| {
        OffsetFetchRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(partitions)
    };
    for (case, topics) in
        [("topic", vec![asked(vec![0]), asked(vec![0, 1])]), ("partition", vec![asked(vec![0, 0])])]
    {
        let request =
            OffsetFetchRequest::default().with_group_id(group_id(group)).with_topics(Some(topics));
        let answer = run.call(7, &request).map(|answer| {
            list(&answer.topics, |topic| {
                list(&topic.partitions, |it| {
                    format!("{} {}", it.partition_index, it.committed_offset)
                })
            })
        });
        run.note(&format!("twice: fetch offsets v7, the {case}"), answer);
    }
    let asked = |partitions| {
        OffsetFetchRequestTopics::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(partitions)
    };
    let of = |topics| {
        OffsetFetchRequestGroup::default().with_group_id(group_id(group)).with_topics(Some(topics))
    };
    for (case, groups) in [
        ("group", twice(of(vec![asked(vec![0])]))),
        ("topic", vec![of(vec![asked(vec![0]), asked(vec![0, 1])])]),
        ("partition", vec![of(vec![asked(vec![0, 0])])]),
    ] {
        let answer = super::committed::show_groups(
            run,
            8,
            &OffsetFetchRequest::default().with_groups(groups),
        );
        run.note(&format!("twice: fetch offsets v8, the {case}"), answer);
    }
    let partition = OffsetDeleteRequestPartition::default();
    let asked = OffsetDeleteRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition.clone()]);
    let partitions = asked.clone().with_partitions(twice(partition));
    for (case, topics) in [("topic", twice(asked)), ("partition", vec![partitions])] {
        let request =
            OffsetDeleteRequest::default().with_group_id(group_id(group)).with_topics(topics);
        let answer = run.call(0, &request).map(|answer| {
            let topics =
                list(&answer.topics, |topic| list(&topic.partitions, |it| error(it.error_code)));
            format!("{} {topics}", error(answer.error_code))
        });
        run.note(&format!("twice: delete offsets, the {case}"), answer);
    }
}

fn groups(run: &mut Run, group: &str) {
    let request = FindCoordinatorRequest::default().with_coordinator_keys(twice(text(group)));
    let answer = run.call(4, &request);
    let answer = answer.map(|answer| list(&answer.coordinators, |it| error(it.error_code)));
    run.note("twice: find coordinator", answer);
    let request = DescribeGroupsRequest::default().with_groups(twice(group_id(group)));
    let answer = run.call(5, &request);
    let answer = answer.map(|answer| {
        list(&answer.groups, |it| format!("{} {}", error(it.error_code), it.group_state))
    });
    run.note("twice: describe groups", answer);
    let request = DeleteGroupsRequest::default().with_groups_names(twice(group_id(group)));
    let answer = run.call(2, &request);
    let answer = answer.map(|answer| list(&answer.results, |it| error(it.error_code)));
    run.note("twice: delete groups", answer);
}
