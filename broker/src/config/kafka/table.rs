//! The table of Kafka's broker keys.
//!
//! The defaults of topic settings and the keys of listener security have no rows of their own:
//! [`rule`] takes them from the tables that the broker already has for them.

use Rule::{Guard, Ignored, IgnoredUnless, Limit, Node, NotNeeded, Password, Same, Time};
use synod_cluster::kafka_config::config_key::{ConfigKey, Effect};
use synod_cluster::kafka_config::group_config_table::group_broker_keys;
use synod_cluster::kafka_config::topic_config_table::TOPIC_KEYS;
use synod_cluster::limits::DECOMPRESSED_SIZE;

use crate::config::aliases::KAFKA_KEYS;
use crate::config::error::edit_distance;
use crate::config::settings;
use crate::config::settings::{GROUP_DEFAULTS, TOPIC_DEFAULTS};

/// What to do with a key.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    /// This setting takes the value.
    Same(&'static str),
    /// This setting takes the value, with this unit of time.
    Time(&'static str, &'static str),
    /// This setting takes the value, except for the one by which Kafka leaves it unset.
    Limit(&'static str, &'static str),
    /// The default of this topic setting takes the value, multiplied by this factor.
    Topic(&'static ConfigKey, i64),
    /// The setting of the same name under `[group_defaults]` takes the value.
    Group(&'static ConfigKey),
    /// This setting takes the password, unless the store with this key is in PEM format.
    Password(&'static str, &'static str),
    /// It is translated together with the node's other keys, as described.
    Node(&'static str),
    NotNeeded(&'static str),
    Ignored(&'static str),
    /// Synod behaves as this value says, and ignores any other.
    IgnoredUnless(&'static str, &'static str),
    /// Synod honours the values that pass the test, and must not run with any other.
    Guard(fn(&str) -> bool, &'static str),
}

/// Keys, separated by spaces, and their rule. A key that ends in `*` is a prefix. The first row
/// that has a key applies, and of two keys for one setting the first wins.
static ROWS: &[(&str, Rule)] = &[
    ("node.id broker.id", Limit("node_id", "-1")),
    ("log.dirs log.dir", Same("data_dir")),
    ("broker.rack", Same("rack")),
    ("replica.selector.class", Same("replica_selector_class")),
    ("controller.quorum.voters", Same("cluster")),
    ("auto.create.topics.enable", Same("auto_create_topics")),
    ("delete.topic.enable", Same("delete_topic_enable")),
    ("num.partitions", Same("num_partitions")),
    ("default.replication.factor", Same("default_replication_factor")),
    ("producer.id.expiration.ms", Time("producer_id_expiration", "ms")),
    ("socket.request.max.bytes", Same("limits.frame_size")),
    ("queued.max.request.bytes", Limit("limits.in_flight_size", "-1")),
    ("max.connections", Limit("limits.connections", "2147483647")),
    ("max.connections.per.ip", Limit("limits.connections_per_address", "2147483647")),
    ("connections.max.idle.ms", Time("limits.idle_timeout", "ms")),
    ("fetch.max.bytes", Same("limits.fetch_size")),
    ("log.retention.check.interval.ms", Time("storage.retention_check_interval", "ms")),
    ("offsets.topic.num.partitions", Same("groups.offsets_partitions")),
    ("offsets.topic.replication.factor", Same("groups.offsets_replication_factor")),
    ("group.min.session.timeout.ms", Time("groups.min_session_timeout", "ms")),
    ("group.max.session.timeout.ms", Time("groups.max_session_timeout", "ms")),
    ("group.initial.rebalance.delay.ms", Time("groups.initial_rebalance_delay", "ms")),
    ("group.max.size", Same("groups.max_size")),
    ("offset.metadata.max.bytes", Same("groups.offset_metadata_size")),
    ("offsets.retention.minutes", Time("groups.offsets_retention", "m")),
    ("offsets.retention.check.interval.ms", Time("groups.offsets_retention_check_interval", "ms")),
    ("transaction.state.log.num.partitions", Same("transactions.state_partitions")),
    ("transaction.state.log.replication.factor", Same("transactions.state_replication_factor")),
    ("transaction.max.timeout.ms", Time("transactions.max_timeout", "ms")),
    ("transactional.id.expiration.ms", Time("transactions.id_expiration", "ms")),
    ("ssl.keystore.location", Same("tls.certificate")),
    ("ssl.truststore.location", Same("tls.ca_file")),
    ("ssl.keystore.password", Password("tls.keystore_password", "ssl.keystore.location")),
    ("ssl.key.password", Password("tls.key_password", "ssl.keystore.location")),
    ("ssl.truststore.password", Password("tls.truststore_password", "ssl.truststore.location")),
    (
        "listeners advertised.listeners listener.security.protocol.map",
        Node("Synod has the same keys, for the listeners of clients"),
    ),
    (
        "host.name port advertised.host.name advertised.port",
        Node("listeners and advertised.listeners replace it"),
    ),
    (
        "process.roles",
        Node("every node is a broker; start_drained keeps replicas off a dedicated controller"),
    ),
    (
        "controller.listener.names control.plane.listener.name",
        Node("peer_listen takes the place of the controller listener"),
    ),
    (
        "controller.quorum.bootstrap.servers",
        Node("cluster lists the initial brokers, and later ones name them in join"),
    ),
    (
        "inter.broker.listener.name security.inter.broker.protocol",
        Node("brokers replicate through peer_listen, which peers.tls secures"),
    ),
    // Security, and the deletion of records.
    (
        "authorizer.class.name",
        Guard(
            is_built_in_authorizer,
            "Synod enforces Kafka's ACLs but loads no custom authorizer; set acl.enabled, and \
             express the policy as ACLs",
        ),
    ),
    (
        "sasl.enabled.mechanisms",
        Guard(
            |it| !it.to_uppercase().contains("GSSAPI"),
            "Synod has no Kerberos (GSSAPI): set sasl.mechanisms to SCRAM, PLAIN or OAUTHBEARER",
        ),
    ),
    (
        "sasl.jaas.config",
        Guard(
            is_jaas_without_users,
            "Synod reads no users or options from JAAS: create users with `synod user create`, \
             and validate tokens with the oauth settings",
        ),
    ),
    (
        "client.users client.passwords",
        Guard(str::is_empty, "create Bitnami's users with `synod user create`"),
    ),
    (
        "ssl.keystore.key ssl.keystore.certificate.chain ssl.truststore.certificates",
        Guard(str::is_empty, "save the PEM text in files: tls.key, tls.certificate, tls.ca_file"),
    ),
    (
        "ssl.enabled.protocols",
        Guard(
            |it| it.is_empty() || it.contains("TLSv1.2"),
            "Synod accepts TLS 1.2 and 1.3, and cannot exclude 1.2",
        ),
    ),
    (
        "ssl.cipher.suites",
        Guard(str::is_empty, "Synod's cipher suites (ECDHE with AEAD) cannot be restricted"),
    ),
    (
        "sasl.oauthbearer.clock.skew.seconds",
        Guard(
            |it| it.parse().is_ok_and(|seconds: u32| seconds >= 30),
            "Synod allows a clock skew of 30 seconds, and no less",
        ),
    ),
    (
        "principal.builder.class sasl.server.callback.handler.class ssl.engine.factory.class \
         sasl.oauthbearer.jwt.validator.class security.providers create.topic.policy.class.name \
         alter.config.policy.class.name",
        Guard(
            |it| it.is_empty() || it.starts_with("org.apache.kafka.common."),
            "Synod loads no custom classes, so their checks would be missing: use its users, \
             tls.principal_rules, the oauth settings and ACLs",
        ),
    ),
    (
        "log.cleaner.enable",
        Guard(is_true, "Synod always compacts topics whose cleanup.policy includes compact"),
    ),
    (
        "max.connections.per.ip.overrides",
        Guard(str::is_empty, "a dynamic setting in Synod: use `synod cluster config set`"),
    ),
    (
        "max.decompressed.message.bytes",
        Guard(
            |it| it.parse().is_ok_and(|size: usize| size >= DECOMPRESSED_SIZE),
            "Synod's limit for a decompressed batch cannot be lowered",
        ),
    ),
    // Differences that an operator should know of.
    (
        "max.connection.creation.rate cordoned.log.dirs log.cleaner.dedupe.buffer.size \
         log.cleaner.io.max.bytes.per.second leader.replication.throttled.rate \
         follower.replication.throttled.rate",
        Ignored("a dynamic setting in Synod: use `synod cluster config set`"),
    ),
    (
        "zookeeper.connect",
        Ignored(
            "Synod has no ZooKeeper: set cluster or join, without which an import or a new \
             container takes the key as unresolved",
        ),
    ),
    (
        "unclean.leader.election.enable",
        IgnoredUnless("false", "a replica that lacks acknowledged records never becomes leader"),
    ),
    (
        "auto.leader.rebalance.enable",
        IgnoredUnless("true", "leadership always returns to the preferred replicas"),
    ),
    (
        "remote.log.storage.system.enable confluent.tier.feature confluent.tier.enable",
        IgnoredUnless("false", "set object_store.url to enable tiered storage"),
    ),
    (
        "group.coordinator.rebalance.protocols",
        NotNeeded("the classic, consumer and share protocols are always enabled"),
    ),
    (
        "transaction.two.phase.commit.enable",
        IgnoredUnless("false", "Synod has no external two-phase commit"),
    ),
    (
        "delegation.token.secret.key delegation.token.master.key",
        IgnoredUnless("", "Synod has no delegation tokens; clients that use them are rejected"),
    ),
    (
        "client.quota.callback.class quota.producer.default quota.consumer.default",
        IgnoredUnless("", "set quotas with `synod quota set`"),
    ),
    (
        "errors.deadletterqueue.auto.create.topics.enable",
        IgnoredUnless("false", "create dead-letter topics with `synod queue create`"),
    ),
    (
        "sasl.oauthbearer.allow.unverified.*",
        IgnoredUnless("false", "oauth.issuer and oauth.audience decide what is verified"),
    ),
    (
        "confluent.schema.registry.url",
        Ignored("topics validate against the built-in registry; see `synod schema import`"),
    ),
    ("create.topics", Ignored("create topics with `synod topic create` or `synod topic apply`")),
    (
        "bootstrap.servers security.protocol sasl.mechanism sasl.username sasl.password",
        Ignored("a setting of clients, which Kafka's brokers ignore too"),
    ),
    // Keys without a use.
    (
        "num.network.threads num.io.threads num.replica.fetchers background.threads \
         num.recovery.threads.per.data.dir num.replica.alter.log.dirs.threads \
         group.coordinator.threads group.coordinator.background.threads queued.max.requests",
        NotNeeded("shards sets the number of threads, by default one per core"),
    ),
    (
        "socket.send.buffer.bytes socket.receive.buffer.bytes socket.listen.backlog.size \
         socket.connection.setup.* max.incremental.fetch.session.cache.slots \
         max.request.partition.size.limit fetch.purgatory.* producer.purgatory.* \
         delete.records.purgatory.* quota.window.* controller.quota.* replication.quota.* \
         connection.failed.authentication.delay.ms sasl.server.max.receive.size",
        NotNeeded("Synod's buffers, queues and windows need no tuning"),
    ),
    (
        "replica.fetch.* replica.socket.* replica.lag.* replica.high.watermark.* \
         request.timeout.ms broker.heartbeat.interval.ms broker.session.timeout.ms \
         leader.imbalance.* unclean.leader.election.interval.ms controlled.shutdown.* \
         transaction.state.log.min.isr offsets.commit.* confluent.balancer.*",
        NotNeeded("Synod replicates to a majority, and has its own failover and rebalancing"),
    ),
    (
        "controller.quorum.* controller.socket.* controller.performance.* metadata.log.* \
         metadata.max.* internal.metadata.* initial.broker.registration.timeout.ms \
         server.max.startup.time.ms early.start.listeners enable.kraft initial.controllers",
        NotNeeded("Synod's metadata log needs no settings"),
    ),
    (
        "zookeeper.* broker.id.generation.enable reserved.broker.max.id password.encoder.*",
        NotNeeded("Synod has no ZooKeeper"),
    ),
    ("cluster.id kraft.cluster.id", NotNeeded("a new cluster generates its own id")),
    (
        "inter.broker.protocol.version log.message.format.version unstable.* \
         log.message.downconversion.enable",
        NotNeeded("the cluster negotiates its version, and stores only the v2 record format"),
    ),
    (
        "log.flush.*",
        NotNeeded("records are synced to disk on a majority before an acks=all response"),
    ),
    (
        "log.cleaner.backoff.ms log.cleaner.threads log.cleaner.io.buffer.* \
         log.initial.task.delay.ms offsets.load.buffer.size offsets.topic.compression.codec \
         offsets.topic.segment.bytes group.coordinator.* transaction.state.log.load.buffer.size \
         transaction.state.log.segment.bytes transaction.abort.* transaction.remove.* \
         transaction.partition.verification.enable add.partitions.to.txn.* \
         producer.id.expiration.check.interval.ms",
        NotNeeded("compaction and the coordinators need no tuning"),
    ),
    (
        "log.message.timestamp.difference.max.ms",
        Ignored("use log.message.timestamp.before.max.ms and its .after.max.ms"),
    ),
    (
        "log.dir.failure.timeout.ms alter.log.dirs.* replica.alter.log.dirs.*",
        NotNeeded("a broker has one data directory"),
    ),
    (
        "group.consumer.assignors",
        IgnoredUnless("uniform,range", "Synod has the assignors uniform and range"),
    ),
    (
        "group.consumer.* group.share.* share.coordinator.* share.fetch.*",
        NotNeeded("Synod's group coordinator needs no other tuning"),
    ),
    ("group.streams.*", NotNeeded("Synod does not have the streams group protocol")),
    (
        "remote.* rsm.config.* rlmm.config.* follower.fetch.last.tiered.offset.enable \
         log.remote.* confluent.tier.*",
        NotNeeded("tiered storage is built in, and uses the settings under object_store"),
    ),
    (
        "metric.reporters metrics.num.samples metrics.recording.level metrics.sample.window.ms \
         kafka.metrics.* auto.include.jmx.reporter telemetry.max.bytes confluent.metrics.* \
         confluent.reporters.* confluent.telemetry.*",
        NotNeeded("Synod serves Prometheus metrics on http_listen"),
    ),
    (
        "ssl.keystore.type ssl.truststore.type ssl.keystore.credentials \
         ssl.truststore.credentials ssl.key.credentials tls.type certificate.password",
        NotNeeded("Synod detects a store's format, and reads the images' password variables"),
    ),
    (
        "ssl.protocol ssl.provider ssl.keymanager.algorithm ssl.trustmanager.algorithm \
         ssl.secure.random.implementation ssl.allow.dn.changes ssl.allow.san.changes \
         config.providers config.providers.*",
        NotNeeded("it configures Java's libraries"),
    ),
    (
        "sasl.mechanism.inter.broker.protocol sasl.mechanism.controller.protocol sasl.login.* \
         sasl.client.callback.handler.class sasl.oauthbearer.assertion.* \
         sasl.oauthbearer.client.* sasl.oauthbearer.jwt.retriever.class sasl.oauthbearer.scope \
         sasl.oauthbearer.token.endpoint.url ssl.endpoint.identification.algorithm \
         inter.broker.user inter.broker.password controller.user controller.password \
         client.listener.name",
        NotNeeded("brokers authenticate to each other by mTLS, with peers.tls"),
    ),
    (
        "sasl.oauthbearer.jwks.endpoint.refresh.ms sasl.oauthbearer.jwks.endpoint.retry.* \
         sasl.oauthbearer.scope.claim.name",
        NotNeeded("Synod refreshes the JWKS hourly, and ACLs do not depend on scopes"),
    ),
    (
        "sasl.kerberos.* delegation.token.*",
        NotNeeded("Synod has neither Kerberos nor delegation tokens"),
    ),
    (
        "confluent.support.* confluent.license confluent.license.* confluent.cluster.link.* \
         confluent.metadata.topic.* confluent.security.event.logger.exporter.* \
         confluent.durability.* confluent.http.server.* kafka.rest.*",
        NotNeeded("it belongs to a service of Confluent Platform"),
    ),
];

fn is_true(value: &str) -> bool {
    value.eq_ignore_ascii_case("true")
}

fn is_built_in_authorizer(class: &str) -> bool {
    let built_in = [
        "",
        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "kafka.security.authorizer.AclAuthorizer",
        "kafka.security.auth.SimpleAclAuthorizer",
    ];
    built_in.contains(&class)
}

/// Such a configuration only enables a mechanism, or has the broker's own credentials.
fn is_jaas_without_users(config: &str) -> bool {
    let is_built_in = config.is_empty() || config.starts_with("org.apache.kafka.common.security.");
    is_built_in && !["user_", "oauth.", "unsecuredValidator"].iter().any(|it| config.contains(it))
}

/// The index of the first of the space-separated names or prefixes that matches the key.
pub(super) fn position(names: &str, key: &str) -> Option<usize> {
    let matches = |name: &str| name.strip_suffix('*').map_or(name == key, |it| key.starts_with(it));
    names.split(' ').position(matches)
}

/// The rule of a key, and its rank among the keys for the same setting: the lowest wins.
pub(super) fn rule(key: &str) -> Option<(Rule, usize)> {
    if let Some(row) = group_broker_keys().find(|row| row.name == key) {
        return Some((Rule::Group(row), 0));
    }
    let own = ROWS.iter().find_map(|(names, rule)| Some((*rule, position(names, key)?)));
    own.or_else(|| borrowed().find(|it| it.0 == key).map(|(_, rule, rank)| (rule, rank)))
}

/// The rules that follow from the broker's other tables.
fn borrowed() -> impl Iterator<Item = (&'static str, Rule, usize)> {
    let topics = TOPIC_KEYS.iter().flat_map(|topic| {
        topic.follows.iter().enumerate().map(move |(rank, synonym)| match topic.effect {
            Effect::Acts => (synonym.name, Rule::Topic(topic, synonym.factor), rank),
            Effect::Kept => (synonym.name, NotNeeded(topic.doc.trim_start_matches("Ignored. ")), 0),
        })
    });
    let security = KAFKA_KEYS.into_iter().map(|(key, own)| match key.ends_with(".ms") {
        true => (key, Time(own, "ms"), 0),
        false => (key, Same(own), 0),
    });
    topics.chain(security)
}

/// The key that this one differs from by no more than a typing error.
pub(in crate::config) fn misspelt(key: &str) -> Option<&'static str> {
    let own = ROWS.iter().flat_map(|row| row.0.split(' ')).filter(|name| !name.ends_with('*'));
    // Where we have the same name with underscores, that is the one to suggest.
    let names = own.chain(borrowed().map(|it| it.0)).filter(|it| settings::find(it).is_none());
    let key = key.to_lowercase().replace(['_', '-'], ".");
    let long = names.filter(|it| it.contains('.'));
    long.map(|it| (edit_distance(&key, it), it)).min().filter(|it| it.0 <= 1).map(|it| it.1)
}

/// Describes the table: the keys of each row, the setting that they become, and a remark.
pub fn describe_kafka_keys() -> Vec<(Vec<&'static str>, Option<String>, String)> {
    let mut rows: Vec<(Vec<_>, _)> =
        ROWS.iter().map(|(names, rule)| (names.split(' ').collect(), *rule)).collect();
    let is_new = |key: &str| ROWS.iter().all(|row| position(row.0, key).is_none());
    rows.extend(borrowed().filter(|it| is_new(it.0)).map(|(key, rule, _)| (vec![key], rule)));
    rows.extend(group_broker_keys().map(|row| (vec![row.name], Rule::Group(row))));
    let describe = |(keys, rule): (Vec<&'static str>, Rule)| {
        let alias = KAFKA_KEYS.iter().find(|it| it.0 == keys[0]).map(|it| it.1.to_owned());
        let (setting, remark) = match rule {
            Same(own) | Time(own, _) | Limit(own, _) => (Some(own.to_owned()), String::new()),
            Rule::Topic(topic, _) => (Some(format!("{TOPIC_DEFAULTS}{}", topic.name)), "".into()),
            Rule::Group(row) => (Some(format!("{GROUP_DEFAULTS}{}", row.name)), "".into()),
            Password(own, _) => (Some(own.to_owned()), "`config import` does not copy it".into()),
            Node(text) => (None, format!("Translated: {text}")),
            NotNeeded(text) => (None, format!("Not needed: {text}")),
            Ignored(text) | IgnoredUnless("", text) => (None, format!("Ignored: {text}")),
            IgnoredUnless(value, text) => {
                (None, format!("Not needed if {value}, else ignored: {text}"))
            }
            Guard(_, text) => (alias, format!("Some values are unresolved: {text}")),
        };
        (keys, setting, remark)
    };
    rows.into_iter().map(describe).collect()
}
