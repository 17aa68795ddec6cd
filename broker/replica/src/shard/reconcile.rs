//! Reconciles a shard's partitions with the decided metadata.
//!
//! The image defines which partitions this broker hosts, their leaders and their settings.
//! Reconciliation opens missing partitions, closes and removes those that a decided record deleted,
//! and applies changed settings and leader assignments. Files are opened and removed on other
//! threads, so the shard keeps serving meanwhile.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use synod_cluster::limits::{MOST_OPENED, SHARD_BLOCKING_THREADS};
use synod_cluster::metadata::{
    BrokerId, MetadataImage, PartitionImage, ReplicaChange, TopicId, TopicImage, named,
};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_log::LogConfig;
use synod_log::journal::{JournalRecord, PartitionDurable};
use synod_log::key::PartitionKey;
use synod_paxos::{Ballot, NodeId, Replica};

use super::blank::BlankSearch;
use super::entries::{copies, hosts, marks, promised_by_adding_replicas, replica_set};
use super::{Shard, Work};
use crate::metadata_quorum::METADATA_KEY;
use crate::partition::open::{Copies, Opened, Past, ToOpen, check_promise};
use crate::partition::{Marks, Partition, PartitionError, PartitionView, ReplicaFault, log_config};

/// A shard's progress in applying the metadata.
#[derive(Debug)]
pub(super) struct Reconciler {
    recovered: Arc<BTreeMap<PartitionKey, PartitionDurable>>,
    /// Directories found at startup and not yet checked against the metadata.
    leftovers: Vec<PartitionKey>,
    /// Partitions that the journal had at startup, without a directory; not yet checked either.
    missing: Vec<PartitionKey>,
    pub(super) blank: BlankSearch,
    /// Partitions whose files are being opened. `to_open` has those not yet given to a thread.
    opening: BTreeSet<PartitionKey>,
    to_open: Vec<ToOpen>,
    /// Partitions whose files are being removed. `undeleted` has the failed removals to retry.
    deleting: BTreeSet<PartitionKey>,
    undeleted: BTreeSet<PartitionKey>,
    /// Deleted partitions whose disk space is not freed yet.
    unpurged: Vec<PartitionKey>,
    /// Partitions removed from this broker since startup. Their entries in `recovered` are stale.
    released: BTreeSet<PartitionKey>,
    /// Partitions led here whose replicas are being changed.
    pub(super) changing: BTreeSet<PartitionKey>,
    /// Partitions to be led here that are not ready to serve.
    unready: BTreeSet<PartitionKey>,
    /// Open partitions that may still have the settings or the leader of an earlier image.
    pub(super) outdated: BTreeSet<PartitionKey>,
    /// The image that was reconciled last.
    image: Arc<MetadataImage>,
    /// Partitions that cannot be opened; they are not tried again before a restart.
    refused: BTreeSet<PartitionKey>,
    /// The state for reopening partitions that were closed since startup. It replaces their stale
    /// entries in `recovered`.
    pub(super) pasts: BTreeMap<PartitionKey, Past>,
    /// Partitions that cannot be opened for lack of space, descriptors or memory. They are tried
    /// again until they are in service.
    pub(super) waiting: BTreeSet<PartitionKey>,
}

impl Reconciler {
    pub(super) fn new(
        recovered: Arc<BTreeMap<PartitionKey, PartitionDurable>>,
        leftovers: Vec<PartitionKey>,
    ) -> Reconciler {
        let found: BTreeSet<&PartitionKey> = leftovers.iter().chain([&METADATA_KEY]).collect();
        let unmarked =
            leftovers.iter().filter(|key| recovered.get(key).is_none_or(|it| it.mark == 0));
        Reconciler {
            blank: BlankSearch::new(unmarked.copied().collect()),
            missing: recovered.keys().filter(|key| !found.contains(key)).copied().collect(),
            recovered,
            leftovers,
            opening: BTreeSet::new(),
            to_open: Vec::new(),
            deleting: BTreeSet::new(),
            undeleted: BTreeSet::new(),
            unpurged: Vec::new(),
            released: BTreeSet::new(),
            changing: BTreeSet::new(),
            unready: BTreeSet::new(),
            outdated: BTreeSet::new(),
            image: Arc::default(),
            refused: BTreeSet::new(),
            pasts: BTreeMap::new(),
            waiting: BTreeSet::new(),
        }
    }

    /// The image that was reconciled last.
    pub(super) fn image(&self) -> &Arc<MetadataImage> {
        &self.image
    }

    /// Queues a partition's files to be opened or created.
    pub(super) fn open(&mut self, key: PartitionKey, config: LogConfig, copies: Copies) {
        // A partition that is being removed is opened after the removal.
        let is_there = self.deleting.contains(&key) || self.undeleted.contains(&key);
        if is_there || !self.opening.insert(key) {
            return;
        }
        let past = self.pasts.get(&key).filter(|_| !is_planted(PlantedBug::ReopenedWithOldJournal));
        let past = past.map(|past| Past { copies, ..past.clone() }).unwrap_or_else(|| {
            let journaled = self.recovered.get(&key).filter(|_| !self.released.contains(&key));
            let journaled = journaled.copied().unwrap_or_default();
            Past { journaled, corrupt: Vec::new(), copies }
        });
        self.to_open.push(ToOpen { key, config, past, is_blank: self.blank.has_found(key) });
    }

    /// Takes the queued partitions to open, in groups that share the fixed costs. Each thread gets
    /// at most [`MOST_OPENED`], which bounds both the length of the turn that starts their replicas
    /// and the memory of the logs that wait for that turn. The rest is left to later turns.
    pub(super) fn take_opening(&mut self) -> impl Iterator<Item = Vec<ToOpen>> + '_ {
        // Creating partitions is limited by the CPU and the lock of their parent directory, so more
        // threads would only keep the shards from running.
        let is_new = |it: &ToOpen| it.past.journaled == PartitionDurable::default();
        let threads =
            if self.to_open.last().is_some_and(is_new) { 1 } else { SHARD_BLOCKING_THREADS };
        let size = self.to_open.len().div_ceil(threads).clamp(1, MOST_OPENED);
        std::iter::from_fn(move || {
            if self.to_open.is_empty() {
                self.to_open.shrink_to_fit();
                return None;
            }
            let in_flight = self.opening.len().saturating_sub(self.to_open.len());
            let rest = self.to_open.len().saturating_sub(size);
            (in_flight < threads * MOST_OPENED).then(|| self.to_open.split_off(rest))
        })
    }

    /// Partitions that should be served here and could not be opened.
    pub(super) fn unopened(&self) -> impl Iterator<Item = PartitionKey> + '_ {
        self.refused.iter().chain(&self.waiting).copied()
    }

    /// The faults of partitions that should be served here but are not open.
    pub(super) fn faults(&self) -> impl Iterator<Item = (PartitionKey, ReplicaFault)> + '_ {
        let is_corrupt =
            |key: &&PartitionKey| self.pasts.get(*key).is_some_and(|past| !past.corrupt.is_empty());
        let repaired = self.opening.iter().filter(is_corrupt);
        let corrupted =
            self.refused.iter().chain(repaired).map(|key| (*key, ReplicaFault::Corrupt));
        self.waiting.iter().map(|key| (*key, ReplicaFault::ResourceExhausted)).chain(corrupted)
    }

    /// The mark of a partition that was served before and is closed.
    pub(super) fn past_mark(&self, key: PartitionKey) -> Option<u64> {
        // While the partition is being opened, recovery raises the mark itself.
        let past = self.pasts.get(&key).filter(|_| !self.opening.contains(&key));
        past.map(|past| past.journaled.mark)
    }

    /// Whether a closed replica must be kept. A promise for a later round than the image has shows
    /// that the partition has since been reassigned to this broker, and the replica may have voted.
    fn keeps(&self, key: PartitionKey, entry: &PartitionImage, broker: BrokerId) -> bool {
        let promise = self.pasts.get(&key).and_then(|past| past.journaled.promise);
        hosts(entry, broker) || promise.is_some_and(|promise| promise.promised.round > entry.round)
    }

    /// Whether the partition has no unresolved failure to open.
    fn may_open(&self, key: PartitionKey) -> bool {
        !self.refused.contains(&key) && !self.waiting.contains(&key)
    }
}

impl Shard {
    /// Applies a newer metadata image. If it changes many open partitions, the work continues in
    /// later turns; see [`Shard::carried_out`].
    ///
    /// # Errors
    /// A log failed permanently.
    pub fn handle_image(&mut self, image: &Arc<MetadataImage>) -> Result<(), PartitionError> {
        let me = self.place.broker;
        // Until this incarnation is registered, the image is still being replayed, and its leader
        // assignments are for earlier incarnations of this broker.
        let known = image.broker(me);
        if known.is_none_or(|known| known.incarnation != self.place.incarnation) {
            return Ok(());
        }
        let old = self.reconciler.image.clone();
        if old.default_configs() != image.default_configs()
            || old.version() != image.version()
            || old.broker_configs(me) != image.broker_configs(me)
        {
            self.configs.topic.handle_new_defaults();
        }
        let gone = old.topics_changed_since(image).filter(|it| image.stored_topic(it.id).is_none());
        self.drop_topics(gone.map(|topic| &**topic));
        self.forget_deleted(image);
        self.reconciler.image = image.clone();
        for topic in image.topics_changed_since(&old) {
            self.metrics.follow(topic);
            self.reconcile_topic(&old, topic)?;
        }
        let led = self.led_with_new_preferences(&old, image);
        self.reconciler.outdated.extend(led);
        self.continue_reconciling()?;
        self.reconciler.blank.end();
        self.drop_leftovers(image);
        let place = self.place;
        self.hosts.follow(image, |key| place.owns(key));
        self.partitions.track_changes(self.hosts.topics());
        self.attachments.handle_image();
        if place.shard == 0 {
            self.inbox.calls().handle_image();
        }
        Ok(())
    }

    /// Reconciles the changed partitions of a topic. Open ones are queued in `outdated`.
    fn reconcile_topic(
        &mut self,
        old: &MetadataImage,
        topic: &Arc<TopicImage>,
    ) -> Result<(), PartitionError> {
        let same = old.stored_topic(topic.id).filter(|old| old.has_settings_of(topic));
        for (index, entry) in (0u32..).zip(&topic.partitions) {
            let key = topic.id.partition(index);
            if !self.place.owns(key) || same.and_then(|old| old.partition(index)) == Some(entry) {
                continue;
            }
            if self.partitions.get(&key).is_some() {
                self.reconciler.outdated.insert(key);
            } else {
                self.reconcile_partition(key, topic, entry)?;
            }
        }
        Ok(())
    }

    pub(super) fn is_reconciling(&self) -> bool {
        !self.reconciler.outdated.is_empty() || !self.configs.topic.is_current()
    }

    /// Brings the next few outdated settings and replicas in line with the image. Idle replicas
    /// apply new defaults when they become active.
    pub(super) fn continue_reconciling(&mut self) -> Result<(), PartitionError> {
        if self.configs.topic.update(&self.reconciler.image, self.configs.partitions_per_turn) {
            self.reconciler.outdated.extend(self.partitions.active_keys());
        }
        for _ in 0..self.configs.partitions_per_turn {
            let Some(key) = self.reconciler.outdated.pop_first() else { break };
            let image = self.reconciler.image.clone();
            let Some(topic) = image.stored_topic(TopicId::of(key)) else { continue };
            let Some(entry) = topic.partition(key.partition) else { continue };
            let was_idle = self.partitions.find_active(&key).is_none();
            self.reconcile_partition(key, topic, entry)?;
            if was_idle {
                self.partitions.set_aside_if_idle(key);
            }
        }
        Ok(())
    }

    fn reconcile_partition(
        &mut self,
        key: PartitionKey,
        topic: &Arc<TopicImage>,
        entry: &PartitionImage,
    ) -> Result<(), PartitionError> {
        let (image, me) = (self.reconciler.image.clone(), self.place.broker);
        let is_hosted = hosts(entry, me);
        if let Some(open) = self.partitions.activate(&key) {
            if !is_hosted {
                // Keep a replica that promised a later round: see `Reconciler::keeps`.
                if open.replica().promised().round <= entry.round {
                    open.leave();
                }
                return Ok(());
            }
            open.set_marks(marks(entry));
            open.configure(self.configs.topic.get(&image, topic), &self.configs.broker);
            self.attachments.follow(open.view());
            self.assign_leader(key, entry)?;
            self.follow_copying(key, entry);
        } else if is_hosted && self.reconciler.may_open(key) {
            self.open(key, topic, entry);
        } else if !self.reconciler.may_open(key) && !self.reconciler.keeps(key, entry, me) {
            self.release(key);
        }
        Ok(())
    }

    /// Whether this broker must keep a closed partition.
    pub(super) fn is_kept(&self, key: PartitionKey) -> bool {
        let entry = self.reconciler.image.partition(TopicId::of(key), key.partition);
        entry.is_some_and(|entry| self.reconciler.keeps(key, entry, self.place.broker))
    }

    /// Opens or reopens a partition, if this broker must keep it.
    pub(super) fn reopen(&mut self, key: PartitionKey) {
        let image = self.reconciler.image.clone();
        let Some(topic) = image.stored_topic(TopicId::of(key)) else { return };
        let entry = topic.partition(key.partition);
        let Some(entry) = entry.filter(|_| self.is_kept(key)) else { return };
        self.open(key, topic, entry);
    }

    fn open(&mut self, key: PartitionKey, topic: &Arc<TopicImage>, entry: &PartitionImage) {
        let shared = self.configs.topic.get(&self.reconciler.image, topic);
        let config = log_config(&shared.load(), &self.configs.broker);
        self.reconciler.open(key, config, copies(entry, self.place.broker));
    }

    /// Starts serving newly opened partitions.
    pub(super) fn install(&mut self, opened: Vec<Opened>) -> Result<(), PartitionError> {
        let mut views = Vec::with_capacity(opened.len());
        for one in opened {
            views.extend(self.begin(one)?);
        }
        let keys: Vec<PartitionKey> = views.iter().map(|view| view.key()).collect();
        self.directory.update(views, []);
        let image = self.reconciler.image.clone();
        for key in keys {
            let partition = image.partition(TopicId::of(key), key.partition);
            if let Some(partition) = partition.filter(|it| hosts(it, self.place.broker)) {
                self.assign_leader(key, partition)?;
                self.follow_copying(key, partition);
            }
        }
        Ok(())
    }

    /// Starts a replica's incarnation from its opened files. `None` if opening failed or the
    /// replica is no longer needed.
    fn begin(&mut self, opened: Opened) -> Result<Option<Arc<PartitionView>>, PartitionError> {
        let Opened { key, result } = opened;
        self.reconciler.opening.remove(&key);
        let image = self.reconciler.image.clone();
        let topic = image.stored_topic(TopicId::of(key)).filter(|_| self.is_kept(key));
        let Some(topic) = topic else {
            // The partition was deleted or reassigned while it was being opened.
            if let Err(error) = result
                && error.is_device_failure()
            {
                return Err(error.into());
            }
            self.release(key);
            return Ok(None);
        };
        let result = result.and_then(|(log, mut durable)| {
            if let Some(entry) = topic.partition(key.partition)
                && durable.promised == Ballot::ZERO
                && !is_planted(PlantedBug::ReleasedVotes)
            {
                durable.promised = promised_by_adding_replicas(entry);
            }
            check_promise(&durable).map(|()| (log, durable))
        });
        let (log, durable) = match result {
            Ok(opened) => opened,
            Err(error) if error.is_resource_exhausted() => {
                if self.reconciler.waiting.insert(key) {
                    tracing::warn!(
                        partition = %named(key), %error,
                        "cannot open the partition: out of disk space or file descriptors; retrying"
                    );
                }
                return Ok(None);
            }
            // It is no longer known which data is durable.
            Err(error) if error.is_device_failure() => return Err(error.into()),
            Err(error) => {
                tracing::error!(
                    partition = %named(key), %error,
                    "cannot open the partition, so this replica is offline; fix the cause and \
                     restart the broker"
                );
                self.reconciler.refused.insert(key);
                return Ok(None);
            }
        };
        let config = self.configs.topic.get(&image, topic);
        let metrics = self.metrics.topic(topic);
        let shard = self.place.shard;
        let view = Arc::new(PartitionView::new(key, shard, log.view(), config.clone(), metrics));
        self.reconciler.pasts.remove(&key);
        if self.reconciler.waiting.remove(&key) {
            tracing::info!(partition = %named(key), "opened the partition after retrying");
        }
        let replica = Replica::new(self.configs.replica.clone(), durable);
        let marks = topic.partition(key.partition).map_or(Marks::BeforeAnswers, marks);
        let mut partition = Partition::new(key, log, replica, view.clone(), marks);
        partition.configure(config, &self.configs.broker);
        partition.limit_producers(&self.producer_budget);
        partition.limit_space(self.data_dir.reserve(), &topic.name);
        partition.set_may_be_in_wal(self.wal.holds(key));
        self.attachments.follow(&view);
        self.partitions.insert(partition);
        Ok(Some(view))
    }

    /// Applies the image's leader assignment and replica set to an open partition.
    fn assign_leader(
        &mut self,
        key: PartitionKey,
        image: &PartitionImage,
    ) -> Result<(), PartitionError> {
        let me = self.place.broker;
        let Some(partition) = self.partitions.activate(&key) else { return Ok(()) };
        partition.set_has_absent(image.absent.is_some());
        let preferred = self.reconciler.image.preferred_leader(TopicId::of(key), image);
        partition.set_preferred_leader(image.change.is_none().then_some(NodeId(preferred.0)));
        partition.follow_origins(image, self.directory.remote.get());
        if image.is_only_on(me) {
            partition.handle_last_copy();
        }
        match image.leader == me && image.change.is_some() {
            true => self.reconciler.changing.insert(key),
            false => self.reconciler.changing.remove(&key),
        };
        if image.leader != me {
            partition.handle_other_leader_assigned();
            return Ok(());
        }
        let ballot = Ballot { round: image.round, node: NodeId(me.0) };
        partition.assign_leader(ballot, replica_set(image), &mut self.effects)?;
        if !partition.is_ready() && partition.can_become_ready() {
            self.reconciler.unready.insert(key);
        }
        Ok(())
    }

    /// Closes the partitions of purged topics and removes their files.
    fn drop_topics<'a>(&mut self, topics: impl Iterator<Item = &'a TopicImage>) {
        let mut keys = Vec::new();
        for topic in topics {
            keys.extend((0..).zip(&topic.partitions).map(|(index, _)| topic.id.partition(index)));
            self.hosts.topic_deleted(topic.id.bytes());
            self.metrics.forget(topic.id);
        }
        keys.retain(|key| self.partitions.get(key).is_some() || !self.reconciler.may_open(*key));
        if !keys.is_empty() {
            self.directory.update([], keys.iter().map(|key| (TopicId::of(*key), key.partition)));
        }
        for key in keys {
            if let Some(partition) = self.partitions.remove(&key) {
                drop(partition.close());
            }
            self.release(key);
        }
    }

    /// Drops the state of a closed partition that has left this broker, and removes its files.
    pub(super) fn release(&mut self, key: PartitionKey) {
        let reconciler = &mut self.reconciler;
        reconciler.unready.remove(&key);
        reconciler.changing.remove(&key);
        reconciler.pasts.remove(&key);
        reconciler.waiting.remove(&key);
        reconciler.refused.remove(&key);
        if reconciler.recovered.contains_key(&key) {
            reconciler.released.insert(key);
        }
        self.effects.invalidations.push(key);
        self.delete(key);
    }

    /// Requests the removal of a partition's files. Only a decided record may cause this.
    fn delete(&mut self, key: PartitionKey) {
        if self.reconciler.deleting.insert(key) {
            self.outputs.work.push(Work::Delete(key));
        }
    }

    /// Retries failed removals.
    pub(super) fn delete_again(&mut self) {
        for key in self.reconciler.undeleted.clone() {
            self.delete(key);
        }
    }

    /// Handles the result of a removal. After the last pending one, frees the disk space.
    pub(super) fn handle_deleted(&mut self, key: PartitionKey, deleted: io::Result<()>) {
        self.reconciler.deleting.remove(&key);
        match deleted {
            Ok(()) => {
                self.reconciler.undeleted.remove(&key);
                self.reconciler.unpurged.push(key);
                self.effects.journal.push(JournalRecord::Forget { key });
                // It may have been reassigned to this broker meanwhile.
                self.reopen(key);
            }
            Err(error) => {
                if self.reconciler.undeleted.insert(key) {
                    tracing::error!(
                        partition = %named(key), %error,
                        "cannot delete the partition's files; retrying later"
                    );
                }
            }
        }
        if self.reconciler.deleting.is_empty() {
            self.outputs.work.push(Work::Purge(std::mem::take(&mut self.reconciler.unpurged)));
        }
    }

    /// Removes the directories of partitions that were deleted or reassigned before this startup.
    /// Logs and keeps those that the metadata does not know.
    fn drop_leftovers(&mut self, image: &MetadataImage) {
        for key in std::mem::take(&mut self.reconciler.leftovers) {
            let topic = TopicId::of(key);
            let partition = image.partition(topic, key.partition);
            let is_elsewhere = partition.is_some_and(|it| !it.is_hosted_by(self.place.broker));
            if image.has_deleted(topic) || is_elsewhere {
                self.release(key);
            } else if image.stored_topic(topic).is_none() {
                tracing::warn!(
                    partition = %named(key),
                    "ignoring the directory of a partition that is not in the cluster metadata"
                );
            }
        }
    }

    /// Completes deletions that a restart interrupted between the directory and the journal. A
    /// replica that came back would otherwise report its old records as corrupt.
    fn forget_deleted(&mut self, image: &MetadataImage) {
        let place = self.place;
        for key in std::mem::take(&mut self.reconciler.missing) {
            let promise = self.reconciler.recovered[&key].promise.unwrap_or_default();
            // If it is being added again already, it has no vote and has promised nothing since.
            let is_new = |it: &PartitionImage| {
                matches!(it.change.as_deref(), Some(ReplicaChange::Copying(_)))
                    && !it.origin().contains(&place.broker)
                    && promise.promised.round < it.round
            };
            let is_deleted = match image.partition(TopicId::of(key), key.partition) {
                Some(entry) => !entry.is_hosted_by(place.broker) || is_new(entry),
                None => image.has_deleted(TopicId::of(key)),
            };
            if is_deleted && place.owns(key) {
                self.release(key);
            }
        }
    }

    /// The end offset of the image that is fully applied. `None` while partitions are still being
    /// opened or updated, or are about to become ready as leaders.
    pub fn carried_out(&mut self) -> Option<u64> {
        let partitions = &self.partitions;
        let is_coming = |p: &Partition| !p.is_ready() && p.can_become_ready();
        // Stop at the first unready partition, so that a turn does not scan all of them.
        let unready = &mut self.reconciler.unready;
        while unready.first().is_some_and(|key| !partitions.get(key).is_some_and(is_coming)) {
            unready.pop_first();
        }
        let is_done =
            unready.is_empty() && self.reconciler.opening.is_empty() && !self.is_reconciling();
        is_done.then(|| self.reconciler.image.end())
    }
}
