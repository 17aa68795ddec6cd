//! Runs the sync groups of all shards together, one commit at a time.
//!
//! They then share one commit of the file system's journal. A shard hands over its jobs only when
//! their commit begins, so that they cover all that was appended while they waited.

use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use synod_log::jobs::SyncJob;
use synod_log::key::PartitionKey;
use synod_log::sync::{JobReport, SyncPool};
use synod_replica::device::SyncKind;
use synod_replica::shard::Done;

use super::events::{Event, Events};
use crate::health::watchdog::WatchedSync;

pub(super) type Jobs = Vec<(PartitionKey, SyncJob)>;

/// Shared by a broker's shards.
#[derive(Debug)]
pub(in crate::run) struct GroupCommits {
    pool: Arc<SyncPool>,
    /// While a commit is in progress, the shards that wait for the next one.
    waiting: Mutex<Option<Vec<Arc<Events>>>>,
}

/// Runs when all of its shards have dropped it, so a shard that has stopped delays no other.
#[derive(Debug)]
pub(super) struct GroupCommit {
    all: Arc<GroupCommits>,
    groups: Mutex<Vec<(Arc<Events>, Jobs, WatchedSync)>>,
}

impl GroupCommits {
    pub(in crate::run) fn new(pool: Arc<SyncPool>) -> Arc<GroupCommits> {
        Arc::new(GroupCommits { pool, waiting: Mutex::default() })
    }

    /// The shard gets [`Event::GroupCommit`] when the next commit begins.
    pub(super) fn request(self: &Arc<Self>, shard: Arc<Events>) {
        match &mut *lock(&self.waiting) {
            Some(waiting) => return waiting.push(shard),
            idle => *idle = Some(vec![shard]),
        }
        self.begin_next();
    }

    fn begin_next(self: &Arc<Self>) {
        let shards = match &mut *lock(&self.waiting) {
            Some(waiting) if !waiting.is_empty() => take(waiting),
            idle => return *idle = None,
        };
        let commit = Arc::new(GroupCommit { all: self.clone(), groups: Mutex::default() });
        shards.into_iter().for_each(|it| it.push(Event::GroupCommit(commit.clone())));
    }
}

impl GroupCommit {
    pub(super) fn add(&self, shard: Arc<Events>, jobs: Jobs, watched: WatchedSync) {
        lock(&self.groups).push((shard, jobs, watched));
    }
}

impl Drop for GroupCommit {
    fn drop(&mut self) {
        let (all, mut jobs, mut shards) = (self.all.clone(), Vec::new(), Vec::new());
        for (shard, group, watched) in take(&mut *lock(&self.groups)) {
            let size = group.iter().map(|(_, job)| job.size() as u64).sum();
            shards.push((shard, jobs.len(), SyncKind::Group { size }, watched));
            jobs.extend(group);
        }
        let done = move |JobReport::<Vec<_>> { mut result, waited, took }| {
            all.begin_next();
            for (shard, first, kind, _watched) in shards.into_iter().rev() {
                let own = result.as_mut().map(|it| Done::GroupSynced(it.split_off(first)));
                let report = JobReport { result: own.map_err(|it| *it), waited, took };
                shard.push(Event::Synced { report, kind });
            }
        };
        self.all.pool.submit(|| SyncJob::run_group(jobs), done);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::path::Path;

    use synod_log::batch::Batch;
    use synod_log::{Log, LogConfig, MemoryStorage, Storage};

    use super::*;
    use crate::health::watchdog::ShardProgress;

    async fn next(shard: &Events) -> Event {
        let mut events = Vec::new();
        poll_fn(|cx| shard.poll_ready(cx.waker())).await;
        shard.take(&mut events);
        events.pop().unwrap()
    }

    async fn join(shard: &Arc<Events>, partitions: &[u32]) -> Arc<GroupCommit> {
        let job = |&partition| {
            let (storage, dir) = (Arc::new(MemoryStorage::new(1)), Path::new("/p"));
            storage.create_dir(dir).unwrap();
            let mut log = Log::create(storage, dir, LogConfig::default()).unwrap();
            log.append(&[Batch::gap(&(0..1), 0)]).unwrap();
            (PartitionKey { topic: [7; 16], partition }, log.poll_sync().unwrap())
        };
        let Event::GroupCommit(commit) = next(shard).await else { panic!("no commit") };
        let watched = Arc::<ShardProgress>::default().begin_sync();
        commit.add(shard.clone(), partitions.iter().map(job).collect(), watched);
        commit
    }

    async fn synced(shard: &Events) -> Vec<u32> {
        let Event::Synced { report, .. } = next(shard).await else { panic!("no result") };
        let Ok(Done::GroupSynced(done)) = report.result else { panic!("no group") };
        done.iter().map(|it| it.0.partition).collect()
    }

    #[tokio::test]
    async fn waiting_shards_share_the_next_commit_even_if_one_has_stopped() {
        let commits = GroupCommits::new(Arc::new(SyncPool::spawn(2).unwrap()));
        let [first, second, third] = &[(); 3].map(|()| Arc::<Events>::default());
        for _ in 0..2 {
            for shard in [first.clone(), second.clone(), Arc::default(), third.clone()] {
                commits.request(shard);
            }
            assert!(second.is_empty(), "one commit at a time");
            join(first, &[1]).await;
            assert_eq!(synced(first).await, [1]);
            assert!(Arc::ptr_eq(&join(third, &[4]).await, &join(second, &[2, 3]).await));
            assert_eq!((synced(second).await, synced(third).await), (vec![2, 3], vec![4]));
        }
    }
}
