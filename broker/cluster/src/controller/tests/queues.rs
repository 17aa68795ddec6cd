//! The records of queues in snapshots and after their deletion, and the decisions about them.

use synod_wire::queues::{Creation, DeletionScope, QueueChange};

use super::*;
use crate::controller::queues::{
    MoveRequest, QueueDeletion, QueueRequest, deletable_topics, handle,
};
use crate::controller::undelete::Purger;
use crate::kafka_config::ShareSettings;
use crate::metadata::BASE_LEVEL;
use crate::metadata::queue::{MoveStatus, MoveTask, Progress};
use crate::metadata::queue_configs::{BACKOFF, DEAD_LETTER_TOPIC, ISOLATION};
use crate::state_log::StateMachine;

const DAY_MS: i64 = 86_400_000;

fn cluster(version: u16) -> Cluster {
    let mut cluster = Cluster::of(1);
    cluster.take(vec![MetadataRecord::VersionRaised { version }]);
    cluster
}

impl Cluster {
    fn creation(&mut self, name: &str) -> QueueRequest {
        let letters = format!("dlq.{name}");
        let change = QueueChange {
            name: name.into(),
            creation: Some(Creation {
                topics: [name.into()].into(),
                with_delays: true,
                ..Creation::default()
            }),
            settings: [("errors.deadletterqueue.topic.name".into(), Some(letters.clone()))].into(),
            tags: [("team".into(), Some("a".into()))].into(),
            ..QueueChange::default()
        };
        QueueRequest::Change {
            change: change.into(),
            creatable: [name.into(), letters].into(),
            seed: self.new_id(),
        }
    }

    fn create_queue(&mut self, name: &str) {
        let request = self.creation(name);
        self.take(handle(&self.image, &request, &self.context).unwrap());
    }

    fn delete_queue(&mut self, name: &str, scope: DeletionScope) {
        let topics = deletable_topics(&self.image, self.image.queue(name).unwrap(), scope);
        let topics = Vec::from_iter(topics.iter().map(|it| it.id));
        let kept = self.image.topic_id(name).filter(|it| !topics.contains(it));
        let progress = kept.map(|id| (id, vec![Progress::default()])).into_iter().collect();
        let deletion =
            QueueDeletion { name: name.into(), scope, topics, progress, leaves_configs: false };
        self.take(handle(&self.image, &QueueRequest::Delete(deletion), &self.context).unwrap());
    }
}

#[test]
fn snapshot_restores_live_and_deleted_queues() {
    let mut cluster = cluster(LEVEL);
    ["live", "deleted", "both"].into_iter().for_each(|name| cluster.create_queue(name));
    cluster.delete_queue("deleted", DeletionScope::NoTopics);
    cluster.delete_queue("both", DeletionScope::AllTopics);
    cluster.create_queue("both");
    let image = &cluster.image;
    let mut restored = MetadataImage::default();
    for (offset, record) in (7..).zip(image.parts().unwrap().flat_map(|part| part(image))) {
        restored.apply(offset, &MetadataRecord::decode(&record.encode()).unwrap()).unwrap();
    }
    assert!(
        restored.queues().eq(image.queues())
            && restored.deleted_queues().eq(image.deleted_queues())
    );
    assert_eq!([restored.queues().count(), restored.deleted_queues().count()], [2, 2]);
    assert_eq!(restored.group_configs("live")["sqs.tags"], r#"{"team":"a"}"#);
    assert_eq!(restored.group_configs_size(), image.group_configs_size());
    assert!(restored.group_configs("deleted").is_empty());
}

#[test]
fn repeated_creation_writes_nothing() {
    let mut cluster = cluster(LEVEL);
    cluster.create_queue("jobs");
    let request = cluster.creation("jobs");
    assert_eq!(handle(&cluster.image, &request, &cluster.context), Ok(Vec::new()));
}

#[test]
fn deleted_queue_is_forgotten_with_its_topics_or_after_two_weeks() {
    let mut cluster = cluster(LEVEL);
    for (name, scope) in [("kept", DeletionScope::NoTopics), ("whole", DeletionScope::JobTopics)] {
        cluster.create_queue(name);
        cluster.delete_queue(name, scope);
    }
    for (days, left) in [(0, "kept whole"), (2, "kept"), (13, "kept"), (15, "")] {
        cluster.context.now.wall_ms = days * DAY_MS;
        for _ in 0..2 {
            cluster.take(Purger::default().check(0, &cluster.image, &cluster.context, &[].into()));
        }
        assert_eq!(
            Vec::from_iter(cluster.image.deleted_queues().map(|it| &*it.queue.name)).join(" "),
            left
        );
    }
    assert_eq!([cluster.image.group_configs_size(), cluster.image.deleted_queues_size()], [0, 0]);
}

impl Cluster {
    fn alter_queue(&mut self, name: &str, config: &str, value: Option<&str>) {
        let settings = [(config.into(), value.map(Into::into))].into();
        let change = QueueChange { name: name.into(), settings, ..QueueChange::default() };
        let creatable = value.map(Into::into).into_iter().collect();
        let request =
            QueueRequest::Change { change: change.into(), creatable, seed: self.new_id() };
        self.take(handle(&self.image, &request, &self.context).unwrap());
    }

    fn backoff_and_isolation(&self, group: &str) -> (u64, bool) {
        let settings = ShareSettings::new(group, &self.context.configs(&self.image));
        (settings.retry_backoff_ms, settings.read_committed)
    }
}

#[test]
fn queue_has_a_backoff_and_reads_committed_records_unless_it_sets_other_values() {
    // Release 0.4 has stored the same record.
    let mut cluster = cluster(BASE_LEVEL);
    cluster.create_queue("jobs");
    assert!(
        [BACKOFF, ISOLATION]
            .iter()
            .all(|it| !cluster.image.group_configs("jobs").contains_key(*it))
    );
    assert_eq!(cluster.backoff_and_isolation("jobs"), (5000, true));
    assert_eq!(cluster.backoff_and_isolation("plain"), (0, false));
    cluster.alter_queue("jobs", "share.retry.backoff.max.ms", Some("300"));
    assert_eq!(cluster.backoff_and_isolation("jobs"), (300, true));
    cluster.alter_queue("jobs", BACKOFF, Some("0"));
    cluster.alter_queue("jobs", ISOLATION, Some("read_uncommitted"));
    assert_eq!(cluster.backoff_and_isolation("jobs"), (0, false));
}

#[test]
fn former_dead_letter_topics_stay_a_part_of_their_queue() {
    let mut cluster = cluster(LEVEL);
    cluster.create_queue("jobs");
    for (next, all) in [
        (Some("dlq.jobs"), "dlq.jobs"),
        (Some("b"), "dlq.jobs b"),
        (None, "b dlq.jobs"),
        (Some("b"), "dlq.jobs b"),
    ] {
        cluster.alter_queue("jobs", DEAD_LETTER_TOPIC, next);
        let topics = cluster.image.queue("jobs").unwrap().dead_letter_topics();
        assert_eq!(Vec::from_iter(topics.cloned()).join(" "), all);
        assert_eq!(cluster.image.queues_using("dlq.jobs").count(), 1);
    }
    cluster.delete_queue("jobs", DeletionScope::AllTopics);
    assert_eq!(cluster.image.topics().count(), 0);
}

#[test]
fn deletion_takes_only_the_own_topics_of_its_scope_that_no_other_queue_uses() {
    use DeletionScope::{AllTopics, JobTopics, NoTopics};
    for (scope, other_topic, expected) in [
        (NoTopics, None, ""),
        (JobTopics, None, "jobs jobs.delayed"),
        (AllTopics, None, "jobs jobs.delayed dlq.jobs"),
        (AllTopics, Some("jobs"), "dlq.jobs"),
        (AllTopics, Some("dlq.jobs"), "jobs jobs.delayed"),
    ] {
        let mut cluster = cluster(LEVEL);
        cluster.create_queue("jobs");
        if let Some(topic) = other_topic {
            cluster.try_creation("other", &[topic], &[]).unwrap();
            let other = cluster.image.queue("other").unwrap();
            assert!(deletable_topics(&cluster.image, other, scope).is_empty(), "it owns none");
        }
        let topics = deletable_topics(&cluster.image, cluster.image.queue("jobs").unwrap(), scope);
        let names = Vec::from_iter(topics.iter().map(|topic| &*topic.name));
        assert_eq!(names.join(" "), expected, "{scope:?} {other_topic:?}");
    }
}

#[test]
fn definition_that_would_lose_or_reorder_jobs_is_rejected() {
    for (name, topics, setting, reason) in [
        ("q", &[][..], None, "1 to 1000 topics"),
        ("q", &["__consumer_offsets"], None, "cannot be a queue"),
        ("q", &["missing"], None, "does not exist"),
        ("q", &["t"], Some((DEAD_LETTER_TOPIC, "t")), "its own dead-letter topic"),
        ("q.fifo", &["t"], Some(("share.ordering", "none")), "always has share.ordering=key"),
        ("q", &["t"], Some(("sqs.tags", "[]")), "must be a JSON object"),
    ] {
        let mut cluster = cluster(LEVEL).with_topic("t", 1);
        let error = cluster.try_creation(name, topics, setting.as_slice()).unwrap_err();
        assert!(error.contains(reason), "{error}");
        assert_eq!(cluster.try_creation(name, &["t"], &[]), Ok(()));
    }
}

#[test]
fn queue_has_one_active_move_task_and_only_that_one_changes() {
    let start = |id: &str| {
        MoveRequest::Start(MoveTask {
            id: id.into(),
            destination: None,
            rate: None,
            user: "u".into(),
            host: [127, 0, 0, 1].into(),
            started_ms: 0,
            total_count: 9,
            moved_count: 0,
            status: MoveStatus::Running,
        })
    };
    let cancel = |id: &str| MoveRequest::Cancel { id: id.into() };
    let report = |moved_count, status| MoveRequest::Report { id: "a".into(), moved_count, status };
    let mut cluster = cluster(LEVEL);
    cluster.create_queue("jobs");
    for (request, expected) in [
        (cancel("a"), None),
        (start("a"), Some((0, MoveStatus::Running))),
        (start("b"), None),
        (report(5, None), Some((5, MoveStatus::Running))),
        (report(2, None), Some((5, MoveStatus::Running))),
        (cancel("b"), None),
        (cancel("a"), Some((5, MoveStatus::Cancelling))),
        (report(6, Some(MoveStatus::Cancelled)), Some((6, MoveStatus::Cancelled))),
        (report(7, None), None),
        (start("b"), Some((0, MoveStatus::Running))),
    ] {
        let request = QueueRequest::Move("jobs".into(), request);
        let newest = handle(&cluster.image, &request, &cluster.context).ok().map(|records| {
            cluster.take(records);
            let task = &cluster.image.queue("jobs").unwrap().moves[0];
            (task.moved_count, task.status.clone())
        });
        assert_eq!(newest, expected, "{request:?}");
    }
}

impl Cluster {
    /// Creates a queue on topics that it may not create.
    fn try_creation(
        &mut self,
        name: &str,
        topics: &[&str],
        settings: &[(&str, &str)],
    ) -> Result<(), String> {
        let topics = topics.iter().map(ToString::to_string).collect();
        let change = QueueChange {
            name: name.into(),
            creation: Some(Creation { topics, ..Creation::default() }),
            settings: map(settings).into_iter().map(|(name, value)| (name, Some(value))).collect(),
            ..QueueChange::default()
        };
        let request = QueueRequest::Change {
            change: change.into(),
            creatable: [].into(),
            seed: self.new_id(),
        };
        let records =
            handle(&self.image, &request, &self.context).map_err(|error| error.message)?;
        self.take(records);
        Ok(())
    }
}

#[test]
fn record_protection_does_not_pin_the_default_retention_on_jobs_or_dead_letters() {
    use super::protection::{request, send};
    use crate::controller::request::ConfigResource;

    let mut cluster = cluster(BASE_LEVEL);
    cluster.create_queue("jobs");
    send(&mut cluster, request(ConfigResource::AllBrokers, "log.retention.ms=1000")).unwrap();
    for topic in ["jobs", "dlq.jobs"] {
        let protect = request(ConfigResource::Topic(topic.into()), "record.protection=true");
        send(&mut cluster, protect).unwrap();
        assert_eq!(cluster.own(topic)["retention.ms"], "-1");
    }
}
