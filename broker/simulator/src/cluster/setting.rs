//! The settings that all brokers of a run share.

use std::sync::Arc;
use std::time::Duration;

use synod_cluster::config::{Config, GroupConfig};
use synod_cluster::controller::ControllerContext;
use synod_cluster::kafka_config::{ConfigView, SharedConfigs, StaticConfigs, Tiering, TopicConfig};
use synod_cluster::limits::PARTITIONS_PER_TURN;
use synod_cluster::metadata::SCHEMAS_TOPIC;
use synod_cluster::metadata::{BrokerId, MetadataImage, TopicImage};
use synod_groups::groups::{Coordinator, OFFSETS_TOPIC, Shown};
use synod_groups::transactions::{self, TRANSACTIONS_TOPIC};
use synod_kv::{KV_TOPIC, KvService};
use synod_log::LogConfig;
use synod_log::key::PartitionKey;
use synod_log::random::Random;
use synod_paxos::{NodeId, ReplicaConfig};
use synod_replica::attached::AttachedKind;
use synod_replica::host::Kind;
use synod_replica::memory::Budgets;
use synod_replica::metadata_quorum::{METADATA_KEY, MetadataConfig};
use synod_replica::partition::{log_config, replica_config};
use synod_replica::shard::Configs;

use crate::bugs::bug::Bug;
use crate::checks::markers::Outgoing;
use crate::options::Options;
use crate::workloads::archive::is_tiered;
use crate::workloads::archive::store::Requests;
use crate::workloads::compaction::{COMPACTED_KEY, COMPACTED_TOPIC, is_compacted};
use crate::workloads::kv::{FENCED_TOPIC, LOCK};
use crate::workloads::mirror::{MIRROR_TOPIC, Reads};
use crate::workloads::queues::GROUP_BOUNDS;
use crate::workloads::scheduled::{SOURCE_TOPIC, TARGET_TOPIC};

/// So small that the few jobs of a run divide the states of their queues into pages.
const PAGE_SIZE: usize = 16;

/// What replicas and logs are configured with.
#[derive(Debug)]
pub(crate) struct Setting {
    pub(crate) config: Arc<Config>,
    pub(crate) mirror_reads: Reads,
    pub(crate) store_requests: Requests,
    pub(crate) cluster_id: &'static str,
    topic_config: Arc<TopicConfig>,
    compacted_topic: Arc<TopicConfig>,
    internal_topic: Arc<TopicConfig>,
    metadata_topic: Arc<TopicConfig>,
    tight: bool,
    bug: Option<Bug>,
}

impl Setting {
    pub(crate) fn new(options: &Options, bug: Option<Bug>) -> Setting {
        // The longer one is nothing next to how far wall clocks jump.
        let producer_id_expiration =
            Duration::from_secs(if options.forgets_producers { 5 } else { 120 });
        let mut config = Config { producer_id_expiration, ..Config::default() };
        // Internal topics keep the replication factor that the seed chose.
        config.chosen =
            vec!["groups.offsets_replication_factor", "transactions.state_replication_factor"];
        config.deleted_topic_retention =
            if options.workload.undeletes { Duration::MAX } else { Duration::ZERO };
        if options.workload.moves {
            config.broker_replacement_delay = Duration::from_millis(500);
        }
        config
            .topic_defaults
            .insert("min.insync.replicas".into(), options.tuning.min_in_sync.to_string());
        config.group_defaults.extend(GROUP_BOUNDS.map(|(name, it)| (name.into(), it.into())));
        for (name, ms) in [("session.timeout", "1000"), ("assignment.interval", "50")] {
            config.group_defaults.insert(format!("group.consumer.{name}.ms"), ms.into());
        }
        config.storage.wal_size.0 = u64::from(options.workload.wal);
        config.object_store.url = options.workload.archives.then(|| "file:///simulated".into());
        config.object_store.upload_interval = Duration::from_millis(300);
        config.object_store.cleanup_interval = Duration::from_millis(700);
        // One cluster alone must be safe without it.
        config.object_store.cleanup_grace_period = Duration::ZERO;
        if options.workload.scheduled || options.workload.archives || options.has_retention() {
            config.storage.retention_check_interval = Duration::from_millis(500);
        }
        let config = Arc::new(config);
        let topic_config = Arc::new(topic_config(&config, options));
        let mut compacted_topic =
            TopicConfig { compact: true, retention: None, ..TopicConfig::clone(&topic_config) };
        compacted_topic.segment_size = compacted_topic.segment_size.min(2_000);
        compacted_topic.compaction.dirty_share = 100_000;
        (compacted_topic.compaction.memory_size, compacted_topic.compaction.step_size) =
            (0, 16_000);
        Setting {
            metadata_topic: Arc::new(metadata_topic(&config)),
            config,
            topic_config,
            mirror_reads: Reads::default(),
            store_requests: Requests::default(),
            cluster_id: if options.is_restored { "restored" } else { "simulated" },
            internal_topic: Arc::new(TopicConfig { is_internal: true, ..compacted_topic.clone() }),
            compacted_topic: Arc::new(compacted_topic),
            tight: options.tuning.tight,
            bug,
        }
    }

    pub(crate) fn log_config(&self, key: PartitionKey) -> LogConfig {
        let topic = match key {
            METADATA_KEY => &self.metadata_topic,
            COMPACTED_KEY => &self.compacted_topic,
            key if is_compacted(key) => &self.internal_topic,
            _ => &self.topic_config,
        };
        log_config(topic, &self.config)
    }

    /// The services of all brokers, with sessions and pauses that fit into a run.
    pub(crate) fn kinds(&self, ended: &Outgoing, registry: &Arc<synod_registry::Hub>) -> Vec<Kind> {
        let config = Arc::new(GroupConfig {
            min_session_timeout: Duration::from_millis(100),
            initial_rebalance_delay: Duration::from_millis(50),
            ..GroupConfig::default()
        });
        let statics = Arc::new(StaticConfigs::new(&self.config).unwrap_or_default());
        let coordinate = move |_, log| {
            Coordinator::new(log, config.clone(), Arc::default(), Shown::default())
                .with_statics(statics.clone(), BrokerId(0))
        };
        let ended = ended.clone();
        let coordinate_transactions = move |_, log| {
            let ended = ended.clone();
            transactions::Coordinator::new(log, Arc::default())
                .with_observer(move |it| ended.push(it))
        };
        let serve_keys = |_, log| KvService::new(log, &Default::default(), Arc::default());
        vec![
            Kind::new(OFFSETS_TOPIC, coordinate),
            Kind::new(TRANSACTIONS_TOPIC, coordinate_transactions),
            Kind::new(KV_TOPIC, serve_keys).with_standbys(),
            synod_registry::kind(registry.clone(), Budgets::default().schemas),
        ]
    }

    /// The services that run beside user partitions.
    pub(crate) fn attached(&self, broker: usize) -> Vec<AttachedKind> {
        let statics = StaticConfigs::new(&self.config)
            .unwrap_or_else(|error| unreachable!("the settings are valid: {error}"));
        vec![
            synod_queues::queues::kind(
                BrokerId(1),
                Arc::new(statics),
                Budgets::default().queues,
                PAGE_SIZE,
            ),
            synod_queues::deduplication::kind(Budgets::default().queues),
            synod_queues::schedule::kind(Budgets::default().schedules, None),
            synod_mirror::kind(self.mirror_reads.hub(broker)),
        ]
    }

    /// What the controller on a broker knows besides the metadata.
    pub(crate) fn context(&self, broker: BrokerId) -> ControllerContext {
        let config = Config { node_id: broker.0, ..Config::clone(&self.config) };
        let context = ControllerContext::new(&config);
        context.unwrap_or_else(|error| unreachable!("the defaults are valid: {error}"))
    }

    /// What the broker itself uses for the metadata group.
    pub(crate) fn metadata_config(&self, node: NodeId) -> MetadataConfig {
        let mut config =
            MetadataConfig::new(node, TopicConfig::clone(&self.metadata_topic), &self.config);
        config.replica.bug = self.bug.and_then(Bug::in_core);
        config
    }

    /// How partitions behave.
    pub(crate) fn configs(&self, node: NodeId, random: &mut Random) -> Configs {
        let (others, compacted) = (self.topic_config.clone(), self.compacted_topic.clone());
        let internal = self.internal_topic.clone();
        let fenced = Arc::new(TopicConfig { fence_lock: Some(LOCK.into()), ..(*internal).clone() });
        let scheduled = Arc::new(TopicConfig {
            schedule_target: Some(TARGET_TOPIC.into()),
            retention_size: Some(0),
            segment_size: 2_000,
            // A writer's retry must not be scheduled twice.
            producer_expiration: Duration::from_secs(600),
            ..(*others).clone()
        });
        let by_name = move |topic: &TopicImage| {
            if &*topic.name == MIRROR_TOPIC {
                return Arc::new(TopicConfig { mirror: topic.mirror_state(), ..(*others).clone() });
            }
            Arc::clone(match &*topic.name {
                COMPACTED_TOPIC => &compacted,
                OFFSETS_TOPIC | TRANSACTIONS_TOPIC | KV_TOPIC | SCHEMAS_TOPIC => &internal,
                FENCED_TOPIC => &fenced,
                SOURCE_TOPIC => &scheduled,
                _ => &others,
            })
        };
        let topic = move |_: &MetadataImage, topic: &TopicImage| {
            let mut config = TopicConfig {
                is_restoring: topic.is_restoring(),
                ..TopicConfig::clone(&by_name(topic))
            };
            if is_tiered(topic) {
                config.tiering = Some(Tiering {
                    is_copying: true,
                    local_retention: None,
                    local_retention_size: Some(0),
                });
                config.segment_size = config.segment_size.min(2_000);
            }
            Arc::new(if topic.is_deleted() { config.soft_deleted() } else { config })
        };
        Configs {
            broker: self.config.clone(),
            topic: SharedConfigs::new(topic),
            replica: self.replica_config(node),
            wal_for_single_appends: random.chance(80),
            // A simulated shard has few partitions.
            partitions_per_turn: if random.chance(30) { 2 } else { PARTITIONS_PER_TURN },
        }
    }

    /// What the broker itself uses, with the limits of tight runs.
    fn replica_config(&self, node: NodeId) -> ReplicaConfig {
        let mut config = replica_config(node);
        config.bug = self.bug.and_then(Bug::in_core);
        if self.tight {
            config.window_batch_count = 3;
            config.window_size = 4_000;
            config.message_size = 2_000;
            config.undecided_batch_count = 6;
            config.cached_batch_count = 2;
        }
        config
    }
}

fn metadata_topic(config: &Config) -> TopicConfig {
    let topic = TopicImage::metadata_log();
    let statics = StaticConfigs::new(config)
        .unwrap_or_else(|error| unreachable!("the defaults are valid: {error}"));
    let image = MetadataImage::default();
    let view = ConfigView { image: &image, statics: &statics, broker: BrokerId(1) };
    TopicConfig { delete: false, ..TopicConfig::new(&topic, &view) }
}

fn topic_config(config: &Config, options: &Options) -> TopicConfig {
    let mut topic = metadata_topic(config);
    topic.delete = true;
    topic.compact = false;
    // No record gets this old, so only clients may delete.
    topic.retention = options.has_retention().then_some(Duration::from_secs(7 * 24 * 3600));
    topic.has_default_retention = false;
    topic.retains_from_append = false;
    topic.retention_size = None;
    topic.segment_age = Duration::from_secs(1 << 40);
    topic.segment_size = options.tuning.segment_size;
    topic.index_interval_size = options.tuning.index_interval_size;
    topic.min_in_sync_replicas = options.tuning.min_in_sync;
    topic.allows_lone_replica = options.tuning.min_in_sync == 1;
    topic
}
