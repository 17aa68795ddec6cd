//! The context of a request handler: the broker and the client's connection.

mod addresses;
mod faults;
mod quotas;
mod rights;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use synod_cluster::config::Config;
use synod_cluster::kafka_config::ConfigView;
use synod_cluster::metadata::MetadataImage;
use synod_cluster::text::shown;
use synod_replica::directory::Directory;
use synod_replica::partition::ReplicaSets;
use synod_wire::{ApiKey, RequestHeader, Str};
use tokio::time::Instant;

pub(crate) use self::rights::Rights;
use crate::broker::Broker;
use crate::handles::controller::ControllerHandle;
use crate::handles::disconnect::HangUp;
use crate::limits::CARRY_OUT_TIMEOUT;
use crate::memory::admission::Ticket;
use crate::net::plain;
use crate::open_connections::Client;
use crate::security::{Listener, verify_caller};

/// What stands before a user's name in a principal.
const USER: &str = "User:";

/// The broker as seen from one request of a client.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    connection: Arc<Connection>,
    api: ApiKey,
    rights: Rights,
    /// The client id of the request, if the cluster has any quotas.
    metered_as: Option<Str>,
}

/// What the requests of a connection share.
#[derive(Debug)]
struct Connection {
    broker: Arc<Broker>,
    client: Arc<Client>,
    local: SocketAddr,
    hang_up: Arc<HangUp>,
    /// Until then it is over a quota.
    muted_until: Mutex<Option<Instant>>,
    grants: Mutex<rights::Grants>,
    groups: arc_swap::ArcSwap<Vec<String>>,
    /// The address for which a console uses this connection.
    caller: OnceLock<SocketAddr>,
    /// The permission that the latest denied request lacked, until a response has named it.
    denial: arc_swap::ArcSwapOption<String>,
    has_password: AtomicBool,
    had_unhosted_batch: AtomicBool,
    misdirected_until: Mutex<Option<Instant>>,
    /// Those of all partitions that it has written to.
    replica_sets: Mutex<ReplicaSets>,
    awaited_offsets: Mutex<Option<AwaitedOffsets>>,
}

/// The offsets that a client has announced with AddOffsetsToTxn.
#[derive(Debug)]
pub(crate) struct AwaitedOffsets {
    pub(crate) transactional_id: Str,
    pub(crate) deadline: Instant,
}

impl Context {
    /// `local` is the address that the client connected to, `peer` the client's own.
    pub(crate) fn new(
        broker: Arc<Broker>,
        listener: Option<Arc<Listener>>,
        local: SocketAddr,
        peer: SocketAddr,
    ) -> Context {
        let connection = Arc::new(Connection {
            client: Arc::new(Client::new(broker.next_connection(), listener, plain(peer))),
            broker,
            local: plain(local),
            hang_up: Arc::default(),
            muted_until: Mutex::default(),
            grants: Mutex::default(),
            groups: Default::default(),
            caller: OnceLock::new(),
            denial: Default::default(),
            has_password: AtomicBool::default(),
            had_unhosted_batch: AtomicBool::default(),
            replica_sets: Mutex::default(),
            misdirected_until: Mutex::default(),
            awaited_offsets: Mutex::default(),
        });
        Context { connection, api: ApiKey(-1), rights: &[], metered_as: None }
    }

    /// For a request on the same connection.
    pub(crate) fn of_request(&self, header: &RequestHeader, rights: Rights) -> Context {
        let has_quotas = !self.broker().image_reader().look(|it| it.security().quotas.is_empty());
        let metered_as = has_quotas.then(|| header.client_id.clone().unwrap_or_default());
        Context { connection: self.connection.clone(), api: header.key(), rights, metered_as }
    }

    /// Notes who the client has proved to be. False if it was somebody else before.
    pub(crate) fn note_user(&self, user: &str) -> bool {
        self.connection.client.principal.get_or_init(|| format!("{USER}{user}"))[USER.len()..]
            == *user
    }

    /// Notes that the client has authenticated as one of the cluster's own users.
    pub(crate) fn note_password(&self) {
        self.connection.has_password.store(true, Ordering::Relaxed);
    }

    /// Waits until the authenticated user is deleted. Those of tokens and certificates never are.
    pub(crate) async fn user_deleted(&self) {
        match self.connection.has_password.load(Ordering::Relaxed) {
            true => self.broker().image_reader().user_deleted(self.user()).await,
            false => std::future::pending().await,
        }
    }

    /// `User:alice`; empty before that is known.
    pub(crate) fn principal(&self) -> &str {
        self.connection.client.principal.get().map_or("", String::as_str)
    }

    /// The name in the principal.
    pub(crate) fn user(&self) -> &str {
        self.principal().strip_prefix(USER).unwrap_or_default()
    }

    /// Whether the client is being [sent to other brokers](crate::redirects).
    pub(crate) fn is_redirected(&self) -> bool {
        let redirects = self.broker().redirects();
        redirects.is_active() && redirects.rejects(self.entry(), std::time::Instant::now())
    }

    /// This connection's entry in the list of open connections.
    pub(crate) fn entry(&self) -> &Arc<Client> {
        &self.connection.client
    }

    /// Where the client connects from, or the caller of a console does.
    pub(crate) fn peer(&self) -> SocketAddr {
        *self.connection.caller.get().unwrap_or(&self.connection.client.peer)
    }

    /// Notes the caller that a console names. False if the signature is wrong.
    pub(crate) fn note_caller(&self, signed: &str) -> bool {
        let Some(address) = verify_caller(self.image().security(), signed) else { return false };
        self.connection.caller.get_or_init(|| (address, 0).into()).ip() == address
    }

    /// Tells this connection from others to this broker: later ones have greater numbers.
    pub(crate) fn number(&self) -> u64 {
        self.connection.client.number
    }

    /// Records that an idempotent batch was rejected because its partition is not hosted here.
    pub(crate) fn note_unhosted_batch(&self) {
        self.connection.had_unhosted_batch.store(true, Ordering::Relaxed);
    }

    /// For the connection's next produce request.
    pub(crate) fn admission_ticket(&self, size: u64) -> Ticket {
        let sets = self.add_replica_sets(ReplicaSets::default());
        self.broker().admission().ticket(self.number(), sets, size)
    }

    /// Notes that the connection writes to these replicas. Returns all that it has written to.
    pub(crate) fn add_replica_sets(&self, sets: ReplicaSets) -> ReplicaSets {
        let mut all = self.connection.replica_sets.lock().unwrap_or_else(PoisonError::into_inner);
        *all = all.with(sets);
        *all
    }

    /// Whether that has ever happened on this connection.
    pub(crate) fn had_unhosted_batch(&self) -> bool {
        self.connection.had_unhosted_batch.load(Ordering::Relaxed)
    }

    /// Until when this client is known to have outdated leaders.
    pub(crate) fn misdirected_until(&self) -> MutexGuard<'_, Option<Instant>> {
        self.connection.misdirected_until.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The latest offsets that this client has announced, if it may hang before it sends them.
    pub(crate) fn awaited_offsets(&self) -> MutexGuard<'_, Option<AwaitedOffsets>> {
        self.connection.awaited_offsets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends this client's connection.
    pub(crate) fn hang_up(&self) -> &Arc<HangUp> {
        &self.connection.hang_up
    }

    /// Who the client says that it is, for people: `billing (librdkafka 2.0.2)`.
    pub(crate) fn client(&self) -> String {
        let told = |text: &OnceLock<String>| text.get().map(|text| shown(text).to_string());
        let id = told(&self.connection.client.id).unwrap_or_else(|| "unknown".into());
        told(&self.connection.client.software)
            .map_or_else(|| id.clone(), |software| format!("{id} ({software})"))
    }

    /// Notes the id in a request; the connection's first one counts.
    pub(crate) fn note_client(&self, id: Option<&str>) {
        self.connection.client.id.get_or_init(|| id.unwrap_or_default().to_owned());
    }

    /// Notes the client's software.
    pub(crate) fn note_software(&self, name: &str, version: &str) {
        self.connection.client.software.get_or_init(|| format!("{name} {version}"));
    }

    /// Whether the client is librdkafka, on its own or inside a library of another language.
    pub(crate) fn is_librdkafka(&self) -> bool {
        self.connection.client.is_librdkafka()
    }

    /// Whether the client is Synod's own library or command line.
    pub(crate) fn is_synod(&self) -> bool {
        self.connection.client.is_synod()
    }

    pub(crate) fn broker(&self) -> &Arc<Broker> {
        &self.connection.broker
    }

    /// The decided metadata as of now.
    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.broker().image()
    }

    /// The way to the controller.
    pub(crate) fn controller(&self) -> &ControllerHandle {
        self.broker().controller()
    }

    pub(crate) fn config(&self) -> &Arc<Config> {
        self.broker().config()
    }

    /// What decides the value of settings on this broker.
    pub(crate) fn config_view<'a>(&'a self, image: &'a MetadataImage) -> ConfigView<'a> {
        ConfigView { image, statics: self.broker().statics(), broker: self.broker().id() }
    }

    /// The cluster's `delete.topic.enable`.
    pub(crate) fn may_delete_topics(&self) -> bool {
        self.image().may_delete_topics(self.config().delete_topic_enable)
    }

    /// The partitions hosted here.
    pub(crate) fn partitions(&self) -> &Directory {
        self.broker().directory()
    }

    /// Waits until all metadata published so far is carried out on this broker, so that whoever is
    /// told of a new topic can use it at once. Gives up after [`CARRY_OUT_TIMEOUT`].
    pub(crate) async fn carried_out(&self) {
        if !self.broker().carried_out(self.image().end(), CARRY_OUT_TIMEOUT).await {
            tracing::warn!(
                "partitions are slow to open; responding to the client before they are ready"
            );
        }
    }
}
