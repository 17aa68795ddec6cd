//! The names of the group configs that a queue's definition sets or reads.

/// The group config that names the dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";

/// The group config that has dead letters carry the record's key and value.
pub const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";

/// The group config that delays the first delivery of every record.
pub const MIN_AGE: &str = "share.record.min.age.ms";

/// The group config that every queue has which the SQS API has created or changed.
pub const SQS_ATTRIBUTES: &str = "sqs.attributes";

/// The group config that shows a queue's tags.
pub const SQS_TAGS: &str = "sqs.tags";

/// Other group configs that a queue sets.
pub const ACQUIRE_MODE: &str = "share.acquire.mode";
pub const DELIVERY_LIMIT: &str = "share.delivery.count.limit";
pub const MAX_AGE: &str = "share.record.max.age.ms";
pub const OFFSET_RESET: &str = "share.auto.offset.reset";
pub const ORDERING: &str = "share.ordering";

/// The group configs that hold deliveries back. They need cluster version 10.
pub const PAUSED: &str = "share.paused";
pub const MAX_RATE: &str = "share.max.records.per.second";
pub const MAX_IN_FLIGHT: &str = "share.max.records.in.flight";

pub const BACKOFF: &str = "share.retry.backoff.ms";
pub const ISOLATION: &str = "share.isolation.level";

/// The default of a group config in a queue, where that of a plain share group would run aborted
/// jobs or use up all deliveries in a short outage. It is not stored, so it also applies to the
/// queues of earlier releases.
#[must_use]
pub fn queue_default(name: &str) -> Option<&'static str> {
    match name {
        // Five deliveries then span 75 seconds.
        BACKOFF => Some("5000"),
        ISOLATION => Some("read_committed"),
        _ => None,
    }
}
