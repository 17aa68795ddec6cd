//! Channels: the kinds of connections between brokers.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What a connection carries. Each broker dials every other once per channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Channel {
    /// Nothing: the dialer only wants to know who is there.
    Probe,
    /// Heartbeats, the metadata group, requests to the controller. Never behind bulk data.
    Control,
    /// Partition messages of one of the dialer's shards.
    Shard(u16),
    /// Requests and responses of [`synod_replica::calls`]. Releases without transactions reject it.
    Calls,
    /// Nothing: an empty data directory asks to be admitted, perhaps only in place of another.
    Join { only_replaces: bool },
}

impl fmt::Display for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Channel::Probe => f.write_str("probe"),
            Channel::Control => f.write_str("control"),
            Channel::Join { .. } => f.write_str("join"),
            Channel::Calls => f.write_str("calls"),
            Channel::Shard(index) => write!(f, "shard {index}"),
        }
    }
}
