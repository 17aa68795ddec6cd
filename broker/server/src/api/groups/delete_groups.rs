//! DeleteGroups (42): deletes groups that have no members, with their offsets.
//!
//! A queue cannot do without its group, so it is deleted as well. Its topics and configs stay.

use futures_util::stream::{self, StreamExt};
use synod_groups::groups::GroupRequest;
use synod_wire::jobs::JobError;
use synod_wire::messages::delete_groups::{
    DeletableGroupResult, DeleteGroupsRequest, DeleteGroupsResponse,
};
use synod_wire::security::ResourceType::Group;
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::coordinator::{GROUPS_AT_ONCE, ask_group, code_of};
use crate::api::deletion_log::Requester;
use crate::api::once::each_once;
use crate::api::queues::definitions;
use crate::api::queues::deletion::{self, Deleter};
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let names = each_once(request.groups_names, Str::clone);
    let results = stream::iter(names).map(|group| delete(context, header, group));
    let results = results.buffered(GROUPS_AT_ONCE).collect().await;
    DeleteGroupsResponse { results, ..DeleteGroupsResponse::default() }
}

async fn delete(context: &Context, header: &RequestHeader, group_id: Str) -> DeletableGroupResult {
    if let Err(error_code) = context.check(Group, &group_id) {
        return DeletableGroupResult { group_id, error_code };
    }
    if context.image().queue(&group_id).is_some() {
        let deleted = Box::pin(deletion::delete(context, header, &group_id, Deleter::Group)).await;
        let error_code = match deleted {
            Err(JobError::Unavailable(_)) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
            other => definitions::code_of(&other),
        };
        return DeletableGroupResult { group_id, error_code };
    }
    let deletion = Requester(context, header).begin("group deletion", &group_id);
    let names = vec![group_id.clone()];
    let asked = ask_group(context, &group_id, |reply| GroupRequest::Delete(names, reply)).await;
    let error_code = match asked {
        Ok(mut outcomes) => outcomes.pop().map_or(ErrorCode::UNKNOWN_SERVER_ERROR, code_of),
        Err(error_code) => error_code,
    };
    deletion.finish(error_code);
    DeletableGroupResult { group_id, error_code }
}
