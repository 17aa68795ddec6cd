//! The table of settings: one row per key, and the only place that knows them all.

use super::values::Value;
use super::{ByteSize, Config, NotAValue, Seed};
use std::ops::RangeInclusive;
use std::time::Duration;

/// One setting.
pub(super) struct Setting {
    /// Its key in the file: `name` or `section.name`.
    pub(super) key: &'static str,
    /// What it does, for the commented default file.
    pub(super) doc: &'static str,
    /// What values it takes, to follow "expected".
    pub(super) expected: fn() -> String,
    /// Reads text into the configuration.
    pub(super) set: fn(&mut Config, &str) -> Result<(), NotAValue>,
    /// The present value; `None` when it is unset.
    pub(super) show: fn(&Config) -> Option<toml::Value>,
}

impl Setting {
    /// The variable that sets it: `SYNOD_LIMITS_FRAME_SIZE` for `limits.frame_size`.
    pub(super) fn env_name(&self) -> String {
        env_name(self.key)
    }
}

/// The environment variable of a key.
pub(super) fn env_name(key: &str) -> String {
    format!("SYNOD_{}", key.replace('.', "_").to_ascii_uppercase())
}

/// The setting with this key. Kafka writes dots where plain keys have other signs, and may.
pub(super) fn find(key: &str) -> Option<&'static Setting> {
    let plain = key.replace('.', "_");
    SETTINGS.iter().find(|setting| setting.key == key || setting.key == plain)
}

/// Kafka's names for settings of security, and ours.
pub(super) const KAFKA_KEYS: [(&str, &str); 13] = [
    ("allow.everyone.if.no.acl.found", "acl.allow_without_rules"),
    ("authorizer.class.name", "acl.enabled"),
    ("connections.max.reauth.ms", "sasl.session_lifetime"),
    ("sasl.enabled.mechanisms", "sasl.mechanisms"),
    ("sasl.oauthbearer.expected.audience", "oauth.audience"),
    ("sasl.oauthbearer.expected.issuer", "oauth.issuer"),
    ("sasl.oauthbearer.jwks.endpoint.url", "oauth.jwks"),
    ("sasl.oauthbearer.sub.claim.name", "oauth.subject_claim"),
    ("ssl.client.auth", "tls.client_auth"),
    ("ssl.keystore.location", "tls.certificate"),
    ("ssl.principal.mapping.rules", "tls.principal_rules"),
    ("ssl.truststore.location", "tls.authority"),
    ("super.users", "acl.super_users"),
];

/// A key and its value in our words.
pub(super) fn translate<'a>(key: &'a str, value: &str) -> (&'a str, String) {
    let value = match key {
        "authorizer.class.name" => (!value.trim().is_empty()).to_string(),
        "connections.max.reauth.ms" => format!("{}ms", value.trim()),
        _ => value.to_owned(),
    };
    (KAFKA_KEYS.iter().find(|names| names.0 == key).map_or(key, |names| names.1), value)
}

/// Section of the settings that topics start from; its keys are Kafka's names.
pub(super) const TOPIC_DEFAULTS: &str = "topic_defaults.";

/// A row: the field, the range where one holds, the documentation.
macro_rules! setting {
    ($($field:ident).+, $doc:literal) => {
        Setting {
            key: dotted(stringify!($($field).+)),
            doc: $doc,
            expected: || expected_of(|c| &c.$($field).+, None),
            set: |config, text| {
                config.$($field).+ = Value::read(text)?;
                Ok(())
            },
            show: |config| config.$($field).+.show(),
        }
    };
    ($($field:ident).+, $range:expr, $doc:literal) => {
        Setting {
            key: dotted(stringify!($($field).+)),
            doc: $doc,
            expected: || expected_of(|c| &c.$($field).+, Some($range)),
            set: |config, text| {
                config.$($field).+ = read_within(text, &$range)?;
                Ok(())
            },
            show: |config| config.$($field).+.show(),
        }
    };
}

/// Guards the assumption that `stringify!` of `limits.frame_size` has no spaces.
const fn dotted(key: &'static str) -> &'static str {
    let bytes = key.as_bytes();
    let mut index = 0;
    while index < bytes.len() {
        assert!(bytes[index] != b' ');
        index += 1;
    }
    key
}

fn read_within<T: Value + PartialOrd>(
    text: &str,
    range: &RangeInclusive<T>,
) -> Result<T, NotAValue> {
    let value = T::read(text)?;
    if range.contains(&value) { Ok(value) } else { Err(NotAValue) }
}

fn expected_of<T: Value>(_: fn(&Config) -> &T, range: Option<RangeInclusive<T>>) -> String {
    let plain = |value: &T| match value.show() {
        Some(toml::Value::String(text)) => text,
        Some(other) => other.to_string(),
        None => String::new(),
    };
    match range {
        Some(range) => {
            format!("{} from {} to {}", T::EXPECTED, plain(range.start()), plain(range.end()))
        }
        None => T::EXPECTED.to_owned(),
    }
}

const KIB: u64 = 1 << 10;
const GIB: u64 = 1 << 30;
const MEMORY_RANGE: RangeInclusive<ByteSize> = ByteSize(KIB)..=ByteSize(1024 * 1024 * GIB);
const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);

/// Every setting, in the order of the default file: sections stand together, plain keys first.
pub(super) static SETTINGS: &[Setting] = &[
    setting!(
        node_id,
        0..=i32::MAX as u32,
        "This broker's id. A data directory remembers it; another id is refused."
    ),
    setting!(data_dir, "Directory of the logs and the journal; created when absent."),
    setting!(
        listen,
        "Where Kafka clients connect in plain text; 0 picks a port. The list `listeners` replaces it."
    ),
    setting!(
        advertise,
        "The address that clients are told. Unset: the address a client connected to."
    ),
    setting!(
        peer_listen,
        "Where other brokers connect. Default in a cluster: the list's address, or one that reaches them."
    ),
    setting!(http_listen, "Where /metrics, /healthz and /readyz are served."),
    setting!(
        kv_listen,
        "Where etcd's clients connect, for keys, leases and locks. Unset: nowhere."
    ),
    setting!(
        cluster,
        "The brokers that found the cluster, the same list on each. Unset: this one alone."
    ),
    Setting {
        key: "join",
        doc: "The peer ports of brokers of a running cluster, for an empty data directory to join it.",
        expected: || <Vec<Seed>>::EXPECTED.to_owned(),
        set: |config, text| {
            let mut seeds = <Option<Vec<Seed>>>::read(text)?.into_iter().flatten();
            (config.join, config.join_fallbacks) = (seeds.next(), seeds.collect());
            Ok(())
        },
        show: |config| config.seeds().cloned().collect::<Vec<_>>().show(),
    },
    setting!(
        peer_advertise,
        "Where other brokers are told to connect. Unset: the list's address, or peer_listen."
    ),
    setting!(rack, "Failure domain of this broker; replicas are spread over them."),
    setting!(
        replica_selector_class,
        "What sends consumers to other replicas than the leader, as with Kafka. Unset: nothing does."
    ),
    setting!(
        shards,
        1..=256,
        "Event loops that own partitions. Default: one per core, and per 128MiB of memory.total."
    ),
    setting!(
        auto_create_topics,
        "Whether asking for a topic that does not exist creates it, as with Kafka."
    ),
    setting!(num_partitions, 1..=10_000, "Partitions of a topic whose creator names no number."),
    setting!(
        default_replication_factor,
        1..=7,
        "Replicas of a partition whose creator names no number. Default: 3 from three brokers on."
    ),
    setting!(
        producer_id_expiration,
        SECOND..=DAY * 365,
        "How long an idempotent producer that writes nothing is remembered."
    ),
    setting!(
        broker_replacement_delay,
        Duration::ZERO..=DAY * 365,
        "How long a broker is silent before its replicas are copied to others. 0: they never are."
    ),
    setting!(
        auto_rebalance,
        "Whether new brokers take their share, and a skewed cluster evens out, without being asked."
    ),
    setting!(
        upgrade_delay,
        Duration::ZERO..=DAY * 365,
        "How long all brokers run a newer version before there is no way back. 0: until asked."
    ),
    setting!(
        limits.frame_size,
        ByteSize(KIB)..=ByteSize(synod_node::limits::FRAME_SIZE_CEILING as u64),
        "Largest request. A client that announces a larger one is disconnected."
    ),
    setting!(
        limits.in_flight_size,
        ByteSize(KIB)..=ByteSize(1024 * GIB),
        "Bytes of requests in memory at once; beyond it sockets are not read."
    ),
    setting!(limits.connections, 1..=1_000_000, "Client connections at once."),
    setting!(
        limits.connections_per_address,
        1..=1_000_000,
        "Client connections at once from one IP address."
    ),
    setting!(
        limits.idle_timeout,
        SECOND..=DAY * 365,
        "A connection without a request for this long is closed."
    ),
    setting!(
        limits.authentication_timeout,
        SECOND..=DAY,
        "How long a client may take for TLS and SASL."
    ),
    setting!(limits.partitions_per_request, 1..=10_000_000, "Partitions named in one request."),
    setting!(limits.partitions, 1..=10_000_000, "Partitions in the cluster."),
    setting!(
        limits.fetch_size,
        ByteSize(KIB)..=ByteSize(GIB),
        "Bytes of records in one Fetch response, whatever the client asks for."
    ),
    setting!(
        memory.total,
        Some(ByteSize(GIB / 16))..=Some(ByteSize(1024 * 1024 * GIB)),
        "Memory that the defaults of limits are fitted to. Default: the cgroup's limit, or the RAM."
    ),
    setting!(
        memory.producers,
        MEMORY_RANGE,
        "Memory for the state of idempotent producers. Default: 1/8 of memory.total."
    ),
    setting!(
        memory.offsets,
        MEMORY_RANGE,
        "Memory for consumer groups and their offsets. Default: 1/8 of memory.total."
    ),
    setting!(
        memory.members,
        MEMORY_RANGE,
        "Memory for group members and their assignments. Default: 1/16 of memory.total."
    ),
    setting!(
        memory.transactional_ids,
        MEMORY_RANGE,
        "Memory for transactional ids. Default: 1/8 of memory.total."
    ),
    setting!(
        memory.open_transactions,
        MEMORY_RANGE,
        "Memory for the partition lists of open transactions. Default: 1/32 of memory.total."
    ),
    setting!(
        memory.acls,
        MEMORY_RANGE,
        "Memory for ACLs, SCRAM users and quotas. Default: 1/32 of memory.total."
    ),
    setting!(
        memory.metrics,
        MEMORY_RANGE,
        "Bytes of topic and group series in /metrics. Default: 1/32 of memory.total, 32MiB at most."
    ),
    setting!(
        storage.retention_check_interval,
        SECOND..=DAY * 365,
        "Time between two applications of retention.ms and retention.bytes."
    ),
    setting!(storage.sync_threads, 1..=256, "Threads that sync files."),
    setting!(
        storage.carrier_size,
        ByteSize(0)..=ByteSize(GIB),
        "Size of each of a shard's two files of small appends, which share a sync. 0: no such files."
    ),
    setting!(
        groups.offsets_partitions,
        1..=10_000,
        "Partitions of __consumer_offsets when it is created; groups are spread over them."
    ),
    setting!(
        groups.offsets_replication_factor,
        1..=7,
        "Replicas of __consumer_offsets and __synod_kv. Default: 3 from three brokers on."
    ),
    setting!(
        groups.min_session_timeout,
        Duration::from_millis(1)..=DAY,
        "Shortest session time-out that a group member may ask for."
    ),
    setting!(
        groups.max_session_timeout,
        Duration::from_millis(1)..=DAY,
        "Longest session time-out that a group member may ask for."
    ),
    setting!(
        groups.initial_rebalance_delay,
        Duration::ZERO..=DAY,
        "How long the first rebalance of an empty group waits for more members."
    ),
    setting!(groups.max_size, 1..=i32::MAX as usize, "Members of one group."),
    setting!(
        groups.offset_metadata_size,
        0..=16_384,
        "Longest remark beside a committed offset, in characters."
    ),
    setting!(
        groups.offsets_retention,
        Duration::from_secs(60)..=DAY * 3650,
        "How long the offsets of a group without members are kept."
    ),
    setting!(
        groups.offsets_retention_check_interval,
        Duration::from_millis(1)..=DAY,
        "Time between two looks for offsets that are older than that."
    ),
    setting!(
        transactions.state_partitions,
        1..=10_000,
        "Partitions of __transaction_state when it is created; transactional ids are spread over them."
    ),
    setting!(
        transactions.state_replication_factor,
        1..=7,
        "Replicas of __transaction_state. Default: 3 from three brokers on."
    ),
    setting!(
        transactions.max_timeout,
        Duration::from_millis(1)..=DAY,
        "Longest time-out that a producer may ask for its transactions."
    ),
    setting!(
        transactions.id_expiration,
        SECOND..=DAY * 365,
        "How long a transactional id that nobody uses is remembered."
    ),
    setting!(kv.advertise, "The address of kv_listen that clients are told."),
    setting!(
        kv.protocol,
        "What guards kv_listen. Needed where other clients are checked. Unset: PLAINTEXT."
    ),
    setting!(
        kv.client_auth,
        "Whether KV clients show a certificate. Unset: with SSL as on the strictest listener, else none."
    ),
    setting!(
        kv.store_size,
        ByteSize(KIB)..=ByteSize(1024 * GIB),
        "What present keys and leases may take. Each replica keeps them in memory."
    ),
    setting!(
        kv.history_size,
        ByteSize(0)..=ByteSize(1024 * GIB),
        "What earlier versions of keys may take; beyond it the oldest revisions are compacted."
    ),
    setting!(
        kv.watch_progress_interval,
        Duration::from_millis(100)..=DAY,
        "Time between two progress notifications to an idle watch that has requested them."
    ),
    setting!(
        tls.certificate,
        "This broker's certificate with its chain, in PEM. Read again when it changes."
    ),
    setting!(tls.key, "Its private key, in PEM. Unset: in the certificate's file."),
    setting!(
        tls.authority,
        "The authorities that sign certificates of clients and brokers, in PEM."
    ),
    setting!(tls.client_auth, "Whether the clients of an SSL listener show a certificate."),
    setting!(
        tls.principal_rules,
        "What makes a user's name of a certificate's subject: RULE:REGEX/REPLACEMENT/[L|U],... or DEFAULT."
    ),
    setting!(sasl.mechanisms, "How the clients of a SASL listener may log in."),
    setting!(
        sasl.session_lifetime,
        Duration::ZERO..=DAY * 365,
        "After this time a client has to log in again. 0: only when its token expires."
    ),
    setting!(oauth.jwks, "File or URL with the keys that sign tokens."),
    setting!(
        oauth.authority,
        "Who signs the certificate of that URL. Unset: whom the system trusts."
    ),
    setting!(oauth.issuer, "Whom a token has to name as its issuer."),
    setting!(oauth.audience, "Audiences, separated by commas; a token has to be for one of them."),
    setting!(
        oauth.allow_missing_audience,
        "Whether tokens without aud are accepted. Any service that receives one can use it here."
    ),
    setting!(oauth.subject_claim, "The claim of a token that has the user's name."),
    setting!(acl.enabled, "Whether clients may do only what an access rule allows."),
    setting!(acl.super_users, "Who may do everything, whatever the rules say."),
    setting!(acl.allow_without_rules, "Whether what has no rule at all is open to everybody."),
    setting!(
        peers.tls,
        "Mutual TLS between brokers. A running cluster goes through the values one by one."
    ),
    setting!(
        peers.certificate,
        "The certificate for other brokers, for the name node-ID.synod.internal. Unset: tls.certificate."
    ),
    setting!(peers.key, "The private key of peers.certificate. Unset: in its file."),
    setting!(peers.authority, "Who signs the certificates of brokers. Unset: tls.authority."),
    setting!(
        peers.allow_unauthenticated_join,
        "Whether a broker that authenticates clients admits new brokers without mTLS."
    ),
    setting!(http.tls, "Whether the HTTP port speaks TLS, with tls.certificate."),
    setting!(http.token_file, "Bearer tokens, one in a line; all but /healthz asks for one."),
    setting!(audit.file, "Where the audit log is appended. Unset: stderr."),
    setting!(
        audit.level,
        "info: denials, failed logins, changes; debug: grants and logins, too; trace: listings, too."
    ),
    setting!(audit.format, "One line of text or one JSON object each. Unset: as logging.format."),
    setting!(logging.level, "Least important level that is written to stderr."),
    setting!(logging.format, "One line of text or one JSON object per event."),
];
