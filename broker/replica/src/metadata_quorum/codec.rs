//! Encoding of controller requests and responses between brokers.
//!
//! It is JSON, like the metadata log, so that brokers of different versions can read the fields
//! that they have in common.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_cluster::controller::{Answer, Ask};
use synod_cluster::state_log::NotDone;

/// A request on its way to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RequestBody {
    /// The round that the receiver leads, as the sender believes. Only in that round does it know
    /// which requests it has had before.
    pub(super) round: u32,
    pub(super) ask: Ask,
}

/// An answer on its way back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AnswerBody {
    /// The metadata log up to here holds what the answer tells of.
    pub(super) end: u64,
    pub(super) outcome: Result<Answer, NotDone>,
}

pub(super) fn encode<T: Serialize>(codec: &T) -> Bytes {
    // Serialization of these plain types into memory has no way to fail.
    Bytes::from(serde_json::to_vec(codec).unwrap_or_default())
}

pub(super) fn decode<T: for<'a> Deserialize<'a>>(body: &Bytes) -> Result<T, serde_json::Error> {
    serde_json::from_slice(body)
}
