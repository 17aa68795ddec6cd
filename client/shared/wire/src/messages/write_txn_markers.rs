//! WriteTxnMarkers: ends transactions in the partitions that they wrote to.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    WRITE_TXN_MARKERS: WriteTxnMarkersRequest => WriteTxnMarkersResponse,
    versions 1..=2, flexible Some(1)
}

structs! {
    /// Ends transactions in the partitions that they wrote to.
    struct WriteTxnMarkersRequest {
        /// The markers.
        markers: Vec<WritableTxnMarker> => 1..;
    }

    /// The end of one transaction.
    struct WritableTxnMarker {
        /// Its producer's id.
        producer_id: i64 => 1..;
        /// The producer's epoch.
        producer_epoch: i16 => 1..;
        /// Whether the transaction is committed.
        transaction_result: bool => 1..;
        /// The topics.
        topics: Vec<WritableTxnMarkerTopic> => 1..;
        /// Epoch of the coordinator.
        coordinator_epoch: i32 => 1..;
        /// Level of the feature `transaction.version` by which the transaction was written.
        transaction_version: i8 => 2..;
        /// Our own: of two transactions of a producer the later one has the greater number.
        synod: i64 => 1.., tag 21337;
    }

    /// Partitions of one topic.
    struct WritableTxnMarkerTopic {
        /// The name.
        name: Str => 1..;
        /// Indexes of the partitions.
        partition_indexes: Vec<i32> => 1..;
    }

    /// The answer to [`WriteTxnMarkersRequest`].
    struct WriteTxnMarkersResponse {
        /// What became of each marker.
        markers: Vec<WritableTxnMarkerResult> => 1..;
    }

    /// What became of a marker.
    struct WritableTxnMarkerResult {
        /// The producer's id.
        producer_id: i64 => 1..;
        /// The topics.
        topics: Vec<WritableTxnMarkerTopicResult> => 1..;
    }

    /// One topic.
    struct WritableTxnMarkerTopicResult {
        /// The name.
        name: Str => 1..;
        /// The partitions.
        partitions: Vec<WritableTxnMarkerPartitionResult> => 1..;
    }

    /// One partition.
    struct WritableTxnMarkerPartitionResult {
        /// Its index.
        partition_index: i32 => 1..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 1..;
    }
}
