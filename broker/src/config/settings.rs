//! The table of settings: one row per key, and the only place that knows them all.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::values::Value;
use super::{ByteSize, Config, NotAValue, Seed};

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
    all().find(|setting| setting.key == key || setting.key == plain)
}

/// Section of the settings that topics start from; its keys are Kafka's names.
pub(super) const TOPIC_DEFAULTS: &str = "topic_defaults.";

/// Section of the broker settings about consumer and share groups; its keys are Kafka's names.
pub(super) const GROUP_DEFAULTS: &str = "group_defaults.";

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

mod security;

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
const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(86_400);

/// Every setting, in the order of the default file: sections stand together, plain keys first.
pub(super) fn all() -> impl Iterator<Item = &'static Setting> {
    [GENERAL, security::SETTINGS, OPERATIONS].into_iter().flatten()
}

static GENERAL: &[Setting] = &[
    setting!(
        node_id,
        0..=i32::MAX as u32,
        "Broker id. It is stored in the data directory, and the broker does not start with \
         another id."
    ),
    setting!(
        data_dir,
        "Directory for the logs and the journal. It is created if it does not exist."
    ),
    setting!(
        listen,
        "Plaintext listen address for Kafka clients; port 0 picks a free port. `listeners` \
         replaces it."
    ),
    setting!(
        advertise,
        "Address advertised to clients. Unset: the address that the client connected to."
    ),
    setting!(
        peer_listen,
        "Listen address for other brokers. Default in a cluster: this broker's address in \
         `cluster`, or a local address that can reach the other brokers."
    ),
    setting!(
        http_listen,
        "Listen address for the console, the HTTP API, metrics and health checks."
    ),
    setting!(kv_listen, "Listen address for the key-value store (etcd API). Unset: disabled."),
    setting!(sqs_listen, "Listen address for the SQS API. Unset: disabled."),
    setting!(registry_listen, "Listen address for the schema registry's API. Unset: disabled."),
    setting!(
        open_ports,
        "Ports that may lack the TLS or authentication of the strictest listener: names of \
         listeners, peer, http, kv, sqs and registry, separated by commas."
    ),
    setting!(
        cluster,
        "Initial brokers of the cluster; use the same list on each of them. A broker whose \
         node_id is not in the list joins through them. Unset: a single broker."
    ),
    Setting {
        key: "join",
        doc: "Peer addresses of a running cluster, which a broker with an empty data directory \
             joins. The only broker of a `cluster` list forms a cluster if none of them is in one.",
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
        "Address advertised to other brokers. Unset: this broker's address in `cluster`, or \
         peer_listen."
    ),
    setting!(
        mirror_credentials_dir,
        "Directory with the properties files that `synod mirror create --credentials` names."
    ),
    setting!(rack, "Rack (failure domain) of this broker. Replicas are spread across racks."),
    setting!(
        replica_selector_class,
        "Replica selector that lets consumers fetch from followers, as in Kafka. Unset: consumers \
         fetch from the leader."
    ),
    setting!(
        shards,
        1..=256,
        "Number of event loops that own partitions. Default: one per core, but at most one per \
         128MiB of memory.total."
    ),
    setting!(
        auto_create_topics,
        "Whether a topic is created automatically when a client requests it, as in Kafka."
    ),
    setting!(delete_topic_enable, "Whether the cluster accepts requests to delete topics."),
    setting!(num_partitions, 1..=10_000, "Default number of partitions of a new topic."),
    setting!(
        default_replication_factor,
        1..=7,
        "Default replication factor of a new topic. Default: the number of brokers, up to 3, and \
         topics gain replicas as brokers join."
    ),
    setting!(
        producer_id_expiration,
        MILLISECOND..=DAY * 365,
        "How long the state of an inactive idempotent producer is kept."
    ),
    setting!(
        broker_replacement_delay,
        Duration::ZERO..=DAY * 365,
        "How long a broker may be unreachable before its replicas are reassigned. 0: never \
         reassign."
    ),
    setting!(
        auto_rebalance,
        "Whether replicas are rebalanced automatically when brokers are added or load is uneven."
    ),
    setting!(
        idle_after_decommission,
        "Whether a decommissioned broker stays idle and serves its health endpoints instead of \
         exiting. Set it if the supervisor restarts every process that exits, as Kubernetes does."
    ),
    setting!(
        deleted_topic_retention,
        Duration::ZERO..=DAY * 365,
        "How long `synod topic undelete` can restore a deleted topic. 0 erases its data at once."
    ),
    setting!(
        upgrade_delay,
        Duration::ZERO..=DAY * 365,
        "How long all brokers must run a newer release before the cluster version is raised, \
         which prevents a rollback. 0: only on `synod cluster upgrade`."
    ),
    setting!(
        start_drained,
        "Whether this broker drains itself at every startup, so that it gets replicas only when \
         there are too few other brokers."
    ),
    setting!(
        kafka_environment,
        "Whether the broker stands in for Kafka's container image: it reads KAFKA_* variables, \
         listens on all addresses, and keeps its data in /var/lib/synod by default."
    ),
    setting!(
        limits.frame_size,
        ByteSize(KIB)..=ByteSize(synod_cluster::limits::FRAME_SIZE_CEILING as u64),
        "Maximum request size. A client that announces a larger request is disconnected."
    ),
    setting!(
        limits.in_flight_size,
        ByteSize(KIB)..=ByteSize(1024 * GIB),
        "Maximum total size of requests in memory. At the limit, the broker stops reading from \
         sockets."
    ),
    setting!(limits.connections, 1..=1_000_000, "Maximum number of client connections."),
    setting!(
        limits.connections_per_address,
        1..=1_000_000,
        "Maximum number of client connections from one IP address."
    ),
    setting!(
        limits.idle_timeout,
        SECOND..=DAY * 365,
        "How long a connection may be idle before it is closed."
    ),
    setting!(
        limits.authentication_timeout,
        SECOND..=DAY,
        "Timeout for a client's TLS handshake and SASL authentication."
    ),
    setting!(
        limits.partitions_per_request,
        1..=10_000_000,
        "Maximum number of partitions in one request."
    ),
    setting!(limits.partitions, 1..=10_000_000, "Maximum number of partitions in the cluster."),
    setting!(
        limits.fetch_size,
        ByteSize(KIB)..=ByteSize(GIB),
        "Maximum bytes of records in one Fetch response, regardless of the client's own limit."
    ),
    setting!(
        memory.total,
        Some(ByteSize(GIB / 16))..=Some(ByteSize(1024 * 1024 * GIB)),
        "Memory size from which the default limits are derived. Default: the cgroup limit, or the \
         RAM."
    ),
    setting!(
        memory.producers,
        MEMORY_RANGE,
        "Memory for the state of idempotent producers. Default: 1/8 of memory.total."
    ),
    setting!(
        memory.schedules,
        MEMORY_RANGE,
        "Memory for the index of pending scheduled records. Default: 1/8 of memory.total."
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
        memory.queues,
        MEMORY_RANGE,
        "Memory for the records that share groups track. Default: 1/16 of memory.total."
    ),
    setting!(
        memory.schemas,
        MEMORY_RANGE,
        "Memory for the schemas of the schema registry. Default: 1/8 of memory.total."
    ),
    setting!(
        memory.acls,
        MEMORY_RANGE,
        "Memory for ACLs, SCRAM users and quotas. Default: 1/32 of memory.total."
    ),
    setting!(
        memory.metrics,
        MEMORY_RANGE,
        "Maximum size of the topic and group series in /metrics. Default: 1/32 of memory.total, \
         at most 32MiB."
    ),
    setting!(
        storage.retention_check_interval,
        MILLISECOND..=DAY * 365,
        "How often retention.ms and retention.bytes are enforced."
    ),
    setting!(
        storage.stall_timeout,
        SECOND..=DAY,
        "How long a sync or a shard may be blocked, while the disk finishes no sync, before other \
         brokers take over."
    ),
    setting!(storage.sync_threads, 1..=256, "Number of threads that sync files to disk."),
    setting!(
        storage.wal_size,
        ByteSize(0)..=ByteSize(GIB),
        "Size of each of a shard's two shared write-ahead log (WAL) files, which let small \
     appends share one sync. 0: no WAL."
    ),
    setting!(
        storage.wal_bypass,
        "When batches bypass the WAL, which saves bandwidth and takes more disk operations. auto: \
         while a network volume is saturated."
    ),
    setting!(
        groups.offsets_partitions,
        1..=10_000,
        "Number of partitions of __consumer_offsets. Applies when the topic is created."
    ),
    setting!(
        groups.offsets_replication_factor,
        1..=7,
        "Replication factor of __consumer_offsets, __synod_kv and __synod_schemas. \
         Default: the number of brokers, up to 3."
    ),
    setting!(
        groups.min_session_timeout,
        Duration::ZERO..=DAY * 365,
        "Minimum session timeout that a group member may request."
    ),
    setting!(
        groups.max_session_timeout,
        MILLISECOND..=DAY * 365,
        "Maximum session timeout that a group member may request."
    ),
    setting!(
        groups.initial_rebalance_delay,
        Duration::ZERO..=DAY * 365,
        "How long the first rebalance of an empty group waits for more members."
    ),
    setting!(groups.max_size, 1..=i32::MAX as usize, "Maximum number of members in one group."),
    setting!(
        groups.offset_metadata_size,
        0..=16_384,
        "Maximum length of the metadata of a committed offset, in characters."
    ),
    setting!(
        groups.offsets_retention,
        MINUTE..=MINUTE * i32::MAX as u32,
        "How long the offsets of an empty group are kept, unless it has unread records."
    ),
    setting!(
        groups.offsets_retention_check_interval,
        MILLISECOND..=DAY * 365,
        "How often expired offsets are deleted."
    ),
    setting!(
        transactions.state_partitions,
        1..=10_000,
        "Number of partitions of __transaction_state. Applies when the topic is created."
    ),
    setting!(
        transactions.state_replication_factor,
        1..=7,
        "Replication factor of __transaction_state. Default: the number of brokers, up to 3."
    ),
    setting!(
        transactions.max_timeout,
        MILLISECOND..=DAY * 365,
        "Maximum transaction timeout that a producer may request."
    ),
    setting!(
        transactions.id_expiration,
        MILLISECOND..=DAY * 365,
        "How long an unused transactional id is kept."
    ),
    setting!(kv.advertise, "Address of kv_listen that is advertised to clients."),
    setting!(
        kv.protocol,
        "Security protocol of kv_listen. Unset: TLS and SASL if a Kafka listener has them."
    ),
    setting!(
        kv.client_auth,
        "Whether KV clients must present a certificate (mTLS). Unset: with SSL, the same as the \
         strictest listener; otherwise none."
    ),
    setting!(
        kv.store_size,
        ByteSize(KIB)..=ByteSize(1024 * GIB),
        "Maximum size of the current keys and leases. They need not fit into memory."
    ),
    setting!(
        kv.history_size,
        ByteSize(0)..=ByteSize(1024 * GIB),
        "Maximum size of earlier key versions. Above it, the oldest revisions are compacted."
    ),
    setting!(
        kv.watch_progress_interval,
        Duration::from_millis(100)..=DAY,
        "Interval between progress notifications to an idle watch that has requested them."
    ),
];

static OPERATIONS: &[Setting] = &[
    setting!(
        object_store.url,
        "Store for backups and tiered topics, the same on all brokers: file:///DIR, \
         s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://ACCOUNT/CONTAINER/PREFIX."
    ),
    setting!(object_store.endpoint_url, "URL of a compatible service. Unset: the cloud's own."),
    setting!(object_store.region, "Region of an S3 bucket. Unset: us-east-1."),
    setting!(object_store.virtual_hosted, "Put the S3 bucket in the host name, not in the path."),
    setting!(object_store.upload_checksum, "Send S3 a SHA-256 checksum, as Object Lock requires."),
    setting!(
        object_store.server_side_encryption,
        "Encryption of S3 uploads: AES256, aws:kms or aws:kms:dsse. Unset: the bucket's default."
    ),
    setting!(object_store.kms_key_id, "Id or ARN of the KMS key for server-side encryption."),
    setting!(object_store.proxy_url, "Proxy for the store: http://[USER:PASSWORD@]HOST:PORT."),
    setting!(object_store.credentials_file, "File with the store's credentials. It may change."),
    setting!(object_store.credentials_source, "Instead of a file: environment or instance."),
    setting!(object_store.ca_file, "PEM file with CAs to trust in addition to the system's."),
    setting!(object_store.upload_interval, "Longest wait of a tiered record for its upload."),
    setting!(object_store.cleanup_interval, "Time between two searches for unused objects."),
    setting!(object_store.cleanup_grace_period, "Time for which an unused object is kept."),
    setting!(object_store.access, "What the brokers may do: full, no-delete or read-only."),
    setting!(backup.interval, "Time between scheduled backups; 0s disables them."),
    setting!(backup.retention, "Age at which scheduled backups are deleted, except the newest."),
    setting!(
        backup.verify_size_per_day,
        "Daily download that verifies scheduled backups; 0: none."
    ),
    setting!(
        backup.key_file,
        "File with a random key that seals the access keys in backups. Unset: they are left out."
    ),
    setting!(backup.restore, "Backup from which a new cluster is restored."),
    setting!(backup.restore_skip_corrupt, "Restore without the records of corrupt objects."),
    setting!(audit.file, "File that the audit log is appended to. Unset: stderr."),
    setting!(
        audit.level,
        "Audit log level. info: denials, failed authentications and changes; debug: also allowed \
         requests and successful authentications; trace: also listings."
    ),
    setting!(
        audit.format,
        "Format of the audit log, one line per event. Unset: the same as logging.format."
    ),
    setting!(logging.level, "Minimum level of the log messages written to stderr."),
    setting!(logging.format, "Format of the log, one line per event."),
];
