//! Long polls wait here, and not at the leaders, so a poll that is cancelled has locked nothing.
//!
//! Only the oldest poll of a queue watches its partitions. When one has records, that poll receives
//! from it, and the next poll takes over. So a record wakes one poll on each broker.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use synod_cluster::metadata::{TopicId, TopicImage};
use synod_log::key::PartitionKey;
use synod_queues::queues::Watch;
use tokio::time::sleep;

use crate::api::queues::leader::{RETRY_PAUSE, call};
use crate::api::queues::target::partitions;
use crate::broker::Broker;

/// The polls of one queue wait for this lock.
type Line = tokio::sync::Mutex<InFlight>;

type Lines = HashMap<(Arc<str>, TopicId), Weak<Line>>;

#[derive(Debug, Default)]
pub(super) struct Watches(Mutex<Lines>);

#[derive(Debug, Default)]
struct InFlight {
    keys: HashSet<PartitionKey>,
    calls: FuturesUnordered<BoxFuture<'static, (PartitionKey, bool)>>,
}

impl Watches {
    /// Waits for a partition that probably has records for the group.
    pub(super) async fn next(
        &self,
        broker: &Broker,
        group: &Arc<str>,
        topic: &TopicImage,
    ) -> PartitionKey {
        let line = self.line(group, topic.id);
        let mut watching = line.lock().await;
        loop {
            for key in partitions(topic) {
                if watching.keys.insert(key) {
                    watching.calls.push(watch(broker, group, key));
                }
            }
            let Some((key, has_records)) = watching.calls.next().await else { continue };
            watching.keys.remove(&key);
            if has_records {
                return key;
            }
        }
    }

    fn line(&self, group: &Arc<str>, topic: TopicId) -> Arc<Line> {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == lines.capacity() {
            lines.retain(|_, line| line.strong_count() > 0);
        }
        let known = lines.entry((group.clone(), topic)).or_default();
        let line = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&line);
        line
    }
}

fn watch(
    broker: &Broker,
    group: &Arc<str>,
    key: PartitionKey,
) -> BoxFuture<'static, (PartitionKey, bool)> {
    let response = call(broker, key, Watch(group.clone()));
    async move {
        let Ok(Ok(has_records)) = response.await else {
            sleep(RETRY_PAUSE).await;
            return (key, false);
        };
        (key, has_records)
    }
    .boxed()
}
