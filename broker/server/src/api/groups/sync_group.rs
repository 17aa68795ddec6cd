//! SyncGroup (14): fetches a member's assignment; the group leader supplies all assignments.

use bytes::Bytes;
use synod_groups::groups::GroupRequest;
use synod_groups::groups::request::{Claim, Sync};
use synod_wire::messages::sync_group::{SyncGroupRequest, SyncGroupResponse};
use synod_wire::security::ResourceType::Group;
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::coordinator::ask_group;
use crate::context::Context;

/// First version in which members must name the protocol that they believe in.
const PROTOCOL_VERSION: i16 = 5;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    if let Err(error_code) = context.check(Group, &request.group_id) {
        return refused(error_code);
    }
    let named = request.protocol_type.is_some() && request.protocol_name.is_some();
    if header.api_version >= PROTOCOL_VERSION && !named {
        return refused(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    }
    let assignments = request
        .assignments
        .iter()
        .map(|one| (one.member_id.clone(), Bytes::copy_from_slice(&one.assignment)));
    let sync = Box::new(Sync {
        claim: Claim {
            group: request.group_id.clone(),
            member: request.member_id.clone(),
            instance: request.group_instance_id.clone(),
            generation: request.generation_id,
        },
        protocol_type: request.protocol_type.clone(),
        protocol: request.protocol_name.clone(),
        assignments: assignments.collect(),
    });
    match ask_group(context, &request.group_id, |reply| GroupRequest::Sync(sync, reply)).await {
        Ok(synced) => SyncGroupResponse {
            protocol_type: synced.protocol_type,
            protocol_name: synced.protocol,
            assignment: synced.assignment,
            ..SyncGroupResponse::default()
        },
        Err(error_code) => refused(error_code),
    }
}

fn refused(error_code: ErrorCode) -> SyncGroupResponse {
    let (protocol_type, protocol_name) = (None::<Str>, None::<Str>);
    SyncGroupResponse { error_code, protocol_type, protocol_name, ..SyncGroupResponse::default() }
}
