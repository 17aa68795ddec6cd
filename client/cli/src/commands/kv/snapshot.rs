//! `synod kv snapshot`: backups of the KV store on a running cluster.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Seek};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;
use synod_client::security::random;
use synod_etcd::messages::{
    Empty, KeyValue, RestoreClear, RestoreFinish, RestoreLoad, RestoreRequest, RestoreResponse,
    RestoreStep, SnapshotLease, SnapshotPart, SnapshotRequest, Text,
};
use synod_etcd::{Error, Rpc};

use super::snapshot_file::{ReadError, Reader, Writer};
use super::store::{Store, StoreArgs};
use crate::terminal::output::{Failure, print};
use crate::terminal::prompt;
use crate::terminal::stop;

/// How often a save begins again because its revision was compacted.
const ATTEMPTS: usize = 3;

/// Bytes of keys in one request of a restore, unless a single key is larger.
const BATCH_SIZE: usize = 512 << 10;

/// Bytes that a key takes in a request beside its name and value, at most.
const NUMBERS_SIZE: usize = 64;

/// What `synod kv snapshot` does.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum SnapshotCommand {
    /// Write all keys, leases and quotas to a file
    Save(SaveArgs),
    /// Replace the contents of the store with those of a file
    Restore(RestoreArgs),
}

#[derive(Debug, Args)]
pub struct SaveArgs {
    /// Output file; an existing file is replaced once the snapshot is complete
    file: PathBuf,
    #[command(flatten)]
    store: StoreArgs,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// File written by `synod kv snapshot save`
    file: PathBuf,
    /// Discard the store's current keys and leases
    #[arg(long)]
    replace: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    store: StoreArgs,
}

/// What a snapshot holds.
#[derive(Debug, Default)]
struct Summary {
    revision: i64,
    key_count: u64,
    /// Bytes of keys and values.
    size: u64,
    leases: BTreeSet<i64>,
    /// Leases that have keys in the snapshot, but ended while it was saved.
    ended_leases: BTreeSet<i64>,
}

impl Summary {
    fn add(&mut self, part: &SnapshotPart) {
        self.revision = part.header.revision;
        self.leases.extend(part.leases.iter().map(|lease| lease.id));
        for KeyValue { key, value, lease, .. } in &part.kvs {
            self.key_count += 1;
            self.size += (key.len() + value.len()) as u64;
            if *lease != 0 && self.leases.insert(*lease) {
                self.ended_leases.insert(*lease);
            }
        }
    }

    fn show(&self, store: &StoreArgs, verb: &str, revision: i64) -> Result<(), Failure> {
        let (keys, leases) = (self.key_count, self.leases.len());
        store.admin.show(&json!({"revision": revision, "keys": keys, "leases": leases}), |_| {
            print(&format!("{verb} {keys} keys and {leases} leases at revision {revision}\n"))
        })
    }
}

pub(super) async fn run(command: SnapshotCommand) -> Result<(), Failure> {
    match command {
        SnapshotCommand::Save(args) => save(args).await,
        SnapshotCommand::Restore(args) => restore(args).await,
    }
}

async fn save(SaveArgs { file: path, store: args }: SaveArgs) -> Result<(), Failure> {
    let fail = |error| failure(&path, error);
    check_regular(&path).map_err(fail)?;
    let mut store = args.store().await?;
    let mut partial = path.clone().into_os_string();
    partial.push(format!(".{}.partial", std::process::id()));
    // Values are often secrets.
    let file = File::options().write(true).create_new(true).mode(0o600).open(&partial);
    let file = file.map_err(fail)?;
    let saved = async {
        let summary = download(&mut store, &file, &path).await?;
        let directory = path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
        file.sync_all().and_then(|()| fs::rename(&partial, &path)).map_err(fail)?;
        File::open(directory).and_then(|it| it.sync_all()).map_err(fail)?;
        Ok(summary)
    };
    let saved = tokio::select! {
        saved = saved => saved,
        () = stop::asked() => Err(Failure::failed("interrupted; no snapshot was saved")),
    };
    let summary = saved.inspect_err(|_| drop(fs::remove_file(&partial)))?;
    summary.show(&args, "saved", summary.revision)
}

async fn download(store: &mut Store, mut file: &File, path: &Path) -> Result<Summary, Failure> {
    let fail = |error| failure(path, error);
    for _ in 0..ATTEMPTS {
        file.set_len(0).and_then(|()| file.rewind()).map_err(fail)?;
        let mut writer = Writer::new(file).map_err(fail)?;
        let (mut summary, mut request) = (Summary::default(), SnapshotRequest::default());
        loop {
            let part: SnapshotPart = match store.read(Rpc::Snapshot, &request).await {
                Err(error) if error == Error::COMPACTED => break,
                part => part.map_err(explain)?,
            };
            summary.add(&part);
            writer.write(&part).map_err(fail)?;
            let Some(next) = part.next else { return Ok(summary) };
            request = next;
        }
    }
    Err(Failure::failed(
        "the snapshot's revision was compacted while it was read; raise kv.history_size, or compact \
         less often",
    ))
}

async fn restore(args: RestoreArgs) -> Result<(), Failure> {
    let (path, replace) = (&args.file, args.replace);
    let file = check_regular(path).and_then(|()| File::open(path));
    let file = file.map_err(|error| failure(path, error))?;
    let summary = verify(&file).map_err(|error| failure(path, error))?;

    let id = random()?.into_iter().take(8).fold(0, |id, byte| id << 8 | u64::from(byte)) | 1;
    let mut restore = Restore { store: args.store.store().await?, id };
    prompt::confirm_on_terminal(
        args.yes || !replace,
        "This discards all current keys and leases.",
    )?;
    let before = restore.send(Empty {}).await?;
    let Summary { revision, key_count, size, .. } = summary;
    let entry_count = key_count + summary.leases.len() as u64;
    let clear = RestoreClear { previous_id: before.id, replace, revision, entry_count, size };
    restore.send(clear.clone()).await?;
    let restored = async {
        while !restore.send(clear.clone()).await?.is_cleared {}
        restore.load(&file, path, &summary, &before.fenced_locks).await?;
        restore.send(RestoreFinish { key_count }).await
    };
    let restored = tokio::select! {
        restored = restored => restored,
        () = stop::asked() => Err(Failure::failed("interrupted")),
    };
    let finished = restored.map_err(|failure| match failure {
        Failure::Failed(reason) => Failure::failed(format!(
            "{reason}. The store rejects requests until a restore finishes: run this command again"
        )),
        other => other,
    })?;
    summary.show(&args.store, "restored", finished.header.revision)
}

/// Reads the whole file, so that a bad one leaves the store as it is.
fn verify(file: &File) -> Result<Summary, ReadError> {
    let (mut reader, mut summary) = (Reader::new(file)?, Summary::default());
    while let Some(part) = reader.next()? {
        summary.add(&part);
    }
    Ok(summary)
}

/// A restore in progress. Its steps are idempotent, so they are retried on any broker.
struct Restore {
    store: Store,
    id: u64,
}

impl Restore {
    async fn send(&mut self, step: impl Into<RestoreStep>) -> Result<RestoreResponse, Failure> {
        let request = RestoreRequest { id: self.id, step: step.into() };
        self.store.read(Rpc::Restore, &request).await.map_err(explain)
    }

    async fn load(
        &mut self,
        mut file: &File,
        path: &Path,
        summary: &Summary,
        fenced_locks: &[Text],
    ) -> Result<(), Failure> {
        // They get the shortest TTL, and expire again.
        let ended = summary.ended_leases.iter().map(|id| SnapshotLease { id: *id, ttl: 0 });
        for leases in Vec::from_iter(ended).chunks(BATCH_SIZE / NUMBERS_SIZE) {
            self.send(RestoreLoad { leases: leases.into(), ..Default::default() }).await?;
        }
        let fail = |error: ReadError| failure(path, error);
        file.rewind().map_err(|error| failure(path, error))?;
        let (mut reader, mut locks) = (Reader::new(file).map_err(fail)?, Vec::new());
        while let Some(SnapshotPart { quotas, leases, mut kvs, .. }) =
            reader.next().map_err(fail)?
        {
            if !quotas.is_empty() || !leases.is_empty() {
                self.send(RestoreLoad { quotas, leases, ..Default::default() }).await?;
            }
            locks.extend(kvs.extract_if(.., |kv| is_lock(kv, fenced_locks)));
            for kvs in batches(kvs) {
                self.send(RestoreLoad { kvs, ..Default::default() }).await?;
            }
        }
        locks.sort_by_key(|kv| kv.create_revision);
        for locks in batches(locks) {
            self.send(RestoreLoad { locks, ..Default::default() }).await?;
        }
        Ok(())
    }
}

/// Whether the key's `create_revision` is a fencing token: it is `NAME/LEASE`, as in etcd's locks
/// and elections, or in the queue of a lock that fences a topic.
fn is_lock(KeyValue { key, lease, .. }: &KeyValue, fenced_locks: &[Text]) -> bool {
    let is_in_queue =
        |name: &Text| key.strip_prefix(name.as_bytes()).is_some_and(|it| it.starts_with(b"/"));
    (*lease != 0 && key.ends_with(format!("/{lease:x}").as_bytes()))
        || fenced_locks.iter().any(is_in_queue)
}

fn batches(kvs: Vec<KeyValue>) -> Vec<Vec<KeyValue>> {
    let (mut batches, mut remaining) = (Vec::<Vec<_>>::new(), 0);
    for kv in kvs {
        let size = NUMBERS_SIZE + kv.key.len() + kv.value.len();
        match batches.last_mut() {
            Some(batch) if size <= remaining => batch.push(kv),
            _ => {
                batches.push(vec![kv]);
                remaining = BATCH_SIZE;
            }
        }
        remaining = remaining.saturating_sub(size);
    }
    batches
}

/// A save must not replace a device, and a restore reads its file twice.
fn check_regular(path: &Path) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(metadata) if !metadata.is_file() => Err(io::Error::other("not a regular file")),
        _ => Ok(()),
    }
}

fn explain(error: Error) -> Failure {
    match error == Error::UNKNOWN_METHOD {
        true => Failure::failed("a broker runs a release without snapshots; upgrade it first"),
        false => error.into(),
    }
}

fn failure(path: &Path, error: impl Display) -> Failure {
    Failure::failed(format!("{}: {error}", path.display()))
}
