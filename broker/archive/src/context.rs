//! What all tasks of one broker share, and futures for the broker's callbacks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, LocalBoxFuture, Shared, select};
use synod_cluster::config::Config;
use synod_cluster::controller::archive::ArchiveRequest;
use synod_cluster::controller::{Answer, Ask};
use synod_cluster::kafka_config::{ConfigView, StaticConfigs};
use synod_cluster::metadata::MetadataImage;
use synod_cluster::metadata::archive::Extent;
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Now;
use synod_log::PartitionKey;
use synod_replica::calls::Calls;
use synod_wire::backup::{CleanupReport, CleanupRequest};
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::fault::{Fault, Result, unavailable};
use crate::format::BackupKeys;
use crate::hub::Hub;
use crate::limits::Limits;
use crate::objects::{Host, Objects};
use crate::store::Store;

/// How long a decided change may take to reach this broker.
const IMAGE_TIMEOUT_MS: u64 = 5000;

/// What the archive needs of its broker.
#[expect(missing_docs, missing_debug_implementations)]
pub struct Parts {
    pub hub: Arc<Hub>,
    pub calls: Calls,
    pub store: Box<dyn Store>,
    pub config: Arc<Config>,
    pub statics: Arc<StaticConfigs>,
    pub clock: Box<dyn Fn() -> Now + Send>,
    /// Differs for each incarnation of each broker.
    pub random: u64,
    pub limits: Limits,
    pub keys: BackupKeys,
}

pub(crate) type Task<T = ()> = LocalBoxFuture<'static, T>;

pub(crate) struct Archive {
    objects: Objects,
    pub(crate) calls: Calls,
    pub(crate) config: Arc<Config>,
    pub(crate) keys: BackupKeys,
    statics: Arc<StaticConfigs>,
    tasks: mpsc::UnboundedSender<Task>,
    /// Held while a marker is made.
    pub(crate) marking: Mutex<()>,
    /// The step that is running for each partition.
    pub(crate) steps: RefCell<BTreeMap<PartitionKey, Shared<Task<Result>>>>,
    pub(crate) oldest: RefCell<BTreeMap<PartitionKey, Oldest>>,
    /// The backup job for which the earlier objects of a partition were looked for.
    pub(crate) checked_for: RefCell<BTreeMap<PartitionKey, Option<u64>>>,
    pub(crate) is_cleanup_due: Cell<bool>,
    /// A job has prevented a cleanup. No scheduled backup begins until that has its image.
    pub(crate) is_cleanup_waiting: Cell<bool>,
    /// The newest first.
    pub(crate) requested_cleanups: RefCell<Vec<RequestedCleanup>>,
    /// When the next upload may read from the device.
    pub(crate) cold_read_due_ms: tokio::sync::Mutex<u64>,
}

/// The first data object of a tiered partition, so that checking its retention needs no request.
pub(crate) struct Oldest {
    pub(crate) root: Extent,
    pub(crate) extent: Extent,
    pub(crate) later_size: u64,
}

/// A pass that an operator has requested.
pub(crate) struct RequestedCleanup {
    pub(crate) request: CleanupRequest,
    pub(crate) result: Option<Result<CleanupReport>>,
}

impl std::ops::Deref for Archive {
    type Target = Objects;

    fn deref(&self) -> &Objects {
        &self.objects
    }
}

struct Broker {
    calls: Calls,
    statics: Arc<StaticConfigs>,
    clock: Box<dyn Fn() -> Now + Send>,
}

impl Host for Broker {
    fn now(&self) -> Now {
        (self.clock)()
    }

    fn sleep(&self, ms: u64) -> Task {
        let timer = request(|reply| _ = self.calls.after(ms, || reply.send(())));
        Box::pin(async { drop(timer.await) })
    }

    fn rate(&self, setting: &str) -> u64 {
        let image = self.calls.image();
        let view =
            ConfigView { image: &image, statics: &self.statics, broker: self.calls.broker() };
        view.changeable_number(setting)
    }
}

/// Makes a request at once, and returns the future of its response.
pub(crate) fn request<T: Send + 'static>(send: impl FnOnce(Reply<T>)) -> Task<Result<T>> {
    let (sender, response) = oneshot::channel();
    send(Reply::new(|response| drop(sender.send(response))));
    Box::pin(async {
        response.await.map_err(|_| unavailable("the replica or its broker has stopped"))
    })
}

/// Runs `work` until `stop` completes.
pub(crate) async fn unless<T>(
    stop: impl Future<Output = ()>,
    work: impl Future<Output = T>,
) -> Option<T> {
    match select(pin!(work), pin!(stop)).await {
        Either::Left((value, _)) => Some(value),
        Either::Right(_) => None,
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

impl Archive {
    pub(crate) fn new(parts: Parts, tasks: mpsc::UnboundedSender<Task>) -> Rc<Archive> {
        let Parts { hub, calls, store, config, statics, clock, random, limits, keys } = parts;
        let host = Box::new(Broker { calls: calls.clone(), statics: statics.clone(), clock });
        Rc::new(Archive {
            objects: Objects::new(store, host, hub, config.object_store.access, limits, random),
            calls,
            config,
            keys,
            statics,
            tasks,
            marking: Mutex::default(),
            steps: RefCell::default(),
            oldest: RefCell::default(),
            checked_for: RefCell::default(),
            is_cleanup_due: Cell::default(),
            is_cleanup_waiting: Cell::default(),
            requested_cleanups: RefCell::default(),
            cold_read_due_ms: Mutex::default(),
        })
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        drop(self.tasks.send(Box::pin(task)));
    }

    pub(crate) fn configs<'a>(&'a self, image: &'a MetadataImage) -> ConfigView<'a> {
        ConfigView { image, statics: &self.statics, broker: self.calls.broker() }
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.calls.image()
    }

    pub(crate) fn cluster_id(&self) -> String {
        self.image().cluster_id().map(ToString::to_string).unwrap_or_default()
    }

    /// The round in which this broker is the controller, if it is.
    pub(crate) fn controller_round(&self) -> Option<u32> {
        let image = self.image();
        let own = self.calls.broker();
        let is_registered =
            image.broker(own).is_some_and(|broker| broker.incarnation == self.calls.incarnation());
        image.controller_round().filter(|_| image.controller_id() == Some(own) && is_registered)
    }

    /// Waits until this broker sees something that is decided, or soon will be.
    pub(crate) async fn expect(&self, condition: impl Fn() -> bool) -> Result {
        let deadline_ms = self.now().mono_ms + IMAGE_TIMEOUT_MS;
        self.until(|| condition() || self.now().mono_ms >= deadline_ms).await;
        condition().then_some(()).ok_or_else(|| unavailable("timed out waiting for replication"))
    }

    /// Runs work that may wait for the disk on another thread.
    pub(crate) fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Task<Result<T>> {
        request(|reply| self.calls.spawn(|| reply.send(work())))
    }

    /// Has the controller decide a request.
    pub(crate) async fn decide(&self, change: ArchiveRequest) -> Result {
        match request(|reply| self.calls.ask(Ask::Archive(change), reply)).await? {
            Ok(Answer::Done(result)) => result.map_err(|error| Fault::Rejected(error.message)),
            _ => Err(unavailable("the controller has not responded")),
        }
    }
}
