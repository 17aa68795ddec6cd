//! The metrics of share groups. A group's coordinator reports them, summed up for each topic.

use std::sync::Arc;

use super::encode::{Encoder, Kind, label};

/// The records of one topic as a share group sees them.
#[derive(Clone, Debug, Default)]
pub struct QueueSnapshot {
    /// The topic.
    pub topic: Arc<str>,
    /// Unfinished records in the partitions whose end is known here.
    pub lag: u64,
    /// Age of the oldest of them.
    pub oldest_seconds: f64,
    /// Records that members hold.
    pub in_flight: u64,
    /// Records that wait for another delivery.
    pub retrying: u64,
    /// Dead letters that are not in their topic yet.
    pub archiving: u64,
    /// All dead letters so far.
    pub dead: u64,
    /// Records that were deleted, or became too old, before they were finished.
    pub expired: u64,
    /// Partitions that cannot write their dead letters.
    pub blocked: u64,
}

/// A dead-letter topic that no queue reads. No coordinator knows it, so its leaders report it.
#[derive(Clone, Debug)]
pub struct DeadLettersSnapshot {
    /// The first of the queues that write to it.
    pub queue: String,
    /// The topic.
    pub topic: Arc<str>,
    /// Dead letters that retention has deleted.
    pub expired: u64,
}

const EXPIRED: &str = "synod_queue_expired_total";

type Family = (&'static str, Kind, &'static str, fn(&QueueSnapshot) -> f64);

pub(super) const FAMILIES: [Family; 8] = [
    ("synod_queue_lag", Kind::Gauge, "Records that a share group has not finished.", |it| {
        it.lag as f64
    }),
    (
        "synod_queue_oldest_seconds",
        Kind::Gauge,
        "Age of a share group's oldest unfinished record; 0 if there is none.",
        |it| it.oldest_seconds,
    ),
    ("synod_queue_in_flight", Kind::Gauge, "Records that members of a share group hold.", |it| {
        it.in_flight as f64
    }),
    ("synod_queue_retrying", Kind::Gauge, "Records that wait for another delivery.", |it| {
        it.retrying as f64
    }),
    (
        "synod_queue_archiving",
        Kind::Gauge,
        "Dead letters that are not in the dead-letter topic yet.",
        |it| it.archiving as f64,
    ),
    (
        "synod_queue_dead_total",
        Kind::Counter,
        "Records that were rejected or reached the delivery limit.",
        |it| it.dead as f64,
    ),
    (
        EXPIRED,
        Kind::Counter,
        "Records that were deleted, or became too old, before a share group finished them.",
        |it| it.expired as f64,
    ),
    (
        "synod_queue_blocked_partitions",
        Kind::Gauge,
        "Partitions that cannot write to the share group's dead-letter topic.",
        |it| it.blocked as f64,
    ),
];

pub(super) fn queues(
    out: &mut Encoder,
    groups: &[(&str, &[QueueSnapshot])],
    dead_letters: &[DeadLettersSnapshot],
) {
    for (name, kind, help, pick) in FAMILIES {
        out.family(name, kind, help);
        for (labels, queues) in groups {
            for queue in *queues {
                out.sample(&format!("{labels},{}", label("topic", &queue.topic)), pick(queue));
            }
        }
        for letters in dead_letters.iter().filter(|_| name == EXPIRED) {
            let labels = [label("consumergroup", &letters.queue), label("topic", &letters.topic)];
            out.sample(&labels.join(","), letters.expired);
        }
    }
}
