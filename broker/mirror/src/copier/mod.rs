//! The attached service that copies a partition while its replica leads.

mod checks;
mod leader;
mod predecessor;

use std::sync::Arc;

use synod_cluster::metadata::TopicId;
use synod_cluster::state_log::Unserved;
use synod_log::key::PartitionKey;
use synod_replica::attached::{Attached, AttachedKind, Context, Next, NoRequest};
use synod_replica::calls::Port;

use self::leader::{Leader, Subject};
use crate::Hub;

/// The copier, for a shard's list of attached services.
pub fn kind(hub: Arc<Hub>) -> AttachedKind {
    AttachedKind::on_topics(
        |config| config.mirror.is_some(),
        move |port, context| Copier {
            hub: hub.clone(),
            port,
            key: context.view.key(),
            leader: None,
        },
    )
}

#[derive(Debug)]
struct Copier {
    hub: Arc<Hub>,
    port: Port,
    key: PartitionKey,
    /// Kept while the replica does not serve: it may continue in the same round, and must then
    /// remember the seal that it has sent.
    leader: Option<Leader>,
}

impl Attached for Copier {
    type Request = NoRequest;

    fn handle(&mut self, _: NoRequest, _: &Context<'_>) {}

    fn step(&mut self, context: &Context<'_>) -> Next {
        let topic = context.image.topic_by_id(TopicId::of(self.key));
        let subject = topic.and_then(|topic| Subject::new(context, topic));
        let (Some(round), Some(subject)) = (context.round, subject) else {
            self.leader.iter_mut().for_each(Leader::restart);
            self.withdraw();
            return Next::Idle;
        };
        let leader = self.leader.take().filter(|it| it.round == round);
        let leader = leader.unwrap_or_else(|| Leader::new(&self.hub, &self.port, round));
        let (wake_ms, status) = self.leader.insert(leader).step(&subject);
        self.hub.status().partitions.insert((self.key.topic, self.key.partition), (round, status));
        Next::At(wake_ms)
    }

    /// The log starts where the source's does.
    fn retention_floor(&self) -> u64 {
        0
    }

    fn stop(self, _: Unserved) {
        self.withdraw();
    }
}

impl Copier {
    fn withdraw(&self) {
        self.hub.status().partitions.remove(&(self.key.topic, self.key.partition));
    }
}
