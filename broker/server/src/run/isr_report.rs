//! Telling all brokers which replicas lag, as far as this one knows.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use crate::broker::Broker;
use crate::health::memo::Memo;
use crate::limits::{ISR_REPORT_INTERVAL, LAGGING_TOLD, isr_report_factor};
use crate::peers::ControlLinks;
use synod_node::messages::{ControlMessage, IsrReport, LaggingReplica};
use synod_node::metadata::{BrokerId, MetadataImage};

/// Tells it until the broker stops. Notes who is lost on the way.
pub(super) async fn tell(broker: Arc<Broker>, links: ControlLinks) {
    let mut stopping = broker.stopping();
    let mut stopped = pin!(async move {
        let _ = stopping.wait_for(|stopping| *stopping).await;
    });
    let mut timer = interval(ISR_REPORT_INTERVAL);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let last = Arc::new(Memo::default());
    loop {
        tokio::select! {
            _ = timer.tick() => {}
            () = &mut stopped => return,
        }
        broker.absences().look(&broker.image(), Instant::now());
        timer.reset_after(ISR_REPORT_INTERVAL * isr_report_factor(broker.image().brokers().len()));
        let (looking, last) = (broker.clone(), last.clone());
        let report = move || {
            let image = looking.image();
            last.get((image.end(), looking.directory().change_count()), || look(&looking, &image))
        };
        // It fails only if it panics, which then has been told.
        let Ok(report) = spawn_blocking(report).await else { return };
        links.send_all(&ControlMessage::IsrReport(report.clone()));
        broker.isr_reports().note(broker.id(), report);
    }
}

/// The replicas here that are out of service, and the followers here that lag.
fn look(broker: &Broker, image: &MetadataImage) -> IsrReport {
    let me = broker.id();
    let mut lagging = BTreeMap::<u32, Vec<LaggingReplica>>::new();
    let directory = broker.directory().all();
    // A leader always counts as in sync, so a single broker has nothing to report.
    for topic in (!broker.is_alone()).then(|| image.topics_by_id()).into_iter().flatten() {
        let hosted = directory.get(topic.id).map_or(&[][..], |it| it);
        for (partition, known) in (0u32..).zip(&topic.partitions) {
            if !known.replicas.contains(&me) {
                continue;
            }
            let mut note = |BrokerId(node)| {
                let replica = LaggingReplica { node, topic: topic.id.bytes(), partition };
                lagging.entry(node).or_default().push(replica);
            };
            let view =
                hosted.binary_search_by_key(&partition, |it| it.0).ok().map(|at| &hosted[at].1);
            let Some(view) = view.filter(|view| view.is_intact()) else {
                note(me);
                continue;
            };
            if view.leading_round().is_some() {
                view.lagging().iter().for_each(|node| note(BrokerId(node.0)));
            } else if known.leader == me {
                // It has yet to find out where they are.
                known.replicas.iter().filter(|it| **it != me).for_each(|it| note(*it));
            }
        }
    }
    let (few, many): (Vec<_>, Vec<_>) =
        lagging.into_iter().partition(|(_, replicas)| replicas.len() <= LAGGING_TOLD);
    IsrReport {
        end: image.end(),
        lagging: few.into_iter().flat_map(|(_, replicas)| replicas).collect(),
        crowded: many.into_iter().map(|(node, _)| node).collect(),
    }
}
