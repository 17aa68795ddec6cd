//! The settings of the SQS API.

use synod_wire::security::Protocol;

use super::{ClientAuth, Config, ListenerConfig};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SqsConfig {
    pub tls: bool,
    pub encrypted_disks: bool,
}

impl Config {
    /// `sqs_listen` as a listener. Its clients authenticate each request, and not the connection.
    pub fn sqs_listener(&self) -> Option<ListenerConfig> {
        let protocol = if self.sqs.tls { Protocol::Ssl } else { Protocol::Plaintext };
        let mut listener = self.as_listener("SQS", protocol);
        listener.tls.client_auth = ClientAuth::None;
        Some(ListenerConfig { address: self.sqs_listen.clone()?, advertise: None, ..listener })
    }
}
