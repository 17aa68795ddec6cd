//! Delays responses to clients during a leader failover.
//!
//! Clients request metadata as soon as their connection breaks, before a new leader exists. If the
//! response names the old leader, some retry only after one second, others after five. So the
//! response waits until another broker leads, or until it is clear that none will. Clients may then
//! reach the new leader before it has taken over. An error would cause the same backoff, so the new
//! leader delays those requests too.

use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_cluster::metadata::{BrokerId, MetadataImage, TopicId};
use synod_log::key::PartitionKey;
use synod_replica::partition::{PartitionView, Registration};
use tokio::time::sleep_until;

use crate::context::Context;
use crate::handles::partition_changes::News;
use crate::limits::{LEADER_DOUBT, MISDIRECTED_PERIOD, NEWS_DELAY};

/// The metadata to answer from, as soon as no broker is in doubt that the answer names as a leader.
pub(crate) async fn carried_out_image(
    context: &Context,
    names: impl Fn(&MetadataImage, BrokerId) -> bool,
) -> Arc<MetadataImage> {
    undoubted_image(context, NEWS_DELAY, names).await
}

async fn undoubted_image(
    context: &Context,
    news_delay: Duration,
    names: impl Fn(&MetadataImage, BrokerId) -> bool,
) -> Arc<MetadataImage> {
    let mut images = context.broker().image_reader().clone();
    let mut presences = context.broker().presences().clone();
    let news_due = Instant::now() + news_delay;
    loop {
        let (image, now) = (images.image(), Instant::now());
        let doubted = {
            let presences = presences.borrow_and_update();
            let doubts = presences.iter().filter_map(|(node, presence)| {
                let until = presence.doubted_until().max(Some(news_due));
                let until = until.filter(|until| *until > now)?;
                let broker = BrokerId(node.0);
                (image.is_live(broker) && names(&image, broker)).then_some(until)
            });
            doubts.max()
        };
        let Some(until) = doubted else { return image };
        tokio::select! {
            Some(_) = images.changed() => {}
            Ok(()) = presences.changed() => {}
            () = sleep_until(until.into()) => {}
        }
    }
}

/// Waits until this broker leads a partition in `round` or a later one, if it was just assigned to
/// lead.
pub(crate) async fn taken_over(context: &Context, view: &PartitionView, round: u32) {
    let leads = || view.leading_round().is_some_and(|leading| leading >= round);
    if leads() {
        return;
    }
    let PartitionKey { topic, partition } = view.key();
    let is_led_by = |image: &MetadataImage, broker| {
        let partition = image.partition(TopicId::from_bytes(topic), partition);
        partition.is_some_and(|partition| partition.leader == broker)
    };
    let now = tokio::time::Instant::now();
    let is_misdirected = context.misdirected_until().is_some_and(|until| now < until);
    let news_delay = if is_misdirected { Duration::ZERO } else { NEWS_DELAY };
    let image = undoubted_image(context, news_delay, is_led_by).await;
    if !is_led_by(&image, context.broker().id()) {
        if !is_misdirected {
            *context.misdirected_until() = Some(now + MISDIRECTED_PERIOD);
        }
        return;
    }
    let news = Arc::<News>::default();
    let _registration = Registration::new(view.waiters().clone(), news.clone().into());
    let carried_out = context.broker().carried_out(image.end(), LEADER_DOUBT);
    tokio::pin!(carried_out);
    while !leads() {
        tokio::select! {
            () = news.notified() => {}
            _ = &mut carried_out => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use synod_cluster::config::Config;
    use synod_cluster::controller::request::{CreateTopics, NewTopic};
    use synod_cluster::metadata::IncarnationId;
    use synod_replica::partition::lone::{Harness, KEY};

    use super::*;
    use crate::api::admin_tests::{register, with_broker};

    #[tokio::test(start_paused = true)]
    async fn client_at_the_wrong_broker_waits_once_and_not_for_each_request() {
        with_broker(Config::default(), async |context| {
            register(context.controller(), 2, IncarnationId([2; 16]), None).await;
            let assignments = (0..=KEY.partition.cast_signed()).map(|it| (it, vec![2])).collect();
            let topic = NewTopic { assignments, ..NewTopic::with_defaults(TopicId::of(KEY), "t") };
            let request = CreateTopics { topics: vec![topic], validate_only: false };
            context.controller().create_topics(request).await.unwrap()[0].as_ref().unwrap();
            let replaced = Harness::ready();
            let wait = || taken_over(context, replaced.partition.view(), 2);

            wait().await;
            assert!(wait().now_or_never().is_some(), "it is rejected at once");
        })
        .await;
    }
}
