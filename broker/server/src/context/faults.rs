//! Which [injected] faults apply to a request.

use synod_wire::security::ResourceType;
use synod_wire::{ApiKey, ErrorCode};

use super::Context;
use crate::injected::{self, Kind};

impl Context {
    /// The kind of a request that can have a fault, and what it names.
    pub(crate) fn fault_kind(&self) -> Option<(Kind, ResourceType)> {
        if !injected::are_obeyed() || !self.listener_name().eq_ignore_ascii_case(injected::LISTENER)
        {
            return None;
        }
        Some(match self.api {
            ApiKey::PRODUCE => (Kind::Produce, ResourceType::Topic),
            ApiKey::FETCH => (Kind::Fetch, ResourceType::Topic),
            ApiKey::OFFSET_COMMIT | ApiKey::TXN_OFFSET_COMMIT => {
                (Kind::Commit, ResourceType::Group)
            }
            ApiKey::JOIN_GROUP => (Kind::Join, ResourceType::Group),
            ApiKey::HEARTBEAT
            | ApiKey::CONSUMER_GROUP_HEARTBEAT
            | ApiKey::SHARE_GROUP_HEARTBEAT => (Kind::Heartbeat, ResourceType::Group),
            ApiKey::END_TXN => (Kind::Transaction, ResourceType::TransactionalId),
            _ => return None,
        })
    }

    /// The error that a request must get for one of its resources.
    pub(super) fn injected_error(&self, of: ResourceType, name: &str) -> Result<(), ErrorCode> {
        let kind = self.fault_kind().filter(|(_, named)| *named == of);
        let code = kind.and_then(|(kind, _)| injected::take_failure(kind, name));
        code.map_or(Ok(()), |code| Err(ErrorCode::from_code(code)))
    }
}
