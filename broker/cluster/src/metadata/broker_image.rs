//! One broker's entry in the cluster metadata.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_log::identity::Start;

use super::{
    ids::{BrokerId, IncarnationId},
    record::{Endpoint, Listener, is_first_level},
};
use crate::config::ListenerConfig;

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerImage {
    /// Its number.
    pub id: BrokerId,
    /// Its current incarnation.
    pub incarnation: IncarnationId,
    /// Where it can be reached.
    pub endpoints: Arc<[Endpoint]>,
    /// Its failure domain.
    pub rack: Option<Arc<str>>,
    /// How many times its data directory has been started; 0: not told.
    pub start: u64,
    /// The controller hears nothing from it.
    pub lost: bool,
    /// It is lost because of a controlled shutdown.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopping: bool,
    /// Offset of the metadata record that registered this incarnation or brought it back.
    pub since: u64,
    /// Which records it understands: see [`LEVEL`](super::record::LEVEL).
    #[serde(default, skip_serializing_if = "is_first_level")]
    pub level: u16,
}

impl BrokerImage {
    /// The start of its data directory that is registered.
    #[must_use]
    pub fn registered(&self) -> Start {
        Start { number: self.start, random: self.incarnation.0 }
    }

    /// Where the clients of the listener with that name reach it.
    #[must_use]
    pub fn client_endpoint(&self, name: &str) -> Option<&Endpoint> {
        let mut all = self.endpoints.iter().filter(|it| it.listener == Listener::Kafka);
        all.find(|it| it.name.as_deref().unwrap_or(ListenerConfig::PLAINTEXT) == name)
    }

    /// The first address of the given kind.
    #[must_use]
    pub fn endpoint(&self, listener: Listener) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }
}
