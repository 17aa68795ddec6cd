//! Reassignment requests and their errors, for partitions with one replica.

use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::list_partition_reassignments_request::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};

use crate::differential::run::{Run, error, list};
use crate::support::wire::topic_name;

pub(crate) fn run(run: &mut Run) {
    let topic = run.create_alone("reassigned", 2);
    let me = run.broker();
    for (case, name, partition, replicas) in [
        ("to where it is", &*topic, 0, Some(vec![me])),
        ("to an unknown broker", &topic, 0, Some(vec![me + 40])),
        ("to a broker twice", &topic, 0, Some(vec![me, me])),
        ("to one more that is unknown", &topic, 0, Some(vec![me, me + 40])),
        ("to nobody", &topic, 0, Some(vec![])),
        ("to a negative id", &topic, 0, Some(vec![-1])),
        ("back", &topic, 0, None),
        ("an unknown partition", &topic, 7, Some(vec![me])),
        ("an unknown topic", "zzz", 0, Some(vec![me])),
        ("an unknown topic back", "zzz", 0, None),
    ] {
        let replicas = replicas.map(|all| all.into_iter().map(BrokerId).collect());
        let partition = ReassignablePartition::default()
            .with_partition_index(partition)
            .with_replicas(replicas);
        alter(run, case, 1, name, vec![partition]);
    }
    let partition =
        |index| ReassignablePartition::default().with_partition_index(index).with_replicas(None);
    alter(run, "two partitions back", 0, &topic, vec![partition(0), partition(1)]);
    alter(run, "nothing", 0, &topic, vec![]);
    for (case, topics) in [("all", None), ("of an unknown topic", Some("zzz"))] {
        let topics = topics.map(|name| {
            let topic = ListPartitionReassignmentsTopics::default().with_name(topic_name(name));
            vec![topic.with_partition_indexes(vec![0])]
        });
        let request = ListPartitionReassignmentsRequest::default().with_topics(topics);
        let answer = run.call(0, &request).map(|response| {
            format!("{} {} topics", error(response.error_code), response.topics.len())
        });
        run.note(&format!("reassignments, list {case}"), answer);
    }
}

fn alter(
    run: &mut Run,
    case: &str,
    version: i16,
    topic: &str,
    partitions: Vec<ReassignablePartition>,
) {
    let topic =
        ReassignableTopic::default().with_name(topic_name(topic)).with_partitions(partitions);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    let answer = run.call(version, &request).map(|response| {
        let topics =
            list(&response.responses, |topic| list(&topic.partitions, |one| error(one.error_code)));
        format!("{} {topics}", error(response.error_code))
    });
    run.note(&format!("reassign {case}, v{version}"), answer);
}
