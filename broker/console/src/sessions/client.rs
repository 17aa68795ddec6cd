//! A user's connections to the cluster.

use std::cell::{Cell, RefCell};
use std::future::ready;
use std::rc::Rc;
use std::time::{Duration, Instant};

use synod_client::producer::Producer;
use synod_client::security::Sasl;
use synod_client::{ClientConfig, Cluster, Error};
use tokio::sync::Mutex;

use crate::records::producer_config;
use crate::settings::Settings;
use crate::tokens::{self, Tokens};

/// How long a user's connections are reused. Connecting again notices a changed password, and
/// closing them leaves an unused console without any work.
const CONNECTION_AGE: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct User {
    pub(crate) name: String,
    /// Only for display: the user may have chosen it.
    pub(crate) display_name: String,
    /// The `Group:` principals of a token, or `UNKNOWN_GROUPS`.
    pub(crate) groups: Vec<String>,
}

/// A broker responds to the requests of a connection in order, and a controller operation waits
/// while the majority is lost. So these operations have connections of their own.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    General,
    Controller,
    /// For deferred regions, which send many requests.
    Background,
}

/// One user's Kafka client.
pub(crate) struct Client {
    pub(crate) user: Option<User>,
    pub(crate) config: ClientConfig,
    /// The version from before the password was checked.
    password_version: Option<u64>,
    /// When the token or the browser's session ends. Basic authentication has no end.
    ends: Rc<Cell<Option<Instant>>>,
    /// By [`Purpose`].
    clusters: [Mutex<Option<Cluster>>; 3],
    /// Shared, because each producer opens connections and leaves state on the brokers.
    producer: RefCell<Option<Producer>>,
}

impl Client {
    pub(super) fn new(
        user: Option<User>,
        mut config: ClientConfig,
        password_version: Option<u64>,
    ) -> Rc<Self> {
        // The settings would share it with all users.
        config.last_denial = Default::default();
        let (ends, clusters, producer) = Default::default();
        Rc::new(Self { user, config, password_version, ends, clusters, producer })
    }

    /// The token is not verified until the client has connected.
    pub(super) fn with_token(
        token: &str,
        display_name: Option<&str>,
        settings: &Tokens,
    ) -> Result<Rc<Self>, String> {
        let claims = tokens::claims(token).ok_or("the token is not a JWT")?;
        let (name, groups) = (settings.user_of)(&claims)?;
        let display_name = display_name.or(tokens::display_name(&claims)).unwrap_or(&name).into();
        let user = User { name, display_name, groups };
        let token = token.to_owned();
        let sasl = Sasl::token(move || ready(Ok::<_, String>(token.clone())));
        let client = Self::new(Some(user), settings.client.clone().sasl(sasl), None);
        client.end_within(tokens::time_left(&claims).ok_or("the token has expired")?);
        Ok(client)
    }

    /// The same session with the connections of this caller. An end applies to both.
    pub(super) fn for_caller(self: &Rc<Self>, caller: Option<Box<str>>) -> Rc<Self> {
        if caller == self.config.caller {
            return self.clone();
        }
        let mut config = self.config.clone();
        config.caller = caller;
        Rc::new(Self {
            user: self.user.clone(),
            config,
            password_version: self.password_version,
            ends: self.ends.clone(),
            clusters: Default::default(),
            producer: RefCell::default(),
        })
    }

    pub(super) fn end_within(&self, time: Duration) {
        self.ends.set(self.ends.get().into_iter().chain(Instant::now().checked_add(time)).min());
    }

    /// Whether the session has ended, the password has changed, or the user was deleted.
    pub(crate) fn is_revoked(&self, settings: &Settings) -> bool {
        let checked = self.user.as_ref().zip(self.password_version);
        checked.is_some_and(|(user, version)| settings.password_versions.of(&user.name) != version)
            || self.ends_before(Instant::now())
    }

    pub(crate) fn ends_before(&self, time: Instant) -> bool {
        self.ends.get().is_some_and(|end| time >= end)
    }

    pub(crate) async fn cluster(self: &Rc<Self>) -> Result<Cluster, Error> {
        self.cluster_for(Purpose::General).await
    }

    pub(crate) async fn cluster_for(self: &Rc<Self>, purpose: Purpose) -> Result<Cluster, Error> {
        if let Some(cluster) = &*self.clusters[purpose as usize].lock().await {
            return Ok(cluster.clone());
        }
        // Not under the lock: while the cluster is unreachable, requests must fail side by side.
        let cluster = Cluster::connect(self.config.clone()).await?;
        let mut shared = self.clusters[purpose as usize].lock().await;
        if shared.is_none() {
            let client = Rc::downgrade(self);
            tokio::task::spawn_local(async move {
                tokio::time::sleep(CONNECTION_AGE).await;
                if let Some(client) = client.upgrade() {
                    *client.clusters[purpose as usize].lock().await = None;
                    client.discard_producer();
                }
            });
        }
        Ok(shared.get_or_insert(cluster).clone())
    }

    /// `cluster` is the result of [`Client::cluster`].
    pub(crate) fn producer(&self, cluster: Cluster) -> Result<Producer, Error> {
        let producer = match self.producer.take() {
            Some(producer) => producer,
            None => Producer::new(cluster, producer_config())?,
        };
        Ok(self.producer.borrow_mut().insert(producer).clone())
    }

    pub(crate) fn discard_producer(&self) {
        self.producer.take();
    }
}
