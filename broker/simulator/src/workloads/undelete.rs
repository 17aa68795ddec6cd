//! Deletes the topics of running workloads and restores them, so that their invariants must hold
//! across that. Meanwhile a *stand-in* may take the name; it is replaced, and later purged.

use std::sync::Arc;

use synod_cluster::controller::Ask;
use synod_cluster::controller::queues::{QueueDeletion, QueueRequest};
use synod_cluster::controller::request::TopicRef;
use synod_cluster::metadata::{TopicImage, is_internal};
use synod_wire::queues::DeletionScope;

use crate::agenda::{MS, SECOND};
use crate::workloads::admin::create_with;
use crate::workloads::mirror::MIRROR_TOPIC;
use crate::workloads::queues::{JOBS_TOPIC, MESSAGES};
use crate::workloads::transactions::DATA_TOPIC;
use crate::world::World;

/// The ids of stand-ins begin with this.
const STAND_IN: &[u8; 8] = b"stand-in";

pub(crate) fn is_stand_in(topic: &TopicImage) -> bool {
    topic.id.bytes().starts_with(STAND_IN)
}

impl World {
    /// The request that deletes a topic or purges a stand-in, if it is time for one.
    pub(crate) fn next_deletion(&mut self) -> Option<Ask> {
        let image = self.controller.image().clone();
        let is_due = self.now >= self.admin.undelete_due && self.now < self.options.horizon;
        if !self.options.workload.undeletes || !is_due {
            return None;
        }
        self.admin.undelete_due = self.now + self.random.range(50 * MS, SECOND);
        if let Some(stand_in) = image.deleted_topics().next().filter(|_| self.random.chance(30)) {
            return Some(Ask::PurgeTopic(stand_in.id));
        }
        if self.options.workload.queues && self.random.chance(40) {
            return self.next_queue_change();
        }
        // A mirrored topic is not kept during its promotion.
        let topics =
            image.topics().filter(|it| !is_internal(&it.name) && &*it.name != MIRROR_TOPIC);
        let ids: Vec<_> = topics.map(|it| it.id).collect();
        Some(Ask::DeleteTopics(vec![TopicRef::Id(self.random.pick(&ids))]))
    }

    /// Migrates a queue, deletes it as DeleteGroups does, or restores it. It keeps its configs.
    fn next_queue_change(&mut self) -> Option<Ask> {
        let image = self.controller.image().clone();
        let groups = Vec::from_iter(image.configured_groups());
        let name = (!groups.is_empty()).then(|| self.random.pick(&groups))?.to_string();
        let topic = if name == MESSAGES { MESSAGES } else { JOBS_TOPIC };
        Some(Ask::Queue(match (image.queue(&name), image.deleted_queue(&name)) {
            (None, None) => QueueRequest::Adopt { name, topics: [topic.into()].into() },
            (None, Some(_)) => QueueRequest::Undelete(name),
            // Receivers cannot use a deleted queue.
            (Some(_), _) if name == MESSAGES => return None,
            (Some(_), _) => QueueRequest::Delete(QueueDeletion {
                name,
                scope: DeletionScope::NoTopics,
                topics: Vec::new(),
                progress: [(image.topic_id(topic)?, Vec::new())].into(),
                leaves_configs: true,
            }),
        }))
    }

    /// A workload's topic that is deleted.
    pub(crate) fn topic_to_restore(&self) -> Option<Arc<TopicImage>> {
        self.controller.image().deleted_topics().find(|it| !is_stand_in(it)).cloned()
    }

    /// Restores the topic when that is due. Until then it may create a stand-in.
    pub(crate) fn restore(&mut self, topic: &TopicImage) {
        let replaced = self.controller.image().topic_id(&topic.name);
        if self.now >= self.admin.undelete_due || self.healed_at.is_some() {
            self.admin.undelete_due = self.now + self.random.range(200 * MS, SECOND);
            self.ask(Ask::UndeleteTopic { topic: topic.id, replaced });
        } else if replaced.is_none() && &*topic.name == DATA_TOPIC && self.random.chance(30) {
            let mut id = u128::from(self.now).to_be_bytes();
            id[..8].copy_from_slice(STAND_IN);
            self.ask(create_with((id, DATA_TOPIC, 2, self.options.replica_count), &[]));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::run::Run;
    use crate::workloads::flags::Workload;

    #[test]
    #[ignore = "slow: only computes"]
    fn workloads_lose_nothing_when_their_topics_are_deleted_and_restored_under_faults() {
        let mut undeleted_count = 0;
        for seed in 0..12 {
            let run = Run::small(
                seed,
                Workload {
                    undeletes: true,
                    transacts: seed % 3 == 0,
                    queues: seed % 3 == 1,
                    scheduled: seed % 3 == 2,
                    wal: seed % 2 == 0,
                    ..Workload::MOVING
                },
            );
            let outcome = run.execute();
            assert!(outcome.violation.is_none(), "{:?}\nagain: {run}", outcome.violation);
            undeleted_count += outcome.undeleted_count;
        }
        assert!(undeleted_count >= 9, "only {undeleted_count} topics were restored");
    }
}
