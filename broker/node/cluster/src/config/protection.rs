//! Finds the ports that lack a protection which another port of the broker has, or that are open to
//! every account of an identity provider.

use super::{ClientAuth, Config, HostPort, ListenerConfig, PeerTls};

const PROTECTIONS: [&str; 2] = ["TLS", "authentication"];

struct Port {
    name: String,
    address: HostPort,
    /// Which of [`PROTECTIONS`] every connection must pass.
    enforces: [bool; 2],
    /// The settings that add them.
    settings: &'static str,
}

impl Port {
    fn of_clients(name: String, listener: ListenerConfig, settings: &'static str) -> Port {
        let ListenerConfig { address, protocol, tls, .. } = listener;
        let is_mutual = protocol.has_tls() && tls.client_auth == ClientAuth::Required;
        let enforces = [protocol.has_tls(), protocol.has_sasl() || is_mutual];
        Port { name, address, enforces, settings }
    }
}

impl Config {
    /// One sentence, without a semicolon, for each port that is less protected than another,
    /// or than its authentication suggests.
    pub fn less_protected_ports(&self) -> Vec<String> {
        let ports = self.ports();
        let is_usual = |index: usize| ports.iter().any(|port| port.enforces[index]);
        let describe = |Port { name, address, enforces, settings }: &Port| {
            let lacking = (0..PROTECTIONS.len()).filter(|&it| is_usual(it) && !enforces[it]);
            let lacking: Vec<_> = lacking.map(|index| PROTECTIONS[index]).collect();
            let what = lacking.join(" or ");
            (!lacking.is_empty()).then(|| {
                format!(
                    "{name} on {address} does not require {what}, unlike other ports: \
                     see {settings}"
                )
            })
        };
        ports.iter().filter_map(describe).chain(self.listeners_open_to_any_account()).collect()
    }

    fn listeners_open_to_any_account(&self) -> impl Iterator<Item = String> {
        let allows_by_default = !self.acl.enabled || self.acl.allow_without_rules;
        let (resources, remedy) = match self.acl.enabled {
            true => ("resources without ACLs", "acl.allow_if_no_acl_found = false"),
            false => ("the cluster", "acl.enabled = true"),
        };
        let open = self.listeners.iter().filter(move |listener| {
            allows_by_default && listener.has_oauth() && listener.oauth.required_claims.is_none()
        });
        open.map(move |ListenerConfig { name, .. }| {
            format!(
                "listener {name} gives every account of oauth.issuer full access to {resources}: \
                 set oauth.required_claims, or {remedy}"
            )
        })
    }

    fn ports(&self) -> Vec<Port> {
        let kafka = self.client_listeners().into_iter().map(|it| {
            Port::of_clients(
                format!("listener {}", it.name),
                it,
                "listen, listeners and tls.client_auth",
            )
        });
        let kv = self
            .kv_listener()
            .map(|it| Port::of_clients("the KV port".into(), it, "kv.protocol and kv.client_auth"));
        let peer = Port {
            name: "the peer port".into(),
            address: self.peer_listen.clone(),
            enforces: [self.peers.tls == PeerTls::Require; 2],
            settings: "peers.tls",
        };
        let http = Port {
            name: "the HTTP port".into(),
            address: self.http_listen.clone(),
            enforces: [self.http.tls, self.http.token_file.is_some()],
            settings: "http.tls and http.token_file",
        };
        let mut ports: Vec<_> = kafka.chain(kv).chain([peer, http]).collect();
        let authenticates = ports.iter().any(|it| it.enforces[1]) && !self.console.allow_anonymous;
        ports.extend(self.sqs_listen.clone().map(|address| Port {
            name: "the SQS port".into(),
            address,
            enforces: [self.sqs.tls, authenticates],
            settings: "sqs.tls and console.allow_anonymous",
        }));
        ports.extend(self.registry_listener().map(|listener| Port {
            name: "the schema registry's port".into(),
            address: listener.address,
            enforces: [listener.protocol.has_tls(), self.registry_needs_login()],
            settings: "registry.tls and registry.allow_anonymous",
        }));
        ports
    }
}

#[cfg(test)]
mod tests {
    use synod_wire::security::{Mechanism, Protocol};

    use super::*;

    #[test]
    fn oauth_listener_is_reported_unless_claims_or_acls_restrict_it() {
        for (required, has_acls, allows_without_acls, expected) in [
            ("", false, false, 1),
            ("", true, true, 1),
            ("", true, false, 0),
            ("roles=kafka", false, false, 0),
        ] {
            let mut config = Config::default();
            config.sasl.mechanisms = vec![Mechanism::OAuthBearer];
            config.oauth.required_claims = required.parse().ok();
            config.acl.enabled = has_acls;
            config.acl.allow_without_rules = allows_without_acls;
            config.listeners = vec![config.as_listener("IN", Protocol::SaslSsl)];
            assert_eq!(config.listeners_open_to_any_account().count(), expected);
        }
    }

    #[test]
    fn port_is_reported_for_each_protection_that_only_other_ports_have() {
        let named = |config: &Config| {
            let sentences = config.less_protected_ports();
            let parts = sentences.iter().map(|it| {
                let lacking = it.split_once("require ").unwrap().1.split_once(',').unwrap().0;
                format!("{}: {lacking}", it.split_once(" on ").unwrap().0)
            });
            parts.collect::<Vec<_>>()
        };
        let mut config = Config::default();
        assert!(named(&config).is_empty(), "all are open alike");
        config.listeners = vec![config.as_listener("IN", Protocol::SaslPlaintext)];
        assert_eq!(
            named(&config),
            ["the peer port: authentication", "the HTTP port: authentication"]
        );

        (config.http.tls, config.http.token_file) = (true, Some("tokens".into()));
        (config.peers.tls, config.tls.client_auth) = (PeerTls::Dial, ClientAuth::Requested);
        (config.kv_listen, config.kv.protocol) = (Some(HostPort::loopback(1)), Some(Protocol::Ssl));
        let wanted = [
            "listener IN: TLS",
            "the KV port: authentication",
            "the peer port: TLS or authentication",
        ];
        assert_eq!(named(&config), wanted);

        (config.peers.tls, config.tls.client_auth) = (PeerTls::Require, ClientAuth::Required);
        config.listeners[0].protocol = Protocol::SaslSsl;
        assert!(named(&config).is_empty(), "all are secured alike");
    }
}
