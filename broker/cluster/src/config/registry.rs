//! The settings of the schema registry's port.

use synod_wire::security::Protocol;

use super::protection::REGISTRY;
use super::{ClientAuth, Config, ListenerConfig};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegistryConfig {
    /// `None`: inherited from the listeners, and on loopback if all of them use TLS.
    pub tls: Option<bool>,
    pub allow_anonymous: bool,
}

impl Config {
    /// `registry_listen` as a listener. It has the TLS settings of the strictest Kafka listener,
    /// but only asks for a certificate, since a request may have a password instead.
    pub fn registry_listener(&self) -> Option<ListenerConfig> {
        let address = self.registry_listen.clone()?;
        let kafka = self.client_listeners();
        let is_usual = kafka.iter().all(|listener| listener.protocol.has_tls());
        let has_tls =
            self.registry.tls.unwrap_or(is_usual || self.inherited(REGISTRY, &address).tls);
        let protocol = if has_tls { Protocol::Ssl } else { Protocol::Plaintext };
        let own = self.as_listener("REGISTRY", protocol);
        let secured = kafka.into_iter().filter(|listener| listener.protocol.has_tls());
        let strictest = secured.map(|listener| listener.tls).max_by_key(|tls| tls.client_auth);
        let mut tls = strictest.unwrap_or_else(|| own.tls.clone());
        tls.client_auth = tls.client_auth.min(ClientAuth::Requested);
        Some(ListenerConfig { address, advertise: None, tls, ..own })
    }

    /// Whether the registry rejects anonymous requests: it does if any listener authenticates.
    pub fn registry_needs_login(&self) -> bool {
        let authenticates = |listener: &ListenerConfig| {
            listener.protocol.has_sasl()
                || listener.protocol.has_tls() && listener.tls.client_auth != ClientAuth::None
        };
        !self.registry.allow_anonymous && self.client_listeners().iter().any(authenticates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(protocols: &[Protocol]) -> Config {
        let mut config = Config { registry_listen: "0.0.0.0:1".parse().ok(), ..Config::default() };
        config.listeners =
            protocols.iter().map(|protocol| config.as_listener("A", *protocol)).collect();
        config
    }

    #[test]
    fn port_is_protected_as_the_kafka_listeners_are() {
        use Protocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};
        for (protocols, has_tls, needs_login) in [
            (&[][..], false, false),
            (&[Ssl], true, false),
            (&[SaslSsl], true, true),
            (&[SaslPlaintext], false, true),
            (&[Plaintext, SaslSsl], true, true),
        ] {
            let config = config(protocols);
            assert_eq!(config.registry_listener().unwrap().protocol.has_tls(), has_tls);
            assert_eq!(config.registry_needs_login(), needs_login, "{protocols:?}");
        }
    }

    #[test]
    fn required_certificate_is_one_of_the_ways_to_authenticate() {
        let mut config = config(&[Protocol::Ssl]);
        config.listeners[0].tls.client_auth = ClientAuth::Required;
        assert!(config.registry_needs_login());
        assert_eq!(config.registry_listener().unwrap().tls.client_auth, ClientAuth::Requested);
        config.registry.allow_anonymous = true;
        assert!(!config.registry_needs_login());
    }
}
