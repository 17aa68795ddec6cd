//! Authorizes each topic once per request, because ACLs may change while the request is in flight.

use std::collections::BTreeSet;
use std::sync::Arc;

use synod_cluster::metadata::{MetadataImage, TopicId};
use synod_wire::security::ResourceType::Topic;
use synod_wire::{ErrorCode, Str};

use crate::context::Context;

#[derive(Debug)]
pub(crate) struct TopicRights {
    pub(crate) image: Arc<MetadataImage>,
    denied: BTreeSet<Str>,
}

impl TopicRights {
    pub(crate) fn new<'a>(context: &Context, names: impl Iterator<Item = &'a Str>) -> TopicRights {
        let denied = names.filter(|name| context.check(Topic, name).is_err());
        TopicRights { image: context.image(), denied: denied.cloned().collect() }
    }

    /// The id of one of those topics.
    pub(crate) fn topic_id(&self, topic: &str) -> Result<TopicId, ErrorCode> {
        self.check(topic, 0)?;
        self.image.topic_id(topic).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    }

    /// Checks a partition of one of those topics. Who may not use it does not hear whether it
    /// exists.
    pub(crate) fn check(&self, topic: &str, partition: i32) -> Result<(), ErrorCode> {
        self.checker(topic)(partition)
    }

    /// [`TopicRights::check`] for many partitions of one topic.
    pub(crate) fn checker(&self, name: &str) -> impl Fn(i32) -> Result<(), ErrorCode> + use<'_> {
        let is_denied = self.denied.contains(name);
        let topic = self.image.topic(name);
        move |partition| {
            if is_denied {
                return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
            }
            let found = topic.and_then(|it| it.partition(partition.try_into().ok()?));
            found.map(drop).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        }
    }
}
