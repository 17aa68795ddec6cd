//! Connections to a source: with its credentials, and only to the cluster that the mirror copies.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_client::admin::Admin;
use synod_client::cluster::Metadata;
use synod_client::{ClientConfig, Cluster, Connection, Error};
use synod_cluster::text::shown;
use synod_mirror::Fault;
use synod_wire::ErrorCode;
use synod_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic, MetadataResponse};
use synod_wire::mirror::MirrorSettings;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::host::Host;

/// For a connection, and for an operation with its retries.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The least time between two attempts to find the source.
const RECONNECT_DELAY: Duration = Duration::from_millis(500);

pub(super) struct Link {
    pub(super) settings: MirrorSettings,
    /// `None` before the mirror exists.
    cluster_id: Option<String>,
    credentials_dir: PathBuf,
    /// The outcome of the last attempt to find the source, and its time.
    found: Mutex<Option<(Result<Cluster, Fault>, Instant)>>,
}

/// Errors that the client would not retry need an operator.
pub(super) fn fault(error: Error) -> Fault {
    Fault {
        reason: format!("cannot read from the source: {error}"),
        is_lasting: !error.is_retriable(),
    }
}

impl Link {
    pub(super) fn new(host: &Host, settings: MirrorSettings, cluster_id: Option<&str>) -> Link {
        let (cluster_id, credentials_dir) =
            (cluster_id.map(Into::into), host.credentials_dir().into());
        Link { settings, cluster_id, credentials_dir, found: Mutex::default() }
    }

    /// Its connections may lead to another cluster by now: [`Link::topics`] checks that.
    pub(super) async fn admin(&self) -> Result<Admin, Fault> {
        let mut found = self.found.lock().await;
        if let Some((outcome, at)) = &*found
            && (outcome.is_ok() || at.elapsed() < RECONNECT_DELAY)
        {
            return outcome.clone().map(Admin::new);
        }
        let outcome = async { Cluster::connect(self.config()?).await.map_err(fault) }.await;
        found.insert((outcome, Instant::now())).0.clone().map(Admin::new)
    }

    /// The source's brokers and all its topics.
    pub(super) async fn topics(&self) -> Result<Arc<Metadata>, Fault> {
        let metadata = self.admin().await?.cluster().all_topics().await.map_err(fault);
        self.reset_on_fault(metadata.and_then(|it| self.check(it.cluster_id()).map(|()| it)))
    }

    /// The source's brokers and these topics.
    pub(super) async fn describe(&self, topics: &[&str]) -> Result<MetadataResponse, Fault> {
        let admin = self.admin().await?;
        let described = async {
            let connection = admin.cluster().any_broker().await.map_err(fault)?;
            self.describe_on(&connection, topics).await
        };
        self.reset_on_fault(described.await)
    }

    /// `None` if the source is Kafka or an older Synod.
    pub(super) async fn query<T: DeserializeOwned>(
        &self,
        query: &(impl Serialize + Sync),
    ) -> Result<Option<T>, Fault> {
        match self.admin().await?.job_command("mirror", query).await {
            Err(
                Error::Unsupported { .. }
                | Error::Broker {
                    code: ErrorCode::INVALID_REQUEST | ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
                    ..
                },
            ) => Ok(None),
            outcome => outcome.map(Some).map_err(fault),
        }
    }

    /// A new connection to a broker of the source.
    pub(super) async fn open(&self, address: &str) -> Result<Connection, Fault> {
        let admin = self.admin().await?;
        let connection =
            Connection::open(address, admin.cluster().config()).await.map_err(fault)?;
        self.describe_on(&connection, &[]).await.map(|_| connection)
    }

    async fn describe_on(
        &self,
        connection: &Connection,
        topics: &[&str],
    ) -> Result<MetadataResponse, Fault> {
        let topic = |name: &&str| MetadataRequestTopic {
            name: Some((*name).into()),
            ..MetadataRequestTopic::default()
        };
        let request = MetadataRequest {
            topics: Some(topics.iter().map(topic).collect()),
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let response = connection.start(&request, CONNECT_TIMEOUT).await.map_err(fault)?;
        let response = response.await.map_err(fault)?;
        self.check(response.cluster_id.as_deref()).map(|()| response)
    }

    fn check(&self, found: Option<&str>) -> Result<(), Fault> {
        match &self.cluster_id {
            Some(expected) if found != Some(expected) => Err(Fault::lasting(format!(
                "another cluster ({}) responds at the source's address instead of {}; give the \
                 source's address to `synod mirror alter --source`",
                shown(found.unwrap_or_default()),
                shown(expected)
            ))),
            _ => Ok(()),
        }
    }

    /// The next attempt reads the credentials again, and begins at the bootstrap addresses.
    fn reset_on_fault<T>(&self, outcome: Result<T, Fault>) -> Result<T, Fault> {
        if let (Err(fault), Ok(mut found)) = (&outcome, self.found.try_lock()) {
            *found = Some((Err(fault.clone()), Instant::now()));
        }
        outcome
    }

    fn config(&self) -> Result<ClientConfig, Fault> {
        let MirrorSettings { source, credentials, .. } = &self.settings;
        let config = match credentials {
            None => ClientConfig::new(source),
            Some(name) if name.is_empty() || name.starts_with('.') || name.contains('/') => {
                return Err(Fault::lasting(format!(
                    "the credentials must be the name of a file in {} on each broker",
                    self.credentials_dir.display()
                )));
            }
            Some(name) => synod_cli::config_from_file(&self.credentials_dir.join(name), source)
                .map_err(|reason| Fault::lasting(format!("unusable credentials: {reason}")))?,
        };
        Ok(config
            .client_id("synod-mirror")
            .connect_timeout(CONNECT_TIMEOUT)
            .operation_timeout(CONNECT_TIMEOUT)
            .request_timeout(REQUEST_TIMEOUT))
    }
}
