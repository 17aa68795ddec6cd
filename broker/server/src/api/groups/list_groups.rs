//! ListGroups (16): the groups that this broker coordinates.

use futures_util::future::join_all;
use synod_groups::groups::request::Listed;
use synod_groups::groups::{GroupError, GroupRequest, OFFSETS_TOPIC};
use synod_wire::messages::list_groups::{ListGroupsRequest, ListGroupsResponse, ListedGroup};
use synod_wire::security::ResourceType::Group;
use synod_wire::{RequestHeader, Str};

use super::coordinator::{ask_service, hosted};
use crate::api::error_codes::of_group_error;
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: ListGroupsRequest,
) -> ListGroupsResponse {
    let views = hosted(context, OFFSETS_TOPIC);
    let all = join_all(views.iter().map(|view| ask_service(context, view, GroupRequest::List)));
    let mut groups = Vec::new();
    for listed in all.await {
        match listed.unwrap_or(Err(GroupError::NotCoordinator)) {
            Ok(listed) => groups.extend(listed),
            // Another broker leads this partition and lists its groups.
            Err(GroupError::NotCoordinator) => {}
            Err(error) => {
                let error_code = of_group_error(error);
                return ListGroupsResponse { error_code, ..ListGroupsResponse::default() };
            }
        }
    }
    let named = |filter: &[Str], name: &str| {
        filter.is_empty() || filter.iter().any(|one| one.trim().eq_ignore_ascii_case(name))
    };
    let sees_all = context.may_cluster();
    let wanted = |group: &Listed| {
        named(&request.states_filter, group.state)
            && named(&request.types_filter, group.group_type.name())
            && (sees_all || context.may(Group, &group.group))
    };
    let groups = groups.into_iter().filter(wanted).map(|group| ListedGroup {
        group_id: group.group,
        protocol_type: group.protocol_type,
        group_state: Str::from_static(group.state),
        group_type: Str::from_static(group.group_type.name()),
    });
    ListGroupsResponse { groups: groups.collect(), ..ListGroupsResponse::default() }
}
