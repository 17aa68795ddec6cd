//! Many groups on one partition.

use std::sync::Arc;

use super::world::{KEY, Waiting, World, exactly};
use crate::attached::{Attached, Context, Next};
use crate::calls::Port;
use crate::config::{ByteSize, MemoryConfig};
use crate::kafka_config::{ConfigView, StaticConfigs, TopicConfig};
use crate::memory::Budgets;
use crate::metadata::{BrokerId, MetadataImage, TopicImage};
use crate::partition::PartitionView;
use crate::queues::service::Queues;
use crate::queues::{Action, QueueError, QueueRequest};
use crate::state_log::Now;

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
