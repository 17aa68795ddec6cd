//! Offset commits for the processed records of a running stream.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_wire::ErrorCode;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::commits::no_group;
use super::group::member::{Identity, Shared};
use super::group::offsets::{self, CommittedOffset};
use super::progress::{Progress, RecordId};
use super::{Consumer, ConsumerRecord};
use crate::Error;
use crate::cluster::{PerPartition, TopicPartition};
use crate::coordinator::Coordinator;

/// Commits records of a [`RecordStream`](super::RecordStream) once they are processed, in any order
/// and from any task. Cheap to clone.
///
/// A partition's committed offset never passes its first unprocessed record, so no record is missed
/// after a crash. Skipped records must be reported too, with [`Committer::mark_processed`];
/// otherwise no later offset of the partition is ever committed.
///
/// ```no_run
/// use futures_util::TryStreamExt;
/// use synod_client::consumer::{Consumer, ConsumerRecord};
/// # async fn process(record: &ConsumerRecord) {}
/// # async fn example(consumer: Consumer) -> Result<(), synod_client::Error> {
/// let records = consumer.into_stream();
/// let committer = records.committer();
/// let done = records.try_for_each_concurrent(16, |record| {
///     let committer = committer.clone();
///     async move {
///         process(&record).await;
///         if let Err(error) = committer.commit(&record).await {
///             // After a rebalance, the new owner of the partition gets the record again.
///             eprintln!("{}/{}: {error}", record.partition, record.offset);
///         }
///         Ok(())
///     }
/// });
/// done.await
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Committer(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    progress: Arc<Mutex<Progress>>,
    requests: mpsc::UnboundedSender<Request>,
    /// Spawned at the first commit, because a stream may be created outside a runtime.
    task: Mutex<Option<CommitTask>>,
}

#[derive(Debug)]
struct Request {
    /// The record to mark as processed; `None` commits only the progress already recorded.
    record: Option<RecordId>,
    done: oneshot::Sender<Result<(), Error>>,
}

impl Committer {
    /// Creates a committer for a consumer. Dropping the guard stops further commits.
    pub(super) fn new(consumer: &Consumer) -> (Self, DropGuard) {
        let (requests, received) = mpsc::unbounded_channel();
        let progress = Arc::<Mutex<Progress>>::default();
        let closed = CancellationToken::new();
        let task = CommitTask {
            coordinator: consumer.coordinator.clone(),
            membership: consumer.membership.as_ref().map(|membership| membership.shared.clone()),
            instance_id: consumer.member().1,
            progress: progress.clone(),
            requests: received,
            closed: closed.clone(),
        };
        let inner = Inner { progress, requests, task: Mutex::new(Some(task)) };
        (Self(Arc::new(inner)), closed.drop_guard())
    }

    /// Marks a record as processed and commits up to the partition's first unprocessed record. Does
    /// not wait for earlier unprocessed records: the commit after their processing covers this
    /// record too.
    ///
    /// ```no_run
    /// use futures_util::TryStreamExt;
    /// # async fn example(consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let mut records = consumer.into_stream();
    /// let committer = records.committer();
    /// while let Some(record) = records.try_next().await? {
    ///     println!("{:?}", record.value);
    ///     committer.commit(&record).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`] if the stream was dropped or has ended. Otherwise as [`Consumer::commit`],
    /// with `ILLEGAL_GENERATION` also for a record whose partition has since been revoked. The
    /// stream remains usable after that: the next commit covers the partitions that this member
    /// still owns, and the new owners of the others receive the uncommitted records again.
    pub async fn commit(&self, record: &ConsumerRecord) -> Result<(), Error> {
        self.ask(Some(record.into())).await
    }

    /// Marks a record as processed or skipped, without committing. The next commit covers it: that
    /// of another record, or an [automatic](super::GroupConfig::auto_commit) one.
    ///
    /// ```no_run
    /// use futures_util::TryStreamExt;
    /// # async fn example(consumer: synod_client::consumer::Consumer)
    /// # -> Result<(), synod_client::Error> {
    /// let mut records = consumer.into_stream();
    /// let committer = records.committer();
    /// while let Some(record) = records.try_next().await? {
    ///     match record.offset % 100 {
    ///         99 => committer.commit(&record).await?,
    ///         _ => committer.mark_processed(&record),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn mark_processed(&self, record: &ConsumerRecord) {
        // A record that is no longer tracked is delivered again to its partition's owner.
        self.progress().finish(&record.into());
    }

    /// Commits all progress recorded so far.
    pub(super) async fn commit_all(&self) -> Result<(), Error> {
        self.ask(None).await
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.0.progress)
    }

    async fn ask(&self, record: Option<RecordId>) -> Result<(), Error> {
        if let Some(task) = lock(&self.0.task).take() {
            // Commit in a separate task: the caller may be the task that polls the stream.
            tokio::spawn(task.run());
        }
        let (done, answer) = oneshot::channel();
        self.0.requests.send(Request { record, done }).map_err(|_| Error::Closed)?;
        tokio::select! {
            biased;
            answer = answer => answer.map_err(|_| Error::Closed)?,
            // A request that is queued while the task ends on another thread is never dropped.
            () = self.0.requests.closed() => Err(Error::Closed),
        }
    }
}

/// Serializes commits, so that an older commit never overwrites a newer one.
#[derive(Debug)]
struct CommitTask {
    coordinator: Option<Coordinator>,
    /// `None` if the partitions were assigned manually.
    membership: Option<Arc<Shared>>,
    instance_id: Option<Arc<str>>,
    progress: Arc<Mutex<Progress>>,
    requests: mpsc::UnboundedReceiver<Request>,
    closed: CancellationToken,
}

impl CommitTask {
    /// Runs until the consumer or every committer is gone.
    async fn run(mut self) {
        loop {
            let request = tokio::select! {
                biased;
                () = self.closed.cancelled() => return,
                request = self.requests.recv() => request,
            };
            let Some(request) = request else { return };
            let mut requests = vec![request];
            while let Ok(request) = self.requests.try_recv() {
                requests.push(request);
            }
            self.answer(requests).await;
        }
    }

    /// Serves all these requests with a single commit.
    async fn answer(&self, requests: Vec<Request>) {
        // Read the identity before the offsets, so that a rebalance in between makes the
        // coordinator reject the commit. In the other order, the commit could overwrite that of a
        // partition's new owner.
        let identity = self.identity();
        let mut waiting = Vec::new();
        let places = {
            let mut progress = lock(&self.progress);
            for request in requests {
                match &request.record {
                    Some(record) if !progress.finish(record) => {
                        let error = self.changed(&record.partition.to_string());
                        // Here and below, the send fails only if the caller has stopped waiting.
                        let _ = request.done.send(Err(error));
                    }
                    _ => waiting.push(request),
                }
            }
            if waiting.is_empty() {
                return;
            }
            progress.uncommitted()
        };
        let results = match places.is_empty() {
            true => PerPartition::new(),
            false => self.commit(identity, &places).await,
        };
        for Request { record, done } in waiting {
            let _ = done.send(match record {
                Some(record) => results.get(&record.partition).cloned().unwrap_or(Ok(())),
                None => results.values().cloned().collect(),
            });
        }
    }

    async fn commit(
        &self,
        identity: Result<Identity, Error>,
        places: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> PerPartition<()> {
        let committing = async {
            let coordinator = self.coordinator.as_ref().ok_or_else(no_group)?;
            offsets::commit(coordinator, &identity?, self.instance_id.as_deref(), places).await
        };
        let results = committing.await.unwrap_or_else(|error| {
            places.keys().map(|partition| (partition.clone(), Err(error.clone()))).collect()
        });
        let mut progress = lock(&self.progress);
        for (partition, place) in places {
            if matches!(results.get(partition), Some(Ok(()))) {
                progress.note_committed(partition, place.offset);
            }
        }
        results
    }

    fn identity(&self) -> Result<Identity, Error> {
        let Some(membership) = &self.membership else { return Ok(Shared::new().identity()) };
        let identity = membership.identity();
        // Fail locally: an empty group would accept a commit without a generation.
        if identity.generation < 0 {
            Err(self.changed("the group membership"))
        } else {
            Ok(identity)
        }
    }

    /// Builds the error that a coordinator returns to a member of an older generation.
    fn changed(&self, what: &str) -> Error {
        let Some(coordinator) = &self.coordinator else { return no_group() };
        let reason = format!("{what} was lost before the commit");
        let context = format!("group {}", coordinator.group());
        Error::broker(ErrorCode::ILLEGAL_GENERATION, context, Some(&reason))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn commit_that_stays_in_the_closed_queue_fails() {
        let (requests, mut received) = mpsc::unbounded_channel();
        let inner = Inner { progress: Arc::default(), requests, task: Mutex::default() };
        let committer = Committer(Arc::new(inner));
        let mut commit = Box::pin(committer.commit_all());
        assert!((&mut commit).now_or_never().is_none());
        received.close();
        assert!(matches!(commit.now_or_never(), Some(Err(Error::Closed))));
    }
}
