//! One user's access to the queues.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use synod_cluster::controller::queues::QueueRequest;
use synod_cluster::kafka_config::group_config_table::OFFSET_RESET;
use synod_cluster::metadata::TopicImage;
use synod_cluster::metadata::queue::QueueImage;
use synod_cluster::security::QuotaKey;
use synod_registry::Codec;
use synod_wire::jobs::{
    Each, Job, JobError, JobFuture, Jobs, NewJob, Outcome, Queue, ReceiveOptions, Sent,
};
use synod_wire::{ApiKey, RequestHeader, Str};
use tokio::time::{Instant, sleep_until, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::appender::Appender;
use super::watch::Watches;
use crate::api::queues::definitions::submit;
use crate::api::queues::leader::unavailable;
use crate::api::queues::{progress, target};
use crate::broker::Broker;
use crate::context::{Context, Rights};
use crate::recent_workers::Worker;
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
    pub(super) codec: Codec,
    pub(super) watches: Watches,
    pub(super) stop: CancellationToken,
    pub(super) operations: TaskTracker,
}

impl Shared {
    pub(super) fn new(broker: Arc<Broker>, listener: Arc<Listener>) -> Shared {
        Shared {
            appender: Arc::new(Appender::new(broker.clone())),
            codec: Codec::new(broker.registry()),
            broker,
            listener,
            watches: Watches::default(),
            stop: CancellationToken::new(),
            operations: TaskTracker::new(),
        }
    }
}

/// Acts for one user during one request.
#[derive(Debug)]
pub struct Session {
    pub(super) shared: Arc<Shared>,
    pub(super) context: Context,
    /// For quotas and the audit log.
    pub(super) header: RequestHeader,
    pub(super) interface: Interface,
}

/// How a session's requests have arrived.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interface {
    /// In the list of a queue's workers.
    protocol: &'static str,
    client_id: &'static str,
    /// Whether the queue's backoff follows an expired lock.
    pub(super) has_backoff: bool,
}

impl Interface {
    pub(super) const HTTP: Interface =
        Interface { protocol: "http", client_id: "synod-console", has_backoff: true };
    pub(super) const SQS: Interface =
        Interface { protocol: "sqs", client_id: "sqs", has_backoff: false };
    pub(super) const MOVE_TASK: Interface = Interface { protocol: "move task", ..Interface::SQS };
}

impl Session {
    pub(super) fn new(
        shared: &Arc<Shared>,
        interface: Interface,
        user: Option<&str>,
        peer: IpAddr,
    ) -> Session {
        let broker = shared.broker.clone();
        let listener = Some(shared.listener.clone());
        let context =
            Context::new(broker, listener, shared.broker.kafka_address(), (peer, 0).into());
        context.note_user(user.unwrap_or(ANONYMOUS));
        let api_key = ApiKey::OPERATE_CLUSTER.0;
        let client_id = Some(Str::from_static(interface.client_id));
        let header = RequestHeader { api_key, api_version: 0, correlation_id: 0, client_id };
        Session {
            shared: shared.clone(),
            context: context.of_request(&header, &[]),
            header,
            interface,
        }
    }

    /// The queue's topic, if the user has these permissions. The queue is ready for workers.
    pub(super) async fn open(
        &self,
        queue: &Queue,
        rights: Rights,
    ) -> Result<Arc<TopicImage>, JobError> {
        let (found, topic) = self.find(queue, rights).await?;
        if self.context.image().is_implied_dead_letter_queue(&found.name) {
            Box::pin(self.adopt(&found)).await?;
        }
        Ok(topic)
    }

    /// Gives a queue a record, unless it has one.
    pub(super) async fn adopt(&self, queue: &QueueImage) -> Result<(), JobError> {
        let QueueImage { name, topics, settings, .. } = queue;
        // A leader that does not know the queue yet would start it at the end.
        let broker = &self.shared.broker;
        progress::start(broker, name, topics, progress::reset_of(settings.get(OFFSET_RESET)))
            .await?;
        submit(broker, QueueRequest::Adopt { name: name.clone(), topics: topics.clone() }).await
    }

    pub(super) fn note_worker(&self, queue: &Arc<str>) {
        self.shared.broker.recent_workers().note(Worker {
            queue: queue.clone(),
            protocol: self.interface.protocol,
            user: self.context.user().into(),
            host: self.context.peer().ip(),
        });
    }

    /// The queue and its topic, if the user has these permissions.
    pub(super) async fn find(
        &self,
        queue: &Queue,
        rights: Rights,
    ) -> Result<(Arc<QueueImage>, Arc<TopicImage>), JobError> {
        let find = || {
            let found = self.context.image().find_queue(&queue.group);
            let own = found.as_ref().and_then(|found| default_topic(found, queue));
            let topic = target::open(&self.context, own.as_ref().unwrap_or(queue), rights);
            match (found, topic) {
                (Some(found), Err(JobError::NoQueue(_))) if found.topics.len() > 1 => Err(
                    JobError::Invalid("the queue has several topics; name one that exists".into()),
                ),
                (Some(found), topic) => Ok((found, topic?)),
                (None, topic) => topic.and(Err(JobError::NoQueue(queue.group.clone()))),
            }
        };
        let mut images = None;
        let deadline = Instant::now() + METADATA_WAIT;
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

/// A request that names no topic means the one with the queue's name, or else its only one.
fn default_topic(found: &QueueImage, wanted: &Queue) -> Option<Queue> {
    let only = found.topics.first().filter(|_| found.topics.len() == 1)?;
    let is_other = wanted.topic == wanted.group && *only != wanted.topic;
    is_other.then(|| Queue { group: wanted.group.clone(), topic: only.clone() })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_without_a_topic_gets_the_only_topic_of_its_queue() {
        for (topics, named, expected) in [
            (&["orders"][..], "q", Some("orders")),
            (&["orders"], "other", None),
            (&["q"], "q", None),
            (&["a", "b"], "q", None),
        ] {
            let topics = topics.iter().map(ToString::to_string).collect();
            let queue = QueueImage { name: "q".into(), topics, ..QueueImage::default() };
            let wanted = Queue { group: "q".into(), topic: named.into() };
            let found = default_topic(&queue, &wanted).map(|found| found.topic);
            assert_eq!(found.as_deref(), expected, "{queue:?}: {named}");
        }
    }
}
