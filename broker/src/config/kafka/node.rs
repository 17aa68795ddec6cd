//! Translates the keys that only make sense together: listeners, roles and the controller quorum.
//!
//! Kafka's controller listener becomes the peer port. A node without the controller role joins the
//! voters. One without the broker role is a drained broker that clients cannot reach.

use synod_cluster::kafka_config::config_key::list_items;
use synod_wire::security::Protocol;

use super::Status::{Ignored, NotNeeded, Translated, Unresolved};
use super::keys::{check_plain, split_listener};
use super::{Entry, Outcome, Status};
use crate::config::HostPort;

const LISTENERS: &str = "listeners";
const ADVERTISED: &str = "advertised.listeners";
const PROTOCOLS: &str = "listener.security.protocol.map";
pub(in crate::config) const ROLES: &str = "process.roles";
const VOTERS: &str = "controller.quorum.voters";
const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";
const PEER_NAMES: [&str; 2] = ["controller.listener.names", "control.plane.listener.name"];
const INTER_BROKER_NAME: &str = "inter.broker.listener.name";
const INTER_BROKER_PROTOCOL: &str = "security.inter.broker.protocol";

/// The keys from before Kafka had listeners: the host and port to bind, and to advertise.
const OLD_KEYS: [&str; 4] = ["host.name", "port", "advertised.host.name", "advertised.port"];

/// An item of `listeners` or `advertised.listeners`.
struct Endpoint {
    name: String,
    /// Empty for all addresses.
    host: String,
    port: u16,
}

impl Endpoint {
    fn parse(text: &str) -> Option<Endpoint> {
        let (name, address) = text.split_once("://")?;
        let (host, port) = address.rsplit_once(':')?;
        Some(Endpoint { name: name.to_uppercase(), host: host.into(), port: port.parse().ok()? })
    }

    fn address(&self) -> String {
        format!("{}:{}", if self.host.is_empty() { "0.0.0.0" } else { &self.host }, self.port)
    }
}

fn listed<'a>(endpoints: impl Iterator<Item = &'a Endpoint>) -> String {
    endpoints.map(|it| format!("{}://{}", it.name, it.address())).collect::<Vec<_>>().join(",")
}

struct Node<'a> {
    entries: &'a [Entry],
    outcomes: &'a mut [Outcome],
}

/// Completes the outcomes, which have been translated key by key.
pub(super) fn translate(entries: &[Entry], outcomes: &mut [Outcome]) {
    let mut node = Node { entries, outcomes };
    let own = [LISTENERS, ADVERTISED, PROTOCOLS, ROLES, BOOTSTRAP, INTER_BROKER_NAME];
    for key in own.into_iter().chain(PEER_NAMES).chain(OLD_KEYS) {
        if let Err((status, why)) = check_plain(node.value(key)) {
            node.skip(key, status, &why);
        }
    }
    let roles = node.list(ROLES);
    if roles.iter().any(|it| !["broker", "controller"].contains(it)) {
        node.skip(ROLES, Unresolved, "expected broker, controller or both");
    }
    let (listeners, advertised) = node.listeners();
    let has_peer_listener = listeners.iter().any(|it| node.is_peer_listener(&it.name));
    if roles.contains(&"controller") && !has_peer_listener {
        node.skip(PEER_NAMES[0], Unresolved, "expected the name of one of the listeners");
    }
    let is_alone = node.quorum(roles == ["broker"], listeners.iter().chain(&advertised));
    let is_secured = node.peer_port(&listeners, is_alone && roles != ["controller"]);
    match roles == ["controller"] {
        true => node.dedicated_controller(is_secured),
        false => node.client_listeners(&listeners, &advertised),
    }
}

impl<'a> Node<'a> {
    fn index(&self, key: &str) -> Option<usize> {
        self.entries.iter().rposition(|it| it.key == key)
    }

    fn value(&self, key: &str) -> &'a str {
        self.index(key).map_or("", |index| self.entries[index].value.trim())
    }

    fn list(&self, key: &str) -> Vec<&'a str> {
        list_items(self.value(key)).collect()
    }

    /// The outcome of a key that is set and not unresolved.
    fn outcome(&mut self, key: &str) -> Option<&mut Outcome> {
        let index = self.index(key).filter(|_| !self.value(key).is_empty())?;
        Some(&mut self.outcomes[index]).filter(|it| it.status != Unresolved)
    }

    fn skip(&mut self, key: &str, status: Status, note: &str) {
        if let Some(outcome) = self.outcome(key) {
            outcome.skip(status, note);
        }
    }

    /// Adds a setting to the outcome of the first of `keys` that is set. An empty value adds none.
    fn add(&mut self, keys: &[&str], setting: &str, value: &str) {
        let key = keys.iter().find(|it| !self.value(it).is_empty()).filter(|_| !value.is_empty());
        if let Some(outcome) = key.and_then(|key| self.outcome(key)) {
            if outcome.status == NotNeeded {
                outcome.note.clear();
            }
            outcome.status = Translated;
            outcome.settings.push((setting.into(), value.into()));
        }
    }

    fn warn(&mut self, key: &str, note: &str) {
        if let Some(outcome) = self.outcome(key) {
            outcome.status = if outcome.settings.is_empty() { Ignored } else { Translated };
            outcome.note = note.into();
        }
    }

    fn is_peer_listener(&self, name: &str) -> bool {
        self.peer_names().iter().any(|it| it.eq_ignore_ascii_case(name))
    }

    fn peer_names(&self) -> Vec<&'a str> {
        let names = PEER_NAMES.map(|key| self.list(key)).concat();
        if names.is_empty() { vec!["CONTROLLER"] } else { names }
    }

    fn protocol(&self, listener: &str) -> Option<Protocol> {
        let mut pairs = self.list(PROTOCOLS).into_iter().filter_map(|it| it.split_once(':'));
        let mapped = pairs.find(|it| it.0.trim().eq_ignore_ascii_case(listener));
        mapped.map_or(listener, |it| it.1.trim()).to_uppercase().parse().ok()
    }

    /// The listeners and their advertised addresses, with Kafka's defaults.
    fn listeners(&mut self) -> (Vec<Endpoint>, Vec<Endpoint>) {
        let [mut listeners, mut advertised] = [LISTENERS, ADVERTISED].map(|key| {
            let parsed: Option<Vec<_>> = self.list(key).into_iter().map(Endpoint::parse).collect();
            if parsed.is_none() {
                self.skip(key, Unresolved, "expected a list of NAME://HOST:PORT");
            }
            parsed.unwrap_or_default()
        });
        let [host, port, told_host, told_port] = OLD_KEYS.map(|key| self.value(key));
        let mut old = |key, host: &str, port: &str, default| {
            let port = if port.is_empty() { Ok(default) } else { port.parse() };
            if port.is_err() {
                self.skip(key, Unresolved, "expected a port number");
            }
            Endpoint { name: "PLAINTEXT".into(), host: host.into(), port: port.unwrap_or(default) }
        };
        let bound = old(OLD_KEYS[1], host, port, 9092);
        if advertised.is_empty() && [told_host, told_port] != ["", ""] {
            let host = if told_host.is_empty() { host } else { told_host };
            advertised.push(old(OLD_KEYS[3], host, told_port, bound.port));
        }
        if listeners.is_empty() && (!advertised.is_empty() || [host, port] != ["", ""]) {
            listeners.push(bound);
        }
        (listeners, advertised)
    }

    /// Returns whether this node has no other to connect to.
    fn quorum<'b>(&mut self, joins: bool, mut own: impl Iterator<Item = &'b Endpoint>) -> bool {
        let (voters, servers) = (self.list(VOTERS), self.list(BOOTSTRAP));
        if joins {
            self.skip(VOTERS, NotNeeded, "");
            let seeds = if voters.is_empty() { servers } else { voters };
            self.add(&[VOTERS, BOOTSTRAP], "join", &seeds.join(","));
            return false;
        }
        let is_own = |server: HostPort| {
            server.is_loopback() || own.any(|it| it.host.eq_ignore_ascii_case(server.host()))
        };
        match servers[..] {
            _ if !voters.is_empty() => return voters.len() == 1,
            [] => {}
            [only] if only.parse().is_ok_and(is_own) => {
                self.add(&[BOOTSTRAP], "peer_advertise", only);
            }
            _ => self.skip(
                BOOTSTRAP,
                Unresolved,
                "Synod needs the ids of the initial brokers: list them as ID@HOST:PORT in \
                 controller.quorum.voters or cluster",
            ),
        }
        true
    }

    /// Returns whether Kafka secures the connections between its nodes.
    fn peer_port(&mut self, listeners: &[Endpoint], is_alone: bool) -> bool {
        let is_secure =
            |name: &str| self.protocol(name).is_some_and(|it| it != Protocol::Plaintext);
        let protocol = self.value(INTER_BROKER_PROTOCOL).to_uppercase();
        let secured_by = [
            (INTER_BROKER_PROTOCOL, !["", "PLAINTEXT"].contains(&&*protocol)),
            (INTER_BROKER_NAME, is_secure(self.value(INTER_BROKER_NAME))),
            (PEER_NAMES[0], self.list(PEER_NAMES[0]).into_iter().any(is_secure)),
            (PROTOCOLS, self.peer_names().into_iter().any(is_secure)),
        ];
        let secured_by = secured_by.into_iter().find(|it| it.1).map(|it| it.0);
        let named = |name: &str| listeners.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        let address = self.peer_names().into_iter().find_map(named).map(|it| {
            let is_local = is_alone && secured_by.is_some();
            if is_local { HostPort::loopback(it.port).to_string() } else { it.address() }
        });
        self.add(
            &[PEER_NAMES[0], PEER_NAMES[1], LISTENERS],
            "peer_listen",
            &address.unwrap_or_default(),
        );
        match secured_by {
            Some(key) if is_alone => self
                .warn(key, "the peer port stays on loopback; set peers.tls before you add brokers"),
            Some(key) => {
                self.add(&[key], "peers.tls", "require");
                self.warn(key, "brokers use mTLS, with certificates for node-ID.synod.internal");
            }
            None => {}
        }
        for index in 0..self.entries.len() {
            let listener = split_listener(&self.entries[index].key).0;
            if listener.is_some_and(|it| self.is_peer_listener(it)) {
                self.outcomes[index].skip(NotNeeded, "peers.tls secures the peer port");
            }
        }
        secured_by.is_some()
    }

    fn client_listeners(&mut self, listeners: &[Endpoint], advertised: &[Endpoint]) {
        let own: Vec<_> = listeners.iter().filter(|it| !self.is_peer_listener(&it.name)).collect();
        if own.is_empty() && !listeners.is_empty() {
            self.skip(LISTENERS, Unresolved, "a broker needs a listener besides the controller's");
        }
        let keys = [LISTENERS, OLD_KEYS[0], OLD_KEYS[1], ADVERTISED, OLD_KEYS[2], OLD_KEYS[3]];
        self.add(&keys, LISTENERS, &listed(own.iter().copied()));

        // Without a host Kafka advertises the machine's name, and Synod the address that the client
        // connected to.
        let is_default = |it: &Endpoint| {
            it.host.is_empty() && own.iter().any(|own| own.name == it.name && own.port == it.port)
        };
        let has_name = |it: &&Endpoint| {
            it.address().parse().is_ok_and(|it: HostPort| it.ip().is_none() && it.port() != 0)
        };
        let told = match advertised {
            [] => listed(own.iter().copied().filter(has_name)),
            all => {
                listed(all.iter().filter(|it| !self.is_peer_listener(&it.name) && !is_default(it)))
            }
        };
        self.add(
            &[ADVERTISED, OLD_KEYS[2], OLD_KEYS[3], LISTENERS, OLD_KEYS[0]],
            ADVERTISED,
            &told,
        );

        let mut protocols = self.list(PROTOCOLS);
        protocols.retain(|it| !self.is_peer_listener(it.split(':').next().unwrap_or(it)));
        self.add(&[PROTOCOLS], PROTOCOLS, &protocols.join(","));

        let has_mechanisms = self.entries.iter().any(|it| it.key.ends_with(".enabled.mechanisms"));
        let has_sasl = own.iter().any(|it| self.protocol(&it.name).is_some_and(Protocol::has_sasl));
        if has_sasl && !has_mechanisms {
            self.warn(
                LISTENERS,
                "SCRAM and PLAIN replace Kafka's default SASL mechanism, GSSAPI; create users with \
                 `synod user create`",
            );
        }
    }

    fn dedicated_controller(&mut self, is_secured: bool) {
        let protocol = if is_secured { Protocol::SaslPlaintext } else { Protocol::Plaintext };
        self.add(&[ROLES], "start_drained", "true");
        self.add(&[ROLES], LISTENERS, "CONTROLLER://127.0.0.1:0");
        self.add(&[ROLES], PROTOCOLS, &format!("CONTROLLER:{protocol}"));
        self.warn(ROLES, "this node is a drained broker; Synod needs no dedicated controllers");
    }
}
