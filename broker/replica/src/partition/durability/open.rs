//! Opens a partition's files, and builds the replica's initial state from the log and the journal.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use synod_cluster::metadata::named;
use synod_log::data_dir::DataDir;
use synod_log::journal::{JournalError, JournalRecord, PartitionDurable};
use synod_log::key::PartitionKey;
use synod_log::{LazyLog, Log, LogConfig, LogError, is_resource_exhausted};
use synod_paxos::{Ballot, Durable, NodeId, RoundStart};

pub use crate::partition::error::OpenError;
use crate::partition::{PartitionError, first_batch_base};

/// Whether other brokers hold a partition, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// This is the only copy: unreadable records are lost, and nothing may depend on them.
    One,
    /// Unreadable records are repaired from a peer.
    Several,
}

/// The state of a partition that is known before its files are opened.
#[derive(Clone, Debug)]
pub struct Past {
    /// The partition's state in the journal.
    pub journaled: PartitionDurable,
    /// Offsets that were found unreadable while the broker ran, which opening may not notice.
    pub corrupt: Vec<Range<u64>>,
    pub copies: Copies,
}

impl OpenError {
    /// Whether a resource such as disk space or file descriptors ran out, which is temporary.
    pub fn is_resource_exhausted(&self) -> bool {
        match self {
            OpenError::Log(error) => matches!(error, LogError::ResourceExhausted { .. }),
            OpenError::Io(error) => is_resource_exhausted(error),
            OpenError::Journal(error) => matches!(error, JournalError::DiskFull),
            OpenError::Lost { .. } | OpenError::JournalOutdated { .. } => false,
        }
    }

    /// Whether a write or sync may have failed. The page cache may then hold data that is not on
    /// the device, and reopening the files would treat it as durable. A missing or inaccessible
    /// file is not a device failure.
    pub fn is_device_failure(&self) -> bool {
        let is_device = |error: &io::Error| {
            use io::ErrorKind as Kind;
            let harmless = [Kind::NotFound, Kind::PermissionDenied, Kind::ReadOnlyFilesystem];
            !harmless.contains(&error.kind()) && !is_resource_exhausted(error)
        };
        match self {
            OpenError::Log(LogError::Poisoned) => true,
            OpenError::Log(LogError::Io { source, .. }) | OpenError::Io(source) => {
                is_device(source)
            }
            OpenError::Journal(error) => matches!(error, JournalError::Failed(_)),
            OpenError::Log(_) | OpenError::Lost { .. } | OpenError::JournalOutdated { .. } => false,
        }
    }
}

impl From<OpenError> for PartitionError {
    fn from(error: OpenError) -> PartitionError {
        PartitionError::Open(Box::new(error))
    }
}

/// A partition whose files are to be opened, or created.
#[derive(Debug)]
pub struct ToOpen {
    pub key: PartitionKey,
    pub config: LogConfig,
    pub past: Past,
    /// Its directory is known to hold a log that never had a batch.
    pub is_blank: bool,
}

/// A partition's files after an attempt to open them.
#[derive(Debug)]
pub struct Opened {
    pub key: PartitionKey,
    pub result: Result<(LazyLog, Durable), OpenError>,
}

/// Opens the files of several partitions. The directories of new ones are made durable together.
/// Blocks; `journal` must block until its record is durable.
pub fn open_partitions(
    data_dir: &DataDir,
    partitions: Vec<ToOpen>,
    journal: &mut dyn FnMut(JournalRecord) -> Result<(), JournalError>,
) -> Vec<Opened> {
    let is_there = |key| data_dir.storage().exists(&data_dir.partition_path(key)).unwrap_or(true);
    let is_new =
        |it: &&ToOpen| it.past.journaled == PartitionDurable::default() && !is_there(it.key);
    let new: BTreeSet<PartitionKey> = partitions.iter().filter(is_new).map(|it| it.key).collect();
    let created = match new.is_empty() {
        true => Ok(()),
        false => data_dir.create_partitions(new.iter().copied()),
    };
    let open = |ToOpen { key, config, past, is_blank }: ToOpen| {
        let (storage, path) = (data_dir.storage(), data_dir.partition_path(key));
        let may_be_blank = past.journaled.mark == 0 && !new.contains(&key);
        let result = match &created {
            Err(error) if new.contains(&key) => Err(copy(error).into()),
            _ if is_blank || (may_be_blank && Log::is_blank(&**storage, &path)) => {
                let log = LazyLog::open_blank(storage.clone(), path, config);
                Ok((log, without_batches(past.journaled)))
            }
            _ => recover(data_dir, key, config, &past, &mut *journal)
                .map(|(log, durable)| (log.into(), durable)),
        };
        Opened { key, result }
    };
    partitions.into_iter().map(open).collect()
}

/// Clones an I/O error, to report it for several partitions.
fn copy(error: &io::Error) -> io::Error {
    match error.raw_os_error() {
        Some(code) => io::Error::from_raw_os_error(code),
        None => io::Error::new(error.kind(), error.to_string()),
    }
}

/// Opens a partition's files, or creates them if this broker never had any, and returns the log and
/// the replica's initial state. `journal` makes a record durable before it returns.
///
/// Batches recovered beyond the durability mark are synced, and the mark is raised, before the
/// replica may report them to its peers.
///
/// # Errors
/// See [`OpenError`].
pub fn recover(
    data_dir: &DataDir,
    key: PartitionKey,
    config: LogConfig,
    past: &Past,
    mut journal: impl FnMut(JournalRecord) -> Result<(), JournalError>,
) -> Result<(Log, Durable), OpenError> {
    let mark = past.journaled.mark;
    let (mut log, lost) = open_log(data_dir, key, config, past, &mut journal)?;
    while let Some(job) = log.poll_sync() {
        log.handle_synced(job.run())?;
    }
    let faulty = match past.copies {
        Copies::One => log.faulty(),
        Copies::Several => lost.or_else(|| faulty_from(&log, past)),
    };
    for offsets in log.corrupt().iter().chain(&faulty) {
        tracing::error!(
            partition = %named(key), ?offsets,
            "acknowledged records are corrupt or missing; another replica will repair them, or if \
             there is none, restore a backup or run synod log repair"
        );
    }
    // Synced batches may have been acknowledged before the mark was raised, and so may lost ones.
    // The mark must cover both, so that the next startup still detects the loss.
    let wanted = match (past.copies, &faulty) {
        (Copies::One, Some(_)) => mark,
        (_, Some(faulty)) => mark.max(log.durable_end()).max(faulty.end),
        (_, None) => mark.max(log.durable_end()),
    };
    // Write even an unchanged mark: the previous incarnation's may not be durable yet.
    let owes = faulty.is_some() && past.copies == Copies::Several;
    if wanted > mark || owes {
        journal(JournalRecord::Mark { key, durable_end: wanted })?;
    }
    // The previous incarnation may have trimmed the log and ended before it journaled that.
    if log.start() > past.journaled.start {
        journal(JournalRecord::Start { key, offset: log.start() })?;
    }
    let durable = durable(&log, past.journaled, faulty)?;
    Ok((log, durable))
}

/// Checks that the log has no round above the promised one. A promise is durable before any batch
/// of its round, so such a round means that the journal is an older copy and has lost promises.
pub(crate) fn check_promise(durable: &Durable) -> Result<(), OpenError> {
    match durable.rounds.iter().rfind(|it| it.base < durable.log_end) {
        Some(&RoundStart { round, .. }) if round > durable.promised.round => {
            Err(OpenError::JournalOutdated { round })
        }
        _ => Ok(()),
    }
}

/// Opens the log. If the whole log is lost and the replica has peers, returns an empty log and the
/// lost offsets.
fn open_log(
    data_dir: &DataDir,
    key: PartitionKey,
    config: LogConfig,
    past: &Past,
    journal: &mut impl FnMut(JournalRecord) -> Result<(), JournalError>,
) -> Result<(Log, Option<Range<u64>>), OpenError> {
    let mark = past.journaled.mark;
    let device = data_dir.storage().clone();
    let path = data_dir.partition_path(key);
    let mut lost_end = mark;
    let opened = match Log::open(device.clone(), &path, config.clone(), mark) {
        Err(_) if !device.exists(&path)? => None,
        opened => Some(opened?),
    };
    if let Some((mut log, report)) = opened {
        // Check these ranges again: they may have been repaired, or the read error was transient.
        past.corrupt.iter().for_each(|range| log.verify(range));
        if !report.is_clean() {
            tracing::info!(partition = %named(key), ?report, "recovered the partition's log");
        }
        if past.copies == Copies::One || !is_head_lost(&log) {
            return Ok((log, None));
        }
        tracing::error!(
            partition = %named(key), corrupt = ?log.corrupt(),
            "start of the log is corrupt; moving it aside to replicate it again"
        );
        // Batches beyond the mark may also have been acknowledged.
        lost_end = mark.max(log.end());
        journal(JournalRecord::Mark { key, durable_end: lost_end })?;
        drop(log);
        data_dir.set_partition_aside(key)?;
    } else if mark > 0 && past.copies == Copies::One {
        return Err(OpenError::Lost { mark });
    }
    let log = Log::create(device, &data_dir.create_partition(key)?, config)?;
    Ok((log, (lost_end > 0).then_some(0..lost_end)))
}

/// The first range that is known to be unreadable.
fn first_corrupt(log: &Log) -> Option<&Range<u64>> {
    log.corrupt().iter().min_by_key(|range| range.start)
}

/// Whether the first batch of a trimmed log is unreadable. There is then no batch boundary to
/// truncate at, and nothing to keep: the log start offset may lie inside that batch, and no peer
/// could replicate from there.
fn is_head_lost(log: &Log) -> bool {
    let start = log.start();
    first_corrupt(log).is_some_and(|range| range.start <= start && start > 0)
}

/// The range from the first unreadable offset to the end of all possibly accepted batches. Batches
/// after the first corruption are withheld until it is repaired: the core's log must be contiguous.
fn faulty_from(log: &Log, past: &Past) -> Option<Range<u64>> {
    let first = first_corrupt(log)?;
    let corrupt_end = log.corrupt().iter().map(|range| range.end).max().unwrap_or(first.end);
    let end = first.end.max(corrupt_end).max(log.durable_end()).max(past.journaled.mark);
    Some(first.start..end)
}

/// Builds the initial state of the replica's new incarnation.
fn durable(
    log: &Log,
    journaled: PartitionDurable,
    faulty: Option<Range<u64>>,
) -> Result<Durable, LogError> {
    let rounds = log.epochs().entries().iter().filter_map(|entry| {
        let round = u32::try_from(entry.leader_epoch).ok()?;
        Some(RoundStart { round, base: entry.start })
    });
    Ok(Durable {
        log_start: first_batch_base(log)?,
        log_end: faulty.as_ref().map_or(log.durable_end(), |faulty| faulty.start),
        faulty_end: faulty.map(|faulty| faulty.end),
        deleted_end: journaled.start.max(log.start()),
        protected_end: journaled.decided_end,
        rounds: rounds.collect(),
        ..without_batches(journaled)
    })
}

/// The initial state of a replica whose log has never held a batch.
fn without_batches(journaled: PartitionDurable) -> Durable {
    let promise = journaled.promise.unwrap_or_default();
    let ballot = |ballot: synod_log::journal::Ballot| Ballot {
        round: ballot.round,
        node: NodeId(ballot.node),
    };
    Durable {
        promised: ballot(promise.promised),
        accepted_ballot: ballot(promise.accepted),
        deleted_end: journaled.start,
        ..Durable::default()
    }
}
