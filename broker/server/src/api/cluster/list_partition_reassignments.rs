//! ListPartitionReassignments: the partitions whose replicas are being changed.

use std::collections::BTreeMap;

use synod_wire::RequestHeader;
use synod_wire::messages::list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment, OngoingTopicReassignment,
};

use crate::api::topics::metadata::{replicas, wire_ids};
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    _header: &RequestHeader,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    if let Err(error_code) = context.check_cluster() {
        return ListPartitionReassignmentsResponse { error_code, ..Default::default() };
    }
    let wanted: Option<BTreeMap<_, _>> = request
        .topics
        .map(|topics| topics.into_iter().map(|it| (it.name, it.partition_indexes)).collect());
    let is_wanted = |topic: &str, index: i32| {
        wanted.as_ref().is_none_or(|all| all.get(topic).is_some_and(|it| it.contains(&index)))
    };
    let image = context.image();
    let topics = image.topics().filter_map(|topic| {
        let all = (0..).zip(&topic.partitions);
        let moving = all.filter_map(|(partition_index, partition)| {
            let (adding, mut removing) = partition.reassignment()?;
            removing.retain(|it| replicas(partition).contains(it));
            is_wanted(&topic.name, partition_index).then(|| OngoingPartitionReassignment {
                partition_index,
                replicas: wire_ids(&replicas(partition)),
                adding_replicas: wire_ids(&adding),
                removing_replicas: wire_ids(&removing),
            })
        });
        let partitions: Vec<_> = moving.collect();
        let name = (&*topic.name).into();
        (!partitions.is_empty()).then_some(OngoingTopicReassignment { name, partitions })
    });
    let topics = topics.collect();
    ListPartitionReassignmentsResponse { topics, ..ListPartitionReassignmentsResponse::default() }
}
