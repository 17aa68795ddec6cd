//! A group's configs in the types that the broker works with.

use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::config_view::{ConfigView, StaticConfigs};
use super::group_config_table::{
    BACKOFF, BOUNDED, DEAD_LETTER_COPY, DEAD_LETTER_TOPIC, ISOLATION, MAX_IN_FLIGHT, MAX_RATE,
    MIN_AGE, PAUSED, SQS_ATTRIBUTES, group_key, queue_default,
};
use super::offset_reset::OffsetReset;
use super::topic_config_table::DEAD_LETTERS_ENABLE;
use crate::metadata::image::ConfigMap;
use crate::metadata::{BrokerId, MetadataImage, TopicImage};

/// The values in force for one group on one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSettings {
    /// For members with the consumer protocol.
    pub consumer: MemberSettings,
    pub migration: MigrationPolicy,
    /// For members of a share group.
    pub share_members: MemberSettings,
    pub share: ShareSettings,
}

/// The settings of a group's membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberSettings {
    pub session_timeout_ms: u64,
    pub heartbeat_interval_ms: u64,
    /// The least time between two runs of the assignor.
    pub assignment_interval_ms: u64,
    /// The most members.
    pub max_size: usize,
}

/// The directions in which a group with members may convert. An upgrade is from the classic to the
/// consumer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrationPolicy {
    Bidirectional,
    Upgrade,
    Downgrade,
    Disabled,
}

/// The settings of a share group's deliveries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    pub lock_duration_ms: u64,
    pub delivery_count_limit: u16,
    /// The most records of one partition that are in flight.
    pub max_record_locks: usize,
    pub is_paused: bool,
    pub limits: DeliveryLimits,
    /// `share.acquire.mode=record_limit`.
    pub has_record_limit: bool,
    /// Older records are skipped; 0: none.
    pub max_age_ms: u64,
    /// Younger records are not delivered yet; 0: none.
    pub min_age_ms: u64,
    /// As in SQS, a record whose last lock has expired can be deleted until the next receive.
    pub archives_on_receive: bool,
    pub offset_reset: OffsetReset,
    pub read_committed: bool,
    pub renew_enabled: bool,
    pub ordered_by_key: bool,
    /// The delay before the first retry; 0: none.
    pub retry_backoff_ms: u64,
    /// The longest delay; at least `retry_backoff_ms`.
    pub retry_backoff_max_ms: u64,
    pub dead_letters: Option<DeadLetters>,
    /// The most share sessions of the broker, over all groups.
    pub max_sessions: usize,
}

/// The limits of a share group over all its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryLimits {
    /// Deliveries a second.
    pub rate: Option<u64>,
    /// Records that are locked at once.
    pub in_flight: Option<u64>,
}

impl DeliveryLimits {
    /// Whether either is set.
    #[must_use]
    pub fn has_any(self) -> bool {
        self.rate.is_some() || self.in_flight.is_some()
    }
}

/// Where a share group's dead letters go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    pub topic: Arc<str>,
    /// Whether they have the record's key and value besides the headers.
    pub copy_record: bool,
}

impl DeadLetters {
    /// The topic, if it exists and accepts dead letters.
    #[must_use]
    pub fn target<'a>(&self, image: &'a MetadataImage) -> Option<&'a Arc<TopicImage>> {
        let topic = image.topic(&self.topic)?;
        (topic.configs.get(DEAD_LETTERS_ENABLE.name)? == "true").then_some(topic)
    }
}

impl GroupSettings {
    /// The values in force for `group`.
    #[must_use]
    pub fn new(group: &str, view: &ConfigView<'_>) -> Self {
        Self::of(&Values::of_group(group, view))
    }

    /// The values for a group that has `configs`, and is not a queue.
    #[must_use]
    pub fn with_configs(configs: &ConfigMap, view: &ConfigView<'_>) -> Self {
        Self::of(&Values { configs, is_queue: false, view })
    }

    fn of(values: &Values<'_>) -> Self {
        let view = values.view;
        Self {
            consumer: MemberSettings {
                session_timeout_ms: values.bounded("consumer.session.timeout.ms"),
                heartbeat_interval_ms: values.bounded("consumer.heartbeat.interval.ms"),
                assignment_interval_ms: values.bounded("consumer.assignment.interval.ms"),
                max_size: view.changeable_number("group.consumer.max.size") as usize,
            },
            migration: match view.changeable_text("group.consumer.migration.policy").as_str() {
                "upgrade" => MigrationPolicy::Upgrade,
                "downgrade" => MigrationPolicy::Downgrade,
                "disabled" => MigrationPolicy::Disabled,
                _ => MigrationPolicy::Bidirectional,
            },
            share_members: MemberSettings {
                session_timeout_ms: values.bounded("share.session.timeout.ms"),
                heartbeat_interval_ms: values.bounded("share.heartbeat.interval.ms"),
                assignment_interval_ms: values.bounded("share.assignment.interval.ms"),
                max_size: view.changeable_number("group.share.max.size") as usize,
            },
            share: values.share(),
        }
    }
}

impl Default for GroupSettings {
    fn default() -> Self {
        let (image, statics) = (MetadataImage::default(), StaticConfigs::default());
        Self::new("", &ConfigView { image: &image, statics: &statics, broker: BrokerId(0) })
    }
}

impl ShareSettings {
    /// The values in force for `group`.
    #[must_use]
    pub fn new(group: &str, view: &ConfigView<'_>) -> Self {
        Values::of_group(group, view).share()
    }
}

impl Default for ShareSettings {
    fn default() -> Self {
        GroupSettings::default().share
    }
}

/// A group's own configs over the broker's settings.
struct Values<'a> {
    configs: &'a ConfigMap,
    is_queue: bool,
    view: &'a ConfigView<'a>,
}

impl<'a> Values<'a> {
    fn of_group(group: &str, view: &'a ConfigView<'a>) -> Self {
        let is_queue = view.image.queue(group).is_some();
        Values { configs: view.image.group_configs(group), is_queue, view }
    }

    fn share(&self) -> ShareSettings {
        let max_backoff_ms: u64 = self.parsed("share.retry.backoff.max.ms");
        let mut retry_backoff_ms: u64 = self.parsed(BACKOFF);
        if !self.configs.contains_key(BACKOFF) {
            retry_backoff_ms = retry_backoff_ms.min(max_backoff_ms);
        }
        let topic = Some(self.text(DEAD_LETTER_TOPIC)).filter(|it| !it.is_empty());
        let limit = |name| Some(self.parsed::<u64>(name)).filter(|limit| *limit > 0);
        ShareSettings {
            is_paused: self.parsed(PAUSED),
            limits: DeliveryLimits { rate: limit(MAX_RATE), in_flight: limit(MAX_IN_FLIGHT) },
            lock_duration_ms: self.bounded("share.record.lock.duration.ms"),
            delivery_count_limit: u16::try_from(self.bounded("share.delivery.count.limit"))
                .unwrap_or(u16::MAX),
            max_record_locks: self.bounded("share.partition.max.record.locks") as usize,
            has_record_limit: self.text("share.acquire.mode") == "record_limit",
            max_age_ms: match self.view.image.catalog().is_retention_paused() {
                true => 0,
                false => self.parsed("share.record.max.age.ms"),
            },
            min_age_ms: self.parsed(MIN_AGE),
            archives_on_receive: self.configs.contains_key(SQS_ATTRIBUTES),
            // Release 0.4 also stored durations of more than 20,000 years.
            offset_reset: OffsetReset::parse(self.text("share.auto.offset.reset"))
                .unwrap_or(OffsetReset::Earliest),
            read_committed: self.text(ISOLATION) == "read_committed",
            renew_enabled: self.parsed("share.renew.acknowledge.enable"),
            ordered_by_key: self.text("share.ordering") == "key",
            retry_backoff_ms,
            retry_backoff_max_ms: retry_backoff_ms.max(max_backoff_ms),
            dead_letters: topic.map(|topic| DeadLetters {
                topic: topic.into(),
                copy_record: self.parsed(DEAD_LETTER_COPY),
            }),
            max_sessions: self.view.changeable_number("group.share.max.share.sessions") as usize,
        }
    }

    /// The group's own number is kept within the bounds, which may have changed since it was set.
    fn bounded(&self, name: &str) -> u64 {
        let key = BOUNDED.iter().find(|it| it.own.name == name);
        let Some(key) = key else { unreachable!("{name} is not in the table") };
        let number = |key| self.view.parsed(key).unwrap_or_default();
        match self.configs.get(name).and_then(|it| it.parse::<u64>().ok()) {
            Some(own) => own.max(number(&key.min)).min(number(&key.max)),
            None => number(&key.default),
        }
    }

    fn text(&self, name: &str) -> &str {
        let Some(key) = group_key(name) else { unreachable!("{name} is not in the table") };
        let default = queue_default(name).filter(|_| self.is_queue).unwrap_or(key.default);
        self.configs.get(name).map_or(default, String::as_str)
    }

    fn parsed<T: FromStr + Default>(&self, name: &str) -> T {
        self.text(name).parse().unwrap_or_default()
    }
}
