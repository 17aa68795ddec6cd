//! AlterReplicaLogDirs: assigns replicas to log directories.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    ALTER_REPLICA_LOG_DIRS: AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse,
    versions 1..=2, flexible Some(2)
}

structs! {
    /// Names the directories in which a broker's replicas are to be.
    struct AlterReplicaLogDirsRequest {
        /// The directories.
        dirs: Vec<AlterReplicaLogDir> => 0..;
    }

    /// One directory and what is to be there.
    struct AlterReplicaLogDir {
        /// Its absolute path.
        path: Str => 0..;
        /// The topics.
        topics: Vec<AlterReplicaLogDirTopic> => 0..;
    }

    /// Partitions of one topic.
    struct AlterReplicaLogDirTopic {
        /// The name.
        name: Str => 0..;
        /// Their indexes.
        partitions: Vec<i32> => 0..;
    }

    /// The answer to [`AlterReplicaLogDirsRequest`].
    struct AlterReplicaLogDirsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What became of each topic.
        results: Vec<AlterReplicaLogDirTopicResult> => 0..;
    }

    /// What became of the partitions of one topic.
    struct AlterReplicaLogDirTopicResult {
        /// The name.
        topic_name: Str => 0..;
        /// The partitions.
        partitions: Vec<AlterReplicaLogDirPartitionResult> => 0..;
    }

    /// What became of one partition.
    struct AlterReplicaLogDirPartitionResult {
        /// Its index.
        partition_index: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
    }
}
