//! One user's access to the queues.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use synod_node::metadata::{MetadataImage, TopicImage};
use synod_node::security::QuotaKey;
use synod_wire::jobs::{
    Each, Job, JobError, JobFuture, Jobs, NewJob, Outcome, Queue, ReceiveOptions, Sent,
};
use synod_wire::{ApiKey, RequestHeader, Str};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::appender::Appender;
use super::watch::Watches;
use crate::api::queues::leader::unavailable;
use crate::api::queues::target;
use crate::broker::Broker;
use crate::context::{Context, Rights};
use crate::security::{ANONYMOUS, Listener};

/// How long a request waits for this broker to learn of a queue that another has just created.
const METADATA_WAIT: Duration = Duration::from_millis(250);

/// A request that would have to wait longer for its quota is rejected.
const QUOTA_WAIT: Duration = Duration::from_secs(5);

/// What all sessions of a broker share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) broker: Arc<Broker>,
    listener: Arc<Listener>,
    pub(super) appender: Arc<Appender>,
    pub(super) watches: Watches,
    pub(super) stop: CancellationToken,
    pub(super) operations: TaskTracker,
}

impl Shared {
    pub(super) fn new(broker: Arc<Broker>, listener: Arc<Listener>) -> Shared {
        let (watches, stop, operations) = Default::default();
        let appender = Arc::new(Appender::new(broker.clone()));
        Shared { broker, listener, appender, watches, stop, operations }
    }
}

/// Acts for one user during one request.
#[derive(Debug)]
pub struct Session {
    pub(super) shared: Arc<Shared>,
    pub(super) context: Context,
    /// For quotas and the audit log.
    pub(super) header: RequestHeader,
}

/// Whether `queue create` or CreateQueue has set this group up.
pub(super) fn is_queue(image: &MetadataImage, group: &str) -> bool {
    image.group_configs(group).contains_key("share.auto.offset.reset")
}

impl Session {
    pub(super) fn new(
        shared: &Arc<Shared>,
        client_id: &'static str,
        user: Option<&str>,
        peer: IpAddr,
    ) -> Session {
        let (broker, listener) = (shared.broker.clone(), Some(shared.listener.clone()));
        let context =
            Context::new(broker, listener, shared.broker.kafka_address(), (peer, 0).into());
        context.note_user(user.unwrap_or(ANONYMOUS));
        let (api_key, client_id) = (ApiKey::OPERATE_CLUSTER.0, Some(Str::from_static(client_id)));
        let header = RequestHeader { api_key, api_version: 0, correlation_id: 0, client_id };
        Session { shared: shared.clone(), context: context.of_request(&header, &[]), header }
    }

    /// The queue's topic, if the user has these permissions.
    pub(super) async fn open(
        &self,
        queue: &Queue,
        rights: Rights,
    ) -> Result<Arc<TopicImage>, JobError> {
        let find = || {
            let topic = target::open(&self.context, queue, rights)?;
            let exists = is_queue(&self.context.image(), &queue.group);
            exists.then_some(topic).ok_or_else(|| JobError::NoQueue(queue.group.clone()))
        };
        let (mut images, deadline) = (None, Instant::now() + METADATA_WAIT);
        loop {
            let found = find();
            let Err(JobError::NoQueue(_)) = found else { return found };
            let images = images.get_or_insert_with(|| self.shared.broker.image_reader().clone());
            let Ok(Some(_)) = timeout_at(deadline, images.changed()).await else { return find() };
        }
    }

    /// Waits until the user is within a quota.
    pub(super) async fn wait_for_quota(&self, key: QuotaKey) -> Result<(), JobError> {
        let deadline = Instant::now() + QUOTA_WAIT;
        while self.context.allowance(key) == 0
            && let Some(until) = self.context.muted_until()
        {
            if until > deadline {
                return Err(JobError::Throttled(format!("the quota {} is exceeded", key.name())));
            }
            sleep_until(until).await;
        }
        Ok(())
    }

    fn run<'a, T>(
        &'a self,
        operation: impl Future<Output = Result<T, JobError>> + 'a,
    ) -> JobFuture<'a, T> {
        let operation = Box::pin(operation);
        Box::pin(async move {
            let _in_flight = self.shared.operations.token();
            if self.shared.stop.is_cancelled() {
                return Err(unavailable("this broker is stopping; use another one"));
            }
            self.wait_for_quota(QuotaKey::RequestPercentage).await?;
            self.context.timed(operation).await
        })
    }
}

impl Jobs for Session {
    fn send<'a>(&'a self, queue: &'a Queue, jobs: Vec<NewJob>) -> JobFuture<'a, Each<Sent>> {
        self.run(self.send_jobs(queue, jobs))
    }

    fn receive<'a>(&'a self, queue: &'a Queue, options: ReceiveOptions) -> JobFuture<'a, Vec<Job>> {
        self.run(self.receive_jobs(queue, options))
    }

    fn settle<'a>(
        &'a self,
        queue: &'a Queue,
        outcomes: Vec<(String, Outcome)>,
    ) -> JobFuture<'a, Each<()>> {
        self.run(self.settle_jobs(queue, outcomes))
    }
}
