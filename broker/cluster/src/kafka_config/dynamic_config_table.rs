//! The table of dynamic broker settings that are not defaults for topic settings.
//!
//! Few of them have an effect. The others tune mechanisms that Synod lacks or configures
//! differently. Tools and client test suites set them anyway, so they are stored and reported.

use ConfigType::{Boolean, Double, Int, List, Long, Short, String};

use super::config_key::{ConfigKey, ConfigType, Effect, MAX, Rule};
use super::group_config_table::group_broker_keys;
use crate::config::Config;
use crate::metadata::cordon::{CORDONED, DRAINED, MAINTENANCE, REBALANCING};
use crate::metadata::leader_racks::DEFAULT_LEADER_RACKS;

const COUNT: Rule = Rule::Range(1, MAX);
const SIZE: Rule = Rule::Range(0, MAX);

const REPLICATION: &str = "Ignored. A broker has one data directory.";
const THREADS: &str =
    "Ignored. The settings shards and storage.sync_threads size the thread pools.";
const CLEANER: &str =
    "Ignored. A broker compacts one partition at a time, in steps of a few megabytes.";
const GROUPS: &str = "Ignored. It tunes a coordinator that Synod does not have.";
const TIERS: &str = "Ignored. Tiered storage has fixed limits on requests and memory.";
const LISTENERS: &str = "Ignored. Listeners are set only in the broker's static configuration.";
const PLUGINS: &str = "Ignored. The broker does not load Java classes.";

/// Kafka's replication throttles.
pub(super) const THROTTLES: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// All rows, with those about groups.
pub(super) fn changeable_keys() -> impl Iterator<Item = &'static ConfigKey> {
    CHANGEABLE.iter().chain(group_broker_keys())
}

static CHANGEABLE: &[ConfigKey] = &[
    acts(
        "max.connections",
        "10000",
        "The maximum number of client connections. Overrides limits.connections.",
    ),
    acts(
        "max.connections.per.ip",
        "10000",
        "The maximum number of client connections from one IP address. Overrides \
         limits.connections_per_address.",
    ),
    ConfigKey {
        effect: Effect::Acts,
        ..kept(
            "max.connections.per.ip.overrides",
            String,
            "",
            Rule::AddressLimits,
            "Per-address overrides of max.connections.per.ip, such as 10.0.0.7:100,10.0.0.8:0.",
        )
    },
    acts(
        "max.connection.creation.rate",
        "2147483647",
        "The maximum number of new Kafka client connections per second, over all addresses.",
    ),
    acts(
        "producer.id.expiration.ms",
        "86400000",
        "How long the state of an inactive idempotent producer is retained. Overrides \
         producer_id_expiration.",
    ),
    rate(
        "follower.replication.throttled.rate",
        "9223372036854775807",
        "The maximum bytes per second that this broker receives for adding replicas of throttled \
         topics.",
    ),
    rate(
        "leader.replication.throttled.rate",
        "9223372036854775807",
        "The maximum bytes per second that this broker sends to adding replicas of throttled \
         topics.",
    ),
    rate(
        "synod.copy.rate",
        "104857600",
        "The maximum bytes per second that this broker sends or receives for adding replicas while \
         clients are writing.",
    ),
    ConfigKey {
        effect: Effect::Acts,
        ..kept(
            DEFAULT_LEADER_RACKS,
            List,
            "",
            Rule::Any,
            "The racks whose replicas should lead, the best first, for topics without \
             leader.racks. It can be set only for the whole cluster.",
        )
    },
    flag(
        MAINTENANCE,
        "Whether this broker is in maintenance: it gives up its leaderships, and its replicas are \
         not reassigned however long it is down.",
    ),
    flag(REBALANCING, "Whether replicas are being rebalanced onto this broker."),
    kept(
        "replica.alter.log.dirs.io.max.bytes.per.second",
        Long,
        "9223372036854775807",
        SIZE,
        REPLICATION,
    ),
    kept("background.threads", Int, "10", COUNT, THREADS),
    kept("num.io.threads", Int, "8", COUNT, THREADS),
    kept("num.network.threads", Int, "3", COUNT, THREADS),
    kept("num.recovery.threads.per.data.dir", Int, "2", COUNT, THREADS),
    kept("num.replica.fetchers", Int, "1", COUNT, THREADS),
    kept("log.cleaner.backoff.ms", Long, "15000", SIZE, CLEANER),
    ConfigKey {
        effect: Effect::Acts,
        ..kept(
            "log.cleaner.dedupe.buffer.size",
            Long,
            "134217728",
            SIZE,
            "The maximum bytes of memory for compaction's key table (16 bytes per key, at most \
             three quarters full). More keys need several passes.",
        )
    },
    kept("log.cleaner.io.buffer.load.factor", Double, "0.9", Rule::Any, CLEANER),
    kept("log.cleaner.io.buffer.size", Int, "524288", SIZE, CLEANER),
    ConfigKey {
        effect: Effect::Acts,
        ..kept(
            "log.cleaner.io.max.bytes.per.second",
            Double,
            "1.7976931348623157E308",
            Rule::Any,
            "The maximum bytes per second that compaction reads and writes.",
        )
    },
    kept("log.cleaner.threads", Int, "1", SIZE, CLEANER),
    kept("group.coordinator.cached.buffer.max.bytes", Int, "1048588", SIZE, GROUPS),
    kept("group.streams.assignment.interval.ms", Int, "1000", SIZE, GROUPS),
    kept("share.coordinator.cached.buffer.max.bytes", Int, "1048588", SIZE, GROUPS),
    kept("transaction.partition.verification.enable", Boolean, "true", Rule::Any, GROUPS),
    ConfigKey {
        effect: Effect::Acts,
        ..kept(
            CORDONED,
            List,
            "",
            Rule::Any,
            "If not empty, this broker gets new replicas only when there are too few other \
             brokers.",
        )
    },
    flag(DRAINED, "Whether this broker is drained: its replicas are reassigned to other brokers."),
    kept("follower.fetch.last.tiered.offset.enable", Boolean, "false", Rule::Any, TIERS),
    kept("remote.fetch.max.wait.ms", Int, "500", COUNT, TIERS),
    kept("remote.list.offsets.request.timeout.ms", Long, "30000", COUNT, TIERS),
    kept("remote.log.index.file.cache.total.size.bytes", Long, "1073741824", COUNT, TIERS),
    kept("remote.log.manager.copier.thread.pool.size", Int, "10", COUNT, TIERS),
    rate(
        "remote.log.manager.copy.max.bytes.per.second",
        "9223372036854775807",
        "The maximum bytes per second that this broker uploads, for tiering and for backups.",
    ),
    kept("remote.log.manager.expiration.thread.pool.size", Int, "10", COUNT, TIERS),
    rate(
        "remote.log.manager.fetch.max.bytes.per.second",
        "9223372036854775807",
        "The maximum bytes per second that this broker downloads from the object store.",
    ),
    kept("remote.log.manager.follower.thread.pool.size", Int, "2", COUNT, TIERS),
    kept("remote.log.reader.threads", Int, "10", COUNT, TIERS),
    guards("listener.security.protocol.map", String, "PLAINTEXT:PLAINTEXT"),
    guards("sasl.enabled.mechanisms", List, ""),
    kept("sasl.kerberos.kinit.cmd", String, "/usr/bin/kinit", Rule::Any, LISTENERS),
    kept("sasl.kerberos.min.time.before.relogin", Long, "60000", SIZE, LISTENERS),
    kept("sasl.kerberos.principal.to.local.rules", List, "DEFAULT", Rule::Any, LISTENERS),
    kept("sasl.kerberos.service.name", String, "", Rule::Any, LISTENERS),
    kept("sasl.kerberos.ticket.renew.jitter", Double, "0.05", Rule::Fraction, LISTENERS),
    kept("sasl.kerberos.ticket.renew.window.factor", Double, "0.8", Rule::Fraction, LISTENERS),
    kept("sasl.login.refresh.buffer.seconds", Short, "300", Rule::Range(0, 3600), LISTENERS),
    kept("sasl.login.refresh.min.period.seconds", Short, "60", Rule::Range(0, 900), LISTENERS),
    kept("sasl.login.refresh.window.factor", Double, "0.8", Rule::Fraction, LISTENERS),
    kept("sasl.login.refresh.window.jitter", Double, "0.05", Rule::Fraction, LISTENERS),
    kept("sasl.mechanism.inter.broker.protocol", String, "", Rule::Any, LISTENERS),
    guards("ssl.cipher.suites", List, ""),
    guards("ssl.client.auth", String, "none"),
    guards("ssl.enabled.protocols", List, "TLSv1.2,TLSv1.3"),
    kept("ssl.endpoint.identification.algorithm", String, "https", Rule::Any, LISTENERS),
    kept("ssl.keymanager.algorithm", String, "SunX509", Rule::Any, LISTENERS),
    kept("ssl.protocol", String, "TLSv1.3", Rule::Any, LISTENERS),
    kept("ssl.provider", String, "", Rule::Any, LISTENERS),
    kept("ssl.secure.random.implementation", String, "", Rule::Any, LISTENERS),
    kept("ssl.trustmanager.algorithm", String, "PKIX", Rule::Any, LISTENERS),
    kept("config.providers", List, "", Rule::Any, PLUGINS),
    kept("metric.reporters", List, "", Rule::Any, PLUGINS),
    kept("principal.builder.class", String, "", Rule::Any, PLUGINS),
];

/// What the broker's own configuration says of these settings.
pub(super) fn configured(config: &Config) -> [(&'static str, std::string::String); 9] {
    let (limits, expiration) = (&config.limits, config.producer_id_expiration);
    let listeners = config.client_listeners();
    let protocols: Vec<_> =
        listeners.iter().map(|it| format!("{}:{}", it.name, it.protocol)).collect();
    let has_sasl = listeners.iter().any(|it| it.protocol.has_sasl());
    let mechanisms = config.sasl.mechanisms.iter().filter(|_| has_sasl).map(|it| it.name());
    [
        ("listener.security.protocol.map", protocols.join(",")),
        ("sasl.enabled.mechanisms", mechanisms.collect::<Vec<_>>().join(",")),
        ("ssl.client.auth", config.tls.client_auth.to_string()),
        ("log.cleaner.dedupe.buffer.size", config.memory.compaction_size().to_string()),
        ("max.connections", limits.connections.to_string()),
        ("max.connections.per.ip", limits.connections_per_address.to_string()),
        ("num.io.threads", config.storage.sync_threads.to_string()),
        ("num.network.threads", config.shards.to_string()),
        ("producer.id.expiration.ms", expiration.as_millis().to_string()),
    ]
}

const fn kept(
    name: &'static str,
    kind: ConfigType,
    default: &'static str,
    rule: Rule,
    doc: &'static str,
) -> ConfigKey {
    ConfigKey { name, kind, default, rule, effect: Effect::Kept, doc, follows: &[] }
}

/// A change that was only kept would have its author believe in a protection that there is not.
const fn guards(name: &'static str, kind: ConfigType, default: &'static str) -> ConfigKey {
    let rule =
        Rule::Only(default, "Listeners can be changed only in the broker's static configuration");
    kept(name, kind, default, rule, LISTENERS)
}

const fn rate(name: &'static str, default: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey { effect: Effect::Acts, ..kept(name, Long, default, SIZE, doc) }
}

const fn flag(name: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey { effect: Effect::Acts, ..kept(name, Boolean, "false", Rule::Any, doc) }
}

const fn acts(name: &'static str, default: &'static str, doc: &'static str) -> ConfigKey {
    ConfigKey { effect: Effect::Acts, ..kept(name, Int, default, COUNT, doc) }
}
