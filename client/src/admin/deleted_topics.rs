//! Listing, restoring and purging the deleted topics of a Synod cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use synod_wire::deleted_topics::DeletedTopicsCommand as Command;
use synod_wire::{ErrorCode, Uuid};
use tokio::time::timeout;

use super::mirrors::request;
use super::{Admin, DeletedTopic};
use crate::Error;

/// Longest wait for a broker's sizes.
const SIZES_TIMEOUT: Duration = Duration::from_secs(2);

impl Admin {
    /// The deleted topics that can be restored, by name and then by the time of their deletion.
    /// `size` counts one replica of each partition, and is unknown while a leader is offline.
    ///
    /// # Errors
    /// [`Error::Unsupported`] from other brokers than Synod's.
    pub async fn deleted_topics(&self) -> Result<Vec<DeletedTopic>, Error> {
        let command = Command::ListDeletedTopics(None);
        let mut topics: Vec<DeletedTopic> = self.command("deleted topics", &command).await?;
        let brokers = self.describe_cluster().await?.brokers;
        let sizes = brokers.iter().map(|it| timeout(SIZES_TIMEOUT, self.led_sizes(it.id)));
        let sizes: Vec<_> = join_all(sizes).await.into_iter().map(|it| it.ok().flatten()).collect();
        for topic in &mut topics {
            topic.size = sizes.iter().map(|it| *it.as_ref()?.get(&topic.id)?).sum();
        }
        Ok(topics)
    }

    async fn led_sizes(&self, broker: i32) -> Option<BTreeMap<String, Option<u64>>> {
        let connection = self.cluster.broker(broker).await.ok()?;
        let response = connection.send(&request(&Command::ListDeletedTopics(None))).await.ok()?;
        let topics: Vec<DeletedTopic> = serde_json::from_slice(&response.outlook).ok()?;
        Some(topics.into_iter().map(|it| (it.id, it.size)).collect())
    }

    /// As [`Admin::deleted_topics`], for one name and without sizes.
    ///
    /// # Errors
    /// [`Error::Unsupported`] from other brokers than Synod's.
    pub async fn deleted_topics_named(&self, name: &str) -> Result<Vec<DeletedTopic>, Error> {
        let command = Command::ListDeletedTopics(Some(name.into()));
        let mut topics: Vec<DeletedTopic> = self.command("deleted topics", &command).await?;
        topics.iter_mut().for_each(|it| it.size = None);
        Ok(topics)
    }

    /// Restores a deleted topic. With `replace`, a topic that has taken its name is deleted.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// if let Some(latest) = admin.deleted_topics_named("orders").await?.pop() {
    ///     admin.undelete_topic(&latest, false).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`] with `TOPIC_ALREADY_EXISTS`, or `UNKNOWN_TOPIC_ID` if it has been purged.
    pub async fn undelete_topic(&self, topic: &DeletedTopic, replace: bool) -> Result<(), Error> {
        let command = Command::UndeleteTopic { id: topic.id.clone(), replace };
        self.command::<()>(&format!("topic {}", topic.name), &command).await?;
        self.cluster.forget_topic(&topic.name);
        Ok(())
    }

    /// Deletes a topic and erases it at once. Deleted topics that had its name before are kept.
    ///
    /// # Errors
    /// As [`Admin::delete_topic`] and [`Admin::purge_topic`].
    pub async fn delete_and_purge_topic(&self, name: &str) -> Result<(), Error> {
        self.delete_and_purge_topic_with_id(name, Uuid::default()).await
    }

    /// As [`Admin::delete_and_purge_topic`], with the id of [`Admin::delete_topic_with_id`].
    ///
    /// # Errors
    /// As those two.
    pub async fn delete_and_purge_topic_with_id(&self, name: &str, id: Uuid) -> Result<(), Error> {
        let earlier = match self.deleted_topics_named(name).await {
            // Kafka and older releases keep no deleted topics.
            Err(
                Error::Unsupported { .. }
                | Error::Broker {
                    code: ErrorCode::INVALID_REQUEST | ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
                    ..
                },
            ) => return self.delete_topic_with_id(name, id).await,
            listed => listed?,
        };
        self.delete_topic_with_id(name, id).await?;
        for topic in self.deleted_topics_named(name).await? {
            if earlier.iter().all(|it| it.id != topic.id) {
                self.purge_topic(&topic).await?;
            }
        }
        Ok(())
    }

    /// Erases a deleted topic, so that it can no longer be restored.
    ///
    /// # Errors
    /// [`Error::Broker`] with `UNKNOWN_TOPIC_ID` if it has been restored or purged.
    pub async fn purge_topic(&self, topic: &DeletedTopic) -> Result<(), Error> {
        self.command(&format!("topic {}", topic.name), &Command::PurgeTopic(topic.id.clone())).await
    }
}
