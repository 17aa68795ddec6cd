//! The least that a durable broker does with batches: write them, and sync before it responds.
//! It adds no checksums, indexes or durability marks, and replicas need no network.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, IoSlice, Seek, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use bytes::Bytes;
use clap::ValueEnum;

use crate::majority::Majority;
use crate::space::Written;

/// Size of the WAL, which is overwritten in a loop.
const WAL_SIZE: u64 = 32 << 20;

/// Bytes after which a partition's file is synced behind the WAL.
const BACKGROUND_SYNC_SIZE: usize = 1 << 20;

/// Most threads that sync the files of one replica.
const SYNC_THREADS: usize = 8;

/// Requests by which a replica may fall behind.
const QUEUE_LENGTH: usize = 64;

/// Which files the batches go to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Layout {
    /// A file for each partition, synced before the response
    Partitions,
    /// A WAL that is synced before the response, and a file for each partition that is synced later
    Wal,
    /// One growing file for all partitions, and nothing else
    Shared,
}

/// What a request changes.
#[derive(Debug)]
pub(crate) enum Change {
    /// Batches, each with the number of its partition.
    Append(Vec<(i32, Bytes)>),
    DeleteAll,
}

/// Replicas, each with a thread and files of its own.
#[derive(Debug)]
pub(crate) struct Store {
    replicas: Mutex<Vec<SyncSender<Arc<Change>>>>,
    responses: Arc<Mutex<Responses>>,
}

/// Responses that wait for a majority, in the order of their changes.
#[derive(Debug)]
struct Responses {
    waiting: VecDeque<(Arc<TcpStream>, Vec<u8>)>,
    sent_count: u64,
    majority: Majority,
}

struct Replica {
    layout: Layout,
    dir: PathBuf,
    shared: File,
    /// Each partition's file, and its bytes since the last sync was requested.
    partitions: BTreeMap<i32, (Arc<File>, usize)>,
    background: SyncSender<Arc<File>>,
}

impl Store {
    pub(crate) fn start(layout: Layout, dir: &Path, count: usize) -> io::Result<Store> {
        let majority = Majority::new(count);
        let responses = Responses { waiting: VecDeque::new(), sent_count: 0, majority };
        let responses = Arc::new(Mutex::new(responses));
        let mut replicas = Vec::new();
        for index in 0..count {
            let replica = Replica::create(layout, dir.join(format!("replica-{index}")))?;
            let (sender, changes) = mpsc::sync_channel(QUEUE_LENGTH);
            let responses = responses.clone();
            spawn(move || replica.run(index, &changes, &responses));
            replicas.push(sender);
        }
        Ok(Store { replicas: Mutex::new(replicas), responses })
    }

    /// Sends the response once the change, and all before it, are durable on a majority.
    pub(crate) fn submit(&self, change: Change, socket: Arc<TcpStream>, response: Vec<u8>) {
        let (replicas, change) = (lock(&self.replicas), Arc::new(change));
        lock(&self.responses).waiting.push_back((socket, response));
        for replica in replicas.iter() {
            // A replica that fails ends the process.
            let _ = replica.send(change.clone());
        }
    }
}

impl Responses {
    fn handle_synced(&mut self, replica: usize, count: u64) {
        let Some(end) = self.majority.handle_synced(replica, count) else { return };
        let due: Vec<_> = self.waiting.drain(..(end - self.sent_count) as usize).collect();
        self.sent_count = end;
        for run in due.chunk_by(|(a, _), (b, _)| Arc::ptr_eq(a, b)) {
            let bytes: Vec<u8> = run.iter().flat_map(|(_, response)| response).copied().collect();
            // The client may be gone.
            let _ = (&*run[0].0).write_all(&bytes);
        }
    }
}

impl Replica {
    fn create(layout: Layout, dir: PathBuf) -> io::Result<Replica> {
        fs::create_dir_all(&dir)?;
        let path = dir.join("shared");
        Written::round(&path, if layout == Layout::Wal { WAL_SIZE } else { 0 })?;
        let shared = File::options().write(true).open(path)?;
        let (background, files) = mpsc::sync_channel::<Arc<File>>(QUEUE_LENGTH);
        spawn(move || files.iter().try_for_each(|file| file.sync_data()));
        Ok(Replica { layout, dir, shared, partitions: BTreeMap::new(), background })
    }

    /// Commits all waiting changes together, again and again.
    fn run(
        mut self,
        index: usize,
        changes: &Receiver<Arc<Change>>,
        responses: &Mutex<Responses>,
    ) -> io::Result<()> {
        let mut count = 0;
        while let Ok(first) = changes.recv() {
            let group: Vec<_> = [first].into_iter().chain(changes.try_iter()).collect();
            let mut batches = Vec::new();
            for change in &group {
                match &**change {
                    Change::Append(more) => batches.extend(more),
                    Change::DeleteAll => self.delete_all()?,
                }
            }
            self.commit(&batches)?;
            count += group.len() as u64;
            lock(responses).handle_synced(index, count);
            if self.layout == Layout::Wal {
                self.write_to_partitions(&batches)?;
            }
        }
        Ok(())
    }

    fn commit(&mut self, batches: &[&(i32, Bytes)]) -> io::Result<()> {
        if batches.is_empty() {
            return Ok(());
        }
        if self.layout != Layout::Partitions {
            let size: u64 = batches.iter().map(|(_, batch)| batch.len() as u64).sum();
            if self.layout == Layout::Wal && self.shared.stream_position()? + size > WAL_SIZE {
                self.shared.rewind()?;
            }
            write_all(&self.shared, batches.iter().map(|(_, batch)| batch))?;
            return self.shared.sync_data();
        }
        let files = self.write_to_partitions(batches)?;
        let sync = |files: &[Arc<File>]| files.iter().try_for_each(|file| file.sync_data());
        thread::scope(|scope| {
            let mut chunks = files.chunks(files.len().div_ceil(SYNC_THREADS));
            let own = chunks.next().unwrap_or_default();
            let others: Vec<_> = chunks.map(|chunk| scope.spawn(move || sync(chunk))).collect();
            sync(own)?;
            let mut results = others.into_iter().map(|other| other.join());
            results.try_for_each(|it| it.map_err(|_| io::Error::other("a sync panicked"))?)
        })
    }

    /// Returns the files that were written to.
    fn write_to_partitions(&mut self, batches: &[&(i32, Bytes)]) -> io::Result<Vec<Arc<File>>> {
        let mut files = Vec::new();
        for partition in batches.iter().map(|(it, _)| *it).collect::<BTreeSet<_>>() {
            let (file, unsynced_size) = match self.partitions.remove(&partition) {
                Some(open) => open,
                None => (Arc::new(File::create(self.dir.join(partition.to_string()))?), 0),
            };
            let own = batches.iter().filter(|(it, _)| *it == partition).map(|(_, batch)| batch);
            let mut unsynced_size = unsynced_size + write_all(&file, own)?;
            if self.layout == Layout::Wal && unsynced_size >= BACKGROUND_SYNC_SIZE {
                self.background.send(file.clone()).map_err(io::Error::other)?;
                unsynced_size = 0;
            }
            files.push(file.clone());
            self.partitions.insert(partition, (file, unsynced_size));
        }
        Ok(files)
    }

    fn delete_all(&mut self) -> io::Result<()> {
        for partition in std::mem::take(&mut self.partitions).into_keys() {
            fs::remove_file(self.dir.join(partition.to_string()))?;
        }
        if self.layout == Layout::Shared {
            self.shared.set_len(0)?;
            self.shared.rewind()?;
        }
        Ok(())
    }
}

/// Writes with as few calls as possible, and returns the number of bytes.
fn write_all<'a>(mut file: &File, batches: impl Iterator<Item = &'a Bytes>) -> io::Result<usize> {
    let mut parts: Vec<IoSlice<'_>> = batches.map(|batch| IoSlice::new(batch)).collect();
    let (mut rest, mut size) = (&mut parts[..], 0);
    while !rest.is_empty() {
        let written = file.write_vectored(rest)?;
        IoSlice::advance_slices(&mut rest, written);
        size += written;
    }
    Ok(size)
}

/// Starts a thread whose failure ends the process.
fn spawn(work: impl FnOnce() -> io::Result<()> + Send + 'static) {
    thread::spawn(move || {
        if let Err(error) = work() {
            let _ = writeln!(io::stderr(), "synod-ceiling: cannot store the batches: {error}");
            std::process::exit(1);
        }
    });
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
