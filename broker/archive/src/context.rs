//! What all tasks of one broker share, and futures for the broker's callbacks.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{Either, LocalBoxFuture, Shared, select};
use synod_log::PartitionKey;
use synod_node::calls::Calls;
use synod_node::config::Config;
use synod_node::controller::archive::ArchiveRequest;
use synod_node::controller::{Answer, Ask};
use synod_node::kafka_config::StaticConfigs;
use synod_node::metadata::MetadataImage;
use synod_node::reply::Reply;
use synod_node::state_log::Now;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit, mpsc, oneshot};

use crate::fault::{Fault, Result, unavailable};
use crate::hub::Hub;
use crate::store::Store;

/// How long a decided change may take to reach this broker.
const IMAGE_TIMEOUT_MS: u64 = 5000;

/// Sizes that only tests change. Transfers and cache together take at most 256 MiB.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Bytes of batches in a data object, unless one batch is larger.
    pub object_size: usize,
    /// Data objects that backups, restores and tiering have in memory together.
    pub transfer_count: usize,
    /// This many extents of one level get a manifest of their own.
    pub manifest_length: usize,
    /// Bytes of the objects that are cached for consumers.
    pub cache_size: u64,
    /// Time between two checks for work, and before a retry.
    pub period_ms: u64,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            object_size: 4 << 20,
            transfer_count: 16,
            manifest_length: 128,
            cache_size: 96 << 20,
            period_ms: 1000,
        }
    }
}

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
}

pub(crate) type Task<T = ()> = LocalBoxFuture<'static, T>;

pub(crate) struct Archive {
    parts: Parts,
    tasks: mpsc::UnboundedSender<Task>,
    counter: Cell<u64>,
    transfers: Semaphore,
    /// When the rate limits allow the next upload and the next download, in microseconds.
    pub(crate) throttles: [Cell<u64>; 2],
    /// Held while a marker is made.
    pub(crate) marking: Mutex<()>,
    /// The step that is running for each partition.
    pub(crate) steps: RefCell<BTreeMap<PartitionKey, Shared<Task<Result>>>>,
    pub(crate) is_cleanup_due: Cell<bool>,
    /// When the next upload may read from the device.
    pub(crate) cold_read_due_ms: tokio::sync::Mutex<u64>,
}

impl std::ops::Deref for Archive {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.parts
    }
}

/// Makes a request at once, and returns the future of its response.
pub(crate) fn request<T: Send + 'static>(send: impl FnOnce(Reply<T>)) -> Task<Result<T>> {
    let (sender, response) = oneshot::channel();
    send(Reply::new(|it| drop(sender.send(it))));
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
        let transfers = Semaphore::new(parts.limits.transfer_count);
        let (counter, throttles, marking, steps, is_cleanup_due) = Default::default();
        Rc::new(Archive {
            cold_read_due_ms: 0.into(),
            parts,
            tasks,
            counter,
            transfers,
            throttles,
            marking,
            steps,
            is_cleanup_due,
        })
    }

    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        drop(self.tasks.send(Box::pin(task)));
    }

    pub(crate) fn now(&self) -> Now {
        (self.clock)()
    }

    pub(crate) fn image(&self) -> Arc<MetadataImage> {
        self.calls.image()
    }

    pub(crate) fn cluster_id(&self) -> String {
        self.image().cluster_id().map(ToString::to_string).unwrap_or_default()
    }

    /// The round in which this broker is the controller, if it is.
    pub(crate) fn controller_round(&self) -> Option<u32> {
        let (image, own) = (self.image(), self.calls.broker());
        let is_registered =
            image.broker(own).is_some_and(|it| it.incarnation == self.calls.incarnation());
        image.controller_round().filter(|_| image.controller_id() == Some(own) && is_registered)
    }

    /// An ascending number.
    pub(crate) fn next_number(&self) -> u64 {
        self.counter.replace(self.counter.get() + 1) + 1
    }

    /// Reserves the memory for one data object. Waiters are served in order.
    pub(crate) async fn transfer(&self) -> Result<SemaphorePermit<'_>> {
        self.transfers.acquire().await.map_err(unavailable)
    }

    /// A time of 0 waits for the next tick or the next image.
    pub(crate) async fn sleep(&self, ms: u64) {
        drop(request(|reply| _ = self.calls.after(ms, || reply.send(()))).await);
    }

    pub(crate) async fn until(&self, condition: impl Fn() -> bool) {
        while !condition() {
            self.sleep(0).await;
        }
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
    pub(crate) async fn decide(&self, it: ArchiveRequest) -> Result {
        match request(|reply| self.calls.ask(Ask::Archive(it), reply)).await? {
            Ok(Answer::Done(result)) => result.map_err(|error| Fault::Rejected(error.message)),
            _ => Err(unavailable("the controller has not responded")),
        }
    }
}
