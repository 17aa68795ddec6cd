//! Heartbeat (12): keeps a group member's session alive.

use synod_groups::groups::GroupRequest;
use synod_groups::groups::request::Claim;
use synod_wire::messages::heartbeat::{HeartbeatRequest, HeartbeatResponse};
use synod_wire::security::ResourceType::Group;
use synod_wire::{ErrorCode, RequestHeader};

use super::coordinator::ask_group;
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    _: &RequestHeader,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    if let Err(error_code) = context.check(Group, &request.group_id) {
        return HeartbeatResponse { error_code, ..Default::default() };
    }
    let claim = Claim {
        group: request.group_id.clone(),
        member: request.member_id.clone(),
        instance: request.group_instance_id.clone(),
        generation: request.generation_id,
    };
    let asked =
        ask_group(context, &request.group_id, |reply| GroupRequest::Heartbeat(claim, reply));
    let error_code = match asked.await {
        // A coordinator that begins gives everybody a whole session.
        Ok(()) | Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS) => ErrorCode::NONE,
        Err(error_code) => error_code,
    };
    HeartbeatResponse { error_code, ..HeartbeatResponse::default() }
}
