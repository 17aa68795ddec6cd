//! The results of commands that the web console renders. `--json` prints the same types, so the
//! names and the order of their fields are part of the released output.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize, Serializer};
use synod_client::admin::{
    Outlook, QuotaEntity, RegisteredBroker, ReplicaCompaction, ScheduleStatus,
};
use synod_client::consumer::ConsumerRecord;
use synod_wire::jobs::JobProgress;

/// A topic in `topic list`.
#[derive(Debug, Serialize)]
pub struct ListedTopic {
    pub name: String,
    pub partitions: usize,
    pub replicas: usize,
    pub internal: bool,
    /// Bytes on the disk of one replica of each partition.
    pub size: Option<u64>,
    /// The same with the records that only tiered storage has.
    pub total_size: Option<u64>,
}

/// A topic in `topic describe`.
#[derive(Debug, Serialize)]
pub struct DescribedTopic {
    pub name: String,
    pub id: String,
    pub internal: bool,
    pub partitions: Vec<DescribedPartition>,
    pub configs: Vec<DescribedConfig>,
    pub features: Vec<&'static str>,
}

/// A partition in `topic describe`.
#[derive(Debug, Serialize)]
pub struct DescribedPartition {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub in_sync: Vec<i32>,
    pub offline: Vec<i32>,
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
    pub error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub compaction: Option<ReplicaCompaction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schedule: Option<ScheduleStatus>,
}

/// A config in `topic describe`.
#[derive(Debug, Serialize)]
pub struct DescribedConfig {
    pub name: String,
    pub value: Option<String>,
    pub default: bool,
}

/// A partition in `group reset` and `queue reset`.
#[derive(Clone, Debug, Serialize)]
pub struct ResetOffset {
    pub topic: String,
    pub partition: i32,
    pub before: Option<i64>,
    pub after: i64,
    /// From the partition's first record to its end.
    #[serde(skip)]
    pub(crate) valid: RangeInclusive<i64>,
}

/// What `group reset` and `queue reset` ask a user to confirm.
#[derive(Clone, Debug)]
pub struct ResetPlan(pub Vec<ResetOffset>);

/// A queue in `queue list` and `queue describe`.
#[derive(Debug, Serialize)]
pub struct Queue {
    pub group: String,
    pub state: String,
    pub coordinator: i32,
    #[serde(flatten)]
    pub counts: QueueCounts,
    /// All jobs that have died, also those that were retried or discarded since.
    pub dead_total: Option<i64>,
    pub members: Vec<QueueMember>,
    /// The members, and the clients that have used HTTP or SQS in the last two minutes.
    pub workers: Vec<QueueWorker>,
    /// `jobs`, `standard` or `fifo`; `None` for a plain share group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<&'static str>,
    /// Empty for a plain share group.
    pub topics: Vec<QueueTopic>,
    pub tags: BTreeMap<String, String>,
    pub partitions: Vec<QueuePartition>,
    /// The configs that the group sets; `None` in a list, and without the permission.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub configs: Option<BTreeMap<String, String>>,
    /// The jobs that are not due yet; `None` in a list, and without Describe on the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delayed: Option<i64>,
    pub paused: bool,
}

/// Record counts by state. `None` means unknown, since Kafka reports only the lag.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct QueueCounts {
    /// All unfinished records.
    pub lag: Option<i64>,
    pub waiting: Option<i64>,
    pub in_flight: Option<i64>,
    pub retrying: Option<i64>,
    /// Dead letters that are not in their topic yet.
    pub archiving: Option<i64>,
    /// Of a queue, the dead letters that are left. Of a partition, all so far.
    pub dead: Option<i64>,
    pub oldest_seconds: Option<f64>,
}

/// A topic that a queue reads or writes.
#[derive(Debug, Serialize)]
pub struct QueueTopic {
    pub name: String,
    /// `jobs`, `delayed jobs` or `dead letters`.
    pub role: &'static str,
    /// Whether it was created for the queue.
    pub owned: bool,
}

/// A worker of any protocol. Over HTTP and SQS, all processes of a user on one host are one.
#[derive(Debug, Serialize)]
pub struct QueueWorker {
    /// `kafka`, `http`, `sqs` or `move task`.
    pub protocol: String,
    /// The client id of a member, and the user of any other worker.
    pub client: String,
    pub host: String,
    /// The time since its last request; `None` for a member.
    pub idle_seconds: Option<f64>,
}

/// A member of a queue's share group.
#[derive(Debug, Serialize)]
pub struct QueueMember {
    pub id: String,
    pub client_id: String,
    pub host: String,
    pub partitions: usize,
}

/// A partition of a queue.
#[derive(Debug, Serialize)]
pub struct QueuePartition {
    pub topic: String,
    pub partition: i32,
    pub start_offset: Option<i64>,
    pub end_offset: Option<i64>,
    #[serde(flatten)]
    pub counts: QueueCounts,
    pub error: Option<String>,
}

/// The result of `queue send`.
#[derive(Debug, Serialize)]
pub struct SentJob {
    pub id: String,
    #[serde(flatten)]
    pub position: JobPosition,
}

/// A job in `queue peek` and `queue job`.
#[derive(Debug, Serialize)]
pub struct DescribedJob {
    #[serde(flatten)]
    pub record: QueueJob,
    pub id: String,
    /// `None` with Apache Kafka.
    #[serde(flatten)]
    pub progress: Option<JobProgress>,
    pub dead_letter: Option<JobPosition>,
}

/// Where a job is. A delayed job is in the topic for those.
#[derive(Debug, Serialize)]
pub struct JobPosition {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

impl JobPosition {
    pub(crate) fn of(record: &ConsumerRecord) -> JobPosition {
        JobPosition {
            topic: record.topic.to_string(),
            partition: record.partition,
            offset: record.offset,
        }
    }
}

/// A record in `topic pending`.
#[derive(Debug, Serialize)]
pub struct ScheduledRecord {
    pub due_ms: i64,
    pub schedule_id: Option<String>,
    pub record: QueueJob,
}

/// A job's record. Its JSON is that of `consume --json`.
#[derive(Debug)]
pub struct QueueJob(pub ConsumerRecord);

impl Serialize for QueueJob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        crate::records::json::serializable(&self.0).serialize(serializer)
    }
}

/// The result of `queue dead`.
#[derive(Debug, Serialize)]
pub struct DeadLetters {
    /// The dead-letter topics that were read, the current one last.
    pub topics: Vec<String>,
    /// All pending dead letters that match.
    pub count: u64,
    /// The newest of them.
    pub letters: Vec<DeadLetter>,
}

/// A job that has failed for the last time.
#[derive(Debug, Serialize)]
pub struct DeadLetter {
    /// As it is in the dead-letter topic.
    pub record: QueueJob,
    pub reason: Option<String>,
    pub delivery_count: Option<i64>,
    /// Where the job was in the queue.
    pub origin: Option<JobPosition>,
}

/// The result of `queue redrive`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RedriveCounts {
    pub moved: u64,
    /// Dead letters whose record is gone or too large, or of a topic that the queue does not have.
    pub skipped: u64,
    #[serde(skip_serializing_if = "is_zero")]
    pub discarded: u64,
    /// Second dead letters of records that were moved.
    #[serde(skip_serializing_if = "is_zero")]
    pub duplicates: u64,
}

/// A transactional id in `transaction list`.
#[derive(Debug, Serialize)]
pub struct TransactionSummary {
    pub id: String,
    pub state: String,
    pub producer_id: i64,
    pub coordinator: i32,
}

/// A transaction in `transaction list --hanging`.
#[derive(Debug, Serialize)]
pub struct HangingSummary {
    pub topic: String,
    pub partition: i32,
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub first_offset: i64,
}

/// A broker in `cluster brokers`.
#[derive(Debug, Serialize)]
pub struct ListedBroker {
    #[serde(flatten)]
    pub status: RegisteredBroker,
    pub controller: bool,
    /// Partitions that it holds and leads, the metadata group aside.
    pub replicas: usize,
    pub leads: usize,
    pub error: Option<String>,
}

/// The result of `cluster health`.
#[derive(Debug, Serialize)]
pub struct Health {
    pub healthy: bool,
    pub brokers: usize,
    pub partitions: usize,
    /// One sentence for each cause.
    pub problems: Vec<String>,
    /// Brokers that are drained or in maintenance. They do not change the exit code.
    pub warnings: Vec<String>,
}

/// The result of `cluster connections`.
#[derive(Debug, Serialize)]
pub struct Connections {
    pub connections: Vec<Connection>,
    pub skipped: Vec<Skipped>,
}

/// A connection of a Kafka client.
#[derive(Debug, Serialize, Deserialize)]
pub struct Connection {
    #[serde(skip_deserializing)]
    pub broker: i32,
    /// Unique within one run of the broker.
    pub id: u64,
    pub listener: String,
    pub tls: bool,
    pub address: SocketAddr,
    /// `None` until the client has authenticated.
    pub principal: Option<String>,
    pub client_id: Option<String>,
    pub software: Option<String>,
    pub age_ms: u64,
    pub idle_ms: u64,
    pub requests: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

/// A broker that is missing from a result.
#[derive(Debug, Serialize)]
pub struct Skipped {
    pub broker: i32,
    pub reason: String,
}

/// The result of `cluster drain`, `cluster rebalance` and the other cluster operations.
#[derive(Debug, Serialize)]
pub struct OperationReport {
    pub dry_run: bool,
    #[serde(flatten)]
    pub broker: Option<BrokerReplicas>,
    #[serde(flatten)]
    pub outlook: Outlook,
}

/// The replicas of the broker that an operation applies to.
#[derive(Debug, Serialize)]
pub struct BrokerReplicas {
    pub broker: i32,
    /// Replicas that it has.
    pub replicas: usize,
    /// Those of them that no other broker can take.
    pub stuck: usize,
}

/// A partition in `cluster reassignments`.
#[derive(Debug, Serialize)]
pub struct ReassignmentProgress {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
    /// Records that the adding replica furthest behind lacks, where its leader tells.
    pub records_left: Option<u64>,
    /// Bytes that the adding replicas copy in all.
    pub bytes: Option<u64>,
    pub bytes_left: Option<u64>,
    /// False: it is planned, and waits for its turn.
    pub running: bool,
    /// Why it cannot go on.
    pub stuck: Option<String>,
}

/// A quota in `quota list`.
#[derive(Debug, Serialize)]
pub struct Quota {
    pub entity: QuotaEntity,
    pub key: String,
    pub value: f64,
}

/// A lock or an election in `kv locks`.
#[derive(Debug, Serialize)]
pub struct Lock {
    pub name: String,
    pub holder: Contender,
    /// In the order in which they will get the lock.
    pub waiters: Vec<Contender>,
}

/// The holder of a lock, or a waiter.
#[derive(Debug, Serialize)]
pub struct Contender {
    pub lease: String,
    /// The revision that created its key, which is the holder's fencing token.
    pub token: i64,
    pub value: String,
}

/// The result of `kv get`. `count` includes the keys beyond the limit.
#[derive(Debug, Serialize)]
pub struct KeyListing {
    pub count: i64,
    pub keys: Vec<KeyEntry>,
    pub revision: i64,
}

/// A version of a key. A key or value that is not UTF-8 is in its `_base64` field instead.
#[derive(Debug, Serialize)]
pub struct KeyEntry {
    pub create_revision: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
    pub lease: Option<String>,
    pub mod_revision: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    pub version: i64,
}

/// The result of `lease describe`. Times are in seconds.
#[derive(Debug, Serialize)]
pub struct DescribedLease {
    pub id: String,
    pub keys: Vec<String>,
    pub left: i64,
    pub ttl: i64,
}

/// A user in `user list`.
#[derive(Debug, Serialize)]
pub struct ListedUser {
    pub credentials: Vec<Credential>,
    pub name: String,
}

/// The parameters of a user's SCRAM credential.
#[derive(Debug, Serialize)]
pub struct Credential {
    pub iterations: i32,
    pub mechanism: &'static str,
}

/// A subject in `schema list`.
#[derive(Debug, Serialize)]
pub struct ListedSubject {
    pub subject: String,
    pub versions: usize,
    pub latest_version: u32,
    pub latest_id: u32,
    pub compatibility: String,
    /// All its versions are soft-deleted.
    pub deleted: bool,
}

/// A version in `schema versions`.
#[derive(Debug, Serialize)]
pub struct SchemaVersion {
    pub version: u32,
    pub id: u32,
    pub guid: Option<String>,
    pub schema_type: String,
    pub deleted: bool,
}

/// The result of `schema show` and `schema register`. A schema that is named by its id has no
/// subject and no version.
#[derive(Debug, Serialize)]
pub struct DescribedSchema {
    pub subject: Option<String>,
    pub version: Option<u32>,
    pub id: u32,
    pub guid: Option<String>,
    pub schema_type: String,
    pub references: Vec<synod_schemas::api::Reference>,
    pub deleted: bool,
    pub schema: String,
}

/// The result of `schema diff`.
#[derive(Debug, Serialize)]
pub struct SchemaDiff {
    pub from: String,
    pub to: String,
    /// In the unified format; empty if nothing differs.
    pub diff: String,
}

/// The result of `schema config`: the values in force.
#[derive(Debug, Serialize)]
pub struct SchemaSettings {
    pub subject: Option<String>,
    pub compatibility: String,
    pub policy: String,
    pub normalize: bool,
    pub mode: String,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
