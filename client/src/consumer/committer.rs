//! Committing what is processed of a stream's records, while the stream goes on.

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
/// What is committed of a partition ends before its first record that is not processed yet, so that
/// whoever reads on after a crash misses none. A record that is passed over has to be told too,
/// with [`Committer::mark_processed`]: without that, nothing behind it is ever committed.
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
///             // The group has changed: whoever has the partition now gets the record again.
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
    /// Until the first commit, since a stream may be made outside of a runtime.
    task: Mutex<Option<CommitTask>>,
}

#[derive(Debug)]
struct Request {
    /// The record that is processed; `None` to commit what is known to be.
    record: Option<RecordId>,
    done: oneshot::Sender<Result<(), Error>>,
}

impl Committer {
    /// For the records of a consumer. Nothing more is committed once the guard is dropped.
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

    /// Commits that a record is processed, and with it all before it that are. Does not wait for
    /// earlier records that are not: the commit that follows their end covers this one too.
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
    /// [`Error::Closed`] when the stream was dropped or has ended; else as [`Consumer::commit`],
    /// with `ILLEGAL_GENERATION` also for a record whose partition was let go since it came. The
    /// stream can be read on after that: what is still this member's is part of the next commit,
    /// and the rest comes again, to its new reader.
    pub async fn commit(&self, record: &ConsumerRecord) -> Result<(), Error> {
        self.ask(Some(record.into())).await
    }

    /// Notes that a record is processed, or passed over. The next commit covers it: that of another
    /// record, or an [automatic](super::GroupConfig::auto_commit) one.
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
        // One that is unknown by now comes again, to whoever reads its partition.
        self.progress().finish(&record.into());
    }

    /// Commits all that is known to be processed.
    pub(super) async fn commit_all(&self) -> Result<(), Error> {
        self.ask(None).await
    }

    pub(super) fn progress(&self) -> MutexGuard<'_, Progress> {
        lock(&self.0.progress)
    }

    async fn ask(&self, record: Option<RecordId>) -> Result<(), Error> {
        if let Some(task) = lock(&self.0.task).take() {
            // Whoever waits for a commit may be the one who would have to drive it.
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

/// Sends one commit after the other, so that no older one comes after a newer one.
#[derive(Debug)]
struct CommitTask {
    coordinator: Option<Coordinator>,
    /// `None`: the consumer's partitions were assigned by hand.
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

    /// Answers all of them after one commit.
    async fn answer(&self, requests: Vec<Request>) {
        // Before the places: if the group changes in between, the commit is refused. The other way
        // round it could undo what a partition's new reader has committed.
        let identity = self.identity();
        let mut waiting = Vec::new();
        let places = {
            let mut progress = lock(&self.progress);
            for request in requests {
                match &request.record {
                    Some(record) if !progress.finish(record) => {
                        let error = self.changed(&record.partition.to_string());
                        // Who has given up waiting needs no answer, here and below.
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
        // The coordinator might not refuse it: a group without members takes commits from anybody.
        if identity.generation < 0 {
            Err(self.changed("the group membership"))
        } else {
            Ok(identity)
        }
    }

    /// What a coordinator says to a member of an older generation.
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
