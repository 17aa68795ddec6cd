//! Checks every byte of the logs in a directory, without changing anything.

use super::names;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use synod_cluster::metadata::TopicId;
use synod_log::check::{DirReport, Problem, check_dir};
use synod_log::journal::JournalStore;
use synod_log::{DataDir, OsStorage, PartitionDurable, PartitionKey, Storage};

/// Name of the directory, in a data directory, that holds one directory per partition.
const PARTITIONS: &str = "partitions";

/// Name of the file, in a data directory, that tells how far each partition was acknowledged.
const JOURNAL: &str = "journal";

/// Either of these files makes a directory a broker's data directory.
const IDENTITY_FILES: [&str; 2] = ["meta", "enrolment"];

/// Suffixes of partitions that are being deleted or rebuilt, or were corrupt and set aside.
const NOT_LIVE: [&str; 3] = [".deleted", ".rebuilt", ".corrupt"];

/// What was found in all partitions that were asked for.
#[derive(Debug, Default)]
pub(super) struct Checked {
    partitions: Vec<(PathBuf, Result<DirReport, String>)>,
    /// What is wrong with the data directory's own files.
    problems: Vec<String>,
}

/// Why nothing could be checked.
#[derive(Debug, thiserror::Error)]
pub(super) enum CheckError {
    /// The directory cannot be listed.
    #[error("cannot list {}: {source}", .path.display())]
    List {
        /// The directory.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
    /// There is no log in it.
    #[error(
        "{} contains no log; specify a data directory or a partition directory",
        .0.display()
    )]
    NoLog(PathBuf),
}

/// Checks a data directory's partitions, or one partition's directory.
pub(super) fn check(directory: &Path) -> Result<Checked, CheckError> {
    let storage: Arc<dyn Storage> = Arc::new(OsStorage);
    let mut checked = Checked::default();
    let is_whole = is_data_directory(directory) || directory.join(PARTITIONS).exists();
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let root = if is_whole { directory } else { absolute.ancestors().nth(2).unwrap_or(directory) };
    // Read before the logs: of a running broker's, these then hold at least what the marks say.
    let journal = JournalStore::read(&*storage, &root.join(JOURNAL));
    let partitions = partition_directories(directory)?;
    let mut node = None;
    if is_data_directory(root) {
        match DataDir::inspect(&*storage, root) {
            Ok(identity) => node = Some(identity.node_id),
            Err(error) => checked.problems.push(error.to_string()),
        }
        if let Some(error) = journal.as_ref().err().filter(|_| root.join(JOURNAL).exists()) {
            checked.problems.push(format!("{}: {error}", root.join(JOURNAL).display()));
        }
    }
    let journal = journal.ok();
    let mark = |partition: &Path| {
        let key: PartitionKey = partition.file_name()?.to_str()?.parse().ok()?;
        Some(journal.as_ref()?.get(&key)?.mark)
    };
    for partition in partitions {
        let report = check_dir(&storage, &partition, mark(&partition));
        let report = report.map_err(|error| error.to_string());
        checked.partitions.push((partition, report));
    }
    if let Some(journal) = journal.filter(|_| is_whole) {
        checked.partitions.extend(missing(&root.join(PARTITIONS), &journal, node));
    }
    Ok(checked)
}

fn is_data_directory(path: &Path) -> bool {
    IDENTITY_FILES.iter().any(|name| path.join(name).exists())
}

/// Partitions with acknowledged records and no directory. The journal forgets a partition only
/// after its directory is removed, so those that the metadata deleted or reassigned do not count.
fn missing(
    partitions: &Path,
    journal: &BTreeMap<PartitionKey, PartitionDurable>,
    node: Option<u32>,
) -> Vec<(PathBuf, Result<DirReport, String>)> {
    let metadata = names::learn(partitions);
    let was_removed = |key: PartitionKey| {
        let entry = metadata.partition(TopicId::of(key), key.partition).zip(node);
        metadata.has_deleted(TopicId::of(key))
            || entry.is_some_and(|(it, node)| it.hosts().all(|host| host.number() != node))
    };
    let missing = journal.iter().filter_map(|(key, PartitionDurable { mark, .. })| {
        let path = partitions.join(key.to_string());
        let error = format!(
            "the directory is missing, although records were acknowledged up to offset {mark}"
        );
        (*mark > 0 && !path.is_dir() && !was_removed(*key)).then_some((path, Err(error)))
    });
    missing.collect()
}

/// The directories of a data directory's partitions, or the one that was given; their names are
/// known from then on.
pub(super) fn partition_directories(directory: &Path) -> Result<Vec<PathBuf>, CheckError> {
    let list = |path: &Path| -> Result<Vec<PathBuf>, CheckError> {
        let failed = |source| CheckError::List { path: path.to_owned(), source };
        let entries = std::fs::read_dir(path).map_err(failed)?;
        let mut paths = Vec::new();
        for entry in entries {
            paths.push(entry.map_err(failed)?.path());
        }
        paths.sort();
        Ok(paths)
    };
    let entries = list(directory)?;
    if entries.contains(&directory.join(PARTITIONS)) {
        let is_live = |path: &PathBuf| {
            let name = path.to_string_lossy();
            path.is_dir() && !NOT_LIVE.iter().any(|suffix| name.ends_with(suffix))
        };
        let partitions = directory.join(PARTITIONS);
        names::learn(&partitions);
        return Ok(list(&partitions)?.into_iter().filter(is_live).collect());
    }
    if is_data_directory(directory) {
        return Ok(Vec::new());
    }
    if entries.iter().any(|path| path.extension().is_some_and(|extension| extension == "log")) {
        directory.parent().map(names::learn);
        return Ok(vec![directory.to_owned()]);
    }
    Err(CheckError::NoLog(directory.to_owned()))
}

impl Checked {
    /// Partitions with lost, wrong or unreadable records.
    pub(super) fn corrupt_count(&self) -> usize {
        let is_corrupt =
            |report: &Result<DirReport, String>| !report.as_ref().is_ok_and(DirReport::is_intact);
        self.partitions.iter().filter(|(_, report)| is_corrupt(report)).count()
    }

    /// What is wrong with the data directory's own files.
    pub(super) fn problems(&self) -> &[String] {
        &self.problems
    }

    /// How many partitions were looked at.
    pub(super) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// One line per partition, and one per problem below it.
    pub(super) fn to_text(&self) -> String {
        let mut text = String::new();
        for (path, report) in &self.partitions {
            let name = names::of_directory(path).unwrap_or_else(|| "a partition".into());
            let path = path.display();
            let _ = match report {
                Err(error) => writeln!(text, "{name} in {path}: cannot be read: {error}"),
                Ok(report) => {
                    let count = |of: fn(&_) -> u64| -> u64 { report.segments.iter().map(of).sum() };
                    let verdict = if report.is_intact() { "intact" } else { "CORRUPT" };
                    writeln!(
                        text,
                        "{name} in {path}: {verdict} offsets={}..{} segments={} batches={} size={}",
                        report.start,
                        report.end,
                        report.segments.len(),
                        count(|segment| segment.batch_count),
                        count(|segment| segment.size),
                    )
                }
            };
            for problem in report.iter().flat_map(|report| &report.problems) {
                let (_, kind) = kind_of(problem);
                let (file, position) = (problem.path.display(), problem.position);
                let _ = writeln!(text, "  {file}:{position}: {kind}: {}", problem.what);
            }
        }
        self.problems.iter().fold(text, |text, problem| text + problem + "\n")
    }

    /// The same as one JSON object.
    pub(super) fn to_json(&self) -> Value {
        let partitions: Vec<Value> = self
            .partitions
            .iter()
            .map(|(path, report)| match report {
                Err(error) => {
                    let name = names::of_directory(path);
                    json!({
                        "partition": name,
                        "directory": path,
                        "intact": false,
                        "error": error,
                    })
                }
                Ok(report) => json_report(path, report),
            })
            .collect();
        let count = self.corrupt_count();
        json!({ "damaged_count": count, "partitions": partitions, "problems": self.problems })
    }
}

/// What a problem means. The files of a log do not say how far it was acknowledged, and what was
/// acknowledged last may not be in the journal yet: so what is wrong at the very end, behind all
/// that the journal tells of, may or may not be a loss.
///
/// Returns the released JSON value and the text for people.
fn kind_of(problem: &Problem) -> (&'static str, &'static str) {
    let is_data = problem.path.extension().is_some_and(|extension| extension == "log");
    match (problem.is_serious, is_data) {
        (true, _) => ("damage", "corruption"),
        (false, true) => (
            "damage at the end, perhaps never acknowledged",
            "corruption at the end, possibly never acknowledged",
        ),
        (false, false) => ("harmless", "harmless"),
    }
}

fn json_report(path: &Path, report: &DirReport) -> Value {
    let segments: Vec<Value> = report
        .segments
        .iter()
        .map(|segment| {
            json!({
                "file": segment.path,
                "base_offset": segment.base_offset,
                "end_offset": segment.end_offset,
                "batch_count": segment.batch_count,
                "record_count": segment.record_count,
                "size": segment.size,
                "file_size": segment.file_size,
                "max_timestamp": segment.max_timestamp,
                "sealed": segment.is_sealed,
            })
        })
        .collect();
    let problems: Vec<Value> = report
        .problems
        .iter()
        .map(|problem| {
            json!({
                "file": problem.path,
                "position": problem.position,
                "what": problem.what,
                "kind": kind_of(problem).0,
                "serious": problem.is_serious,
            })
        })
        .collect();
    json!({
        "partition": names::of_directory(path),
        "directory": path,
        "intact": report.is_intact(),
        "start_offset": report.start,
        "end_offset": report.end,
        "segments": segments,
        "problems": problems,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use synod_log::{Batch, ClusterId, Identity, JournalRecord, Log, LogConfig};
    use synod_wire::batch::{BatchBuilder, Compression, NewRecord, ProducerStamp};

    /// Size of each batch below in bytes: a header, and one record of 12.
    const BATCH_SIZE: usize = 73;

    /// A data directory with one partition that holds two batches of one record.
    fn data_directory() -> (tempfile::TempDir, PathBuf) {
        let directory = tempfile::tempdir().expect("a directory");
        let partitions = directory.path().join(PARTITIONS);
        std::fs::create_dir(&partitions).expect("created");
        std::fs::create_dir(partitions.join("x.deleted")).expect("created");
        let partition = partitions.join("p");
        let storage: Arc<dyn Storage> = Arc::new(OsStorage);
        std::fs::create_dir(&partition).expect("created");
        let mut log = Log::create(storage, &partition, LogConfig::default()).expect("created");
        for offset in 0..2 {
            let mut builder = BatchBuilder::new();
            let record = NewRecord { value: Some(b"value"), ..NewRecord::default() };
            builder.append(&record).expect("space");
            let bytes = builder.build(Compression::None, ProducerStamp::NONE).expect("built");
            let (mut batch, _) = Batch::parse(Bytes::from(bytes.to_vec())).expect("a batch");
            batch.stamp(offset, 1);
            log.append(&[batch]).expect("appended");
        }
        (directory, partition)
    }

    fn flip(partition: &Path, position: usize) {
        let segment = partition.join(format!("{:020}.log", 0));
        let mut bytes = std::fs::read(&segment).expect("read");
        bytes[position] ^= 1;
        std::fs::write(&segment, bytes).expect("written");
    }

    #[test]
    fn a_data_directory_and_a_partition_are_checked() {
        let (directory, partition) = data_directory();
        for path in [directory.path(), &partition] {
            let checked = check(path).expect("checked");
            assert_eq!((checked.partition_count(), checked.corrupt_count()), (1, 0));
            let text = checked.to_text();
            assert!(text.contains(": intact offsets=0..2 segments=1 batches=2 "), "{text}");
            let json = checked.to_json();
            assert_eq!(json["partitions"][0]["segments"][0]["record_count"], 2);
            assert_eq!(json["partitions"][0]["segments"][0]["size"], 2 * BATCH_SIZE);
        }
    }

    #[test]
    fn a_flipped_byte_before_intact_batches_is_corruption() {
        let (directory, partition) = data_directory();
        flip(&partition, BATCH_SIZE - 3);
        let checked = check(directory.path()).expect("checked");
        assert_eq!(checked.corrupt_count(), 1, "{}", checked.to_text());
        assert!(checked.to_text().contains(":0: corruption: "), "{}", checked.to_text());
        assert_eq!(checked.to_json()["damaged_count"], 1);
    }

    #[test]
    fn intact_batches_behind_a_corrupt_header_make_it_corruption() {
        for position in [0, 7, 8, 11, 16, 57] {
            let (directory, partition) = data_directory();
            flip(&partition, position);
            let checked = check(directory.path()).expect("checked");
            let text = checked.to_text();
            assert_eq!(checked.corrupt_count(), 1, "byte {position}: {text}");
            assert!(text.contains(":0: corruption: "), "byte {position}: {text}");
            assert!(text.contains("offsets=0..2 "), "byte {position}: {text}");
        }
    }

    #[test]
    fn what_the_journal_tells_of_is_no_torn_end() {
        let (directory, partition) = data_directory();
        let key = PartitionKey { topic: [1; 16], partition: 0 };
        let named = partition.with_file_name(key.to_string());
        std::fs::rename(&partition, &named).expect("renamed");
        let journal = directory.path().join(JOURNAL);
        let identity = Identity { cluster_id: ClusterId([1; 16]), node_id: 1 };
        JournalStore::create(&OsStorage, &journal, identity).expect("created");
        let opened = JournalStore::open(Arc::new(OsStorage), &journal, identity);
        let (mut journal, _) = opened.expect("opened");
        let mut corrupted_at = |durable_end| {
            journal.write(&[JournalRecord::Mark { key, durable_end }]).expect("written");
            let checked = check(directory.path()).expect("checked");
            (checked.corrupt_count(), checked.to_text())
        };
        assert_eq!(corrupted_at(2).0, 0);
        let (count, text) = corrupted_at(3);
        assert!(
            count == 1 && text.contains("corruption: ends at 2, acknowledged up to 3"),
            "{text}"
        );
        flip(&named, 2 * BATCH_SIZE - 3);
        assert_eq!([corrupted_at(1).0, corrupted_at(2).0], [0, 1]);
    }

    #[test]
    fn a_flipped_byte_at_the_very_end_is_told_as_what_it_is() {
        let (directory, partition) = data_directory();
        flip(&partition, 2 * BATCH_SIZE - 3);
        let checked = check(directory.path()).expect("checked");
        assert_eq!(checked.corrupt_count(), 0, "{}", checked.to_text());
        let expected =
            format!(":{BATCH_SIZE}: corruption at the end, possibly never acknowledged: ");
        assert!(checked.to_text().contains(&expected), "{}", checked.to_text());
    }

    #[test]
    fn other_directories_are_refused() {
        let directory = tempfile::tempdir().expect("a directory");
        let error = check(directory.path()).expect_err("empty").to_string();
        assert!(error.contains("contains no log; specify a data directory"), "{error}");
        let error = check(&directory.path().join("none")).expect_err("missing").to_string();
        assert!(error.starts_with("cannot list "), "{error}");
    }
}
