//! Rejects imported records that the topic's retention would delete at once.

use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use synod_client::admin::{Admin, ConfigEntry, ConfigResource, ConfigSource};
use synod_client::producer::ProducerRecord;
use synod_client::{Cluster, Error};
use synod_wire::ErrorCode;
use synod_wire::schedule::TARGET;
use tokio::sync::OnceCell;

/// Checks the records for one topic. It reads the topic's settings when the first one has a
/// timestamp of its own.
#[derive(Debug)]
pub struct ImportCheck {
    cluster: Cluster,
    topic: Arc<str>,
    max_age_ms: OnceCell<Option<i64>>,
}

impl ImportCheck {
    /// It sends no request yet.
    #[must_use]
    pub fn new(cluster: Cluster, topic: Arc<str>) -> Self {
        Self { cluster, topic, max_age_ms: OnceCell::new() }
    }

    /// Why the record must not be written, if it is too old.
    ///
    /// # Errors
    /// The topic or its settings are unavailable.
    pub async fn rejection(&self, record: &ProducerRecord) -> Result<Option<String>, Error> {
        let Some(time_ms) = record.given_timestamp().filter(|it| *it >= 0) else { return Ok(None) };
        let max_age_ms = self.max_age_ms.get_or_try_init(|| self.read_max_age_ms()).await?;
        let age_ms = Timestamp::now().as_millisecond().saturating_sub(time_ms);
        Ok(max_age_ms.filter(|max_age_ms| age_ms > *max_age_ms).map(|max_age_ms| {
            let topic = &self.topic;
            format!(
                "its timestamp is older than the retention of topic {topic} ({:#}), which would \
                 delete it at once: raise the retention with `synod topic alter {topic} --set \
                 retention.ms=-1`, or remove the timestamps",
                SignedDuration::from_millis(max_age_ms)
            )
        }))
    }

    async fn read_max_age_ms(&self) -> Result<Option<i64>, Error> {
        // A topic that the first record creates gets the cluster's retention.
        self.cluster.topic(&self.topic, true).await?;
        let resource = ConfigResource::Topic(self.topic.to_string());
        match Admin::new(self.cluster.clone()).describe_config(&resource).await {
            Ok(configs) => Ok(max_age_ms(&configs)),
            // Producing needs no permission to read the settings.
            Err(error) if error.code() == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// The retention, if it counts from the producer's timestamp. The default counts from the append.
fn max_age_ms(configs: &[ConfigEntry]) -> Option<i64> {
    let entry = |name: &str| configs.iter().find(|entry| entry.name == name);
    let value = |name| entry(name).and_then(|entry| entry.value.as_deref()).unwrap_or_default();
    let applies = entry("retention.ms")?.source != ConfigSource::Default
        && value("cleanup.policy").contains("delete")
        && value("message.timestamp.type") != "LogAppendTime"
        && value(TARGET).is_empty();
    value("retention.ms").parse().ok().filter(|ms| applies && *ms >= 0)
}
