//! A shard's job queue, which any thread can push to. Pushing never blocks: each job belongs to a
//! call or request in flight, and those are bounded at their source.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::MutexGuard;
use std::task::{Poll, Waker};

use synod_cluster::controller::ControllerRequest;
use synod_cluster::reply::Reply;
use synod_cluster::state_log::Request;
use synod_log::key::PartitionKey;

use super::{Calls, lock};
use crate::partition::{AppendRequest, DeleteReply, Partition, Position};

/// An attached service: its partition, and the index of its kind.
pub type ServiceId = (PartitionKey, usize);

type Look = dyn FnOnce(Option<&Partition>) + Send;

/// Work for a shard's next turn.
pub enum Job {
    Serve(PartitionKey, Box<dyn Request>),
    Append(AppendRequest),
    /// Delete the records before an offset, if the replica leads.
    Delete(PartitionKey, u64, Option<DeleteReply>),
    /// The same, but the records in the object store stay.
    DeleteLocal(PartitionKey, u64, DeleteReply),
    /// Hold back all appends for a backup's cut.
    Pause {
        id: PauseId,
        round_trip_ms: u64,
        reply: Reply<()>,
    },
    Unpause(PauseId, Reply<Option<Positions>>),
    Inspect(PartitionKey, Box<Look>),
    /// Ask a quorum whether the replica leads in this round.
    Confirm(PartitionKey, u32, Reply<bool>),
    Run(Task),
    Controller(ControllerRequest),
    /// A replicated service has an event; the turn steps all of those services.
    Wake,
}

/// Slow work for another thread.
pub struct Task(pub(crate) Box<dyn FnOnce() + Send>);

impl Task {
    /// Blocks.
    pub fn run(self) {
        (self.0)();
    }
}

#[derive(Default)]
pub(super) struct Queue {
    pub(super) jobs: Vec<Job>,
    woken: BTreeSet<ServiceId>,
    driver: Option<Waker>,
    is_closed: bool,
}

/// A shard's end of its queue. Dropping it fails the jobs that are left, and all later ones.
#[derive(Debug)]
pub struct Inbox {
    calls: Calls,
    shard: usize,
}

impl Calls {
    pub fn inbox(&self, shard: usize) -> Inbox {
        Inbox { calls: self.clone(), shard }
    }

    /// Ready when the shard needs a turn; otherwise `waker` is woken then.
    pub fn poll_inbox(&self, shard: usize, waker: &Waker) -> Poll<()> {
        let mut queue = lock(&self.0.queues[shard]);
        if !queue.is_empty() {
            return Poll::Ready(());
        }
        queue.driver.get_or_insert_with(|| waker.clone()).clone_from(waker);
        Poll::Pending
    }

    pub fn submit(&self, shard: usize, job: Job) {
        self.change(shard, |queue| queue.jobs.push(job));
    }

    pub(super) fn wake(&self, shard: usize, service: ServiceId) {
        self.change(shard, |queue| _ = queue.woken.insert(service));
    }

    fn change(&self, shard: usize, change: impl FnOnce(&mut Queue)) {
        let Some(mut queue) = self.0.queues.get(shard).map(lock).filter(|it| !it.is_closed) else {
            return;
        };
        change(&mut queue);
        let driver = queue.driver.take();
        drop(queue);
        if let Some(driver) = driver {
            driver.wake();
        }
    }
}

impl Queue {
    fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.woken.is_empty()
    }
}

impl Inbox {
    pub fn calls(&self) -> &Calls {
        &self.calls
    }

    pub fn is_empty(&self) -> bool {
        self.queue().is_empty()
    }

    pub fn take_jobs(&self) -> Vec<Job> {
        std::mem::take(&mut self.queue().jobs)
    }

    /// The attached services that need a step.
    pub fn take_woken(&self) -> BTreeSet<ServiceId> {
        std::mem::take(&mut self.queue().woken)
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        lock(&self.calls.0.queues[self.shard])
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.queue().is_closed = true;
        drop(self.take_jobs());
        self.calls.fail_all();
    }
}

impl fmt::Debug for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Job")
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Task")
    }
}

/// A controller's round, and the number of a cut in it.
pub type PauseId = (u32, u64);

/// The partitions that a shard led when it paused.
pub type Positions = Vec<(PartitionKey, Position)>;
