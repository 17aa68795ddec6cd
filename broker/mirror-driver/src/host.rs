//! Requests to this broker's cluster.

use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;

use synod_cluster::config::AclConfig;
use synod_cluster::controller::mirrors::MirrorRequest;
use synod_cluster::controller::request::Outcomes;
use synod_cluster::controller::{Answer, Ask};
use synod_cluster::kafka_config::ConfigView;
use synod_cluster::metadata::{AdminError, BrokerId, MetadataImage};
use synod_cluster::reply::Reply;
use synod_cluster::state_log::NotDone;
use synod_mirror::{Hub, Status};
use synod_replica::calls::{Call, CallError};
use synod_server::MirrorHost;
use tokio::sync::{Notify, Semaphore, oneshot};

/// Fetched bytes that may wait to be decided. Each broker of a source adds one response to that.
pub(super) const FETCHED_SIZE: usize = 12 << 20;

pub(super) struct Host {
    broker: MirrorHost,
    /// The metadata has changed.
    pub(super) changed: Notify,
    /// One permit for each of [`FETCHED_SIZE`].
    pub(super) memory: Arc<Semaphore>,
    scan_count: Cell<u32>,
}

impl Host {
    pub(super) fn new(broker: MirrorHost) -> Host {
        let memory = Arc::new(Semaphore::new(FETCHED_SIZE));
        Host { broker, changed: Notify::new(), memory, scan_count: Cell::new(0) }
    }

    pub(super) fn id(&self) -> BrokerId {
        self.broker.calls.broker()
    }

    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.broker.calls.image()
    }

    pub(super) fn hub(&self) -> &Hub {
        &self.broker.hub
    }

    pub(super) fn registry(&self) -> &synod_registry::Client {
        &self.broker.registry
    }

    pub(super) fn credentials_dir(&self) -> &Path {
        &self.broker.config.mirror_credentials_dir
    }

    pub(super) fn acl_config(&self) -> &AclConfig {
        &self.broker.config.acl
    }

    pub(super) fn config_view<'a>(&'a self, image: &'a MetadataImage) -> ConfigView<'a> {
        ConfigView { image, statics: &self.broker.statics, broker: self.id() }
    }

    /// A number that is greater than those of all earlier scans, on any controller.
    pub(super) fn next_scan(&self, image: &MetadataImage) -> u64 {
        self.scan_count.set(self.scan_count.get().saturating_add(1));
        u64::from(image.controller_round().unwrap_or(0)) << 32 | u64::from(self.scan_count.get())
    }

    pub(super) async fn status(&self) -> Status {
        wait(|reply| self.hub().gather(&self.broker.calls, reply)).await.unwrap_or_default()
    }

    /// Sends a request that has an outcome for each of its items.
    pub(super) async fn ask(&self, ask: Ask) -> Result<Outcomes<()>, AdminError> {
        match wait(|reply| self.broker.calls.ask(ask, reply)).await.transpose()? {
            Some(Answer::Items(outcomes)) => Ok(outcomes),
            Some(Answer::Done(outcome)) => Ok(vec![outcome]),
            _ => Err(NotDone::Unknown.into()),
        }
    }

    pub(super) async fn change(&self, request: MirrorRequest) -> Result<(), AdminError> {
        self.ask(Ask::Mirrors(request)).await?.into_iter().collect()
    }

    pub(super) async fn call_coordinator<C: Call>(
        &self,
        group: &str,
        call: C,
    ) -> Result<C::Response, String> {
        let key = self.broker.calls.group_coordinator(group);
        let key = key.ok_or("the topic for offsets is being created")?;
        let outcome = wait(|reply| self.broker.calls.call(key, call, reply)).await;
        outcome.unwrap_or(Err(CallError::Unknown)).map_err(|error| error.to_string())
    }
}

/// `None` if the reply is dropped.
async fn wait<T: Send + 'static>(start: impl FnOnce(Reply<T>)) -> Option<T> {
    let (sender, receiver) = oneshot::channel();
    start(Reply::new(move |value| drop(sender.send(value))));
    receiver.await.ok()
}
