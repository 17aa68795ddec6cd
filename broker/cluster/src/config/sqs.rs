//! The settings of the SQS API.

use synod_wire::security::Protocol;

use super::protection::SQS;
use super::{ClientAuth, Config, ListenerConfig, TlsConfig};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SqsConfig {
    /// `None`: inherited from the listeners.
    pub tls: Option<bool>,
    pub encrypted_disks: bool,
}

impl Config {
    /// `sqs_listen` as a listener. Its clients authenticate each request, and not the connection.
    pub fn sqs_listener(&self) -> Option<ListenerConfig> {
        let address = self.sqs_listen.clone()?;
        let has_tls = self.sqs.tls.unwrap_or_else(|| self.inherited(SQS, &address).tls);
        let protocol = if has_tls { Protocol::Ssl } else { Protocol::Plaintext };
        let tls = TlsConfig { client_auth: ClientAuth::None, ..self.port_tls() };
        Some(ListenerConfig { address, advertise: None, tls, ..self.as_listener("SQS", protocol) })
    }
}
