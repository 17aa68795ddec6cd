//! Creating, listing and deleting topics.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_wire::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use synod_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use synod_wire::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use synod_wire::{ErrorCode, Str, Uuid};

use super::{Admin, only};
use crate::cluster::Topic;
use crate::{Error, Remedy};

/// A topic to create.
///
/// ```
/// use synod_client::admin::NewTopic;
/// let topic = NewTopic::new("orders").partitions(6).replicas(3).config("retention.ms", "1000");
/// ```
#[derive(Debug, Clone)]
pub struct NewTopic {
    name: String,
    partitions: i32,
    replicas: i16,
    configs: BTreeMap<String, String>,
}

impl NewTopic {
    /// A topic with the broker's default numbers of partitions and replicas.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), partitions: -1, replicas: -1, configs: BTreeMap::new() }
    }

    /// Number of partitions.
    pub fn partitions(mut self, count: i32) -> Self {
        self.partitions = count;
        self
    }

    /// Number of replicas of each partition.
    pub fn replicas(mut self, count: i16) -> Self {
        self.replicas = count;
        self
    }

    /// A setting, such as `retention.ms`.
    pub fn config(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.configs.insert(name.into(), value.into());
        self
    }
}

/// A topic that was created.
///
/// ```no_run
/// use synod_client::admin::NewTopic;
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// let created = admin.create_topic(NewTopic::new("orders")).await?;
/// println!("{} has {:?} partitions", created.name, created.partitions);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedTopic {
    /// Its name.
    pub name: String,
    /// Its id; zero if the broker does not report it.
    pub id: Uuid,
    /// Number of partitions, if the broker reports it.
    pub partitions: Option<i32>,
    /// Replication factor, if the broker reports it.
    pub replicas: Option<i16>,
    /// The broker's warning about the new topic, if any.
    pub warning: Option<String>,
}

impl Admin {
    /// Creates a topic.
    ///
    /// ```no_run
    /// use synod_client::admin::NewTopic;
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// let orders = NewTopic::new("orders").partitions(6).config("retention.ms", "86400000");
    /// println!("{}", admin.create_topic(orders).await?.id);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], for example `TOPIC_ALREADY_EXISTS` or `INVALID_TOPIC_EXCEPTION`.
    pub async fn create_topic(&self, topic: NewTopic) -> Result<CreatedTopic, Error> {
        self.send_topic(topic, false).await
    }

    /// Validates the creation of a topic without creating it.
    ///
    /// ```no_run
    /// use synod_client::admin::NewTopic;
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// if let Err(error) = admin.check_topic(NewTopic::new("or/ders")).await {
    ///     println!("it would be refused: {error}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Admin::create_topic`].
    pub async fn check_topic(&self, topic: NewTopic) -> Result<(), Error> {
        self.send_topic(topic, true).await.map(drop)
    }

    async fn send_topic(
        &self,
        topic: NewTopic,
        validate_only: bool,
    ) -> Result<CreatedTopic, Error> {
        let config = |(name, value): (&String, &String)| CreatableTopicConfig {
            name: Str::from(name.as_str()),
            value: Some(Str::from(value.as_str())),
            ..CreatableTopicConfig::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: Str::from(topic.name.as_str()),
                num_partitions: topic.partitions,
                replication_factor: topic.replicas,
                configs: topic.configs.iter().map(config).collect(),
                ..CreatableTopic::default()
            }],
            timeout_ms: self.timeout_ms(),
            validate_only,
            ..CreateTopicsRequest::default()
        };
        let context = || format!("topic {}", topic.name);
        let response = self
            .change(&request, |response| {
                let answer = response.topics.first();
                moved(answer.map_or(ErrorCode::NONE, |answer| answer.error_code), context)
            })
            .await?;
        let answer = only(response.topics, &context())?;
        Error::check(answer.error_code, context, answer.error_message.as_deref())?;
        Ok(CreatedTopic {
            name: topic.name,
            id: answer.topic_id,
            partitions: Some(answer.num_partitions).filter(|&count| count >= 0),
            replicas: Some(answer.replication_factor).filter(|&count| count >= 0),
            warning: answer.error_message.map(|message| message.to_string()),
        })
    }

    /// All topics, in order of their names.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// for topic in admin.topics().await? {
    ///     println!("{}: {} partitions", topic.name, topic.partitions.len());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// No broker responded.
    pub async fn topics(&self) -> Result<Vec<Arc<Topic>>, Error> {
        let metadata = self.cluster.retry(|| self.cluster.all_topics()).await?;
        Ok(metadata.topics().cloned().collect())
    }

    /// Fetches the current metadata of one topic.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// for partition in &admin.topic("orders").await?.partitions {
    ///     println!("{}: led by {:?}", partition.index, partition.leader);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`] with `UNKNOWN_TOPIC_OR_PARTITION` if the topic does not exist.
    pub async fn topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        // Always send a request: the cached metadata may be stale.
        let attempt = || async {
            match self.cluster.refresh_topic(name).await {
                // This code is normally retriable, because a leader may lag. Here it is final.
                Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
                    Ok(Err(error))
                }
                other => other.map(Ok),
            }
        };
        self.cluster.retry(attempt).await?
    }

    /// Deletes a topic and all its records.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// admin.delete_topic("orders").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], for example `UNKNOWN_TOPIC_OR_PARTITION`.
    pub async fn delete_topic(&self, name: &str) -> Result<(), Error> {
        self.delete_topic_with_id(name, Uuid::default()).await
    }

    /// As [`Admin::delete_topic`], but never a newer topic that has taken the name. With a zero
    /// [id](Topic::id), which brokers without topic ids report, the name decides.
    ///
    /// # Errors
    /// [`Error::Broker`], for example `UNKNOWN_TOPIC_ID`.
    pub async fn delete_topic_with_id(&self, name: &str, id: Uuid) -> Result<(), Error> {
        // Each version of the request has only one of the two lists.
        let request = DeleteTopicsRequest {
            topics: vec![DeleteTopicState {
                name: id.is_zero().then(|| name.into()),
                topic_id: id,
            }],
            topic_names: vec![name.into()],
            timeout_ms: self.timeout_ms(),
        };
        let context = || format!("topic {name}");
        let response = self
            .change(&request, |response| {
                let answer = response.responses.first();
                moved(answer.map_or(ErrorCode::NONE, |answer| answer.error_code), context)
            })
            .await?;
        let answer = only(response.responses, &context())?;
        Error::check(answer.error_code, context, answer.error_message.as_deref())?;
        self.cluster.forget_topic(name);
        Ok(())
    }

    /// Increases a topic's partition count to `total`.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin)
    /// # -> Result<(), synod_client::Error> {
    /// admin.create_partitions("orders", 12).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], for example `INVALID_PARTITIONS` if `total` is not an increase.
    pub async fn create_partitions(&self, topic: &str, total: i32) -> Result<(), Error> {
        self.send_partitions(topic, total, false).await
    }

    /// Validates an increase of a topic's partition count without applying it.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// if admin.check_partitions("orders", 12).await.is_ok() {
    ///     admin.create_partitions("orders", 12).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Admin::create_partitions`].
    pub async fn check_partitions(&self, topic: &str, total: i32) -> Result<(), Error> {
        self.send_partitions(topic, total, true).await
    }

    async fn send_partitions(
        &self,
        topic: &str,
        total: i32,
        validate_only: bool,
    ) -> Result<(), Error> {
        let request = CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic {
                name: Str::from(topic),
                count: total,
                assignments: None,
                ..CreatePartitionsTopic::default()
            }],
            timeout_ms: self.timeout_ms(),
            validate_only,
            ..CreatePartitionsRequest::default()
        };
        let context = || format!("topic {topic}");
        let response = self
            .change(&request, |response| {
                let answer = response.results.first();
                moved(answer.map_or(ErrorCode::NONE, |answer| answer.error_code), context)
            })
            .await?;
        let answer = only(response.results, &context())?;
        Error::check(answer.error_code, context, answer.error_message.as_deref())
    }
}

/// Returns an error only for codes that are safe to retry, such as `NOT_CONTROLLER`. Other codes
/// are final, and the caller reports them.
pub(super) fn moved(code: ErrorCode, context: impl FnOnce() -> String) -> Result<(), Error> {
    if code == ErrorCode::NONE {
        return Ok(());
    }
    let error = Error::broker(code, context(), None);
    let elsewhere = code == ErrorCode::NOT_CONTROLLER || error.remedy() == Remedy::Retry;
    // After a timeout, the change may or may not have been applied.
    if elsewhere && code != ErrorCode::REQUEST_TIMED_OUT { Err(error) } else { Ok(()) }
}
