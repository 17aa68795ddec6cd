//! The records of queues in snapshots, after their deletion, and in older clusters.

use synod_wire::queues::{Creation, DeletionScope, QueueChange};

use super::*;
use crate::controller::queues::{
    QueueDeletion, QueueRequest, deletable_topics, handle, older_requests,
};
use crate::controller::undelete::Purger;
use crate::metadata::JOB_LEVEL;
use crate::metadata::queue::Progress;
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

#[test]
fn older_cluster_gets_the_same_topics_and_configs_without_a_record() {
    let mut old = cluster(JOB_LEVEL);
    let mut new = cluster(LEVEL);
    new.create_queue("pay.fifo");
    let request = old.creation("pay.fifo");
    assert!(handle(&old.image, &request, &old.context).is_err());
    let connectivity = crate::failure_detection::connectivity::Connectivity::new(BrokerId(1), 10);
    for request in older_requests(&request, &old.context.configs(&old.image)).unwrap() {
        old.take(request.handle(&old.image, &old.context, &connectivity).0);
    }
    assert_eq!(old.image.group_configs("pay.fifo"), new.image.group_configs("pay.fifo"));
    assert!(
        old.image
            .topics()
            .map(|it| (&it.name, &it.configs))
            .eq(new.image.topics().map(|it| (&it.name, &it.configs)))
    );
    assert_eq!(old.image.queues().count(), 0);
    assert_eq!(old.image.released_queues().count(), 1);
}
