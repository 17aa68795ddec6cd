//! DescribeGroups (15): groups with their members.

use futures_util::stream::{self, StreamExt};
use synod_groups::groups::GroupRequest;
use synod_wire::messages::describe_groups::{
    DescribeGroupsRequest, DescribeGroupsResponse, DescribedGroup, DescribedGroupMember,
};
use synod_wire::security::ResourceType::Group;
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::coordinator::{GROUPS_AT_ONCE, ask_group};
use crate::api::security::operations;
use crate::context::Context;

/// The state of a group that does not exist.
const DEAD: &str = "Dead";

/// First version in which that is an error, too.
const NOT_FOUND_FROM: i16 = 6;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    let with_operations = request.include_authorized_operations;
    let groups = stream::iter(request.groups).map(|group| describe(context, group));
    let mut groups: Vec<DescribedGroup> = groups.buffered(GROUPS_AT_ONCE).collect().await;
    if header.api_version >= NOT_FOUND_FROM {
        for group in groups.iter_mut().filter(|group| &*group.group_state == DEAD) {
            group.error_code = ErrorCode::GROUP_ID_NOT_FOUND;
            group.error_message = Some(format!("Group {} not found.", group.group_id).into());
        }
    }
    if with_operations {
        let found = groups.iter_mut().filter(|group| group.error_code.is_none());
        found.for_each(|group| {
            group.authorized_operations = operations::of_group(context, &group.group_id)
        });
    }
    DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() }
}

async fn describe(context: &Context, group_id: Str) -> DescribedGroup {
    if let Err(error_code) = context.check(Group, &group_id) {
        return DescribedGroup { error_code, group_id, ..Default::default() };
    }
    let names = vec![group_id.clone()];
    let asked = ask_group(context, &group_id, |reply| GroupRequest::Describe(names, reply)).await;
    let described = match asked {
        Ok(mut described) => described.pop().flatten(),
        Err(error_code) => {
            return DescribedGroup { error_code, group_id, ..DescribedGroup::default() };
        }
    };
    let Some(described) = described else {
        let group_state = Str::from_static(DEAD);
        return DescribedGroup { group_id, group_state, ..DescribedGroup::default() };
    };
    let members = described.members.into_iter().map(|member| DescribedGroupMember {
        member_id: member.id,
        group_instance_id: member.instance,
        client_id: member.client_id,
        client_host: member.client_host,
        member_metadata: member.metadata,
        member_assignment: member.assignment,
    });
    DescribedGroup {
        group_id,
        group_state: Str::from_static(described.state),
        protocol_type: described.protocol_type,
        protocol_data: described.protocol,
        members: members.collect(),
        ..DescribedGroup::default()
    }
}
