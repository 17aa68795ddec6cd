//! S30: the object store has what the metadata says it has, and a backup is one consistent cut.
//!
//! * No name is written with two contents, and all that a partition or a backup lists exists.
//! * Objects and reads from them have the decided batches, and the right aborted transactions.
//! * A tiered log's start moves only forwards, and only on request. It has a gap only where a
//!   deletion was requested before it was tiered: a minority may have applied that.
//! * A backup has all that was decided before its command. None of its records was appended after
//!   one that it lacks was decided. A restore has the same records. A partial backup names each
//!   partition for which that does not hold.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use synod_archive::format::{Contents, Data, SavedTopic, decode};
use synod_cluster::metadata::archive::{Backup, Extent, Task};
use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_log::{AbortedTransaction, Batch, Marker, PartitionKey};
use synod_replica::partition::{Position, RemoteSlice};

use super::{Invariants, s23_compaction};
use crate::agenda::Micros;
use crate::checks::violation::{Checked, Violation, demand};
use crate::workloads::archive::is_restored;
use crate::workloads::compaction::is_compacted;
use crate::workloads::scheduled::SOURCE_KEY;

const NAME: &str = "S30 object store";

type Found<T> = Result<T, Violation>;

fn violated(cause: impl ToString) -> Violation {
    Violation::new(NAME, cause.to_string())
}

pub(crate) fn split(bytes: &Bytes) -> impl Iterator<Item = Batch> + use<> {
    let first = Batch::parse(bytes.clone()).ok();
    std::iter::successors(first, |(_, rest)| Batch::parse(rest.clone()).ok()).map(|it| it.0)
}

/// The aborted transactions of a whole log.
pub(crate) fn aborted_in(bytes: &Bytes) -> Vec<AbortedTransaction> {
    let (mut open, mut aborted) = (BTreeMap::new(), Vec::new());
    for batch in split(bytes).filter(|it| it.header().is_transactional()) {
        let producer_id = batch.header().producer_id().unwrap_or(-1);
        let first_offset = *open.entry(producer_id).or_insert(batch.base_offset());
        if let Some(marker) = Marker::parse(batch.header(), batch.body()) {
            open.remove(&producer_id);
            aborted.extend(
                (!marker.is_commit).then_some(AbortedTransaction { producer_id, first_offset }),
            );
        }
    }
    aborted
}

/// The contents of the simulated store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Objects {
    pub(crate) all: BTreeMap<String, Bytes>,
    /// Includes the deleted ones.
    written: BTreeMap<String, Bytes>,
    manifests: BTreeMap<String, Vec<Extent>>,
    deletion_count: u64,
}

impl Objects {
    pub(crate) fn write(&mut self, name: String, content: Option<Bytes>) -> Checked {
        let Some(content) = content else {
            self.deletion_count += u64::from(self.all.remove(&name).is_some());
            return Ok(());
        };
        let first = self.written.entry(name.clone()).or_insert(content.clone());
        demand(NAME, *first == content, || format!("{name} is written with two contents"))?;
        if name.contains("/topics/") && content.starts_with(b"{") {
            self.manifests.insert(name.clone(), decode(&name, &content).map_err(violated)?);
        }
        self.all.insert(name, content);
        Ok(())
    }

    fn get(&self, name: &str) -> Found<&Bytes> {
        self.all.get(name).ok_or_else(|| violated(format!("{name} is needed, but missing")))
    }

    pub(crate) fn contents(&self, Backup { contents, .. }: &Backup) -> Found<Contents> {
        decode(&contents.name, self.get(&contents.name)?).map_err(violated)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = Backup> {
        self.all
            .iter()
            .take_while(|it| it.0.starts_with("backups/"))
            .flat_map(|it| decode(it.0, it.1))
    }

    /// Visits the objects that have some of these offsets, in order.
    fn walk<'a>(
        &'a self,
        it: &'a Extent,
        offsets: &Range<u64>,
        visit: &mut impl FnMut(&'a Extent, Range<u64>) -> Checked,
    ) -> Checked {
        let offsets = it.start.max(offsets.start)..it.end.min(offsets.end);
        if offsets.is_empty() {
            return Ok(());
        }
        self.get(&it.object.name).and_then(|_| visit(it, offsets.clone()))?;
        let children = (it.level > 0).then(|| &self.manifests[&it.object.name]);
        children.into_iter().flatten().try_for_each(|child| self.walk(child, &offsets, visit))
    }

    /// The batches of these offsets, which must have no hole.
    pub(crate) fn read(&self, root: Option<&Extent>, offsets: Range<u64>) -> Found<Bytes> {
        let (mut bytes, mut end) = (Vec::new(), offsets.start);
        let mut visit = |it: &Extent, part: Range<u64>| {
            if it.level == 0 {
                demand(NAME, part.start == end, || format!("{it:?} follows offset {end}"))?;
                let data = Data::decode(&it.object.name, self.get(&it.object.name)?.clone());
                for batch in data.map_err(violated)?.batches(part) {
                    // Compaction may have joined a gap with the batches before it.
                    let may_overlap = bytes.is_empty() || batch.header().is_gap();
                    demand(NAME, batch.base_offset() == end || may_overlap, || {
                        format!("{:?} follows offset {end}", batch.header())
                    })?;
                    bytes.extend_from_slice(&batch.to_bytes());
                    end = batch.end_offset();
                }
            }
            Ok(())
        };
        root.into_iter().try_for_each(|root| self.walk(root, &offsets, &mut visit))?;
        demand(NAME, end >= offsets.end, || format!("{root:?} lacks the end of {offsets:?}"))?;
        Ok(bytes.into())
    }
}

#[derive(Debug, Default)]
struct Log {
    /// The decided batches by base offset, unless the log is compacted.
    batches: BTreeMap<u64, Batch>,
    /// When a replica's end, and its decided end, first reached an offset.
    appended: Vec<(u64, Micros)>,
    decided: Vec<(u64, Micros)>,
    /// The offsets of a tiered log that are in the store and checked, and their version.
    tiered: Range<u64>,
    version: u64,
    /// Up to where clients had requested deletions when the log became tiered.
    untiered_deletion_end: Option<u64>,
}

#[derive(Debug, Default)]
pub(crate) struct Archive {
    pub(crate) objects: Objects,
    logs: BTreeMap<PartitionKey, Log>,
    /// The decided ends at the command of each backup.
    pub(crate) requested: BTreeMap<String, BTreeMap<PartitionKey, u64>>,
    /// The backups that are checked, by id.
    pub(crate) backups: BTreeMap<u64, Contents>,
    /// What restored topics must have, and whether their backup is complete.
    pub(crate) restoring: BTreeMap<TopicId, (SavedTopic, bool)>,
    /// The image's end and the number of deletions at the last check.
    checked: (u64, u64),
}

impl Archive {
    pub(crate) fn observe(&mut self, key: PartitionKey, end: u64, decided_end: u64, now: Micros) {
        let log = self.logs.entry(key).or_default();
        for (times, end) in [(&mut log.appended, end), (&mut log.decided, decided_end)] {
            times.extend((times.last().map_or(0, |it| it.0) < end).then_some((end, now)));
        }
    }

    pub(crate) fn decided(&mut self, key: PartitionKey, bytes: &Bytes) {
        if !is_compacted(key) && !is_restored(key) {
            self.logs
                .entry(key)
                .or_default()
                .batches
                .extend(split(bytes).map(|it| (it.base_offset(), it)));
        }
    }

    /// Compares the batches before `end`, apart from their leader epochs.
    fn compare(&self, key: PartitionKey, bytes: &Bytes, end: u64) -> Checked {
        split(bytes).take_while(|it| it.base_offset() < end).try_for_each(|batch| {
            let Some(log) = self.logs.get(&key) else { return Ok(()) };
            let Some(known) = log.batches.get(&batch.base_offset()) else { return Ok(()) };
            let expected = known.header();
            let found = batch.header();
            let is_same = expected.crc() == found.crc() && known.body() == batch.body();
            let is_deleted =
                found.is_gap() && Some(batch.end_offset()) <= log.untiered_deletion_end;
            demand(NAME, is_same || is_deleted, || format!("{key} has {expected:?}, not {found:?}"))
        })
    }

    pub(crate) fn check_read(&self, key: PartitionKey, offset: u64, read: &RemoteSlice) -> Checked {
        let (slice, bytes) = (&read.slice, read.slice.batches.concat().into());
        demand(NAME, (slice.first_offset..slice.next_offset).contains(&offset), || {
            format!("{key} at {offset}: {read:?}")
        })?;
        for batch in
            split(&bytes).filter(|it| it.header().is_transactional() && !it.header().is_control())
        {
            let (id, base) = (batch.header().producer_id(), batch.base_offset());
            let mut later = self.logs[&key]
                .batches
                .range(base..)
                .filter(|it| it.1.header().producer_id() == id);
            let marker = later.find_map(|(_, it)| Marker::parse(it.header(), it.body()));
            let is_listed = read.aborted.iter().any(|(it, end)| {
                Some(it.producer_id) == id && (it.first_offset..*end).contains(&base)
            });
            demand(NAME, marker.is_some_and(|it| it.is_commit != is_listed), || {
                format!("{key} at {base} has {marker:?}, but {:?}", read.aborted)
            })?;
        }
        self.compare(key, &bytes, u64::MAX)
    }

    pub(crate) fn check_restored(
        &self,
        key: PartitionKey,
        cut: &Position,
        start: u64,
        bytes: &Bytes,
    ) -> Checked {
        let end = split(bytes).last().map_or(start, |it| it.end_offset());
        // The scheduled topic has a retention.
        let is_whole = (start == cut.start || key == SOURCE_KEY) && end >= cut.end;
        demand(NAME, is_whole, || format!("{key} is restored as {start}..{end} from {cut:?}"))?;
        self.compare(key, bytes, cut.end)
    }

    /// The objects of all partitions and of these backups. Fails if one is missing.
    fn needed<'a>(
        &'a self,
        image: &'a MetadataImage,
        backups: impl Iterator<Item = u64>,
    ) -> Found<BTreeSet<&'a str>> {
        let archived = image.partitions().filter_map(|it| it.1.archived.as_ref());
        let live =
            archived.filter(|it| it.is_tiered || it.generation == image.catalog().state.generation);
        let saved = backups.filter_map(|id| self.backups.get(&id)).flat_map(Contents::partitions);
        let mut names = BTreeSet::new();
        for root in live.flat_map(|it| &it.root).chain(saved.flat_map(|it| &it.2.root)) {
            self.objects.walk(root, &(0..u64::MAX), &mut |it, _| {
                names.insert(&*it.object.name);
                Ok(())
            })?;
        }
        Ok(names)
    }

    /// The objects that should be deleted. One for a partition's next version may still be decided.
    pub(crate) fn unused(&self, image: &MetadataImage) -> Vec<&String> {
        // A late write can bring back the entry of a deleted backup, which an operator must delete.
        if self
            .objects
            .entries()
            .any(|it| image.catalog().backups.iter().all(|known| **known != it))
        {
            return Vec::new();
        }
        let needed = self
            .needed(image, image.catalog().backups.iter().map(|it| it.info.id))
            .unwrap_or_default();
        let pending = Vec::from_iter(image.partitions().map(|(key, it)| {
            let version = it.archived.as_ref().map_or(0, |it| it.version) + 1;
            format!("/{}/{version}.{}.{}.", key.partition, it.round, TopicId::of(key))
        }));
        let names = self
            .objects
            .all
            .keys()
            .filter(|it| it.contains("/topics/") && !needed.contains(it.as_str()));
        names.filter(|name| !pending.iter().any(|it| name.contains(it))).collect()
    }
}

impl Invariants {
    /// Checks the newest decided image.
    pub(crate) fn check_archive(&mut self, image: &MetadataImage) -> Checked {
        let state = (image.end(), self.archive.objects.deletion_count);
        if std::mem::replace(&mut self.archive.checked, state) == state {
            return Ok(());
        }
        for (key, it) in image
            .partitions()
            .filter_map(|(key, it)| Some((key, it.archived.as_ref().filter(|it| it.is_tiered)?)))
        {
            let log = self.archive.logs.entry(key).or_default();
            log.untiered_deletion_end.get_or_insert(self.deletion.allowed_end(key));
            let before = std::mem::replace(&mut log.tiered, it.start..it.tiered_end());
            let is_next = std::mem::replace(&mut log.version, it.version) <= it.version
                && before.start <= it.start
                && before.end <= it.tiered_end();
            demand(NAME, is_next, || format!("{key} had {before:?}, and now has {it:?}"))?;
            if !is_restored(key) {
                self.deletion.check("the controller", key, it.start)?;
            }
            let new = self
                .archive
                .objects
                .read(it.root.as_ref(), before.end.max(it.start)..it.tiered_end())?;
            self.archive.compare(key, &new, u64::MAX)?;
        }
        for backup in &image.catalog().backups {
            if !self.archive.backups.contains_key(&backup.info.id) {
                let contents = self.archive.objects.contents(backup)?;
                let is_marked = backup.info.lacks.is_none() == contents.lacks.is_empty();
                demand(NAME, is_marked, || format!("{backup:?} lacks {:?}", contents.lacks))?;
                self.check_backup(&backup.info.name, &contents)?;
                self.archive.backups.insert(backup.info.id, contents);
            }
        }
        if let Some(Task::RestoreTopic { backup, topic, id, .. }) =
            image.catalog().state.job.as_ref().map(|it| &it.task)
        {
            let topics =
                self.archive.backups.get(&backup.info.id).into_iter().flat_map(|it| &it.topics);
            self.archive.restoring.extend(
                topics
                    .filter(|it| it.name == *topic)
                    .map(|it| (*id, (it.clone(), backup.info.lacks.is_none()))),
            );
        }
        self.archive.needed(image, image.catalog().backups.iter().map(|it| it.info.id)).map(drop)
    }

    fn check_backup(&self, name: &str, contents: &Contents) -> Checked {
        let (archive, mut last_appended, mut first_missing) =
            (&self.archive, None, (Micros::MAX, None));
        for (topic, index, saved) in contents.partitions() {
            let (key, Position { start, end, .. }) =
                (topic.id.partition(index), saved.position.clone());
            let acked = archive.requested[name].get(&key).copied().unwrap_or(0);
            let lack =
                contents.lacks.iter().find(|it| it.topic == topic.name && it.partition == index);
            let ends_early = lack.is_some_and(|it| it.ends_early);
            demand(NAME, end >= acked || ends_early, || {
                format!("{name} ends at {end} in {key}, before {acked}")
            })?;
            let bytes = archive.objects.read(saved.root.as_ref(), start..end)?;
            archive.compare(key, &bytes, u64::MAX)?;
            if let Some(known) = self
                .compaction
                .get(&key)
                .filter(|_| saved.position.stable_end == end && lack.is_none())
            {
                let mut values = s23_compaction::Values::default();
                values.read(0, [bytes.clone()], aborted_in(&bytes))?;
                s23_compaction::check(known, name, end, &values)?;
            }
            let Some(log) = archive.logs.get(&key).filter(|_| !ends_early) else { continue };
            let appended = log.appended.iter().find(|it| it.0 >= end && end > 0);
            last_appended = last_appended.max(appended.map(|it| (it.1, key)));
            let missing = log.decided.iter().find(|it| it.0 > end).map_or(Micros::MAX, |it| it.1);
            first_missing = first_missing.min((missing, Some(key)));
        }
        demand(NAME, last_appended.is_none_or(|it| it.0 <= first_missing.0), || {
            format!(
                "{name} has a batch from {last_appended:?}, but lacks one from {first_missing:?}"
            )
        })
    }
}
