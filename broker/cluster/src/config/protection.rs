//! The rule for all ports: off loopback, each is as closed as the broker's strictest listener.
//!
//! Ports without settings of their own inherit what they can. Any other gap stops the startup,
//! unless `open_ports` names the port.

use synod_wire::security::Protocol;

use super::{ClientAuth, Config, HostPort, ListenerConfig, PeerTls, TlsConfig};

// The names in `open_ports`, beside those of the listeners.
const PEER: &str = "peer";
const HTTP: &str = "http";
const KV: &str = "kv";
pub(super) const SQS: &str = "sqs";
pub(super) const REGISTRY: &str = "registry";

/// What every connection to a port must pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protection {
    pub tls: bool,
    pub authentication: bool,
}

impl Protection {
    fn of(listener: &ListenerConfig) -> Protection {
        let tls = listener.protocol.has_tls();
        let is_mutual = tls && listener.tls.client_auth == ClientAuth::Required;
        Protection { tls, authentication: listener.protocol.has_sasl() || is_mutual }
    }

    fn or(self, other: Protection) -> Protection {
        Protection {
            tls: self.tls || other.tls,
            authentication: self.authentication || other.authentication,
        }
    }

    fn lacking(self, required: Protection) -> Option<&'static str> {
        match (required.tls && !self.tls, required.authentication && !self.authentication) {
            (true, true) => Some("TLS or authentication"),
            (true, false) => Some("TLS"),
            (false, true) => Some("authentication"),
            (false, false) => None,
        }
    }
}

struct Port {
    name: String,
    title: String,
    address: HostPort,
    protection: Protection,
    remedy: &'static str,
}

impl Port {
    fn new(name: &str, address: &HostPort, protection: Protection, remedy: &'static str) -> Port {
        let title = format!("the {name} port");
        Port { name: name.into(), title, address: address.clone(), protection, remedy }
    }
}

/// A way into the broker that is weaker than its operator would expect.
struct Gap {
    /// The name in `open_ports` that permits it.
    port: String,
    /// With the remedy, and without a semicolon.
    description: String,
}

impl Config {
    /// What the strictest listeners require.
    pub fn protection(&self) -> Protection {
        let listeners = self.listeners.iter().cloned().chain(self.kv_listener());
        listeners.fold(Protection::default(), |all, listener| all.or(Protection::of(&listener)))
    }

    /// Whether the HTTP port uses TLS.
    pub fn http_has_tls(&self) -> bool {
        self.http.tls.unwrap_or_else(|| self.inherited(HTTP, &self.http_listen).tls)
    }

    /// Whether `/metrics` needs a token, although no file may have one.
    pub fn http_needs_token(&self) -> bool {
        self.http.token_file.is_some() || self.inherited(HTTP, &self.http_listen).authentication
    }

    /// The TLS files of a port: the broker's, or else those of a listener.
    pub fn port_tls(&self) -> TlsConfig {
        let all =
            [&self.tls].into_iter().chain(self.listeners.iter().map(|listener| &listener.tls));
        all.into_iter().find(|tls| tls.certificate.is_some()).unwrap_or(&self.tls).clone()
    }

    /// Checks the ports against the strictest listener, and against what the cluster requires.
    ///
    /// # Errors
    /// One line with each gap that `open_ports` does not permit, and the setting that would.
    pub fn check_ports(&self, cluster: Protection) -> Result<(), String> {
        let mut gaps = self.gaps(cluster);
        gaps.retain(|gap| !self.is_open(&gap.port));
        if gaps.is_empty() {
            return Ok(());
        }
        let mut names = Vec::from_iter(self.open_port_names());
        for gap in &gaps {
            if !names.contains(&&*gap.port) {
                names.push(&gap.port);
            }
        }
        let line = match self.kafka_environment {
            true => format!("SYNOD_OPEN_PORTS={}", names.join(",")),
            false => format!("open_ports = \"{}\"", names.join(",")),
        };
        let described = Vec::from_iter(gaps.iter().map(|gap| &*gap.description)).join("; ");
        Err(format!("{described}. To permit this on purpose, set: {line}"))
    }

    /// One sentence, without a semicolon, for each gap that `open_ports` permits.
    pub fn permitted_gaps(&self) -> Vec<String> {
        self.gaps(Protection::default()).into_iter().map(|gap| gap.description).collect()
    }

    /// What a port requires unless its own settings say otherwise.
    pub(super) fn inherited(&self, port: &str, address: &HostPort) -> Protection {
        match address.is_loopback() || self.is_open(port) {
            true => Protection::default(),
            false => self.protection(),
        }
    }

    /// The protocol that has all that any Kafka listener has.
    pub(super) fn strictest_protocol(&self) -> Protocol {
        let any = |has: fn(Protocol) -> bool| self.listeners.iter().any(|it| has(it.protocol));
        match (any(Protocol::has_tls), any(Protocol::has_sasl)) {
            (true, true) => Protocol::SaslSsl,
            (true, false) => Protocol::Ssl,
            (false, true) => Protocol::SaslPlaintext,
            (false, false) => Protocol::Plaintext,
        }
    }

    fn open_port_names(&self) -> impl Iterator<Item = &str> {
        self.open_ports.iter().flat_map(|names| names.split(',')).map(str::trim)
    }

    fn is_open(&self, port: &str) -> bool {
        self.open_port_names().any(|name| name.eq_ignore_ascii_case(port))
    }

    fn gaps(&self, cluster: Protection) -> Vec<Gap> {
        let own = self.protection();
        let exposed = self.ports().into_iter().filter(|port| !port.address.is_loopback());
        let weaker = exposed.filter_map(|Port { name, title, address, protection, remedy }| {
            let lacking = protection.lacking(own.or(cluster))?;
            let stricter = match protection.lacking(own) == Some(lacking) {
                true => "another listener",
                false => "the listeners of this cluster",
            };
            let description = format!(
                "{title} on {address} does not require {lacking}, unlike {stricter} ({remedy})"
            );
            Some(Gap { port: name, description })
        });
        weaker.chain(self.token_gaps()).collect()
    }

    /// A token proves little if every account gets one, or if its keys can be forged. The provider
    /// is remote, so loopback is no excuse.
    fn token_gaps(&self) -> Vec<Gap> {
        let (resources, remedy) = match self.acl.enabled {
            true => ("resources without ACLs", "acl.allow_if_no_acl_found = false"),
            false => ("the cluster", "acl.enabled = true"),
        };
        let allows_by_default = !self.acl.enabled || self.acl.allow_if_no_acl_found;
        let mut gaps = Vec::new();
        for ListenerConfig { name, oauth, .. } in self.listeners.iter().filter(|it| it.has_oauth())
        {
            let mut add =
                |port: &str, description| gaps.push(Gap { port: port.into(), description });
            if allows_by_default && oauth.required_claims.is_none() {
                let access = format!("every account of oauth.issuer full access to {resources}");
                let remedy = format!("set oauth.required_claims, or {remedy}");
                add(name, format!("listener {name} gives {access} ({remedy})"));
            }
            if oauth.jwks.as_deref().is_some_and(is_remote_without_tls) {
                let remedy = "use an https URL or a file";
                add(name, format!("listener {name} fetches oauth.jwks without TLS ({remedy})"));
            }
            let has_sign_on = self.console.oidc_client_id.is_some();
            if has_sign_on && oauth.issuer.as_deref().is_some_and(is_remote_without_tls) {
                add(HTTP, "the console reaches oauth.issuer without TLS (use an https URL)".into());
            }
        }
        gaps
    }

    fn ports(&self) -> Vec<Port> {
        let of_listener = |name: &str, listener: &ListenerConfig, remedy| {
            Port::new(name, &listener.address, Protection::of(listener), remedy)
        };
        let mut ports = Vec::from_iter(self.client_listeners().iter().map(|listener| Port {
            title: format!("listener {}", listener.name),
            ..of_listener(&listener.name, listener, "secure it, or remove it")
        }));
        let is_mutual = self.peers.tls == PeerTls::Require;
        let mutual = Protection { tls: is_mutual, authentication: is_mutual };
        ports.push(Port::new(PEER, &self.peer_address(), mutual, "set peers.tls = \"require\""));
        let needs_login = !self.console.allow_anonymous;
        let http = Protection {
            tls: self.http_has_tls(),
            authentication: self.http_needs_token() && needs_login,
        };
        let remedy = "see http.tls, http.token_file and console.allow_anonymous";
        ports.push(Port::new(HTTP, &self.http_listen, http, remedy));
        if let Some(listener) = self.kv_listener() {
            ports.push(of_listener(KV, &listener, "see kv.protocol and kv.client_auth"));
        }
        // These two authenticate requests, and not connections.
        let others = [
            (SQS, self.sqs_listener(), needs_login, "see sqs.tls and console.allow_anonymous"),
            (
                REGISTRY,
                self.registry_listener(),
                self.registry_needs_login(),
                "see registry.tls and registry.allow_anonymous",
            ),
        ];
        for (name, listener, authentication, remedy) in others {
            let Some(ListenerConfig { address, protocol, .. }) = listener else { continue };
            let protection = Protection { tls: protocol.has_tls(), authentication };
            ports.push(Port::new(name, &address, protection, remedy));
        }
        ports
    }

    /// Without a setting, a broker that joins others listens on its address toward them.
    fn peer_address(&self) -> HostPort {
        let is_routed = !self.is_chosen("peer_listen") && self.peer_advertise.is_none();
        let voters = self.cluster.iter().flat_map(|cluster| cluster.voters());
        let mut others =
            voters.map(|voter| &voter.address).chain(self.seeds().map(|it| &it.address));
        match is_routed && self.joins() && others.any(|address| !address.is_loopback()) {
            true => std::net::SocketAddr::from(([0; 4], self.peer_listen.port())).into(),
            false => self.peer_listen.clone(),
        }
    }
}

fn is_remote_without_tls(url: &str) -> bool {
    let Some(rest) = url.get(.."http://".len()).filter(|it| it.eq_ignore_ascii_case("http://"))
    else {
        return false;
    };
    let authority = url[rest.len()..].split(['/', '?', '#']).next().unwrap_or_default();
    let address = authority.parse::<HostPort>().or_else(|_| format!("{authority}:80").parse());
    !address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests;
