//! Many groups on one partition.

use std::sync::Arc;

use synod_cluster::config::{ByteSize, MemoryConfig};
use synod_cluster::kafka_config::{ConfigView, StaticConfigs, TopicConfig};
use synod_cluster::metadata::{BrokerId, MetadataImage, TopicImage};
use synod_cluster::state_log::Now;
use synod_replica::attached::{Attached, Context, Next};
use synod_replica::calls::Port;
use synod_replica::memory::Budgets;
use synod_replica::partition::PartitionView;

use super::world::{KEY, Waiting, World, exactly};
use crate::queues::service::Queues;
use crate::queues::{Action, QueueError, QueueRequest};

#[test]
fn groups_beyond_the_budget_are_rejected_and_unused_ones_free_their_memory() {
    let (image, statics) = (Arc::new(MetadataImage::default()), StaticConfigs::default());
    let configs = ConfigView { image: &image, statics: &statics, broker: BrokerId(1) };
    let config = Arc::new(TopicConfig::new(&TopicImage::metadata_log(), &configs));
    let log = World::new(|_| {}).log;
    let view =
        Arc::new(PartitionView::new(KEY, 0, log.view(), Arc::new(config.into()), Arc::default()));
    let mut context = Context { view: &view, image: &image, round: Some(1), now: Now::default() };
    let memory = MemoryConfig { queues: ByteSize(16 << 20), ..MemoryConfig::default() };
    let budget = Budgets::new(&memory).queues;
    let mut queues = Queues::new(BrokerId(1), Arc::default(), &budget, Port::detached(), &context);
    let mut rejected = 0;
    for number in 0..10_000 {
        let Waiting { fetch, response } = Waiting::new("a", exactly(1), &[KEY]);
        let action = Action::Acquire { fetch: fetch.clone(), is_new: true };
        queues
            .handle(QueueRequest { key: KEY, group: number.to_string().into(), action }, &context);
        fetch.close();
        rejected +=
            usize::from(response.try_recv().unwrap() == [(KEY, Err(QueueError::MemoryLimit))]);
    }
    assert!((6900..7000).contains(&rejected), "{rejected}");
    assert!(budget.used() <= budget.limit);
    while let Next::At(time_ms) = queues.step(&context) {
        assert!(time_ms <= 60_000);
        context.now.mono_ms = time_ms;
    }
    assert_eq!(budget.used(), 0);
}
