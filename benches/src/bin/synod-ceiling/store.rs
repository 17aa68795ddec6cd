//! Minimal durable storage for the sink: writes batches and syncs them before the response. It adds
//! no checksums, indexes or durability marks.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, IoSlice, Read, Seek, SeekFrom, Write};
use std::net::TcpStream;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;

use bytes::Bytes;
use clap::ValueEnum;

use crate::link;
use crate::majority::Majority;
use crate::wal::Wal;

/// Bytes after which a partition's file is synced behind the WAL.
const BACKGROUND_SYNC_SIZE: u64 = 1 << 20;

/// Writes behind the WAL are padded to a multiple of at most this, which saves the kernel time.
const MAX_PADDING_UNIT: u64 = 64 << 10;
static ZEROS: [u8; MAX_PADDING_UNIT as usize] = [0; _];

/// Requests by which the leader's replica may fall behind.
const QUEUE_LENGTH: usize = 64;

/// Most threads that sync the files of one commit.
const SYNC_THREADS: usize = 8;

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
pub(crate) enum Change<B = Bytes> {
    /// Batches, each with the number of its partition.
    Append(Vec<(i32, B)>),
    DeleteAll,
}

/// Replicas, each with a thread and files of its own.
#[derive(Debug)]
pub(crate) struct Store {
    /// The ways to the leader's replica, and to the followers.
    replicas: Mutex<(SyncSender<Change>, Vec<TcpStream>)>,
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
    shared: Arc<File>,
    wal: Option<Wal>,
    partitions: BTreeMap<i32, Partition>,
    background: SyncSender<Arc<File>>,
    change_count: u64,
}

struct Partition {
    file: Arc<File>,
    size: u64,
    padded_size: u64,
    /// The size when the last sync was requested.
    synced_size: u64,
}

impl Store {
    pub(crate) fn start(layout: Layout, dir: &Path, count: usize) -> io::Result<Store> {
        let majority = Majority::new(count);
        let responses = Responses { waiting: VecDeque::new(), sent_count: 0, majority };
        let responses = Arc::new(Mutex::new(responses));
        let create = |index| Replica::create(layout, dir.join(format!("replica-{index}")));
        let mut followers = Vec::new();
        for index in 1..count {
            let (mut replica, (leader, follower)) = (create(index)?, link::connect()?);
            spawn(move || {
                let report = |count: u64| (&follower).write_all(&count.to_be_bytes());
                link::receive(&follower, |group| replica.apply(group, report))
            });
            followers.push(leader.try_clone()?);
            let (responses, mut synced_count) = (responses.clone(), [0; 8]);
            spawn(move || {
                while (&leader).read_exact(&mut synced_count).is_ok() {
                    lock(&responses).handle_synced(index, u64::from_be_bytes(synced_count));
                }
                Ok(())
            });
        }
        let (replica, (sender, changes)) = (create(0)?, mpsc::sync_channel(QUEUE_LENGTH));
        let own = responses.clone();
        spawn(move || replica.lead(&changes, &own));
        Ok(Store { replicas: Mutex::new((sender, followers)), responses })
    }

    /// Sends the response once the change, and all before it, are durable on a majority.
    pub(crate) fn submit(&self, change: Change, socket: Arc<TcpStream>, response: Vec<u8>) {
        let (own, followers) = &*lock(&self.replicas);
        lock(&self.responses).waiting.push_back((socket, response));
        // A replica that fails ends the process.
        let _ = followers.iter().try_for_each(|follower| link::send(follower, &change));
        let _ = own.send(change);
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
        let shared = Arc::new(File::create(dir.join("shared"))?);
        let wal = match layout {
            Layout::Partitions | Layout::Shared => None,
            Layout::Wal => Some(Wal::create(&dir.join("wal"))?),
        };
        let (background, files) = mpsc::sync_channel::<Arc<File>>(QUEUE_LENGTH);
        spawn(move || files.iter().try_for_each(|file| file.sync_data()));
        Ok(Replica {
            layout,
            dir,
            shared,
            wal,
            partitions: BTreeMap::new(),
            background,
            change_count: 0,
        })
    }

    fn lead(mut self, changes: &Receiver<Change>, responses: &Mutex<Responses>) -> io::Result<()> {
        while let Ok(first) = changes.recv() {
            let group: Vec<_> = [first].into_iter().chain(changes.try_iter()).collect();
            self.apply(&group, |count| {
                lock(responses).handle_synced(0, count);
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Commits changes together, and reports the number of durable changes.
    fn apply<B: Deref<Target = [u8]>>(
        &mut self,
        group: &[Change<B>],
        report: impl FnOnce(u64) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut batches = Vec::new();
        for change in group {
            match change {
                Change::Append(more) => batches.extend(more.iter().map(|(at, it)| (*at, &**it))),
                Change::DeleteAll => self.delete_all()?,
            }
        }
        self.change_count += group.len() as u64;
        sync_all(&self.write(&batches)?)?;
        report(self.change_count)?;
        if self.wal.is_some() {
            self.write_to_partitions(&batches)?;
        }
        Ok(())
    }

    /// Returns the files that have to be synced before the response.
    fn write(&mut self, batches: &[(i32, &[u8])]) -> io::Result<Vec<Arc<File>>> {
        if batches.is_empty() {
            return Ok(Vec::new());
        }
        let all = batches.iter().map(|(_, batch)| *batch);
        if let Some(wal) = &mut self.wal {
            return Ok(vec![wal.append(all)?]);
        }
        if self.layout == Layout::Shared {
            write_all(&*self.shared, all)?;
            return Ok(vec![self.shared.clone()]);
        }
        self.write_to_partitions(batches)
    }

    /// Returns the files that were written to.
    fn write_to_partitions(&mut self, batches: &[(i32, &[u8])]) -> io::Result<Vec<Arc<File>>> {
        let (mut files, has_wal) = (Vec::new(), self.wal.is_some());
        for index in batches.iter().map(|(it, _)| *it).collect::<BTreeSet<_>>() {
            let partition = match self.partitions.entry(index) {
                Entry::Occupied(open) => open.into_mut(),
                Entry::Vacant(entry) => {
                    let file = Arc::new(File::create(self.dir.join(index.to_string()))?);
                    entry.insert(Partition { file, size: 0, padded_size: 0, synced_size: 0 })
                }
            };
            let own = batches.iter().filter(|(it, _)| *it == index).map(|(_, batch)| *batch);
            partition.append(own, has_wal)?;
            if has_wal && partition.size - partition.synced_size >= BACKGROUND_SYNC_SIZE {
                self.background.send(partition.file.clone()).map_err(io::Error::other)?;
                partition.synced_size = partition.size;
            }
            files.push(partition.file.clone());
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

impl Partition {
    fn append<'a>(
        &mut self,
        batches: impl Iterator<Item = &'a [u8]> + Clone,
        pads: bool,
    ) -> io::Result<()> {
        let size: u64 = batches.clone().map(|it| it.len() as u64).sum();
        self.size += size;
        if !pads || self.size <= self.padded_size {
            return write_all(&*self.file, batches);
        }
        let unit = (4 * size).next_power_of_two().min(MAX_PADDING_UNIT);
        self.padded_size = self.size.next_multiple_of(unit);
        write_all(&*self.file, batches.chain([&ZEROS[..(self.padded_size - self.size) as usize]]))?;
        (&*self.file).seek(SeekFrom::Start(self.size)).map(drop)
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

/// Writes with as few calls as possible.
pub(crate) fn write_all<'a>(
    mut to: impl Write,
    parts: impl Iterator<Item = &'a [u8]>,
) -> io::Result<()> {
    let mut parts: Vec<IoSlice<'_>> = parts.map(IoSlice::new).collect();
    let mut rest = &mut parts[..];
    while !rest.is_empty() {
        let written = to.write_vectored(rest)?;
        IoSlice::advance_slices(&mut rest, written);
    }
    Ok(())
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
