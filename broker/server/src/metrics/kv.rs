//! Metrics of the KV store and its port. A broker that has neither omits them.

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use synod_etcd::Rpc;
use synod_kv::Usage;

use super::encode::{Encoder, Kind, label};
use super::{Counter, Gauge, Histogram};

#[derive(Debug, Default)]
pub(crate) struct KvMetrics {
    /// While this broker leads the store.
    pub(crate) usage: Arc<ArcSwapOption<Usage>>,
    port: OnceLock<Box<PortMetrics>>,
}

#[derive(Debug, Default)]
pub(crate) struct PortMetrics {
    /// By method.
    pub(crate) latencies: [Histogram; Rpc::ALL.len()],
    pub(crate) errors: [Counter; Rpc::ALL.len()],
    pub(crate) watches: Gauge,
}

impl KvMetrics {
    pub(crate) fn port(&self) -> &PortMetrics {
        self.port.get_or_init(Box::default)
    }

    pub(super) fn write(&self, out: &mut Encoder, connection_count: i64) {
        if let Some(port) = self.port.get() {
            write_port(port, connection_count, out);
        }
        if let Some(usage) = &*self.usage.load() {
            write_usage(usage, out);
        }
    }
}

fn write_port(port: &PortMetrics, connection_count: i64, out: &mut Encoder) {
    let methods = Rpc::ALL.iter().map(|it| (*it as usize, label("method", it.name())));
    let used: Vec<_> = methods.filter(|(index, _)| port.latencies[*index].count() > 0).collect();
    let help = "Time until an etcd API request got its response, or its stream began.";
    out.family("synod_kv_request_duration_seconds", Kind::Histogram, help);
    used.iter().for_each(|(index, labels)| out.histogram(labels, &port.latencies[*index]));
    out.family("synod_kv_errors_total", Kind::Counter, "Failed etcd API requests.");
    used.iter().for_each(|(index, labels)| out.sample(labels, port.errors[*index].value()));
    for (name, help, value) in [
        ("synod_kv_connections", "Open etcd client connections.", connection_count),
        (
            "synod_kv_watches",
            "Watches on this broker, including lock waiters.",
            port.watches.value(),
        ),
    ] {
        out.single(name, Kind::Gauge, help, value);
    }
}

fn write_usage(usage: &Usage, out: &mut Encoder) {
    for (name, help, value) in [
        ("synod_kv_revision", "Current revision of the KV store.", usage.revision.unsigned_abs()),
        ("synod_kv_compacted_revision", "Compacted revision.", usage.compacted.unsigned_abs()),
        ("synod_kv_keys", "Number of keys.", usage.key_count as u64),
        ("synod_kv_leases", "Number of leases.", usage.lease_count as u64),
        ("synod_kv_used_bytes", "Bytes counted for current keys and leases.", usage.size),
        ("synod_kv_limit_bytes", "Size limit (kv.store_size).", usage.max_size),
        ("synod_kv_history_bytes", "Bytes counted for earlier key versions.", usage.history_size),
    ] {
        out.single(name, Kind::Gauge, help, value);
    }
    let prefix = |prefix: &[u8]| label("prefix", &prefix.escape_ascii().to_string());
    out.family("synod_kv_quota_used_bytes", Kind::Gauge, "Bytes counted against a prefix's quota.");
    usage.quotas.iter().for_each(|quota| out.sample(&prefix(&quota.prefix), quota.used));
    out.family("synod_kv_quota_limit_bytes", Kind::Gauge, "Quota of a prefix, in bytes.");
    usage.quotas.iter().for_each(|quota| out.sample(&prefix(&quota.prefix), quota.limit));
}
