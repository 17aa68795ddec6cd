//! Settings of the KV store and its port.

use std::time::Duration;

use synod_wire::security::{Mechanism, Protocol};

use super::{ByteSize, ClientAuth, Config, HostPort, ListenerConfig, TlsConfig};

/// Sizes count on the broker that leads the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KvConfig {
    pub advertise: Option<HostPort>,
    /// `None`: as the strictest Kafka listeners.
    pub protocol: Option<Protocol>,
    /// `None`: as the strictest listener on an SSL port, and no certificates on a SASL_SSL port.
    pub client_auth: Option<ClientAuth>,
    /// What the present keys and the leases may take.
    pub store_size: ByteSize,
    /// What earlier versions may take before the oldest revisions are compacted.
    pub history_size: ByteSize,
    /// Time between two progress notifications to an idle watch that has requested them.
    pub watch_progress_interval: Duration,
}

impl Default for KvConfig {
    fn default() -> KvConfig {
        let (store_size, history_size) = (ByteSize(2 << 30), ByteSize(256 << 20));
        let watch_progress_interval = Duration::from_secs(600);
        KvConfig {
            advertise: None,
            protocol: None,
            client_auth: None,
            store_size,
            history_size,
            watch_progress_interval,
        }
    }
}

impl Config {
    /// The port for etcd's clients, if there is one.
    pub fn kv_listener(&self) -> Option<ListenerConfig> {
        let (address, advertise) = (self.kv_listen.clone()?, self.kv.advertise.clone());
        let protocol = self.kv.protocol.unwrap_or_else(|| self.strictest_protocol());
        let mut listener =
            ListenerConfig { tls: self.port_tls(), ..self.as_listener("KV", protocol) };
        // A listener that is stricter than `tls` also says who signs and names its clients.
        for other in self.listeners.iter().filter(|it| it.protocol.has_tls()) {
            if other.tls.client_auth > listener.tls.client_auth {
                let TlsConfig { certificate, key, keystore_password, key_password, .. } =
                    listener.tls;
                listener.tls = TlsConfig {
                    certificate,
                    key,
                    keystore_password,
                    key_password,
                    ..other.tls.clone()
                };
            }
        }
        let usual =
            if listener.protocol.has_sasl() { ClientAuth::None } else { listener.tls.client_auth };
        listener.tls.client_auth = self.kv.client_auth.unwrap_or(usual);
        // etcd's clients send the password itself.
        listener.sasl.mechanisms.retain(|it| *it == Mechanism::Plain);
        Some(ListenerConfig { address, advertise, ..listener })
    }

    /// What `kv_listen` lacks, if anything.
    pub(super) fn check_kv(&self) -> Option<&'static str> {
        let ListenerConfig { protocol, tls, sasl, advertise, .. } = self.kv_listener()?;
        let lacks_authority = tls.client_auth != ClientAuth::None && tls.ca_file.is_none();
        let needs = [
            (protocol.has_tls() && tls.certificate.is_none(), "tls.certificate to be set too"),
            (protocol.has_tls() && lacks_authority, "tls.ca_file to be set too"),
            (protocol.has_sasl() && sasl.mechanisms.is_empty(), "sasl.mechanisms to include PLAIN"),
            (
                advertise.is_some_and(|it| it.port() == 0 || it.is_unspecified()),
                "a kv.advertise that clients can connect to",
            ),
        ];
        needs.into_iter().find_map(|(is_needed, what)| is_needed.then_some(what))
    }
}
