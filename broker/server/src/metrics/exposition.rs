//! The metric families of `/metrics`, with their names and help texts.
//!
//! Names that begin with `synod_` are Synod's own. `kafka_…` names match kafka_exporter, so that
//! its dashboards and alerts keep working. `process_…` are the standard names of Prometheus
//! clients.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::archive::archive;
use super::budgets::budgets;
use super::encode::{CONTENT_TYPE, Encoder, Kind, label};
use super::groups::groups;
use super::http_ports::PortKind;
use super::mirrors::mirrors;
use super::names::{api_name, error_name};
use super::schedules::schedules;
use super::selection::{Omitted, select};
use super::source::{LogSnapshot, PartitionSnapshot, Snapshot};
use super::{Metrics, TopicMetrics, device};

impl Metrics {
    /// Content type of [`Metrics::exposition`].
    pub const CONTENT_TYPE: &'static str = CONTENT_TYPE;

    /// Everything in Prometheus' text format.
    pub fn exposition(&self) -> String {
        let mut snapshot = self.source.get().map(|source| source.snapshot());
        let counts = snapshot.as_ref().map(partition_counts).unwrap_or_default();
        let omitted = snapshot.as_mut().map(select).unwrap_or_default();
        let mut out = Encoder::default();
        out.family("synod_build_info", Kind::Gauge, "Version of the running broker; always 1.");
        out.sample(&label("version", env!("CARGO_PKG_VERSION")), 1);
        self.requests(&mut out);
        self.connections(&mut out);
        self.security.write(&mut out);
        self.http_ports.write(&mut out);
        self.kv.write(&mut out, self.http_ports.connection_count(PortKind::Kv));
        if let Some(sqs) = self.sqs.get() {
            sqs.write(&mut out, self.http_ports.connection_count(PortKind::Sqs));
        }
        self.links(&mut out);
        self.write_topics(&mut out, &omitted);
        self.disk(&mut out);
        out.family(
            "synod_long_turn_duration_seconds",
            Kind::Histogram,
            "Time for which one task blocked a shard's thread, if at least a millisecond.",
        );
        out.histogram("", &self.long_turns);
        process(&mut out);
        device::clock(&mut out);
        device::logging(&mut out);
        if let Some(snapshot) = snapshot {
            omitted.write(&mut out);
            memory(&mut out, &snapshot);
            budgets(&mut out, &snapshot.budgets);
            device::disk(&mut out, snapshot.disk);
            health(&mut out, &snapshot);
            partitions(&mut out, &snapshot.partitions);
            schedules(&mut out, &snapshot.partitions);
            mirrors(&mut out, &snapshot.mirrors);
            snapshot.archive.iter().for_each(|it| archive(&mut out, it));
            kafka_exporter(&mut out, &snapshot, &counts);
            groups(&mut out, &snapshot.groups);
        }
        out.finish()
    }

    fn requests(&self, out: &mut Encoder) {
        let called: Vec<_> = self
            .apis
            .iter()
            .enumerate()
            .filter(|(_, api)| api.latency.count() > 0 || api.errors.get().is_some())
            .map(|(key, api)| (label("api", &api_name(key)), api))
            .collect();
        out.family(
            "synod_request_duration_seconds",
            Kind::Histogram,
            "Time from a request's last byte to its response being ready, waiting included.",
        );
        for (labels, api) in &called {
            out.histogram(labels, &api.latency);
        }
        out.family(
            "synod_request_errors_total",
            Kind::Counter,
            "Error codes in responses; one response may contain several.",
        );
        for (labels, api) in &called {
            for (index, errors) in api.errors.get().into_iter().flatten().enumerate() {
                let code = i16::try_from(index).unwrap_or(i16::MAX) - 1;
                if errors.value() > 0 {
                    let labels = format!("{labels},{}", label("error", &error_name(code)));
                    out.sample(&labels, errors.value());
                }
            }
        }
    }

    fn connections(&self, out: &mut Encoder) {
        let ours = &self.connections;
        out.single("synod_connections", Kind::Gauge, "Open client connections.", ours.open.value());
        out.single(
            "synod_connections_accepted_total",
            Kind::Counter,
            "Client connections accepted.",
            ours.accepted.value(),
        );
        out.family(
            "synod_connections_closed_total",
            Kind::Counter,
            "Client connections that the broker closed, by reason.",
        );
        for (reason, counter) in [
            ("limit", &ours.refused),
            ("idle", &ours.idle_closed),
            ("stalled", &ours.stalled_closed),
            ("refusal", &ours.refusal_closed),
            ("invalid", &ours.invalid_closed),
        ] {
            out.sample(&label("reason", reason), counter.value());
        }
        out.single(
            "synod_received_bytes_total",
            Kind::Counter,
            "Bytes of requests, length prefixes included.",
            ours.received_size.value(),
        );
        out.single(
            "synod_sent_bytes_total",
            Kind::Counter,
            "Bytes of responses, length prefixes included.",
            ours.sent_size.value(),
        );
    }

    fn write_topics(&self, out: &mut Encoder, omitted: &Omitted) {
        let topics: BTreeMap<String, Arc<TopicMetrics>> = self
            .topics()
            .all()
            .iter()
            .filter(|(name, _)| !omitted.topics.contains(*name))
            .map(|(name, topic)| (label("topic", name), topic.clone()))
            .collect();
        type Pick = fn(&TopicMetrics) -> u64;
        let families: [(&str, &str, Pick); 7] = [
            (
                "synod_topic_received_bytes_total",
                "Bytes of record batches appended for producers.",
                |topic| topic.received_size.value(),
            ),
            ("synod_topic_received_records_total", "Records appended for producers.", |topic| {
                topic.received_records.value()
            }),
            (
                "synod_topic_sent_bytes_total",
                "Bytes of record batches sent to consumers.",
                |topic| topic.sent_size.value(),
            ),
            (
                "synod_topic_refused_appends_total",
                "Batches rejected for lack of disk space, memory or file descriptors.",
                |topic| topic.refused_appends.value(),
            ),
            ("synod_topic_sent_records_total", "Records sent to consumers.", |topic| {
                topic.sent_records.value()
            }),
            (
                "synod_topic_produce_requests_total",
                "Partitions named in Produce requests.",
                |topic| topic.produce_requests.value(),
            ),
            ("synod_topic_fetch_requests_total", "Partitions named in Fetch requests.", |topic| {
                topic.fetch_requests.value()
            }),
        ];
        for (name, help, pick) in families {
            out.family(name, Kind::Counter, help);
            for (labels, topic) in &topics {
                out.sample(labels, pick(topic));
            }
        }
        let help = "Records that failed schema validation. A topic without any is omitted.";
        out.family("synod_topic_schema_violations_total", Kind::Counter, help);
        for (labels, topic) in
            topics.iter().filter(|(_, topic)| topic.schema_violations.value() > 0)
        {
            out.sample(labels, topic.schema_violations.value());
        }
    }

    fn disk(&self, out: &mut Encoder) {
        out.family("synod_sync_duration_seconds", Kind::Histogram, "Duration of one file sync.");
        out.histogram("", &self.syncs);
        out.family(
            "synod_journal_sync_duration_seconds",
            Kind::Histogram,
            "Duration of one write and sync of the journal of promises and durability marks.",
        );
        out.histogram("", &self.journal_syncs);
        out.single(
            "synod_sync_failures_total",
            Kind::Counter,
            "Failed syncs; the broker exits after the first.",
            self.sync_failures.value(),
        );
        out.single(
            "synod_sync_grouped_bytes_total",
            Kind::Counter,
            "Bytes that bypassed the WAL because the disk's bandwidth was the limit.",
            self.grouped_size.value(),
        );
        out.single(
            "synod_produce_delayed_total",
            Kind::Counter,
            "Produce requests that waited because disks or followers were at their limit.",
            self.delayed_produces.value(),
        );
    }
}

/// A value that the system does not report is omitted.
fn process(out: &mut Encoder) {
    let usage = synod_system::usage_of(std::process::id());
    let mut gauge = |name, help, value: Option<f64>| {
        if let Some(value) = value {
            out.single(name, Kind::Gauge, help, value);
        }
    };
    let float = |value: Option<u64>| value.map(|value| value as f64);
    gauge(
        "process_resident_memory_bytes",
        "Resident memory, mapped segments included.",
        float(usage.map(|usage| usage.resident_size)),
    );
    gauge(
        "process_virtual_memory_bytes",
        "Virtual memory.",
        float(usage.map(|usage| usage.virtual_size)),
    );
    gauge(
        "process_threads",
        "Number of threads.",
        float(usage.and_then(|usage| usage.thread_count)),
    );
    gauge("process_open_fds", "Open file descriptors.", float(synod_system::descriptor_count()));
    gauge(
        "process_max_fds",
        "Limit of open file descriptors.",
        float(Some(synod_log::descriptors::limit())),
    );
    gauge(
        "process_start_time_seconds",
        "Start time of the process in seconds since the Unix epoch.",
        usage.and_then(|usage| usage.start_time_seconds),
    );
    if let Some(seconds) = usage.map(|usage| usage.cpu_seconds) {
        out.single(
            "process_cpu_seconds_total",
            Kind::Counter,
            "User and system CPU time.",
            seconds,
        );
    }
}

fn memory(out: &mut Encoder, snapshot: &Snapshot) {
    out.single(
        "synod_request_memory_used_bytes",
        Kind::Gauge,
        "Bytes of requests held in memory.",
        snapshot.memory_used,
    );
    out.single(
        "synod_request_memory_limit_bytes",
        Kind::Gauge,
        "Limit on the bytes of requests held in memory.",
        snapshot.memory_limit,
    );
}

fn health(out: &mut Encoder, snapshot: &Snapshot) {
    out.single(
        "synod_majority_lost",
        Kind::Gauge,
        "1 while this broker cannot reach a majority of the cluster's brokers.",
        u8::from(snapshot.majority_lost),
    );
    let help = "1 while a sync or a shard is blocked for longer than storage.stall_timeout.";
    out.single("synod_disk_stalled", Kind::Gauge, help, u8::from(snapshot.disk_stalled));
    let help = "1 while this broker is out of disk space or file descriptors.";
    out.single("synod_disk_full", Kind::Gauge, help, u8::from(snapshot.disk_full));
    let help = "1 while the cluster has tiered topics and this broker has no object_store.url.";
    out.single(
        "synod_object_store_missing",
        Kind::Gauge,
        help,
        u8::from(snapshot.lacks_object_store),
    );
    out.family(
        "synod_impaired_replicas",
        Kind::Gauge,
        "Replicas on this broker that are offline, corrupt or lagging, by cause.",
    );
    for (cause, count) in &snapshot.impaired_replicas {
        out.sample(&label("cause", cause), *count);
    }
}

pub(super) fn partition_labels(partition: &PartitionSnapshot) -> String {
    format!("{},partition=\"{}\"", label("topic", &partition.topic), partition.partition)
}

fn partitions(out: &mut Encoder, partitions: &[PartitionSnapshot]) {
    // Labels are written once per partition, not once per sample.
    let partitions: Vec<_> = partitions.iter().map(|p| (partition_labels(p), p)).collect();
    type Pick = fn(&LogSnapshot) -> u64;
    let families: [(&str, &str, Pick); 8] = [
        (
            "synod_partition_log_start_offset",
            "Log start offset: the first offset that can be read.",
            |log| log.start_offset,
        ),
        (
            "synod_partition_log_end_offset",
            "Log end offset: the offset of the next record.",
            |log| log.end_offset,
        ),
        (
            "synod_partition_high_watermark",
            "High watermark: the first offset that is not decided.",
            |log| log.high_watermark,
        ),
        (
            "synod_partition_last_stable_offset",
            "Last stable offset: the first that is undecided or in an open transaction.",
            |log| log.last_stable_offset,
        ),
        (
            "synod_partition_open_transactions",
            "Producers with an open transaction on this partition.",
            |log| log.open_transactions,
        ),
        ("synod_partition_size_bytes", "Bytes of record batches on the disk.", |log| log.size),
        (
            "synod_partition_total_size_bytes",
            "Bytes of record batches on the disk or in tiered storage, each counted once.",
            |log| log.total_size,
        ),
        (
            "synod_partition_damaged_ranges",
            "Corrupt offset ranges that this broker cannot read.",
            |log| log.corrupt_count,
        ),
    ];
    for (name, help, pick) in families {
        out.family(name, Kind::Gauge, help);
        for (labels, partition) in &partitions {
            if let Some(log) = &partition.log {
                out.sample(labels, pick(log));
            }
        }
    }
    out.family("synod_partition_leader_epoch", Kind::Gauge, "Current leader epoch.");
    for (labels, partition) in &partitions {
        out.sample(labels, partition.leader_epoch);
    }
}

fn partition_counts(snapshot: &Snapshot) -> BTreeMap<Arc<str>, usize> {
    let topics = snapshot.partitions.chunk_by(|a, b| a.topic == b.topic);
    topics.map(|partitions| (partitions[0].topic.clone(), partitions.len())).collect()
}

/// kafka_exporter runs once per cluster and its dashboards sum over what they scrape, so each
/// partition is told by one broker.
fn kafka_exporter(out: &mut Encoder, snapshot: &Snapshot, counts: &BTreeMap<Arc<str>, usize>) {
    let ours: Vec<_> = snapshot
        .partitions
        .iter()
        .filter(|p| p.is_told_here)
        .map(|p| (partition_labels(p), p))
        .collect();
    out.single("kafka_brokers", Kind::Gauge, "Live brokers.", snapshot.brokers.len());
    out.family("kafka_broker_info", Kind::Gauge, "Id and address of a live broker; always 1.");
    for broker in &snapshot.brokers {
        let id = label("id", &broker.id.to_string());
        out.sample(&format!("{id},{}", label("address", &broker.address)), 1);
    }
    out.family("kafka_topic_partitions", Kind::Gauge, "Partitions of a topic.");
    for (_, first) in ours.iter().filter(|(_, p)| p.partition == 0) {
        out.sample(&label("topic", &first.topic), counts[&*first.topic]);
    }
    type Pick = fn(&PartitionSnapshot) -> Option<i64>;
    let families: [(&str, &str, Pick); 7] = [
        ("kafka_topic_partition_current_offset", "High watermark.", |p| {
            p.log.map(|log| log.high_watermark as i64)
        }),
        ("kafka_topic_partition_oldest_offset", "Log start offset.", |p| {
            p.log.map(|log| log.start_offset as i64)
        }),
        ("kafka_topic_partition_leader", "Broker id of the leader; -1 if there is none.", |p| {
            Some(p.leader.map_or(-1, i64::from))
        }),
        (
            "kafka_topic_partition_leader_is_preferred",
            "1 if the leader is the preferred replica.",
            |p| Some(i64::from(p.is_preferred_leader)),
        ),
        ("kafka_topic_partition_replicas", "Number of replicas.", |p| Some(p.replica_count.into())),
        ("kafka_topic_partition_in_sync_replica", "Number of in-sync replicas.", |p| {
            Some(p.in_sync_count.into())
        }),
        (
            "kafka_topic_partition_under_replicated_partition",
            "1 if the partition is under-replicated.",
            |p| Some(i64::from(p.in_sync_count < p.replica_count)),
        ),
    ];
    for (name, help, pick) in families {
        out.family(name, Kind::Gauge, help);
        for (labels, partition) in &ours {
            if let Some(value) = pick(partition) {
                out.sample(labels, value);
            }
        }
    }
}
