//! Broker settings and their defaults.

mod groups;
mod kv;
mod memory;
mod object_store;
mod protection;
mod registry;
mod required_claims;
mod security;
mod sqs;
mod transactions;
mod units;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

pub use groups::GroupConfig;
pub use kv::KvConfig;
pub use memory::MemoryConfig;
pub use object_store::{BackupConfig, ObjectStoreConfig};
pub use protection::Protection;
pub use registry::RegistryConfig;
pub use required_claims::{RequiredClaim, RequiredClaims};
pub use security::{
    AclConfig, AuditConfig, ConsoleConfig, HttpConfig, ListenerConfig, OAuthConfig, PeersConfig,
    SaslConfig, TlsConfig,
};
pub use sqs::SqsConfig;
use synod_wire::security::Protocol;
pub use transactions::TransactionConfig;
pub use units::{
    ByteSize, ClientAuth, Cluster, HostPort, LogFormat, LogLevel, NotAValue, PeerTls,
    ReplicaSelector, Seed, StoreAccess, Voter, WalBypass, parse_duration, show_duration,
};

/// Everything an operator can set.
///
/// Invariants, checked by whoever reads the settings: `limits.in_flight_size >= limits.frame_size`;
/// the three listeners differ (or use port 0); `advertise` names a reachable host and a port other
/// than 0; voters in `cluster` have distinct node ids and addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// This broker's id: Kafka's broker id and the Paxos member id, from 0.
    pub node_id: u32,
    /// Directory of the partitions' logs and the journal; created when absent.
    pub data_dir: PathBuf,
    /// Where Kafka clients connect. Port 0 picks a free one.
    pub listen: HostPort,
    /// The address given to clients in Metadata. `None`: the address a client connected to.
    pub advertise: Option<HostPort>,
    /// All listeners for clients, if the operator names any: see [`Config::client_listeners`].
    pub listeners: Vec<ListenerConfig>,
    /// Where other brokers connect. Port 0 picks a free one.
    pub peer_listen: HostPort,
    /// Where `/metrics`, `/healthz` and `/readyz` are served. Port 0 picks a free one.
    pub http_listen: HostPort,
    /// Where etcd's clients connect. `None`: nowhere.
    pub kv_listen: Option<HostPort>,
    /// Where the SQS API is served. `None`: nowhere.
    pub sqs_listen: Option<HostPort>,
    pub sqs: SqsConfig,
    /// Where the schema registry's REST API is served. `None`: nowhere.
    pub registry_listen: Option<HostPort>,
    pub registry: RegistryConfig,
    pub object_store: ObjectStoreConfig,
    pub backup: BackupConfig,
    /// The brokers that found the cluster, identical on each; any other broker joins through them.
    /// `None`: this broker alone.
    pub cluster: Option<Cluster>,
    /// A broker of the running cluster that an empty directory is to become part of.
    pub join: Option<Seed>,
    /// More brokers of that cluster, which are asked in turn: see [`Config::seeds`].
    pub join_fallbacks: Vec<Seed>,
    /// Where other brokers are told to connect.
    pub peer_advertise: Option<HostPort>,
    /// Name of the failure domain this broker stands in.
    pub rack: Option<String>,
    /// What sends consumers to other replicas than a partition's leader. `None`: nothing does.
    pub replica_selector_class: Option<ReplicaSelector>,
    /// Event loops that own partitions; about one per core.
    pub shards: usize,
    /// Whether a Metadata request may create a topic that does not exist.
    pub auto_create_topics: bool,
    /// Whether this broker accepts requests to delete topics.
    pub delete_topic_enable: bool,
    /// Partitions of a topic whose creator names no number.
    pub num_partitions: u32,
    /// Replicas of a partition whose creator names no number.
    pub default_replication_factor: u16,
    /// How long an idempotent producer that writes nothing is remembered.
    pub producer_id_expiration: Duration,
    /// How long a broker is silent before its replicas are copied to others. Zero: for ever.
    pub broker_replacement_delay: Duration,
    /// Whether the cluster evens out its load without being asked.
    pub auto_rebalance: bool,
    /// Whether the process of a decommissioned broker keeps running, and serves only HTTP.
    pub idle_after_decommission: bool,
    /// How long all brokers run a newer version before the cluster uses it. Zero: for ever.
    pub upgrade_delay: Duration,
    /// How long a deleted topic can be restored. Zero: it is purged at once.
    pub deleted_topic_retention: Duration,
    /// Whether this broker drains itself at every startup.
    pub start_drained: bool,
    /// Whether this broker stands in for Kafka's container image.
    pub kafka_environment: bool,
    /// Which of the settings that the cluster would choose the operator has chosen.
    pub chosen: Vec<&'static str>,
    /// Bounds that keep memory and descriptors in check.
    pub limits: Limits,
    /// Limits on state that clients create.
    pub memory: MemoryConfig,
    /// The durable log.
    pub storage: Storage,
    /// The coordinators of consumer groups.
    pub groups: GroupConfig,
    /// The coordinators of transactions.
    pub transactions: TransactionConfig,
    /// The store of keys.
    pub kv: KvConfig,
    /// What listeners begin with; peers and HTTP use its files, too.
    pub tls: TlsConfig,
    pub sasl: SaslConfig,
    pub oauth: OAuthConfig,
    pub acl: AclConfig,
    /// The ports that may be weaker than the strictest listener, separated by commas.
    pub open_ports: Option<Box<str>>,
    pub peers: PeersConfig,
    pub http: HttpConfig,
    pub console: ConsoleConfig,
    /// Holds the files with the credentials for the sources of mirrors.
    pub mirror_credentials_dir: PathBuf,
    pub audit: AuditConfig,
    /// What the broker says on stderr.
    pub logging: Logging,
    /// Kafka's topic settings (`retention.ms`, …) for topics that do not set their own.
    ///
    /// Only names of the topic settings' table, with values in canonical form.
    pub topic_defaults: BTreeMap<String, String>,
    /// Kafka's broker settings about consumer and share groups (`group.share.max.size`, …).
    pub group_defaults: BTreeMap<String, String>,
}

/// Bounds of client traffic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Largest request frame, in bytes, without its 4-byte length.
    pub frame_size: ByteSize,
    /// Bytes of requests that may be in memory at once, over all connections.
    pub in_flight_size: ByteSize,
    /// Client connections at once; one more is closed at once.
    pub connections: usize,
    /// Client connections at once from one IP address.
    pub connections_per_address: usize,
    /// A connection without a request for this long is closed.
    pub idle_timeout: Duration,
    /// How long a client may take for TLS and SASL.
    pub authentication_timeout: Duration,
    /// Partitions named in one request; more are refused.
    pub partitions_per_request: usize,
    /// Partitions hosted in all; creating more is refused.
    pub partitions: usize,
    /// Bytes of records in one Fetch response, whatever the client asks for.
    pub fetch_size: ByteSize,
}

/// The durable log's maintenance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Storage {
    /// Time between two applications of `retention.ms` and `retention.bytes`.
    pub retention_check_interval: Duration,
    /// How long a sync or a shard may be blocked before the disk counts as stalled.
    pub stall_timeout: Duration,
    /// Threads that sync files.
    pub sync_threads: usize,
    /// Size of each of the two files per shard of the shared WAL; 0 turns the WAL off.
    pub wal_size: ByteSize,
    /// When batches bypass the WAL to save bandwidth.
    pub wal_bypass: WalBypass,
}

/// What is logged, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logging {
    /// Least important level that is written.
    pub level: LogLevel,
    /// One line of text or one JSON object per event.
    pub format: LogFormat,
}

const MIB: u64 = 1 << 20;
use crate::limits::DEFAULT_REPLICAS;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

impl Default for Config {
    fn default() -> Config {
        Config {
            node_id: 1,
            data_dir: PathBuf::from("./synod-data"),
            listen: HostPort::loopback(9092),
            advertise: None,
            listeners: Vec::new(),
            peer_listen: HostPort::loopback(9192),
            http_listen: HostPort::loopback(9644),
            kv_listen: None,
            sqs_listen: None,
            sqs: SqsConfig::default(),
            registry_listen: None,
            registry: RegistryConfig::default(),
            object_store: ObjectStoreConfig::default(),
            backup: BackupConfig::default(),
            cluster: None,
            join: None,
            join_fallbacks: Vec::new(),
            peer_advertise: None,
            auto_rebalance: true,
            idle_after_decommission: false,
            upgrade_delay: DAY,
            deleted_topic_retention: DAY,
            start_drained: false,
            kafka_environment: false,
            chosen: Vec::new(),
            rack: None,
            replica_selector_class: None,
            shards: std::thread::available_parallelism().map_or(1, |cores| cores.get().min(256)),
            auto_create_topics: true,
            delete_topic_enable: true,
            num_partitions: 1,
            default_replication_factor: 1,
            producer_id_expiration: DAY,
            broker_replacement_delay: Duration::from_secs(10 * 60),
            limits: Limits::default(),
            memory: MemoryConfig::default(),
            storage: Storage::default(),
            groups: GroupConfig::default(),
            transactions: TransactionConfig::default(),
            kv: KvConfig::default(),
            tls: TlsConfig::default(),
            sasl: SaslConfig::default(),
            oauth: OAuthConfig::default(),
            acl: AclConfig::default(),
            open_ports: None,
            peers: PeersConfig {
                tls: PeerTls::Off,
                certificate: None,
                key: None,
                ca_file: None,
                allow_unauthenticated_join: false,
            },
            http: HttpConfig::default(),
            console: ConsoleConfig { enabled: true, ..ConsoleConfig::default() },
            mirror_credentials_dir: "/etc/synod/mirrors".into(),
            audit: AuditConfig { file: None, level: LogLevel::Info, format: None },
            logging: Logging { level: LogLevel::Info, format: LogFormat::Text },
            topic_defaults: BTreeMap::new(),
            group_defaults: BTreeMap::new(),
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            frame_size: ByteSize(100 * MIB),
            in_flight_size: ByteSize(256 * MIB),
            connections: 10_000,
            connections_per_address: 10_000,
            idle_timeout: Duration::from_secs(10 * 60),
            authentication_timeout: Duration::from_secs(10),
            partitions_per_request: 100_000,
            partitions: 100_000,
            fetch_size: ByteSize(55 * MIB),
        }
    }
}

impl Default for Storage {
    fn default() -> Storage {
        Storage {
            stall_timeout: Duration::from_secs(2),
            retention_check_interval: Duration::from_secs(5 * 60),
            sync_threads: 8,
            wal_bypass: WalBypass::Auto,
            wal_size: ByteSize(32 * MIB),
        }
    }
}

impl Config {
    /// Where clients connect: the named listeners, or else `listen`. Never empty.
    pub fn client_listeners(&self) -> Vec<ListenerConfig> {
        if !self.listeners.is_empty() {
            return self.listeners.clone();
        }
        vec![self.as_listener(ListenerConfig::PLAINTEXT, Protocol::Plaintext)]
    }

    /// A listener at `listen`, with the settings of this configuration.
    pub fn as_listener(&self, name: &str, protocol: Protocol) -> ListenerConfig {
        let Config { listen: address, advertise, tls, sasl, oauth, .. } = self.clone();
        ListenerConfig { name: name.into(), address, advertise, protocol, tls, sasl, oauth }
    }

    /// The files by which brokers prove who they are.
    pub fn peers_tls(&self) -> TlsConfig {
        let (own, mut tls) = (self.peers.clone(), self.tls.clone());
        if own.certificate.is_some() {
            (tls.certificate, tls.key) = (own.certificate, own.key);
        }
        let ca_file = own.ca_file.or(tls.ca_file);
        TlsConfig { ca_file, client_auth: ClientAuth::Required, ..tls }
    }

    /// Whether a new broker has to authenticate by mTLS. A broker can read and change everything,
    /// so this holds wherever clients are authenticated or authorized, here or in the cluster.
    pub fn join_needs_mtls(&self, is_cluster_secured: bool) -> bool {
        let authenticates = |it: ListenerConfig| {
            it.protocol.has_sasl()
                || it.protocol.has_tls() && it.tls.client_auth != ClientAuth::None
        };
        let mut listeners = self.client_listeners().into_iter().chain(self.kv_listener());
        let is_secured = is_cluster_secured || self.acl.enabled || listeners.any(authenticates);
        is_secured && !self.peers.allow_unauthenticated_join
    }

    /// All brokers that the setting `join` names.
    pub fn seeds(&self) -> impl Iterator<Item = &Seed> {
        self.join.iter().chain(&self.join_fallbacks)
    }

    /// Whether this broker never forms a cluster, but joins one: through `cluster`, or `join`.
    pub fn joins(&self) -> bool {
        self.own_voter().is_none() && (self.cluster.is_some() || self.join.is_some())
    }

    /// Voters of the metadata group: 1 without a `cluster`.
    pub fn voter_count(&self) -> usize {
        self.cluster.as_ref().map_or(1, |cluster| cluster.voters().len())
    }

    /// This broker's entry in the cluster list.
    pub fn own_voter(&self) -> Option<&Voter> {
        let voters = self.cluster.as_ref()?.voters();
        voters.iter().find(|voter| voter.node_id == self.node_id)
    }

    /// Whether the operator has set one of the settings that the cluster would otherwise choose.
    pub fn is_chosen(&self, key: &str) -> bool {
        self.chosen.contains(&key)
    }

    /// The defaults of a broker in a cluster of three.
    pub fn of_a_cluster() -> Config {
        let cluster = "1@a:9192,2@b:9192,3@c:9192".parse().ok();
        let mut config = Config { cluster, ..Config::default() };
        config.derive_defaults(|_| false);
        config
    }

    /// Sets the defaults that follow from other settings, except those that are set.
    pub fn derive_defaults(&mut self, is_set: impl Fn(&str) -> bool) {
        let open = [
            "node_id",
            "peer_listen",
            "groups.offsets_replication_factor",
            "transactions.state_replication_factor",
            "default_replication_factor",
            "backup.retention",
            "delete_topic_enable",
            "deleted_topic_retention",
            "groups.offsets_retention",
            "acl.enabled",
        ];
        self.chosen = open.into_iter().filter(|key| is_set(key)).collect();
        self.fit_memory(&is_set);
        if !is_set("acl.enabled") {
            self.acl.enabled |= is_set("acl.super_users") || is_set("acl.allow_if_no_acl_found");
        }
        let replicas = self.voter_count().clamp(1, DEFAULT_REPLICAS) as u16;
        if !is_set("default_replication_factor") {
            self.default_replication_factor = replicas;
        }
        if !is_set("peer_listen")
            && let Some(own) = self.own_voter()
        {
            self.peer_listen = own.address.clone();
        }
        if !is_set("groups.offsets_replication_factor") {
            self.groups.offsets_replication_factor = replicas;
        }
        if !is_set("transactions.state_replication_factor") {
            self.transactions.state_replication_factor = replicas;
        }
    }

    /// Checks what no single setting can know. Each problem names the key at fault.
    pub fn cross_check(&self) -> Vec<(&'static str, String)> {
        let mut problems = Vec::new();
        if self.limits.in_flight_size < self.limits.frame_size {
            problems.push((
                "limits.in_flight_size",
                format!("at least limits.frame_size ({})", self.limits.frame_size),
            ));
        }
        if self.groups.max_session_timeout < self.groups.min_session_timeout {
            problems
                .push(("groups.max_session_timeout", "at least groups.min_session_timeout".into()));
        }
        problems.extend(self.check_cluster().into_iter().chain(self.check_join()));
        if self.peer_advertise.as_ref().is_some_and(|it| it.port() == 0 || it.is_unspecified()) {
            problems.push(("peer_advertise", "a host and port that brokers can connect to".into()));
        }
        let listeners = [
            ("listen", &self.listen),
            ("peer_listen", &self.peer_listen),
            ("http_listen", &self.http_listen),
        ];
        for (index, (key, address)) in listeners.iter().enumerate() {
            for (other, earlier) in &listeners[..index] {
                if address.port() != 0 && address == earlier {
                    problems.push((key, format!("an address other than that of {other}")));
                }
            }
        }
        if let Some(address) = &self.advertise
            && (address.port() == 0 || address.is_unspecified())
        {
            problems.push((
                "advertise",
                "a host and port that clients can connect to, not 0.0.0.0, [::] or port 0".into(),
            ));
        }
        let TlsConfig { certificate, ca_file, .. } = self.peers_tls();
        if self.peers.tls != PeerTls::Off && certificate.and(ca_file).is_none() {
            problems
                .push(("peers.tls", "off, unless tls.certificate and tls.ca_file are set".into()));
        }
        for (key, has_tls) in [("http.tls", self.http.tls), ("sqs.tls", self.sqs.tls)] {
            if has_tls == Some(true) && self.port_tls().certificate.is_none() {
                problems.push((key, "false, unless tls.certificate is set".into()));
            }
        }
        if !self.acl.enabled && (!self.acl.super_users.is_empty() || self.acl.allow_if_no_acl_found)
        {
            let expected = "true, unless the other acl.* settings are removed: they have no effect \
                            without enforcement";
            problems.push(("acl.enabled", expected.into()));
        }
        let lacks_certificate =
            |port: ListenerConfig| port.protocol.has_tls() && port.tls.certificate.is_none();
        if self.registry_listener().is_some_and(lacks_certificate) {
            problems.push(("registry.tls", "false, unless tls.certificate is set".into()));
        }
        problems.extend(self.check_console());
        problems.extend(self.check_object_store().map(|(key, expected)| (key, expected.into())));
        problems.extend(self.check_kv().map(|lacks| ("kv_listen", lacks.into())));
        problems
    }

    fn check_console(&self) -> Option<(&'static str, String)> {
        let ConsoleConfig { listener, registry_url, registry_password_file, .. } = &self.console;
        let names: Vec<_> = self.client_listeners().into_iter().map(|it| it.name).collect();
        if listener.as_ref().is_some_and(|it| !names.contains(&it.to_ascii_uppercase())) {
            return Some(("console.listener", format!("one of {}", names.join(", "))));
        }
        if self.console.oidc_client_id.is_some()
            && !self.listeners.iter().any(ListenerConfig::has_oauth)
        {
            return Some(("console.oidc_client_id", "a listener with OAUTHBEARER for it".into()));
        }
        let mut clients =
            self.console.anonymous_clients.iter().flat_map(|it| it.split(',')).map(str::trim);
        if clients.any(|it| it != "gateway" && it.parse::<std::net::IpAddr>().is_err()) {
            return Some((
                "console.anonymous_clients",
                "a list of IP addresses and gateway".into(),
            ));
        }
        let mut proxies = self.console.proxies.iter().flat_map(|it| it.split(',')).map(str::trim);
        if proxies.any(|it| it.parse::<std::net::IpAddr>().is_err()) {
            return Some(("console.proxies", "a list of IP addresses".into()));
        }
        let has_user = registry_url.as_ref().is_some_and(|url| url.contains('@'));
        if registry_password_file.is_some() && !has_user {
            let expected = "a URL such as https://USER@HOST, for console.registry_password_file";
            return Some(("console.registry_url", expected.into()));
        }
        let is_url = |url: &str| url.starts_with("http://") || url.starts_with("https://");
        let expected = "a URL that begins with http:// or https://";
        let urls = [("console.registry_url", registry_url), ("console.url", &self.console.url)];
        urls.iter().find(|it| !it.1.as_deref().is_none_or(is_url)).map(|it| (it.0, expected.into()))
    }

    /// A broker that is not in the list must not look like one that is.
    fn check_cluster(&self) -> Option<(&'static str, String)> {
        let voters = self.cluster.as_ref().filter(|_| self.joins())?.voters();
        if !self.chosen.contains(&"node_id") {
            let expected = format!(
                "a list that includes this broker's node_id {}, or node_id set to an unused id to \
                 join these brokers",
                self.node_id
            );
            return Some(("cluster", expected));
        }
        let listen = self.chosen.contains(&"peer_listen").then_some(&self.peer_listen);
        let own = self.peer_advertise.as_ref().or(listen)?;
        let id = voters.iter().find(|it| it.address == *own)?.node_id;
        Some(("node_id", format!("{id}, the id that cluster gives to this broker's address {own}")))
    }

    fn check_join(&self) -> Option<(&'static str, String)> {
        self.join.as_ref()?;
        let is_named = |seed: &Seed| seed.node_id.is_some() && self.chosen.contains(&"node_id");
        let expected = if self.voter_count() > 1 {
            "no value when cluster lists several brokers"
        } else if self.peers.tls != PeerTls::Off && !self.seeds().all(is_named) {
            "ID@HOST:PORT, with node_id set, since a broker's certificate names its id"
        } else {
            return None;
        };
        Some(("join", expected.into()))
    }
}
