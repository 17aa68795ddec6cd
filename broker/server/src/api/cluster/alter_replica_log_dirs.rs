//! AlterReplicaLogDirs: never moves a replica, because a broker has one data directory. The API
//! exists because tools name that directory when they revert a reassignment.

use std::path::{Path, absolute};

use synod_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use synod_wire::{ErrorCode, RequestHeader};

use crate::api::records::lookup::Lookup;
use crate::context::Context;

pub(crate) async fn handle(
    context: &Context,
    _header: &RequestHeader,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let allowed = context.check_cluster();
    let lookup = Lookup::new(context);
    let own = absolute(&context.config().data_dir).ok();
    let mut results = Vec::new();
    for dir in request.dirs {
        let is_own = own.as_deref() == Some(Path::new(&*dir.path));
        for topic in dir.topics {
            let judge = |partition_index| {
                let error_code = match allowed.and(lookup.hosted(&topic.name, partition_index)) {
                    _ if !is_own && allowed.is_ok() => ErrorCode::LOG_DIR_NOT_FOUND,
                    Ok(_) => ErrorCode::NONE,
                    // Clients ask again: it may be on its way.
                    Err(ErrorCode::NOT_LEADER_OR_FOLLOWER) => ErrorCode::REPLICA_NOT_AVAILABLE,
                    Err(code) => code,
                };
                AlterReplicaLogDirPartitionResult { partition_index, error_code }
            };
            let partitions = topic.partitions.iter().copied().map(judge).collect();
            let topic_name = topic.name;
            results.push(AlterReplicaLogDirTopicResult { topic_name, partitions });
        }
    }
    AlterReplicaLogDirsResponse { results, ..AlterReplicaLogDirsResponse::default() }
}
