//! The permissions that a queue's helpers get from the queue.

use synod_wire::security::ResourceType::{Group, Topic, TransactionalId};
use synod_wire::security::{Operation, Permission};

use super::MetadataImage;
use crate::metadata::KV_TOPIC;
use crate::metadata::queue::QueueImage;
use crate::security::{Access, Decision};

impl MetadataImage {
    /// As [`Acls::decide`](crate::security::Acls::decide). If no ACL decides the access to a
    /// helper of a queue, one that allows it on the queue applies.
    #[must_use]
    pub fn decide_access(&self, access: &Access<'_>, name: &str) -> Decision<'_> {
        // The KV store holds secrets, which a grant for all topics is not meant to include.
        let only_describes =
            matches!(access.operation, Operation::Describe | Operation::DescribeConfigs);
        if access.resource_type == Topic && name == KV_TOPIC && !only_describes {
            return self.security().acls.decide_by_name(access, name);
        }
        match self.security().acls.decide(access, name) {
            own @ Decision::Rule(_) => own,
            own => self.decide_by_queue(access, name).unwrap_or(own),
        }
    }

    fn decide_by_queue(&self, access: &Access<'_>, name: &str) -> Option<Decision<'_>> {
        let allowed = |access: &Access<'_>, name: &str| {
            let decision = self.security().acls.decide(access, name);
            let is_allowed =
                matches!(decision, Decision::Rule(it) if it.permission == Permission::Allow);
            is_allowed.then_some(decision)
        };
        let redriven = || self.queue(name.strip_suffix(".redrive")?);
        match access.resource_type {
            Topic => match self.delayed_topic_of(name) {
                Some(topic) => allowed(access, topic),
                // Dead letters are copies of the records of all these topics.
                None => {
                    let topics = &self.owner_of_dead_letters(name)?.topics;
                    topics.iter().try_fold(None, |_, topic| allowed(access, topic).map(Some))?
                }
            },
            Group => {
                let queue =
                    redriven().map(|it| &**it).or_else(|| self.owner_of_dead_letters(name))?;
                allowed(access, &queue.name)
            }
            TransactionalId => {
                let reading =
                    Access { operation: Operation::Read, resource_type: Group, ..*access };
                allowed(&reading, &redriven()?.name)
            }
            _ => None,
        }
    }

    /// The topic of a queue whose delayed jobs this one holds.
    fn delayed_topic_of<'a>(&self, helper: &'a str) -> Option<&'a str> {
        let topic = helper.strip_suffix(".delayed")?;
        self.delay_topic(topic)?;
        self.queues_reading(topic).next().map(|_| topic)
    }

    /// A queue can name any topic for its dead letters, so only one that it has created counts.
    fn owner_of_dead_letters(&self, name: &str) -> Option<&QueueImage> {
        let topic = self.topic(name)?;
        let mut users = self.queues_using(&topic.name);
        users.find(|it| it.owns(topic) && !it.topics.contains(name)).map(|it| &**it)
    }
}
