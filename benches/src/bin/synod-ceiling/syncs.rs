//! The syncs of one replica: one after the other on its own thread, or overlapping on others.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread;

use crate::store::{lock, spawn};

/// Most threads that sync the files of one commit.
const SYNC_THREADS: usize = 8;

pub(crate) struct Syncs {
    is_overlapping: bool,
    commits: Mutex<Commits>,
    written: Condvar,
    /// Gets the number of durable changes whenever it grows.
    report: Box<dyn Fn(u64) -> io::Result<()> + Send + Sync>,
}

/// Commits that are not reported yet. Each is known by the number of changes up to its end.
#[derive(Default)]
struct Commits {
    waiting: Option<(u64, Vec<Arc<File>>)>,
    /// Oldest first, each with whether its files are synced.
    in_flight: VecDeque<(u64, bool)>,
}

impl Syncs {
    /// Up to `overlap` commits are synced at the same time.
    pub(crate) fn start(
        overlap: u8,
        report: impl Fn(u64) -> io::Result<()> + Send + Sync + 'static,
    ) -> Arc<Syncs> {
        let (is_overlapping, report) = (overlap > 1, Box::new(report));
        let (commits, written) = Default::default();
        let syncs = Arc::new(Syncs { is_overlapping, commits, written, report });
        for _ in (0..overlap).filter(|_| is_overlapping) {
            let syncs = syncs.clone();
            spawn(move || syncs.run());
        }
        syncs
    }

    /// Syncs the files, and reports `change_count` when all earlier commits are durable too.
    pub(crate) fn commit(&self, change_count: u64, files: Vec<Arc<File>>) -> io::Result<()> {
        if !self.is_overlapping {
            return sync_all(&files).and_then(|()| (self.report)(change_count));
        }
        lock(&self.commits).add(change_count, files);
        self.written.notify_one();
        Ok(())
    }

    fn run(&self) -> io::Result<()> {
        loop {
            let commits = self.written.wait_while(lock(&self.commits), |it| it.waiting.is_none());
            let next = commits.unwrap_or_else(PoisonError::into_inner).start_next();
            let Some((change_count, files)) = next else { continue };
            sync_all(&files)?;
            let durable_count = lock(&self.commits).handle_synced(change_count);
            durable_count.map_or(Ok(()), &self.report)?;
        }
    }
}

impl Commits {
    fn add(&mut self, change_count: u64, mut files: Vec<Arc<File>>) {
        files.extend(self.waiting.take().into_iter().flat_map(|(_, earlier)| earlier));
        files.sort_by_key(Arc::as_ptr);
        files.dedup_by_key(|it| Arc::as_ptr(it));
        self.waiting = Some((change_count, files));
    }

    fn start_next(&mut self) -> Option<(u64, Vec<Arc<File>>)> {
        self.waiting.take().inspect(|(count, _)| self.in_flight.push_back((*count, false)))
    }

    /// Returns the number of durable changes, if it has grown.
    fn handle_synced(&mut self, change_count: u64) -> Option<u64> {
        self.in_flight.iter_mut().find(|(count, _)| *count == change_count)?.1 = true;
        let synced = self.in_flight.iter().take_while(|(_, is_synced)| *is_synced).count();
        self.in_flight.drain(..synced).next_back().map(|(count, _)| count)
    }
}

fn sync_all(files: &[Arc<File>]) -> io::Result<()> {
    let sync = |files: &[Arc<File>]| files.iter().try_for_each(|file| file.sync_data());
    thread::scope(|scope| {
        let mut chunks = files.chunks(files.len().div_ceil(SYNC_THREADS).max(1));
        let own = chunks.next().unwrap_or_default();
        let others: Vec<_> = chunks.map(|chunk| scope.spawn(move || sync(chunk))).collect();
        sync(own)?;
        let mut results = others.into_iter().map(|other| other.join());
        results.try_for_each(|it| it.map_err(|_| io::Error::other("a sync panicked"))?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_is_durable_only_after_all_earlier_ones() {
        let mut commits = Commits::default();
        for change_count in [2, 3, 7] {
            commits.add(change_count, Vec::new());
            commits.start_next().expect("it waits");
        }
        assert_eq!([3, 2, 7].map(|it| commits.handle_synced(it)), [None, Some(3), Some(7)]);
    }

    #[test]
    fn commits_that_wait_together_sync_each_file_once() {
        let [a, b, c] = [(); 3].map(|()| Arc::new(tempfile::tempfile().expect("a file")));
        let mut commits = Commits::default();
        commits.add(1, vec![a.clone(), b]);
        commits.add(2, vec![a, c]);
        assert_eq!(commits.start_next().map(|(count, files)| (count, files.len())), Some((2, 3)));
        assert!(commits.start_next().is_none());
    }
}
