//! Broker lifecycle: opens the data directory, starts the shards, serves clients and shuts down.

mod addresses;
mod archive;
mod calls;
mod drain;
mod enforcement;
mod entry;
mod error;
mod hand_over;
mod inspect_store;
mod isolation;
mod isr_report;
mod lags;
mod limits;
mod listeners;
mod mirrors;
mod new_users;
mod observe;
mod observe_groups;
mod open;
mod port_thread;
mod recovery;
mod removed;
mod repair;
mod report;
mod runtime;
mod second_cluster;
mod shard;
mod storage;
mod timekeeping;
mod timeline;
mod watchdog;

use std::net::SocketAddr;
use std::sync::Arc;

use entry::Entry;
pub use error::ServeError;
use futures_util::future::{BoxFuture, Fuse, FutureExt, join_all};
pub use inspect_store::inspect_store;
use lags::{LagMonitor, Lags};
use listeners::{Bound, ServicePorts, endpoints};
pub use mirrors::MirrorHost;
use new_users::NewUsers;
use observe::Observer;
use open::{discard_wals, open_metadata, open_storage};
use port_thread::PortThread;
pub use recovery::Recovery;
pub use repair::{Repair, RepairPlan};
use shard::{ControlParts, ControlQueues, Duty, EventLoopParts, ShardThread};
use storage::Storage;
use synod_cluster::config::Config;
use synod_cluster::controller::ControllerContext;
use synod_cluster::controller::request::RegisterBroker;
use synod_cluster::kafka_config::StaticConfigs;
use synod_cluster::metadata::record::Endpoint;
use synod_cluster::metadata::{BASE_LEVEL, IncarnationId, LEVEL, MetadataImage, TopicImage};
use synod_log::data_dir::DataDirError;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;
use synod_replica::messages::Incarnation;
use synod_replica::metadata_quorum::{GroupParts, KeepMembership, MetadataConfig, Publish};
use synod_replica::partition::ReplicaFault;
use synod_replica::shard::shard_of;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::spawn;
use tokio::sync::{mpsc, watch};

use crate::api::queues::gateway::{Gateway, Service};
use crate::api::registry;
use crate::broker::{Broker, BrokerParts};
use crate::clients::accept_loop;
use crate::connection_slots::ConnectionSlots;
use crate::handles::controller::ControllerHandle;
use crate::handles::image::ImagePublisher;
use crate::handles::shard::ShardHandle;
use crate::http::{Health, HttpServer, MakeConsole, Readiness};
use crate::kv;
use crate::limits::{
    BLOCKING_THREADS, CONTROLLER_INBOX, SHARD_INBOX, START_TIMEOUT, STOP_TIMEOUT, WAITING_WARNING,
};
use crate::node_identity::sole_membership;
use crate::output::Stream;
use crate::peers::{ControlLinks, Inbound, Peers, Received};

/// The line of Kafka's log that Testcontainers waits for.
const KAFKA_READY: &str = "Transitioning from RECOVERY to RUNNING\n";

/// Hooks that the binary supplies, because they need the client library.
#[derive(Clone, Copy, Debug)]
pub struct Program {
    /// Waits for SIGHUP. Called on the runtime.
    pub hangup: Hangup,
    /// Creates the web console. Called when the broker is ready.
    pub console: MakeConsole,
    /// Returns the SQS API. Called if `sqs_listen` is set.
    pub sqs: fn(&Config) -> Service,
    /// Installs a source and an operator in the mirror hub. Called at startup.
    pub mirrors: fn(MirrorHost),
}

type Hangup = fn() -> BoxFuture<'static, ()>;

/// Runs a broker until SIGTERM, SIGINT or SIGHUP, or until its cluster removes it. Prints a line on
/// stdout when clients are served.
///
/// # Errors
/// See [`ServeError`]. A write or sync that fails while the broker runs exits the process
/// immediately instead, because it is no longer known which data is durable.
pub fn run(config: Config, program: Program) -> Result<(), ServeError> {
    limits::raise();
    let runtime = runtime::new("blocking", BLOCKING_THREADS).map_err(ServeError::Thread)?;
    runtime.block_on(serve(config, program))
}

async fn serve(config: Config, program: Program) -> Result<(), ServeError> {
    let mut stop = StopSignals::new(program.hangup)?;
    if removed::is_idle(&config) {
        return tokio::select! {
            idle = removed::idle(&config) => idle,
            () = stop.received() => Ok(()),
        };
    }
    let mut entry = tokio::select! {
        entry = Entry::open(config) => entry?,
        () = stop.received() => return Ok(()),
    };
    let new_users = NewUsers::read(&entry.config.data_dir).map_err(ServeError::Security)?;
    let (kafka, waits) = (entry.listeners.kafka.clone(), entry.waits());
    let services = entry.listeners.services();
    let peers = entry.peers.clone();
    let turning_away = async {
        if !waits {
            // A single broker waits too, if it turns out to have lost its disk.
            peers.caller(&[]).await;
        }
        turn_away(true, kafka.iter().chain(services.all())).await;
    };
    let joined = tokio::select! {
        joined = entry.join_cluster() => joined,
        () = turning_away => return Ok(()),
        () = stop.received() => return Ok(()),
    };
    drop(services);
    let (peers, starts) = (entry.peers.clone(), entry.claimed.starts().clone());
    let (path, config) = (entry.claimed.path().to_owned(), entry.config.clone());
    let served = tokio::select! {
        served = async { joined?; take_part(entry, new_users, stop, program).await } => served,
        () = peers.outdated() => Ok(()),
        () = peers.released() => Ok(()),
    };
    if peers.released().now_or_never().is_some() {
        removed::end(peers.id(), &config);
    }
    let Some(known) = peers.newer_copy() else { return served };
    // A newer copy of this data directory has run elsewhere, so send nothing more under its id.
    peers.stop();
    if let Err(error) = starts.refuse(known) {
        tracing::warn!(
            %error,
            "cannot mark the data directory as an older copy; do not start a broker on it again"
        );
    }
    Err(DataDirError::OlderCopy { path, known }.into())
}

async fn take_part(
    entry: Entry,
    new_users: NewUsers,
    mut stop: StopSignals,
    program: Program,
) -> Result<(), ServeError> {
    let kafka = entry.listeners.kafka.clone();
    let services = entry.listeners.services();
    let mut turning_away = Box::pin(turn_away(entry.waits(), kafka.iter().chain(services.all())));
    timekeeping::resume(&entry.config.data_dir);
    let server = Server::start(entry)?;
    watchdog::start(&server.broker);
    mirrors::start(&server.broker, program.mirrors);
    let ready = async {
        server.wait_ready().await?;
        timekeeping::start(&server.broker.config().data_dir).await;
        archive::restore(&server.broker, &server.health).await?;
        enforcement::check(&server.broker, server.peer_address)?;
        drain::drain_if_configured(&server.broker).await;
        new_users.create(&server.broker).await.map_err(ServeError::Security)
    };
    let ready = tokio::select! {
        ready = ready => ready.map(|()| true),
        () = &mut turning_away => Ok(false),
        () = stop.received() => Ok(false),
    };
    if !matches!(ready, Ok(true)) {
        server.stop().await;
        return ready.map(drop);
    }
    drop(turning_away);
    let slots = server.accept(&kafka)?;
    let gateway = Gateway::new(server.broker.clone(), kafka[0].listener.clone());
    let started = server.start_services(services, &kafka, slots, (&gateway, program));
    let (ports, named) = started.await.map_err(ServeError::Thread)?;
    let addresses: Vec<_> = kafka.iter().map(|bound| bound.address).collect();
    let images = server.broker.image_reader().clone();
    let image = Box::new(move || images.image());
    let broker = Arc::downgrade(&server.broker);
    let is_cut_off =
        Arc::new(move || broker.upgrade().is_some_and(|it| it.condition().majority_lost.is_some()));
    server.http.mount((program.console)(
        server.broker.config(),
        &addresses,
        image,
        gateway.jobs(),
        is_cut_off,
    ));
    spawn(timeline::record(server.broker.clone()));
    server.health.set_probe(server.broker.clone());
    server.health.set(Readiness::Ready);
    spawn(isolation::redirect_clients(server.broker.clone()));
    spawn(report::report(server.broker.clone()));
    server.say_ready(&kafka, &named);
    let served = tokio::select! {
        () = stop.received() => Ok(()),
        () = Box::pin(gateway.maintain()) => Ok(()),
        error = second_cluster::detect(&server.broker, &server.peers) => Err(error),
    };
    tokio::join!(gateway.stop(), join_all(ports.into_iter().map(PortThread::stop)));
    server.stop().await;
    served
}

/// The signals that ask a broker to stop.
struct StopSignals {
    terminate: Signal,
    interrupt: Signal,
    hangup: Fuse<BoxFuture<'static, ()>>,
}

impl StopSignals {
    fn new(hangup: Hangup) -> std::io::Result<StopSignals> {
        let terminate = signal(SignalKind::terminate())?;
        let hangup = hangup().fuse();
        Ok(StopSignals { terminate, interrupt: signal(SignalKind::interrupt())?, hangup })
    }

    async fn received(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => tracing::info!("SIGTERM: stopping"),
            _ = self.interrupt.recv() => tracing::info!("SIGINT: stopping"),
            () = &mut self.hangup => tracing::info!("SIGHUP: stopping"),
        }
    }
}

/// Resets client connections while this broker waits for its peers, so that clients try other
/// brokers. Never returns. A single broker starts quickly, so it lets its clients wait instead.
async fn turn_away(waits: bool, listeners: impl Iterator<Item = &Bound>) {
    let sockets = listeners.filter(|_| waits).flat_map(Bound::socket);
    let reset_all = async |socket: tokio::net::TcpListener| {
        while let Ok((client, _)) = socket.accept().await {
            // franz-go interprets a normal close as missing TLS, and fails its records.
            let _ = client.set_zero_linger();
        }
    };
    join_all(sockets.map(reset_all)).await;
    std::future::pending().await
}

/// Starts the tasks that handle messages from other brokers.
fn serve_peers(
    broker: &Arc<Broker>,
    peers: &Peers,
    shards: &[ShardThread],
    control: mpsc::Sender<Received>,
    links: ControlLinks,
) -> Arc<Lags> {
    let shards = shards.iter().map(ShardThread::peers).collect();
    let (lags, reported) = Inbound::lags();
    let (calls, called) = Inbound::calls();
    let controller = broker.controller().clone();
    let join_needs_mtls = enforcement::join_rule(broker);
    peers.serve(Inbound { shards, control, lags, calls, controller, join_needs_mtls });
    spawn(calls::serve(broker.clone(), called));
    spawn(calls::watch_links(broker.clone()));
    LagMonitor::start(broker.clone(), links, reported)
}

/// A running broker.
#[derive(Debug)]
struct Server {
    broker: Arc<Broker>,
    shards: Vec<ShardThread>,
    metadata_shard: ShardThread,
    storage: Storage,
    http: HttpServer,
    health: Health,
    peers: Peers,
    peer_address: SocketAddr,
}

impl Server {
    /// Opens the data directory's storage and starts the shards.
    fn start(entry: Entry) -> Result<Server, ServeError> {
        let Entry { config, metrics, health, listeners, http, peers, own, claimed, store } = entry;
        let (id, incarnation, is_sole) =
            (peers.id(), own.incarnation, claimed.initial_membership().is_none());
        health.set(Readiness::Starting("opening partitions".into()));
        let (storage, mut leftovers) = open_storage(&config, claimed, &metrics)?;
        if is_sole {
            peers.join(&sole_membership(storage.data_dir.identity().cluster_id, id, own.directory));
        }
        let (publisher, image) = ImagePublisher::new(MetadataImage::default());
        let (controller, requests) = ControllerHandle::new(CONTROLLER_INBOX);
        let (handles, inboxes): (Vec<_>, Vec<_>) =
            (0..config.shards).map(|_| ShardHandle::new(SHARD_INBOX)).unzip();
        let (metadata_handle, metadata_inbox) = ShardHandle::new(SHARD_INBOX);
        let (carried_out, carried_out_readers): (Vec<_>, Vec<_>) =
            (0..config.shards).map(|_| watch::channel(0)).unzip();
        let broker = Arc::new(Broker::new(BrokerParts {
            id,
            incarnation: IncarnationId(incarnation.random),
            config: config.clone(),
            statics: Arc::new(StaticConfigs::new(&config)?),
            metrics: metrics.clone(),
            image: image.clone(),
            controller,
            shards: handles,
            metadata_shard: metadata_handle,
            carried_out: carried_out_readers,
            kafka_address: listeners.kafka[0].address,
            presences: peers.presences(),
            call_links: Some(peers.call_links()),
            contacts: peers.contacts(),
        }));
        store.map(|it| archive::start(&broker, it)).transpose().map_err(ServeError::Thread)?;
        let endpoints = endpoints(&config, &peers, &listeners, http.local_addr());
        let (group, metadata) =
            group_parts(&broker, &storage, &peers, (incarnation, endpoints), publisher)?;
        peers.follow(image.clone());
        let (control, incoming) = Inbound::control();
        let (links, presences) = (peers.control_links(), peers.presences());
        let queues = ControlQueues::new(requests, incoming, links.clone(), presences);
        let start = |index, storage: Storage, inbox, duty| {
            let broker = broker.clone();
            let peers = peers.clone();
            let parts = EventLoopParts { index, broker, storage, inbox, peers, duty };
            ShardThread::start(parts).map_err(ServeError::Thread)
        };
        let duty = Duty::Metadata(Box::new(ControlParts { group, config: metadata, queues }));
        let own_storage = storage.for_metadata().map_err(ServeError::Thread)?;
        let metadata_shard = start(config.shards, own_storage, metadata_inbox, duty)?;
        let mut shards = Vec::with_capacity(config.shards);
        for (index, (inbox, carried_out)) in inboxes.into_iter().zip(carried_out).enumerate() {
            let is_of_shard = |key: &mut PartitionKey| shard_of(*key, config.shards) == index;
            let leftovers = leftovers.extract_if(.., is_of_shard).collect();
            let duty = Duty::Partitions { leftovers, image: image.clone(), carried_out };
            shards.push(start(index, storage.clone(), inbox, duty)?);
        }
        let lags = serve_peers(&broker, &peers, &shards, control, links);
        metrics.set_source(Arc::new(Observer::new(broker.clone(), lags)));
        let peer_address = listeners.peer_address;
        Ok(Server { broker, shards, metadata_shard, storage, http, health, peers, peer_address })
    }

    /// Waits until this incarnation is registered and all its partitions are in service.
    async fn wait_ready(&self) -> Result<(), ServeError> {
        let broker = &self.broker;
        let mut image = broker.image_reader().clone();
        let registered = async {
            // A new broker registers before it learns the cluster version.
            let may_serve =
                |image: &MetadataImage| broker.is_registered(image) && image.has_level(BASE_LEVEL);
            while !may_serve(&image.image()) {
                image.changed().await?;
            }
            Some(image.image().end())
        };
        if broker.membership().members.len() > 1 {
            return self.wait_for_peers(registered).await;
        }
        let started = async {
            match registered.await {
                Some(end) => broker.carried_out(end, START_TIMEOUT).await,
                None => false,
            }
        };
        match tokio::time::timeout(START_TIMEOUT, started).await {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(ServeError::NotReady),
        }
    }

    /// Waits for a majority without a timeout, and fails if the peers reject this broker.
    /// Partitions that cannot have a leader yet do not keep it from serving the others.
    async fn wait_for_peers(
        &self,
        registered: impl Future<Output = Option<u64>>,
    ) -> Result<(), ServeError> {
        let waiting = "waiting for a majority of the cluster's brokers";
        self.health.set(Readiness::Starting(waiting.into()));
        let mut fatal_error = self.peers.fatal_error();
        let mut warning = tokio::time::interval(WAITING_WARNING);
        warning.reset();
        let mut registered = std::pin::pin!(registered);
        let end = loop {
            tokio::select! {
                end = &mut registered => break end,
                _ = warning.tick() => self.report_waiting(waiting),
                Ok(text) = fatal_error.wait_for(Option::is_some) => {
                    return Err(ServeError::Cluster(text.clone().unwrap_or_default()));
                }
            }
        };
        let end = end.ok_or(ServeError::NotReady)?;
        self.health.set(Readiness::Starting("opening partitions".into()));
        if !self.broker.carried_out(end, WAITING_WARNING).await {
            tracing::warn!(
                "some partitions are still opening; starting to serve clients without them"
            );
        }
        Ok(())
    }

    /// Reports why the broker is not registered. A diverged metadata log is never caught up.
    fn report_waiting(&self, waiting: &str) {
        let has_diverged = self.broker.condition().count(ReplicaFault::Diverged) > 0;
        let reason = if has_diverged { "its metadata log has diverged" } else { waiting };
        tracing::warn!("not ready: {reason}");
        self.health.set(Readiness::Starting(reason.into()));
    }

    fn accept(&self, kafka: &[Bound]) -> Result<ConnectionSlots, ServeError> {
        let (total, from_address) = self.broker.connection_limits();
        let slots = ConnectionSlots::new(total, from_address);
        slots.set_address_limits(self.broker.address_limits());
        spawn(follow_limits(self.broker.clone(), slots.clone()));
        let shards: Vec<_> = self.shards.iter().map(ShardThread::connections).collect();
        for bound in kafka {
            let (listener, broker) = (bound.listener.clone(), self.broker.clone());
            spawn(accept_loop(bound.socket()?, listener, slots.clone(), shards.clone(), broker));
        }
        Ok(slots)
    }

    /// Returns their threads, and their addresses for the line that says that the broker is ready.
    async fn start_services(
        &self,
        ServicePorts { kv, sqs, registry }: ServicePorts,
        kafka: &[Bound],
        slots: ConnectionSlots,
        (gateway, program): (&Gateway, Program),
    ) -> std::io::Result<(Vec<PortThread>, String)> {
        let mut threads = Vec::new();
        let mut named = String::new();
        if let Some(bound) = kv {
            let (broker, listener, slots) =
                (self.broker.clone(), bound.listener.clone(), slots.clone());
            let serve = async |socket, stop| {
                kv::Port::new(broker, listener, stop).serve(socket, slots).await
            };
            named += &format!(" kv={}", bound.address);
            threads.push(PortThread::start("kv", bound, serve).await?);
        }
        if let Some(bound) = sqs {
            let service = (program.sqs)(self.broker.config());
            let port = gateway.port(bound.listener.clone(), service, self.health.clone());
            let slots = slots.clone();
            let serve = async |socket, stop| port.serve(socket, slots, stop).await;
            named += &format!(" sqs={}", bound.address);
            threads.push(PortThread::start("sqs", bound, serve).await?);
        }
        if let Some(bound) = registry {
            let kafka = Vec::from_iter(kafka.iter().map(|bound| bound.listener.clone()));
            let port = registry::Port::new(self.broker.clone(), bound.listener.clone(), &kafka);
            let serve = async |socket, stop| port.serve(socket, slots, stop).await;
            named += &format!(" registry={}", bound.address);
            threads.push(PortThread::start("registry", bound, serve).await?);
        }
        Ok((threads, named))
    }

    fn say_ready(&self, kafka: &[Bound], other_ports: &str) {
        let data_dir = &*self.broker.config().data_dir;
        let named = kafka.iter().map(|it| format!("{}://{}", it.listener.config.name, it.address));
        let named = match self.broker.config().listeners.is_empty() {
            true => String::new(),
            false => format!(" listeners={}", named.collect::<Vec<_>>().join(",")),
        };
        let line = format!(
            "synod ready node={} kafka={} peer={} http={}{named}{other_ports} data={}\n",
            self.broker.id(),
            self.broker.kafka_address(),
            self.peer_address,
            self.http.local_addr(),
            // The path comes last, because it may contain spaces.
            std::path::absolute(data_dir).as_deref().unwrap_or(data_dir).display()
        );
        let kafka_line = if self.broker.config().kafka_environment { KAFKA_READY } else { "" };
        Stream::Stdout.print(format!("{line}{kafka_line}"));
        tracing::info!("{}", line.trim_end());
    }

    /// Shuts down gracefully: stops accepting, finishes the requests in flight and closes the logs.
    async fn stop(self) {
        self.health.set(Readiness::Stopping);
        hand_over::hand_over(&self.broker).await;
        self.broker.stop();
        let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
        for shard in &self.shards {
            if tokio::time::timeout_at(deadline, shard.drained()).await.is_err() {
                tracing::warn!(
                    "shutdown timed out waiting for requests in flight; closing their connections"
                );
                break;
            }
        }
        let mut is_clean = true;
        for shard in self.broker.all_shards() {
            is_clean &= shard.stop().await;
        }
        for shard in self.shards.into_iter().chain([self.metadata_shard]) {
            shard.join();
        }
        if let Err(error) = self.storage.journal.close() {
            tracing::warn!(
                %error,
                "cannot close the journal cleanly; the next startup will recover it"
            );
            is_clean = false;
        }
        if is_clean && let Err(error) = discard_wals(&self.storage.data_dir) {
            tracing::warn!(%error, "cannot delete the shared WAL; the next startup will replay it");
        }
        self.peers.stop();
        self.http.stop();
        tracing::info!("broker stopped");
    }
}

/// Applies changes of the connection limits for as long as the broker runs.
async fn follow_limits(broker: Arc<Broker>, slots: ConnectionSlots) {
    let mut image = broker.image_reader().clone();
    while image.changed().await.is_some() {
        slots.set_limits(broker.connection_limits());
        slots.set_address_limits(broker.address_limits());
    }
}

/// Opens the metadata log and builds this incarnation's registration.
fn group_parts(
    broker: &Broker,
    storage: &Storage,
    peers: &Peers,
    (start, endpoints): (Incarnation, Vec<Endpoint>),
    publisher: ImagePublisher,
) -> Result<(GroupParts, MetadataConfig), ServeError> {
    let (id, config, starts) = (broker.id(), broker.config(), storage.data_dir.starts());
    let topic = broker.topic_config(&MetadataImage::default(), &TopicImage::metadata_log());
    let metadata = MetadataConfig::new(NodeId(id.0), topic, config);
    let group = GroupParts {
        opened: open_metadata(storage, config, &metadata, peers)?,
        replica: metadata.replica.clone(),
        keep_membership: keep_membership(storage, peers),
        publish: Publish(Box::new(move |image| publisher.publish(image))),
        context: Arc::new(ControllerContext {
            broker: id,
            membership: peers.membership(),
            ..ControllerContext::new(config)?
        }),
        registration: RegisterBroker {
            broker: id,
            incarnation: broker.incarnation(),
            endpoints,
            rack: config.rack.clone(),
            start: start.start,
            incarnation_history: starts.incarnation_history(),
            level: LEVEL,
            address: Some(peers.address().to_string()),
            policy: synod_cluster::metadata::policy::declarations(config),
        },
        starts: starts.clone(),
        new_cluster_id: storage.data_dir.identity().cluster_id.to_string(),
        seed: u64::from_be_bytes(*start.random.first_chunk().expect("16 bytes")),
    };
    Ok((group, metadata))
}

fn keep_membership(storage: &Storage, peers: &Peers) -> KeepMembership {
    let (data_dir, peers) = (storage.data_dir.clone(), peers.clone());
    KeepMembership(Box::new(move |membership| {
        data_dir.keep_membership(&membership.encode()).map(|()| peers.set_membership(membership))
    }))
}
