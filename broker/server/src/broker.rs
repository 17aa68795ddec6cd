//! State shared by all threads of a broker.

use std::collections::{BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use synod_cluster::config::Config;
use synod_cluster::controller::awaits_vote;
use synod_cluster::kafka_config::{ConfigView, StaticConfigs, TopicConfig, address_limits};
use synod_cluster::metadata::{
    BrokerId, IncarnationId, Membership, MetadataImage, TopicId, TopicImage,
};
use synod_cluster::security::Quota;
use synod_groups::groups::{GroupCounters, Overviews};
use synod_kv::Forwarder;
use synod_log::ProducerState;
use synod_log::key::PartitionKey;
use synod_mirror::Hub;
use synod_paxos::NodeId;
use synod_registry::Validator;
use synod_replica::calls::{Calls, CallsParts};
use synod_replica::directory::Directory;
use synod_replica::memory::Budgets;
use synod_replica::metadata_quorum::METADATA_KEY;
use synod_replica::partition::{ReplicaFault, ReplicaFaults, ReplicaStatus};
use synod_replica::shard::{ShardRequest, shard_of};
use synod_wire::health::{MajorityLost, MetadataFault};
use tokio::sync::watch;

use crate::clock::STARTED;
use crate::fetch_sessions::Sessions;
use crate::handles::controller::ControllerHandle;
use crate::handles::image::ImageReader;
use crate::handles::response::answer;
use crate::handles::shard::ShardHandle;
use crate::health::faults::Condition;
use crate::health::isr::{IsrReports, OutOfSync};
use crate::health::lost_brokers::Absences;
use crate::health::tiered_topics::TieredTopics;
use crate::health::under_replicated::Behind;
use crate::health::watchdog::Watchdog;
use crate::limits::MIN_WINDOW_SIZE;
use crate::memory::admission::Admission;
use crate::memory::request_budget::Budget;
use crate::metadata_cache::MetadataCache;
use crate::metrics::Metrics;
use crate::net::UnauthenticatedConnections;
use crate::open_connections::OpenConnections;
use crate::peers::transport::PeerTransport;
use crate::peers::{Contacts, ControlLinks, PresenceReader};
use crate::recent_workers::RecentWorkers;
use crate::redirects::Redirects;
use crate::routes::routes;
use crate::security::throttles::Throttles;
use crate::share_sessions::ShareSessions;
use crate::timeline::Timeline;

/// A running broker's shared state. Everything in it is read without a lock on the request path.
#[derive(Debug)]
pub(crate) struct Broker {
    parts: BrokerParts,
    budget: Arc<Budget>,
    admission: Arc<Admission>,
    state_budgets: Budgets,
    directory: Arc<Directory>,
    calls: Calls,
    kv: Forwarder,
    mirrors: Arc<Hub>,
    archive: Arc<synod_archive::Hub>,
    registry_hub: Arc<synod_registry::Hub>,
    registry: synod_registry::Client,
    schema_validator: Validator,
    sessions: Sessions,
    share_sessions: ShareSessions,
    recent_workers: RecentWorkers,
    unauthenticated: UnauthenticatedConnections,
    throttles: Throttles,
    group_counters: Arc<GroupCounters>,
    group_overviews: Arc<Overviews>,
    isr_reports: IsrReports,
    metadata_cache: MetadataCache,
    absences: Absences,
    /// Held while an internal topic is being created.
    internal_topics: tokio::sync::Mutex<()>,
    /// How many connections there were.
    connections: AtomicU64,
    open_connections: OpenConnections,
    redirects: Redirects,
    timeline: Timeline,
    /// What each shard last told to be wrong.
    faults: Box<[Mutex<ReplicaFaults>]>,
    behind: Behind,
    tiered_topics: TieredTopics,
    watchdog: Watchdog,
    out_of_sync: Mutex<OutOfSync>,
    stopping: watch::Sender<bool>,
}

/// What a [`Broker`] is made of.
#[derive(Debug)]
pub(crate) struct BrokerParts {
    pub(crate) id: BrokerId,
    pub(crate) incarnation: IncarnationId,
    pub(crate) config: Arc<Config>,
    pub(crate) statics: Arc<StaticConfigs>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) image: ImageReader,
    pub(crate) controller: ControllerHandle,
    pub(crate) shards: Vec<ShardHandle>,
    /// The shard that runs the metadata group. Its index follows those of the others.
    pub(crate) metadata_shard: ShardHandle,
    /// Up to which image each shard has carried the metadata out.
    pub(crate) carried_out: Vec<watch::Receiver<u64>>,
    /// Where Kafka clients connect.
    pub(crate) kafka_address: SocketAddr,
    pub(crate) presences: PresenceReader,
    /// `None`: there are no other brokers.
    pub(crate) call_links: Option<ControlLinks>,
    /// Which other brokers are heard from.
    pub(crate) contacts: Arc<Contacts>,
}

impl Broker {
    pub(crate) fn new(parts: BrokerParts) -> Broker {
        let limits = &parts.config.limits;
        let budget = Arc::new(Budget::new(limits.in_flight_size.bytes()));
        let faults = (0..=parts.shards.len()).map(|_| Mutex::default()).collect();
        let (directory, kv) = (Arc::<Directory>::default(), Forwarder::default());
        let mirrors = Arc::<Hub>::default();
        let archive = Arc::<synod_archive::Hub>::default();
        let registry_hub = Arc::<synod_registry::Hub>::default();
        let of_hubs = [mirrors.route(), archive.route()].into_iter().chain(registry_hub.routes());
        let transport =
            PeerTransport { links: parts.call_links.clone(), image: parts.image.clone() };
        let calls = Calls::new(CallsParts {
            broker: parts.id,
            incarnation: parts.incarnation,
            shard_count: parts.shards.len(),
            config: parts.config.clone(),
            directory: directory.clone(),
            routes: routes(&kv).into_iter().chain(of_hubs).collect(),
            transport: Box::new(transport),
        });
        let state_budgets = Budgets::new(&parts.config.memory);
        let registry = synod_registry::Client::new(calls.clone(), registry_hub.clone());
        Broker {
            schema_validator: Validator::new(&registry),
            registry,
            registry_hub,
            unauthenticated: UnauthenticatedConnections::new(
                crate::limits::UNAUTHENTICATED_CLIENTS,
                limits.authentication_timeout,
            ),
            admission: Admission::new(MIN_WINDOW_SIZE..=u64::MAX, || {
                STARTED.elapsed().as_millis() as u64
            }),
            throttles: Throttles::new(),
            share_sessions: ShareSessions::new(&state_budgets.members),
            state_budgets,
            watchdog: Watchdog::new(parts.shards.len() + 1),
            parts,
            budget,
            directory,
            calls,
            kv,
            mirrors,
            archive,
            sessions: Sessions::new(crate::limits::FETCH_SESSIONS),
            group_counters: Arc::default(),
            group_overviews: Arc::default(),
            isr_reports: IsrReports::default(),
            metadata_cache: MetadataCache::default(),
            absences: Absences::default(),
            internal_topics: tokio::sync::Mutex::default(),
            connections: AtomicU64::new(0),
            open_connections: OpenConnections::default(),
            recent_workers: RecentWorkers::default(),
            redirects: Redirects::default(),
            timeline: Timeline::default(),
            faults,
            behind: Behind::default(),
            tiered_topics: TieredTopics::default(),
            out_of_sync: Mutex::default(),
            stopping: watch::Sender::new(false),
        }
    }

    pub(crate) fn id(&self) -> BrokerId {
        self.parts.id
    }

    /// This start of the broker.
    pub(crate) fn incarnation(&self) -> IncarnationId {
        self.parts.incarnation
    }

    pub(crate) fn config(&self) -> &Arc<Config> {
        &self.parts.config
    }

    pub(crate) fn metrics(&self) -> &Arc<Metrics> {
        &self.parts.metrics
    }

    pub(crate) fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    pub(crate) fn admission(&self) -> &Arc<Admission> {
        &self.admission
    }

    /// Memory for the state that clients create.
    pub(crate) fn state_budgets(&self) -> &Budgets {
        &self.state_budgets
    }

    pub(crate) fn directory(&self) -> &Arc<Directory> {
        &self.directory
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    pub(crate) fn share_sessions(&self) -> &ShareSessions {
        &self.share_sessions
    }

    /// The clients that are in their handshakes.
    pub(crate) fn unauthenticated(&self) -> &UnauthenticatedConnections {
        &self.unauthenticated
    }

    pub(crate) fn recent_workers(&self) -> &RecentWorkers {
        &self.recent_workers
    }

    pub(crate) fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    pub(crate) fn group_counters(&self) -> &Arc<GroupCounters> {
        &self.group_counters
    }

    pub(crate) fn group_overviews(&self) -> &Arc<Overviews> {
        &self.group_overviews
    }

    pub(crate) fn metadata_cache(&self) -> &MetadataCache {
        &self.metadata_cache
    }

    /// Which replicas are in sync.
    pub(crate) fn isr_reports(&self) -> &IsrReports {
        &self.isr_reports
    }

    /// Which lost brokers clients are still told of.
    pub(crate) fn absences(&self) -> &Absences {
        &self.absences
    }

    pub(crate) fn watchdog(&self) -> &Watchdog {
        &self.watchdog
    }

    /// Whose process lives, as connections tell.
    pub(crate) fn presences(&self) -> &PresenceReader {
        &self.parts.presences
    }

    pub(crate) fn internal_topics(&self) -> &tokio::sync::Mutex<()> {
        &self.internal_topics
    }

    /// A number for a connection, greater than those of all before.
    pub(crate) fn next_connection(&self) -> u64 {
        self.connections.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn open_connections(&self) -> &OpenConnections {
        &self.open_connections
    }

    pub(crate) fn redirects(&self) -> &Redirects {
        &self.redirects
    }

    /// Recent failovers and reassignments.
    pub(crate) fn timeline(&self) -> &Timeline {
        &self.timeline
    }

    pub(crate) fn round_trip(&self, other: BrokerId) -> Option<std::time::Duration> {
        self.parts.contacts.round_trip(NodeId(other.0))
    }

    pub(crate) fn longest_round_trip_ms(&self) -> u64 {
        self.parts.contacts.longest_round_trip_ms()
    }

    /// When the last heartbeat of a broker arrived, if the two exchange heartbeats.
    pub(crate) fn last_heard(&self, other: BrokerId) -> Option<std::time::Instant> {
        self.parts.contacts.last_heard(other)
    }

    /// Requests to the leaders of partitions, on any broker.
    pub(crate) fn calls(&self) -> &Calls {
        &self.calls
    }

    /// Requests to the KV store, wherever it is led.
    pub(crate) fn kv(&self) -> &Forwarder {
        &self.kv
    }

    pub(crate) fn mirrors(&self) -> &Arc<Hub> {
        &self.mirrors
    }

    pub(crate) fn archive(&self) -> &Arc<synod_archive::Hub> {
        &self.archive
    }

    /// Requests to the schema registry, wherever it is led.
    pub(crate) fn registry(&self) -> &synod_registry::Client {
        &self.registry
    }

    pub(crate) fn registry_hub(&self) -> &Arc<synod_registry::Hub> {
        &self.registry_hub
    }

    pub(crate) fn schema_validator(&self) -> &Validator {
        &self.schema_validator
    }

    pub(crate) fn controller(&self) -> &ControllerHandle {
        &self.parts.controller
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.parts.image.image()
    }

    pub(crate) fn image_reader(&self) -> &ImageReader {
        &self.parts.image
    }

    pub(crate) fn statics(&self) -> &Arc<StaticConfigs> {
        &self.parts.statics
    }

    pub(crate) fn kafka_address(&self) -> SocketAddr {
        self.parts.kafka_address
    }

    pub(crate) fn shard(&self, index: usize) -> &ShardHandle {
        &self.parts.shards[index]
    }

    pub(crate) fn shards(&self) -> &[ShardHandle] {
        &self.parts.shards
    }

    pub(crate) fn shard_count(&self) -> usize {
        self.parts.shards.len()
    }

    /// Whether `image` knows this very start of the broker.
    pub(crate) fn is_registered(&self, image: &MetadataImage) -> bool {
        image.broker(self.id()).is_some_and(|broker| broker.incarnation == self.parts.incarnation)
    }

    /// The settings in force for a topic.
    pub(crate) fn topic_config(&self, image: &MetadataImage, topic: &TopicImage) -> TopicConfig {
        TopicConfig::new(topic, &self.config_view(image))
    }

    /// The settings of this broker in an image.
    pub(crate) fn config_view<'a>(&'a self, image: &'a MetadataImage) -> ConfigView<'a> {
        ConfigView { image, statics: &self.parts.statics, broker: self.id() }
    }

    /// How many connections clients may have, in all and from one address.
    pub(crate) fn connection_limits(&self) -> (usize, usize) {
        let image = self.image();
        let view = ConfigView { image: &image, statics: &self.parts.statics, broker: self.id() };
        let limit = |name| usize::try_from(view.changeable_number(name)).unwrap_or(usize::MAX);
        (limit("max.connections"), limit("max.connections.per.ip"))
    }

    /// The addresses that have a connection limit of their own.
    pub(crate) fn address_limits(&self) -> HashMap<IpAddr, usize> {
        let image = self.image();
        let view = ConfigView { image: &image, statics: &self.parts.statics, broker: self.id() };
        let list = view.changeable_text("max.connections.per.ip.overrides");
        address_limits::parse(&list).flatten().collect()
    }

    /// New connections per second from all addresses, if that is limited.
    pub(crate) fn connection_rate(&self) -> Option<Quota> {
        let image = self.image();
        let view = ConfigView { image: &image, statics: &self.parts.statics, broker: self.id() };
        let rate = view.changeable_share("max.connection.creation.rate");
        Quota::new(rate).filter(|_| rate < i32::MAX.into())
    }

    /// Waits until every shard has carried out the metadata up to `end`: partitions are open, led
    /// and ready. Gives up after `timeout`; false then.
    pub(crate) async fn carried_out(&self, end: u64, timeout: Duration) -> bool {
        let all = async {
            for carried_out in &self.parts.carried_out {
                let mut carried_out = carried_out.clone();
                if carried_out.wait_for(|carried_out| *carried_out >= end).await.is_err() {
                    return false;
                }
            }
            true
        };
        tokio::time::timeout(timeout, all).await.unwrap_or(false)
    }

    /// The shards of the partitions, and then that of the metadata group.
    pub(crate) fn all_shards(&self) -> impl Iterator<Item = &ShardHandle> {
        self.shards().iter().chain([&self.parts.metadata_shard])
    }

    /// Where all replicas of this broker stand, the metadata group's included.
    pub(crate) async fn replica_statuses(&self) -> HashMap<PartitionKey, ReplicaStatus> {
        let mut answers = Vec::new();
        for shard in self.all_shards() {
            let (reply, answer) = answer();
            if shard.send(ShardRequest::Describe { reply }).await {
                answers.push(answer);
            }
        }
        let mut statuses = HashMap::new();
        for answer in answers {
            // A shard that stops answers no more.
            statuses.extend(answer.await.unwrap_or_default());
        }
        statuses
    }

    /// A shard tells what is wrong with its replicas now.
    pub(crate) fn note_faults(&self, shard: usize, now: ReplicaFaults) {
        *self.faults[shard].lock().unwrap_or_else(PoisonError::into_inner) = now;
    }

    /// Whether some replica is out of disk space or file descriptors.
    pub(crate) fn is_out_of_resources(&self) -> bool {
        let mut shards =
            self.faults.iter().map(|it| it.lock().unwrap_or_else(PoisonError::into_inner));
        shards.any(|faults| faults.iter().any(|(_, it)| *it == ReplicaFault::ResourceExhausted))
    }

    /// The cluster's brokers.
    pub(crate) fn membership(&self) -> Arc<Membership> {
        self.parts.contacts.membership()
    }

    /// Whether the cluster has no other broker.
    pub(crate) fn is_alone(&self) -> bool {
        self.membership().members.len() == 1
    }

    /// The brokers that are gone, if nothing can be written because of that.
    pub(crate) fn majority_lost(&self) -> Option<MajorityLost> {
        self.parts.contacts.majority_lost()
    }

    /// What is wrong with this broker and its cluster, as of the last second. May look at every
    /// partition.
    pub(crate) fn condition(&self) -> Condition {
        let told = self.faults.iter().map(|it| it.lock().unwrap_or_else(PoisonError::into_inner));
        let mut faults: ReplicaFaults = told.flat_map(|faults| faults.clone()).collect();
        let majority_lost = self.majority_lost();
        let image = self.image();
        // Without a majority nobody knows, and before it is registered it has not begun.
        if majority_lost.is_none() && self.is_registered(&image) && !self.is_alone() {
            let ailing: BTreeSet<PartitionKey> = faults.iter().map(|(key, _)| *key).collect();
            let mut last = self.out_of_sync.lock().unwrap_or_else(PoisonError::into_inner);
            let out_of_sync = last.update(self.id(), &image, &self.isr_reports);
            let out_of_sync = out_of_sync.filter(|key| !ailing.contains(key));
            let hosted = image.partitions().filter(|(_, it)| it.replicas.contains(&self.id()));
            let hosted = hosted.map(|(key, _)| key);
            let awaits_leader = |key: &_| !ailing.contains(key) && self.awaits_leader(&image, *key);
            let is_new = |key: &_| self.is_created_since_startup(&image, *key) == Some(true);
            let behind =
                self.behind.look(Instant::now(), out_of_sync, hosted, awaits_leader, is_new);
            faults.extend(behind.into_iter().map(|key| (key, ReplicaFault::Behind)));
        }
        // A metadata log that is stopped or corrupt is the cause, and is reported already.
        let is_impaired = faults.iter().any(|(key, _)| *key == METADATA_KEY);
        let metadata_fault = self.metadata_fault().filter(|_| !is_impaired);
        Condition { stall: self.stall(), majority_lost, metadata_fault, faults }
    }

    /// Known only of a partition that still has its first leader.
    fn is_created_since_startup(&self, image: &MetadataImage, key: PartitionKey) -> Option<bool> {
        let topic = image.topic_by_id(TopicId::of(key))?;
        let partition = topic.partition(key.partition)?;
        let is_first_round = partition.round == image.first_round(&topic.name);
        is_first_round.then_some(partition.since > image.broker(self.id())?.since)
    }

    /// Whether a partition is about to get a new leader, or this broker is assigned to lead it and
    /// is still copying its log.
    fn awaits_leader(&self, image: &MetadataImage, key: PartitionKey) -> bool {
        let Some(known) = image.partition(TopicId::of(key), key.partition) else { return false };
        let view = || self.directory.partition(TopicId::of(key), key.partition);
        let is_led = match known.leader == self.id() {
            true => view().is_some_and(|it| it.leading_round().is_some()),
            false => image.is_live(known.leader),
        };
        !is_led && image.has_live_majority(&known.replicas)
    }

    /// A description of the stalled disk, if it is stalled.
    pub(crate) fn stall(&self) -> Option<String> {
        let config = self.config();
        self.watchdog.stall(config.storage.stall_timeout).map(|wait| {
            let path = std::path::absolute(&config.data_dir);
            let path = path.as_ref().unwrap_or(&config.data_dir).display();
            format!("the disk is stalled ({path}): {wait}")
        })
    }

    /// Whether a peer has said since then that the controller has declared this broker lost.
    pub(crate) fn was_reported_lost_since(&self, instant: Instant) -> bool {
        self.parts.contacts.was_reported_lost_since(instant)
    }

    /// Why this broker does not take its part in the metadata.
    pub(crate) fn metadata_fault(&self) -> Option<MetadataFault> {
        let image = self.image();
        let is_silent = |controller| self.parts.contacts.is_silent(controller);
        // A broker that has missed an election may still hear the former controller.
        let is_stale = image.controller_id().is_some_and(is_silent)
            || self.isr_reports.lags_metadata(self.id(), &image);
        // A lost majority is reported as such. It must not hide a missing vote: a broker that has
        // just started may not have heard a majority yet, while the controller has one.
        if is_stale && self.is_registered(&image) && self.majority_lost().is_none() {
            return Some(MetadataFault::Stale);
        }
        if awaits_vote(&image, &self.membership(), self.id()) {
            return Some(MetadataFault::NotVoting);
        }
        self.lacks_object_store(&image).then_some(MetadataFault::NoObjectStore)
    }

    pub(crate) fn lacks_object_store(&self, image: &MetadataImage) -> bool {
        self.config().object_store.url.is_none() && self.tiered_topics.exist(image)
    }

    /// Whether another broker was refused last because its data directory is an older copy.
    pub(crate) fn is_older_copy(&self, broker: BrokerId) -> bool {
        self.parts.contacts.is_older_copy(NodeId(broker.0))
    }

    /// The producers that a partition remembers; `None` if it is not hosted here.
    pub(crate) async fn producers(&self, key: PartitionKey) -> Option<Vec<(i64, ProducerState)>> {
        let (reply, answer) = answer();
        let shard = &self.shards()[shard_of(key, self.shards().len())];
        shard.send(ShardRequest::Producers { key, reply }).await.then_some(())?;
        answer.await.ok()?
    }

    /// Up to where the followers of a partition have what its leader here has, as is asked for a
    /// consumer that is to read from one of them.
    pub(crate) async fn followers(&self, key: PartitionKey) -> Vec<(NodeId, u64)> {
        let (reply, answer) = answer();
        let shard = &self.shards()[shard_of(key, self.shards().len())];
        if !shard.send(ShardRequest::Followers { key, reply }).await {
            return Vec::new();
        }
        answer.await.unwrap_or_default()
    }

    /// Becomes true when the broker begins to stop.
    pub(crate) fn stopping(&self) -> watch::Receiver<bool> {
        self.stopping.subscribe()
    }

    /// Makes connections finish what is in flight and close.
    pub(crate) fn stop(&self) {
        self.stopping.send_replace(true);
    }
}
