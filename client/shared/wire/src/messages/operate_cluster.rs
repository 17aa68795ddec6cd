//! OperateCluster: scales, repairs or upgrades a Synod cluster.
//!
//! This API is specific to Synod. Brokers that have the feature [`VERSION_FEATURE`] serve it, but
//! omit it from ApiVersions, where some clients expect only Kafka's APIs.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::field::{Field, Version};
use crate::schema::{api, structs};
use crate::{DecodeError, DecodeErrorKind, EncodeError, ErrorCode, Reader, Str, Writer};

api! {
    OPERATE_CLUSTER: OperateClusterRequest => OperateClusterResponse,
    versions 0..=1, flexible None
}

/// Brokers that support this cluster version serve version 1 of the request.
pub const LONG_OPERATIONS_FROM: i16 = 9;

/// Has a Synod cluster grow, shrink, heal or upgrade.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OperateClusterRequest {
    /// A [`ClusterOperation`] as JSON, or `{"list_connections": {"first": N}}` for a page of
    /// the broker's client connections. Version 1 sends it as bytes, so it may exceed 32 KiB.
    pub operation: Str,
    /// Only tell what would follow.
    pub dry_run: bool,
}

impl Field for OperateClusterRequest {
    fn min_size(version: Version) -> usize {
        Str::min_size(version) + bool::min_size(version)
    }

    fn read(r: &mut Reader, version: Version) -> Result<Self, DecodeError> {
        r.set_context("OperateClusterRequest");
        let operation = match version.number {
            0 => Str::read(r, version)?,
            _ => {
                let bytes = Bytes::read(r, version)?;
                r.reserve_text(bytes.len())?;
                Str::from_utf8(bytes).map_err(|_| r.error(DecodeErrorKind::NotUtf8))?
            }
        };
        Ok(Self { operation, dry_run: bool::read(r, version)? })
    }

    fn write(&self, w: &mut Writer, version: Version) -> Result<(), EncodeError> {
        w.set_context("OperateClusterRequest");
        match version.number {
            0 => self.operation.write(w, version)?,
            _ => Bytes::copy_from_slice(self.operation.as_bytes()).write(w, version)?,
        }
        self.dry_run.write(w, version)
    }
}

structs! {
    /// The answer to [`OperateClusterRequest`].
    struct OperateClusterResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// An [`Outlook`] as JSON.
        outlook: Bytes => 0..;
    }
}

/// The feature that tells which records and messages a cluster uses.
pub const VERSION_FEATURE: &str = "synod.version";

/// What an operator wants of the cluster. Numbers are ids of brokers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClusterOperation {
    /// Nothing but the outlook.
    Look,
    /// Move all replicas off a broker.
    Drain(i32),
    /// Let it have its share again.
    Undrain(i32),
    /// Give up a broker's data directory; an empty one may take its place.
    Replace(i32),
    /// Give up a broker that holds nothing.
    Remove(i32),
    /// Let a broker lead nothing, and wait for it however long it is away.
    BeginMaintenance(i32),
    /// End that.
    EndMaintenance(i32),
    /// Even out replicas, bytes and leaders.
    Rebalance,
    /// Raise the cluster's version to this one, or to the controller's.
    Upgrade(Option<u16>),
    /// Have a broker vote on the metadata, or not.
    Vote(i32, bool),
    /// Replace these brokers although acknowledged records may be on no other.
    UnsafeRecover(Vec<i32>),
}

/// How the cluster stands after an operation, and what it still has to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Outlook {
    /// The cluster's version.
    pub version: u16,
    /// The brokers that vote on the metadata.
    pub voters: Vec<i32>,
    /// Partitions that brokers in maintenance lead, and others could.
    pub leaderships: usize,
    /// Partitions that are to have other replicas.
    pub move_count: usize,
    /// Those of them that cannot go on.
    pub stuck_count: usize,
    /// Those of them for which no other broker is there, so that waiting does not help.
    pub stranded_count: usize,
    /// About how many bytes they copy in all.
    pub bytes: u64,
    /// The first of them: those in progress, then those that are stuck.
    pub moves: Vec<PlannedMove>,
    /// Partitions that may lose acknowledged records.
    pub losses: Vec<Loss>,
}

/// A partition that is to have other replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PlannedMove {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The replicas that it has.
    pub from: Vec<i32>,
    /// Those that it is to have.
    pub to: Vec<i32>,
    /// The brokers that have to copy it.
    pub adding: Vec<i32>,
    /// About how many bytes these copy together.
    pub bytes: u64,
    /// They have begun.
    pub running: bool,
    /// Why it cannot go on.
    pub stuck: Option<String>,
}

/// A partition whose majority is gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Loss {
    /// The topic.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// It goes on with what these brokers have; without any it begins empty.
    pub survivors: Vec<i32>,
}

/// What is left of a cluster that gives up a majority.
///
/// ```
/// assert!(synod_wire::messages::operate_cluster::Remains::default().partitions.is_empty());
/// ```
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Remains {
    /// Round and end of the metadata log that it goes on with, if that has lost its majority.
    pub metadata: Option<(u32, u64)>,
    /// The partitions that have, with the offset from which records are lost, as far as is known.
    pub partitions: Vec<(Loss, Option<u64>)>,
}
