//! A client's authorized operations as a bit field: bit n stands for operation n.

use synod_wire::security::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
    IdempotentWrite, Read, Write,
};
use synod_wire::security::{CLUSTER_NAME, ResourceType};

use crate::context::Context;

/// Nothing is told to a client that may not describe the cluster.
pub(crate) fn of_cluster(context: &Context) -> i32 {
    let own = [Create, Alter, ClusterAction, IdempotentWrite];
    if context.may_cluster() { bits(context, ResourceType::Cluster, CLUSTER_NAME, &own) } else { 0 }
}

pub(crate) fn of_topic(context: &Context, name: &str) -> i32 {
    bits(context, ResourceType::Topic, name, &[Read, Write, Create, Delete, Alter])
}

pub(crate) fn of_group(context: &Context, name: &str) -> i32 {
    bits(context, ResourceType::Group, name, &[Read, Delete])
}

fn bits(context: &Context, kind: ResourceType, name: &str, own: &[Operation]) -> i32 {
    let all = own.iter().chain(&[Describe, DescribeConfigs, AlterConfigs]);
    all.filter(|it| context.may_also(**it, kind, name)).map(|it| 1 << it.code()).sum()
}
