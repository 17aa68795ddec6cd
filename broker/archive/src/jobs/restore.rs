//! Restores a cluster or one topic. Topics stay hidden until all of them have their records.

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_cluster::config::StoreAccess;
use synod_cluster::controller::archive::{JobStep, RestoredTopic};
use synod_cluster::metadata::archive::Backup;
use synod_cluster::metadata::image::ConfigMap;
use synod_cluster::metadata::mirror::MirrorChange;
use synod_cluster::metadata::{InternalTopic, TopicId, is_internal, policy};
use synod_cluster::security::Change;
use synod_groups::transactions::TRANSACTIONS_TOPIC;
use synod_wire::backup::BackupInfo;

use super::Run;
use super::losses::Missing;
use super::transfer::{Transfer, share};
use crate::fault::{Fault, Result};
use crate::format::{self, AccessKeys, SavedTopic, names};
use crate::limits::SKIPPED_ROUNDS;
use crate::peers::{Request, Restoration};
use crate::status::default_warnings;

/// Far more producer ids than the old cluster has used since the backup.
const SKIPPED_PRODUCER_IDS: u64 = 1 << 32;

/// Most metadata records of one step.
const RECORD_COUNT: usize = 50;

impl Run<'_> {
    pub(super) async fn restore_cluster(&self, backup: &Backup) -> Result {
        let archive = self.archive;
        let contents = archive.contents(backup).await?;
        let skips_corrupt = archive.config.backup.restore_skip_corrupt;
        let losses = self.assess(&contents, |_| true, skips_corrupt).await?;
        // A coordinator that lacks records would leave some transactions open for good.
        let committed = if losses.affects(TRANSACTIONS_TOPIC) {
            Some(self.committed_producers(&contents, &losses).await?)
        } else {
            None
        };
        self.add_topics(&backup.info, &contents.topics).await?;
        let loads = contents.topics.iter().flat_map(|topic| {
            loads(topic, |index| losses.of(&topic.name, index), committed.as_deref())
        });
        self.load(loads.collect()).await?;

        let (mut records, is_enforced) = policy::with_enforcement(contents.records);
        records.extend(self.access_keys(&contents.access_keys)?.into_iter().map(Into::into));
        let producer_id_end = contents.producer_id_end.saturating_add(SKIPPED_PRODUCER_IDS);
        records.push(MirrorChange::ProducerIdsSkipped(producer_id_end).into());
        for records in records.chunks(RECORD_COUNT) {
            self.step(JobStep::Apply(records.to_vec())).await?;
        }
        self.pause_retention(contents.topic_defaults).await?;
        if is_enforced {
            self.note_enforcement();
        }
        // A coordinator would take a hidden topic for a deleted one, so they all start last.
        let (internal, others): (Vec<_>, Vec<_>) =
            contents.topics.iter().partition(|topic| is_internal(&topic.name));
        for topics in others.chunks(RECORD_COUNT).chain([&internal[..]]) {
            self.step(JobStep::RevealTopics(topics.iter().map(|topic| topic.id).collect())).await?;
        }
        if !archive.image().mirrors().is_empty() {
            self.note("all mirrors are paused; continue them with `synod mirror resume`".into());
        }
        Ok(())
    }

    fn access_keys(&self, saved: &AccessKeys) -> Result<Vec<Change>> {
        let changes = saved.open(&self.archive.keys)?;
        if changes.len() < saved.count {
            self.note(saved.omission().unwrap_or_else(|| {
                let count = saved.count;
                format!(
                    "{count} access key(s) of the SQS API are not restored, because \
                     backup.key_file is not set; replace them with `synod access-key create`"
                )
            }));
        }
        Ok(changes)
    }

    fn note_enforcement(&self) {
        let acl = &self.archive.config.acl;
        if !self.archive.image().enforces_acls(acl) {
            self.note("the backup's ACLs are not enforced, because acl.enabled is false".into());
        } else if !acl.enabled {
            self.note("the backup's ACLs are enforced; acl.super_users names who is exempt".into());
        }
    }

    async fn pause_retention(&self, old_defaults: ConfigMap) -> Result {
        let archive = self.archive;
        self.step(JobStep::PauseRetention(old_defaults.clone())).await?;
        archive.expect(|| archive.image().catalog().is_retention_paused()).await?;
        self.note(
            "retention is paused; see what it would delete with `synod backup resume-retention \
             --dry-run`, and resume it before the disks are full"
                .into(),
        );
        // The brokers' own values may yet replace the policy of the backup.
        archive.expect(|| policy::settle(&archive.image()).is_empty()).await?;
        let defaults = archive.configs(&archive.image()).topic_defaults();
        default_warnings(&old_defaults, &defaults)
            .into_iter()
            .for_each(|warning| self.note(warning));
        Ok(())
    }

    pub(super) async fn restore_topic(
        &self,
        backup: &Backup,
        source: &str,
        (name, id): (&str, TopicId),
        skips_corrupt: bool,
    ) -> Result {
        let contents = self.archive.contents(backup).await?;
        let mut topic = SavedTopic { id, name: name.into(), ..contents.topic(source)?.clone() };
        self.keep_records(&mut topic.configs, &contents.topic_defaults);
        let has_open =
            topic.partitions.iter().any(|saved| saved.position.stable_end < saved.position.end);
        let is_needed = |name: &str| name == source || (has_open && name == TRANSACTIONS_TOPIC);
        let losses = self.assess(&contents, is_needed, skips_corrupt).await?;
        let committed = if has_open {
            self.committed_producers(&contents, &losses).await.map_err(with_remedy)?
        } else {
            Vec::new()
        };
        self.add_topics(&backup.info, std::slice::from_ref(&topic)).await?;
        self.load(loads(&topic, |index| losses.of(source, index), Some(&committed))).await?;
        self.step(JobStep::RevealTopics(vec![id])).await
    }

    /// Changes the settings of a single topic so that its records stay as they are.
    fn keep_records(&self, configs: &mut ConfigMap, old_defaults: &ConfigMap) {
        let mut changes = vec![("retention.ms", "-1", "old records do not expire at once")];
        if configs.get("schedule.target").is_some_and(|target| !target.is_empty()) {
            changes.push(("schedule.paused", "true", "the records are not delivered again"));
        }
        let defaults = self.archive.configs(&self.archive.image()).topic_defaults();
        for (name, harmless) in [("retention.bytes", "-1"), ("cleanup.policy", "delete")] {
            let old = old_defaults.get(name).map_or(harmless, String::as_str);
            if !configs.contains_key(name) && defaults.get(name).is_some_and(|value| value != old) {
                changes.push((name, old, "the different default of this cluster does not apply"));
            }
        }
        for (name, value, purpose) in changes {
            let old = configs.insert(name.into(), value.into());
            if old.as_deref() != Some(value) {
                self.note(format!("{name} is now {value}, so that {purpose}"));
            }
        }
    }

    async fn add_topics(&self, backup: &BackupInfo, topics: &[SavedTopic]) -> Result {
        let archive = self.archive;
        let exists = |topic: &SavedTopic| archive.image().stored_topic(topic.id).is_some();
        if topics.iter().flat_map(|topic| &topic.partitions).any(|saved| saved.tiered().is_some()) {
            self.note_shared_objects(backup);
            if archive.access != StoreAccess::ReadOnly && !topics.iter().any(exists) {
                self.claim(backup).await?;
            }
        }
        let added = stream::iter(topics).map(|topic| self.step(JobStep::AddTopic(restored(topic))));
        added.buffer_unordered(RECORD_COUNT).try_collect::<()>().await?;
        archive.expect(|| topics.iter().all(exists)).await?;
        let count = archive.image().brokers().len();
        if topics.iter().any(|topic| topic.replication_factor > count) {
            self.note(format!("replication factors are lowered to {count}, the number of brokers"));
        }
        Ok(())
    }

    fn note_shared_objects(&self, BackupInfo { cluster_id: owner, name, .. }: &BackupInfo) {
        let archive = self.archive;
        if archive.access == StoreAccess::ReadOnly {
            self.note(format!(
                "the object store is read-only, so tiered records are readable only while backup \
                 {name} exists, and new ones stay on the disks"
            ));
        } else if *owner != archive.cluster_id()
            && !archive.image().catalog().state.adopted.contains(owner)
        {
            self.note(format!(
                "tiered topics read the objects of cluster {owner}; if this cluster replaces that \
                 one for good, run `synod backup adopt {owner}`"
            ));
        }
    }

    /// Makes all clusters keep a backup's tiered records for this one.
    async fn claim(&self, backup: &BackupInfo) -> Result {
        let archive = self.archive;
        let own = archive.cluster_id();
        if backup.cluster_id != own {
            let name = format!("{}/{own}", names::readers(backup));
            archive.put_as(name, vec![format::encode(&own)]).await.map_err(|fault| {
                Fault::Unavailable(format!(
                    "{fault}; for a drill with keys that cannot write, set object_store.access to \
                     read-only"
                ))
            })?;
        }
        archive.publish_claims().await?;
        // If the entry still exists, a cleanup sees the claims before any grace period ends.
        if backup.cluster_id != own && archive.read_entry(backup.clone()).await?.is_none() {
            return Err(Fault::Rejected(format!("backup {} has been deleted", backup.name)));
        }
        Ok(())
    }

    async fn load(&self, mut transfers: Vec<Transfer>) -> Result {
        let image = self.archive.image();
        // An earlier controller has finished the topics that are visible.
        transfers.retain(|transfer| image.topic_by_id(TopicId::of(transfer.key)).is_none());
        self.expect_bytes(transfers.iter().map(|transfer| transfer.size).sum());
        let loads = stream::iter(&transfers).map(async |transfer| {
            let loaded = self.transfer(transfer).await;
            loaded.map(drop).map_err(|fault| with_remedy(fault.of(self.name_of(transfer.key))))
        });
        loads.buffer_unordered(self.concurrency()).try_collect().await
    }
}

fn with_remedy(fault: Fault) -> Fault {
    match fault {
        Fault::Corrupt(problem) => Fault::Corrupt(format!(
            "{problem}; put it back, or repeat the command with --skip-corrupt to go without its records"
        )),
        other => other,
    }
}

/// The downloads of a topic. `committed` is set if no coordinator will end its open transactions.
fn loads(
    topic: &SavedTopic,
    missing: impl Fn(u32) -> Missing,
    committed: Option<&[i64]>,
) -> Vec<Transfer> {
    let round = first_round(topic);
    let internal = InternalTopic::named(&topic.name);
    let may_have_transactions = internal.is_none_or(|internal| internal.has_transactions);
    let is_always_restored = internal.is_some_and(|internal| internal.is_always_restored);
    let mut transfers = Vec::new();
    for (index, saved) in (0..).zip(&topic.partitions) {
        let Missing { skipped, ends_early } = missing(index);
        if saved.position.end == 0 && !is_always_restored && !ends_early {
            continue;
        }
        // What the coordinators know at the cut may be about later transactions of these producers.
        let committed = if ends_early { Some(&[][..]) } else { committed };
        let committed = committed.filter(|_| may_have_transactions).map(<[i64]>::to_vec);
        let restoration = Box::new(Restoration { saved: saved.clone(), round, committed });
        transfers.push(Transfer {
            key: topic.id.partition(index),
            request: if skipped.is_empty() {
                Request::Load(topic.id, index, restoration)
            } else {
                Request::LoadSkipping(topic.id, index, restoration, skipped)
            },
            offsets: saved.local(),
            size: share(saved.size(), saved.local(), &(saved.position.start..saved.position.end)),
        });
    }
    transfers
}

fn first_round(topic: &SavedTopic) -> u32 {
    topic
        .partitions
        .iter()
        .fold(0, |round, saved| saved.position.round.max(round))
        .saturating_add(SKIPPED_ROUNDS)
}

fn restored(topic: &SavedTopic) -> RestoredTopic {
    RestoredTopic {
        id: topic.id,
        name: topic.name.clone(),
        configs: topic.configs.clone(),
        partition_count: topic.partitions.len(),
        replication_factor: topic.replication_factor,
        round: first_round(topic),
    }
}
