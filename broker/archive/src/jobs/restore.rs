//! Restores a cluster or one topic. Topics stay hidden until all of them have their records.

use futures_util::{StreamExt, TryStreamExt, stream};
use synod_node::controller::archive::{JobStep, RestoredTopic};
use synod_node::metadata::archive::Backup;
use synod_node::metadata::mirror::MirrorChange;
use synod_node::metadata::{KV_TOPIC, TopicId, is_internal};
use synod_node::transactions::{Outcome, Phase, TRANSACTIONS_TOPIC};

use super::{PARTITIONS_PER_BROKER, Run, Transfer, share};
use crate::fault::Result;
use crate::format::{self, Contents, SavedTopic, names};
use crate::leader::unfinished_transactions;
use crate::peers::{Request, Restoration};

/// Far more leader epochs and producer ids than the old cluster has used since the backup.
const SKIPPED_ROUNDS: u32 = 100_000;
const SKIPPED_PRODUCER_IDS: u64 = 1 << 32;

/// Most metadata records of one step.
const RECORD_COUNT: usize = 50;

impl Run<'_> {
    pub(super) async fn restore_cluster(&self, backup: &Backup) -> Result {
        let Contents { topics, mut records, producer_id_end } =
            self.archive.contents(backup).await?;
        self.restore_topics(backup, &topics, None).await?;
        records.push(
            MirrorChange::ProducerIdsSkipped(producer_id_end.saturating_add(SKIPPED_PRODUCER_IDS))
                .into(),
        );
        for records in records.chunks(RECORD_COUNT) {
            self.step(JobStep::Apply(records.to_vec())).await?;
        }
        // A coordinator would take a hidden topic for a deleted one, so they all start last.
        let (internal, others): (Vec<_>, Vec<_>) =
            topics.iter().partition(|it| is_internal(&it.name));
        for topics in others.chunks(RECORD_COUNT).chain([&internal[..]]) {
            self.step(JobStep::RevealTopics(topics.iter().map(|it| it.id).collect())).await?;
        }
        self.note("retention now deletes the records that have expired since the backup".into());
        if !self.archive.image().mirrors().is_empty() {
            self.note("all mirrors are paused; continue them with `synod mirror resume`".into());
        }
        Ok(())
    }

    pub(super) async fn restore_topic(
        &self,
        backup: &Backup,
        topic: &str,
        name: &str,
        id: TopicId,
    ) -> Result {
        let contents = self.archive.contents(backup).await?;
        let mut topic = SavedTopic { id, name: name.into(), ..contents.topic(topic)?.clone() };
        let is_scheduled = topic.configs.get("schedule.target").is_some_and(|it| !it.is_empty());
        let mut set = |name: &str, value: &str, purpose| {
            if topic.configs.insert(name.into(), value.into()).is_none_or(|old| old != value) {
                self.note(format!("{name} is now {value}, so that {purpose}"));
            }
        };
        set("retention.ms", "-1", "old records do not expire at once");
        if is_scheduled {
            set("schedule.paused", "true", "the records are not delivered again");
        }
        self.note(
            "group offsets and the states of queues are not restored with a single topic".into(),
        );
        let mut committed = Vec::new();
        if topic.partitions.iter().any(|it| it.position.stable_end < it.position.end) {
            for (.., log) in contents.partitions().filter(|it| it.0.name == TRANSACTIONS_TOPIC) {
                let all = unfinished_transactions(self.archive, log).await?.into_values();
                committed.extend(
                    all.filter(|it| it.phase == Phase::Prepared(Outcome::Commit))
                        .map(|it| it.producer.id),
                );
            }
        }
        self.restore_topics(backup, &[topic], Some(committed)).await?;
        self.step(JobStep::RevealTopics(vec![id])).await
    }

    async fn restore_topics(
        &self,
        backup: &Backup,
        topics: &[SavedTopic],
        committed: Option<Vec<i64>>,
    ) -> Result {
        let (archive, info) = (self.archive, &backup.info);
        let is_tiered =
            topics.iter().flat_map(|it| &it.partitions).any(|it| it.tiered_end > it.position.start);
        if is_tiered && !archive.owns(&info.cluster_id) {
            let own = archive.cluster_id();
            archive
                .put_as(format!("{}/{own}", names::readers(info)), vec![format::encode(&own)])
                .await?;
            self.note(format!(
                "tiered topics read the objects of cluster {0}; once that no longer exists, run \
                 `synod backup adopt {0}`",
                info.cluster_id
            ));
        }
        let added = stream::iter(topics).map(|it| self.step(JobStep::AddTopic(restored(it))));
        added.buffer_unordered(PARTITIONS_PER_BROKER).try_collect::<()>().await?;
        archive
            .expect(|| topics.iter().all(|it| archive.image().stored_topic(it.id).is_some()))
            .await?;
        let (mut transfers, image) = (Vec::new(), archive.image());
        for topic in topics.iter().filter(|it| image.topic_by_id(it.id).is_none()) {
            let round = first_round(topic);
            if topic.replication_factor > image.brokers().len() {
                self.note(format!(
                    "replication factors are lowered to {}, the number of brokers",
                    image.brokers().len()
                ));
            }
            for (index, saved) in (0..)
                .zip(&topic.partitions)
                .filter(|it| it.1.position.end > 0 || topic.name == KV_TOPIC)
            {
                let restoration =
                    Restoration { saved: saved.clone(), round, committed: committed.clone() };
                transfers.push(Transfer {
                    key: topic.id.partition(index),
                    request: Request::Load(topic.id, index, Box::new(restoration)),
                    offsets: saved.local(),
                    size: share(
                        saved.size(),
                        saved.local(),
                        &(saved.position.start..saved.position.end),
                    ),
                });
            }
        }
        self.plan(&transfers);
        self.transfer_all(&transfers).await.map(drop)
    }
}

fn first_round(topic: &SavedTopic) -> u32 {
    topic
        .partitions
        .iter()
        .fold(0, |round, it| it.position.round.max(round))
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
