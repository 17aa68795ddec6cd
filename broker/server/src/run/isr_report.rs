//! Sends this broker's report of lagging replicas to all brokers.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use tokio::task::spawn_blocking;
use tokio::time::{MissedTickBehavior, interval};

use crate::broker::Broker;
use crate::health::topic_scan::TopicScan;
use crate::limits::{ISR_REPORT_INTERVAL, LAGGING_TOLD, isr_report_factor};
use crate::peers::ControlLinks;
use synod_cluster::controller::awaits_vote;
use synod_cluster::failure_detection::lagging::LaggingReplica;
use synod_cluster::metadata::{BrokerId, TopicImage};
use synod_replica::messages::{ControlMessage, IsrReport};

/// Tells it until the broker stops. Notes who is lost on the way.
pub(super) async fn tell(broker: Arc<Broker>, links: ControlLinks) {
    let mut stopping = broker.stopping();
    let mut stopped = pin!(async move {
        let _ = stopping.wait_for(|stopping| *stopping).await;
    });
    let mut timer = interval(ISR_REPORT_INTERVAL);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut scan = TopicScan::default();
    loop {
        tokio::select! {
            _ = timer.tick() => {}
            () = &mut stopped => return,
        }
        broker.absences().look(&broker.image(), Instant::now());
        timer.reset_after(ISR_REPORT_INTERVAL * isr_report_factor(broker.image().brokers().len()));
        let looking = broker.clone();
        let looked = spawn_blocking(move || (look(&looking, &mut scan), scan));
        // It fails only if it panics, which then has been told.
        let Ok((report, updated)) = looked.await else { return };
        scan = updated;
        links.send_all(&ControlMessage::IsrReport(report.clone()));
        broker.isr_reports().note(broker.id(), report);
    }
}

fn look(broker: &Broker, scan: &mut TopicScan<LaggingReplica>) -> IsrReport {
    let (changed, image) = (broker.directory().take_changed(), broker.image());
    // A leader always counts as in sync, so a single broker has nothing to report.
    if broker.is_alone() {
        *scan = TopicScan::default();
    } else {
        scan.update(&image, changed, |topic| lagging_replicas(broker, topic));
    }
    let mut lagging = BTreeMap::<u32, Vec<LaggingReplica>>::new();
    scan.found().for_each(|replica| lagging.entry(replica.node).or_default().push(*replica));
    let (few, many): (Vec<_>, Vec<_>) =
        lagging.into_iter().partition(|(_, replicas)| replicas.len() <= LAGGING_TOLD);
    // Operators stop the next broker when the ISR is full. So while the cluster still needs this
    // broker's vote, no partition that it follows or leads has a full ISR.
    let crowded = match awaits_vote(&image, &broker.membership(), broker.id()) {
        true => image.brokers().map(|it| it.id.0).collect(),
        false => many.into_iter().map(|(node, _)| node).collect(),
    };
    IsrReport {
        end: image.end(),
        lagging: few.into_iter().flat_map(|(_, replicas)| replicas).collect(),
        crowded,
    }
}

/// A topic's replicas here that are out of service, and its followers here that lag.
fn lagging_replicas(broker: &Broker, topic: &TopicImage) -> Vec<LaggingReplica> {
    let (me, mut lagging) = (broker.id(), Vec::new());
    for (partition, known) in (0u32..).zip(&topic.partitions) {
        if !known.replicas.contains(&me) {
            continue;
        }
        let mut note = |BrokerId(node)| {
            lagging.push(LaggingReplica { node, topic: topic.id.bytes(), partition });
        };
        let view = broker.directory().partition(topic.id, partition);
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
    lagging
}
