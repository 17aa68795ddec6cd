//! This broker's recent failovers, reassignments and membership changes, for the console.
//!
//! Events come from comparing each metadata image with the one before, so recording them costs no
//! time while the cluster is stable. They are kept in memory only.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use serde::Serialize;
use synod_cluster::metadata::cordon::REBALANCING;
use synod_cluster::metadata::record::ConfigScope;
use synod_cluster::metadata::{BrokerId, MetadataImage, PartitionImage, TopicId};
use synod_log::key::PartitionKey;

/// Most events that a broker keeps.
const EVENTS: usize = 100;

/// Partitions that an event names. The others are counted.
const NAMED: usize = 3;

/// Events with the same title and cause within this many milliseconds are one.
const MERGE_WINDOW: i64 = 2000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    BrokerLost,
    #[default]
    BrokerUp,
    Controller,
    Failover,
    LeaderChange,
    Reassignment,
    GroupRebalance,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Event {
    /// The same on all brokers that record this event.
    pub(crate) id: String,
    pub(crate) time_ms: i64,
    pub(crate) kind: Kind,
    pub(crate) title: String,
    pub(crate) cause: String,
    /// How long clients had to wait.
    pub(crate) pause_ms: Option<u64>,
    /// Whether the pause may have begun before this broker could notice it.
    pub(crate) pause_is_minimum: bool,
    pub(crate) partition_count: usize,
    /// The first partitions, or the group.
    pub(crate) names: Vec<String>,
}

#[derive(Debug, Default)]
pub(crate) struct Timeline(Mutex<VecDeque<Event>>);

impl Timeline {
    pub(crate) fn record(&self, event: Event) {
        let mut events = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_same = |it: &&mut Event| {
            (&it.title, &it.cause) == (&event.title, &event.cause)
                && event.partition_count > 0
                && (it.time_ms - event.time_ms).abs() <= MERGE_WINDOW
        };
        if let Some(known) = events.iter_mut().find(is_same) {
            known.partition_count += event.partition_count;
            known.pause_ms = known.pause_ms.max(event.pause_ms);
            known.names.extend(event.names);
            known.names.truncate(NAMED);
        } else {
            events.truncate(EVENTS - 1);
            events.push_front(event);
        }
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }
}

/// The changes of brokers and of the controller. Every broker records these.
pub(crate) fn broker_events(old: &MetadataImage, new: &MetadataImage) -> Vec<Event> {
    let mut events = Vec::new();
    for broker in new.brokers() {
        let (kind, change, cause) = match old.broker(broker.id) {
            None => (Kind::BrokerUp, "joined", ""),
            Some(was) if was.incarnation != broker.incarnation => (Kind::BrokerUp, "restarted", ""),
            Some(was) if was.lost == broker.lost => continue,
            _ if broker.lost => (Kind::BrokerLost, "is down", "unreachable from the controller"),
            _ => (Kind::BrokerUp, "is reachable again", ""),
        };
        let title = format!("Broker {} {change}", broker.id.number());
        let id = format!("{title} {}", broker.since);
        events.push(Event { id, kind, title, cause: cause.into(), ..Event::default() });
    }
    if let (Some(was), Some(now)) = (old.controller_id(), new.controller_id())
        && was != now
    {
        events.push(Event {
            id: format!("controller {:?}", new.controller_round()),
            kind: Kind::Controller,
            title: format!("Broker {} became the controller", now.number()),
            cause: format!("elected in place of broker {}", was.number()),
            ..Event::default()
        });
    }
    events
}

/// An event of partitions that this broker leads, before its pause is known.
#[derive(Debug, Default)]
pub(crate) struct Change {
    pub(crate) event: Event,
    /// The leader whose failure began the pause.
    pub(crate) failed: Option<BrokerId>,
    /// The partitions that clients wait for, each with its new leader epoch.
    pub(crate) awaited: Vec<(PartitionKey, u32)>,
}

/// The changes of the partitions that `me` leads in the new image, by cause.
pub(crate) fn partition_changes(
    old: &MetadataImage,
    new: &MetadataImage,
    me: BrokerId,
) -> Vec<Change> {
    let mut changes: BTreeMap<_, Change> = BTreeMap::new();
    for topic in new.topics_changed_since(old) {
        let Some(before) = old.topic_by_id(topic.id) else { continue };
        for (index, (was, now)) in (0..).zip(before.partitions.iter().zip(&topic.partitions)) {
            if now.leader != me || was.round == now.round && was.change == now.change {
                continue;
            }
            let leader = leader_change(topic.id, was, now, old, new);
            for (kind, title, cause) in leader.into_iter().chain(reassignment(was, now, new)) {
                let change = changes.entry((kind, title, cause)).or_default();
                change.event.partition_count += 1;
                if change.event.names.len() < NAMED {
                    change.event.names.push(format!("{}-{index}", topic.name));
                }
                if was.round != now.round {
                    change.awaited.push((topic.id.partition(index), now.round));
                }
                if kind == Kind::Failover {
                    change.event.pause_is_minimum = true;
                    change.failed = Some(was.leader).filter(|it| !new.is_live(*it));
                }
            }
        }
    }
    let complete = |(number, ((kind, title, cause), change)): (usize, (_, Change))| {
        let id = format!("{me} {} {number}", new.end());
        Change { event: Event { id, kind, title, cause, ..change.event }, ..change }
    };
    changes.into_iter().enumerate().map(complete).collect()
}

fn leader_change(
    topic: TopicId,
    was: &PartitionImage,
    now: &PartitionImage,
    old: &MetadataImage,
    new: &MetadataImage,
) -> Option<(Kind, String, String)> {
    if was.leader == now.leader {
        return None;
    }
    let incarnation = |image: &MetadataImage| image.broker(was.leader).map(|it| it.incarnation);
    let (from, to) = (was.leader.number(), now.leader.number());
    let (kind, cause) = if !new.is_live(was.leader) {
        (Kind::Failover, format!("broker {from} stopped responding"))
    } else if incarnation(old) != incarnation(new) {
        (Kind::Failover, format!("broker {from} restarted"))
    } else if new.is_in_maintenance(was.leader) {
        (Kind::LeaderChange, format!("broker {from} is in maintenance"))
    } else if was.change.is_some() || now.change.is_some() {
        (Kind::LeaderChange, "reassignment".into())
    } else if new.preferred_leader(topic, now) == now.leader {
        (Kind::LeaderChange, format!("broker {to} is the preferred leader"))
    } else {
        (Kind::Failover, format!("broker {from} is shutting down, resigned or lost its majority"))
    };
    let what = if kind == Kind::Failover { "Failover" } else { "Leader change" };
    Some((kind, format!("{what} from broker {from} to {to}"), cause))
}

fn reassignment(
    was: &PartitionImage,
    now: &PartitionImage,
    image: &MetadataImage,
) -> Option<(Kind, String, String)> {
    let (step, (adding, removing)) = match (was.reassignment(), now.reassignment()) {
        (None, Some(brokers)) => ("started", brokers),
        (Some(brokers), None) if *now.replicas == *was.target() => ("finished", brokers),
        (Some(brokers), None) => ("cancelled", brokers),
        // One image can hold all steps of a small partition.
        (None, None) if !was.origin().iter().all(|it| now.origin().contains(it)) => {
            let mut removing = was.origin();
            removing.retain(|it| !now.origin().contains(it));
            ("finished", (Vec::new(), removing))
        }
        _ => return None,
    };
    let is_rebalancing = |scope| image.has_flag(scope, REBALANCING);
    let cause = if let Some(broker) = removing.iter().find(|it| image.is_drained(**it)) {
        format!("broker {} is drained", broker.number())
    } else if let Some(broker) = removing.iter().find(|it| !image.is_live(**it)) {
        format!("broker {} is down or was replaced", broker.number())
    } else if is_rebalancing(ConfigScope::AllBrokers)
        || adding.iter().any(|it| is_rebalancing(ConfigScope::Broker(*it)))
    {
        "cluster rebalance".into()
    } else if removing.is_empty() {
        "the replication factor grows".into()
    } else {
        "requested by a client".into()
    };
    Some((Kind::Reassignment, format!("Reassignment {step}"), cause))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failover(time_ms: i64, pause_ms: u64) -> Event {
        let (names, pause_ms) = (vec!["a-0".into(), "a-1".into()], Some(pause_ms));
        Event { time_ms, pause_ms, partition_count: 2, names, ..Event::default() }
    }

    #[test]
    fn batches_of_one_failover_become_one_event_and_old_events_are_dropped() {
        let timeline = Timeline::default();
        timeline.record(failover(0, 70));
        timeline.record(failover(MERGE_WINDOW, 90));
        let [merged] = &timeline.events()[..] else { panic!("{timeline:?}") };
        assert_eq!((merged.partition_count, merged.pause_ms, merged.names.len()), (4, Some(90), 3));
        (1..=EVENTS as i64).for_each(|step| timeline.record(failover(step * 10_000, 1)));
        assert_eq!(timeline.events().len(), EVENTS);
        assert!(timeline.events().iter().all(|event| event.partition_count == 2));
    }
}
