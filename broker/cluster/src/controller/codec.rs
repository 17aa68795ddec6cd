//! Encoding of controller requests and responses between brokers.
//!
//! It is JSON, like the metadata log, so that brokers of different versions can read the fields
//! that they have in common. The functions are not generic, so that their large decoders are
//! compiled only in this package, which needs most of them for the log anyway.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Answer, Ask};
use crate::state_log::NotDone;

/// A request on its way to the controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestBody {
    /// The round that the receiver leads, as the sender believes. Only in that round does it know
    /// which requests it has had before.
    pub round: u32,
    /// The request.
    pub ask: Ask,
}

/// An answer on its way back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AnswerBody {
    /// The metadata log up to here holds what the answer tells of.
    pub end: u64,
    /// The answer, or why there is none.
    pub outcome: Result<Answer, NotDone>,
}

impl RequestBody {
    /// Its bytes between brokers.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// # Errors
    /// The body is malformed, or has a request of a newer release.
    pub fn decode(body: &[u8]) -> serde_json::Result<RequestBody> {
        serde_json::from_slice(body)
    }
}

impl AnswerBody {
    /// Its bytes between brokers.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// # Errors
    /// The body is malformed, or has an answer of a newer release.
    pub fn decode(body: &[u8]) -> serde_json::Result<AnswerBody> {
        serde_json::from_slice(body)
    }
}

fn encode(body: &impl Serialize) -> Bytes {
    // Serialization of these plain types into memory has no way to fail.
    Bytes::from(serde_json::to_vec(body).unwrap_or_default())
}
