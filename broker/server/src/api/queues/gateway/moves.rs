//! SQS's message move tasks: they return the messages of a dead-letter queue to other queues.
//!
//! A task is a part of its queue's record, and the controller's broker runs it as the user who has
//! started it. It receives, sends and then deletes, so a failover can move a message twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use synod_cluster::controller::queues::{MoveRequest, QueueRequest};
use synod_cluster::metadata::queue::{MoveStatus, MoveTask};
use synod_wire::job_id::{self, JobId};
use synod_wire::jobs::{
    DEAD_LETTER_PREFIX, Each, Job, JobError, JobFuture, Jobs, NewJob, Outcome, Queue,
    ReceiveOptions, Sent,
};
use synod_wire::queues::is_fifo;
use synod_wire::schedule::{DELAY, DELIVER_AT, SCHEDULE_ID};
use tokio::time::{Instant, sleep, sleep_until};

use super::ids::random;
use super::session::{Interface, Session, Shared};
use crate::api::queues::definitions::submit;
use crate::api::queues::target::{CONSUME, SEND};
use crate::clock::unix_time_ms;

/// How often new tasks are looked for, a task reports its progress, and one that cannot proceed
/// tries again.
const INTERVAL: Duration = Duration::from_secs(1);

const BATCH_COUNT: u64 = 100;

/// Longer than a send is repeated. After a failover, a batch waits this long for the next runner.
const LOCK_MS: u64 = 30_000;

/// Headers that belong to a message's earlier life. As in SQS, it gets a new id and a new age.
const DROPPED_HEADERS: [&str; 6] = [
    job_id::HEADER,
    "synod-sqs-sent",
    synod_wire::jobs::DEDUPLICATION_ID,
    DELAY,
    DELIVER_AT,
    SCHEDULE_ID,
];

impl Session {
    /// Starts a task, and returns its id.
    pub fn start_move<'a>(
        &'a self,
        source: &'a Queue,
        destination: Option<&'a str>,
        rate: Option<u64>,
    ) -> JobFuture<'a, String> {
        Box::pin(async move {
            let (queue, topic) = self.find(source, CONSUME).await?;
            let image = self.context.image();
            let is_used = image
                .queues_using(&topic.name)
                .any(|user| user.dead_letter_topics().any(|name| **name == *topic.name));
            if !is_used {
                return Err(JobError::Invalid(
                    "The source must be the dead-letter queue of a queue.".into(),
                ));
            }
            if let Some(name) = destination {
                check_destination(&queue.name, name)?;
                self.find(&Queue::named(name), SEND).await?;
            }
            self.adopt(&queue).await?;
            let counts = self.counts(source).await?;
            let task = MoveTask {
                id: JobId::new(random()?).to_string(),
                destination: destination.map(Into::into),
                rate,
                user: self.context.user().into(),
                host: self.context.peer().ip(),
                started_ms: unix_time_ms(),
                total_count: counts.waiting,
                moved_count: 0,
                status: MoveStatus::Running,
            };
            let id = task.id.clone();
            self.change_move(&queue.name, MoveRequest::Start(task)).await.map(|()| id)
        })
    }

    /// The latest tasks of a queue, the newest first.
    pub fn moves<'a>(&'a self, source: &'a Queue) -> JobFuture<'a, Vec<MoveTask>> {
        Box::pin(async move { Ok(self.find(source, CONSUME).await?.0.moves.clone()) })
    }

    /// The task ends after its current batch.
    pub fn cancel_move<'a>(&'a self, source: &'a Queue, id: String) -> JobFuture<'a, ()> {
        Box::pin(async move {
            self.find(source, CONSUME).await?;
            self.change_move(&source.group, MoveRequest::Cancel { id }).await
        })
    }

    async fn change_move(&self, queue: &str, request: MoveRequest) -> Result<(), JobError> {
        submit(&self.shared.broker, QueueRequest::Move(queue.into(), request)).await
    }
}

fn check_destination(source: &str, destination: &str) -> Result<(), JobError> {
    if destination == source || is_fifo(destination) != is_fifo(source) {
        let message = "The destination must be another queue of the same type.";
        return Err(JobError::Invalid(message.into()));
    }
    Ok(())
}

/// The most messages of a task's next batch.
fn batch_count(left_count: u64, rate: Option<u64>) -> u16 {
    left_count.min(BATCH_COUNT).min(rate.unwrap_or(u64::MAX)) as u16
}

pub(super) async fn run(shared: &Arc<Shared>) {
    let mut running = FuturesUnordered::new();
    let mut ids = BTreeSet::new();
    let mut searched_end = 0;
    loop {
        tokio::select! {
            Some(id) = running.next() => {
                ids.remove(&id);
                searched_end = 0;
            }
            () = sleep(INTERVAL) => {}
        }
        let image = shared.broker.image();
        let is_changed = searched_end != image.end();
        searched_end = image.end();
        if !is_changed || image.controller_id() != Some(shared.broker.id()) {
            continue;
        }
        for queue in image.queues() {
            let Some(task) = queue.moves.first() else { continue };
            if !task.status.is_active() || ids.contains(&task.id) {
                continue;
            }
            ids.insert(task.id.clone());
            let session = Session::new(shared, Interface::MOVE_TASK, Some(&task.user), task.host);
            let runner = Runner { session, source: Queue::named(&queue.name), task: task.clone() };
            running.push(runner.run());
        }
    }
}

struct Runner {
    session: Session,
    source: Queue,
    task: MoveTask,
}

impl Runner {
    /// Returns the task's id when it has ended, or is no longer this broker's.
    async fn run(mut self) -> String {
        let mut reported = Instant::now();
        while let Some(status) = self.stored_status() {
            let end = match status {
                MoveStatus::Cancelling => Some(MoveStatus::Cancelled),
                _ => self.step().await,
            };
            if end.is_some() || reported.elapsed() >= INTERVAL {
                let MoveTask { id, moved_count, .. } = self.task.clone();
                let report = MoveRequest::Report { id, moved_count, status: end.clone() };
                let is_stored = self.session.change_move(&self.source.group, report).await.is_ok();
                reported = Instant::now();
                if end.is_some() {
                    sleep(INTERVAL).await;
                    if is_stored {
                        break;
                    }
                }
            }
        }
        self.task.id
    }

    fn stored_status(&self) -> Option<MoveStatus> {
        let broker = &self.session.shared.broker;
        let image = self.session.context.image();
        let task = image.queue(&self.source.group)?.moves.first()?;
        let is_own = task.id == self.task.id && image.controller_id() == Some(broker.id());
        Some(task.status.clone()).filter(|status| is_own && status.is_active())
    }

    /// Moves one batch, and keeps to the rate. Returns the status with which the task ends.
    async fn step(&mut self) -> Option<MoveStatus> {
        let began = Instant::now();
        let before = self.task.moved_count;
        match self.move_batch().await {
            Ok(true) => return Some(MoveStatus::Completed),
            Ok(false) if self.task.moved_count > before => {}
            Ok(false) | Err(JobError::Unavailable(_) | JobError::Throttled(_)) => {
                sleep(INTERVAL).await
            }
            Err(error) => {
                return Some(MoveStatus::Failed(error.to_string().chars().take(256).collect()));
            }
        }
        if let Some(rate) = self.task.rate {
            let moved_count = self.task.moved_count - before;
            sleep_until(began + Duration::from_millis(1000 * moved_count / rate)).await;
        }
        None
    }

    /// Returns whether nothing is left to move.
    async fn move_batch(&mut self) -> Result<bool, JobError> {
        let left = self.task.total_count.saturating_sub(self.task.moved_count);
        let max_count = batch_count(left, self.task.rate);
        if max_count == 0 {
            return Ok(true);
        }
        let options = ReceiveOptions {
            max_count,
            lock_ms: Some(LOCK_MS),
            takes_runs: true,
            ..Default::default()
        };
        let jobs = self.session.receive(&self.source, options).await?;
        if jobs.is_empty() {
            // An earlier runner may still hold some.
            let counts = self.session.counts(&self.source).await?;
            return Ok(counts.waiting + counts.hidden == 0);
        }
        let mut by_queue: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for job in &jobs {
            by_queue.entry(self.destination(job)).or_default().push(job);
        }
        let mut outcomes = Vec::new();
        let mut failure = None;
        for (destination, jobs) in by_queue {
            let results = self.send_copies(destination.as_ref(), &jobs).await;
            for (job, result) in jobs.into_iter().zip(results) {
                match result {
                    Ok(_) => {
                        outcomes.push((job.receipt.clone(), Outcome::Delete));
                        self.task.moved_count += 1;
                    }
                    Err(error) => {
                        outcomes.push((job.receipt.clone(), Outcome::Unused));
                        failure.get_or_insert(error);
                    }
                }
            }
        }
        self.session.settle(&self.source, outcomes).await?;
        failure.map_or(Ok(false), Err)
    }

    async fn send_copies(&self, destination: Option<&Queue>, jobs: &[&Job]) -> Each<Sent> {
        let sent = if let Some(queue) = destination {
            let copies = jobs.iter().map(|job| self.copy(job, queue));
            self.session.send(queue, copies.collect()).await
        } else {
            Err(JobError::Invalid("A message is not a dead letter; give a DestinationArn.".into()))
        };
        sent.unwrap_or_else(|error| vec![Err(error); jobs.len()])
    }

    fn destination(&self, job: &Job) -> Option<Queue> {
        let header = |field: &str| {
            let is_field = |name: &str| name.strip_prefix(DEAD_LETTER_PREFIX) == Some(field);
            let (_, value) = job.record.headers.iter().rfind(|(name, _)| is_field(name))?;
            String::from_utf8(value.as_ref()?.to_vec()).ok()
        };
        if let Some(name) = &self.task.destination {
            return Some(Queue::named(name));
        }
        // Any writer of the dead-letter queue can forge these headers.
        let origin = Queue { group: header("group")?, topic: header("topic")? };
        let image = self.session.context.image();
        let queue =
            image.queue(&origin.group).filter(|queue| queue.topics.contains(&origin.topic))?;
        let source = image.queue(&self.source.group)?;
        queue.dead_letter_topics().any(|name| source.topics.contains(name)).then_some(origin)
    }

    fn copy(&self, job: &Job, destination: &Queue) -> NewJob {
        let record = job.record.clone();
        let is_kept =
            |name: &str| !name.starts_with(DEAD_LETTER_PREFIX) && !DROPPED_HEADERS.contains(&name);
        let id = format!("{}-{}-{}", self.task.id, job.partition, record.offset);
        NewJob {
            key: record.key,
            value: record.value,
            headers: record.headers.into_iter().filter(|(name, _)| is_kept(name)).collect(),
            delay_ms: 0,
            deduplication_id: is_fifo(&destination.group).then_some(id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn destination_is_another_queue_of_the_same_type() {
        for (source, destination, is_valid) in [
            ("dead", "mail", true),
            ("dead.fifo", "pay.fifo", true),
            ("dead", "dead", false),
            ("dead", "pay.fifo", false),
            ("dead.fifo", "mail", false),
        ] {
            assert_eq!(check_destination(source, destination).is_ok(), is_valid, "{destination}");
        }
    }

    #[test]
    fn batch_exceeds_neither_the_rest_nor_the_rate_of_a_second() {
        for (left_count, rate, expected) in
            [(1000, None, 100), (1000, Some(5), 5), (3, Some(5), 3), (0, None, 0)]
        {
            assert_eq!(batch_count(left_count, rate), expected, "{left_count} {rate:?}");
        }
    }
}
