//! The effects of a request on a queue and its topics.

use crate::controller::create_topics::create_topics_with_any_names;
use crate::controller::draft::Draft;
use crate::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, CreateTopics, NewTopic, Outcomes,
    ResourceChange, TopicRef,
};
use crate::controller::undelete::undelete_alone;
use crate::controller::{ControllerContext, alter_configs, delete_topics};
use crate::metadata::image::ConfigMap;
use crate::metadata::{AdminError, MetadataImage, MetadataRecord, TopicId};

/// In the order in which they are carried out.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    pub(super) created: Vec<NewTopic>,
    pub(super) altered: Vec<ResourceChange>,
    pub(super) deleted: Vec<TopicRef>,
    pub(super) restored: Vec<TopicId>,
    /// The records about the queue itself.
    pub(super) queue: Vec<MetadataRecord>,
}

impl Plan {
    pub(super) fn of_queue(queue: Vec<MetadataRecord>) -> Plan {
        Plan { queue, ..Plan::default() }
    }

    pub(super) fn set_topic_config(&mut self, topic: &str, name: &str, value: String) {
        let changes =
            vec![ConfigChange { name: name.into(), operation: ConfigOperation::Set(value) }];
        let resource = ConfigResource::Topic(topic.into());
        self.altered.push(ResourceChange { resource, replace: false, changes });
    }

    /// The topics pass the same checks as in a request of their own.
    pub(super) fn records(
        self,
        image: &MetadataImage,
        context: &ControllerContext,
    ) -> Result<Vec<MetadataRecord>, AdminError> {
        let mut draft = Draft::new(image);
        if !self.created.is_empty() {
            let request = CreateTopics { topics: self.created, validate_only: false };
            draft.add(all(create_topics_with_any_names(image, &request, context))?)?;
        }
        let request = AlterConfigs { resources: self.altered, validate_only: false };
        draft.add(all(alter_configs(draft.image(), &request, context))?)?;
        draft.add(all(delete_topics(draft.image(), &self.deleted, context))?)?;
        for topic in self.restored {
            draft.add(undelete_alone(draft.image(), topic, None, context)?)?;
        }
        draft.add(self.queue)?;
        Ok(draft.finish(false))
    }
}

fn all<T>(
    (records, outcomes): (Vec<MetadataRecord>, Outcomes<T>),
) -> Result<Vec<MetadataRecord>, AdminError> {
    outcomes.into_iter().find_map(Result::err).map_or(Ok(records), Err)
}

pub(super) fn differences(before: &ConfigMap, after: &ConfigMap) -> Vec<ConfigChange> {
    let removed = before.keys().filter(|name| !after.contains_key(*name));
    let removed = removed.map(|name| (name, ConfigOperation::Delete));
    let set = after.iter().filter(|(name, value)| before.get(*name) != Some(value));
    let set = set.map(|(name, value)| (name, ConfigOperation::Set(value.clone())));
    removed
        .chain(set)
        .map(|(name, operation)| ConfigChange { name: name.clone(), operation })
        .collect()
}
