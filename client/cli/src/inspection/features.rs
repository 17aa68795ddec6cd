//! What distinguishes a topic from a plain log.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_client::admin::{Admin, ConfigEntry};
use synod_wire::mirror::MirrorState;
use tokio::time::timeout;

use crate::arguments::schedule::is_scheduled;

/// The controller knows the mirrors, and may be down.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// Labels topics as mirrored, compacted, scheduled or tiered.
#[derive(Debug)]
pub struct TopicFeatures {
    mirrored: BTreeSet<String>,
}

impl TopicFeatures {
    /// Mirrored topics are found only with Describe on the cluster.
    pub async fn load(admin: &Admin) -> Self {
        let mirrors = timeout(RESPONSE_TIME, admin.mirrors()).await.into_iter().flatten().flatten();
        let topics =
            mirrors.flat_map(|it| it.topics).filter(|it| it.state != MirrorState::Promoted);
        Self { mirrored: topics.map(|it| it.name).collect() }
    }

    /// The labels of a topic with these settings.
    pub fn of(&self, topic: &str, configs: &[ConfigEntry]) -> Vec<&'static str> {
        let has = |name: &str, text: &str| {
            configs.iter().any(|it| it.name == name && it.value.iter().any(|it| it.contains(text)))
        };
        let all = [
            ("mirrored", self.mirrored.contains(topic)),
            ("compacted", has("cleanup.policy", "compact")),
            ("scheduled", is_scheduled(configs)),
            ("tiered", has("remote.storage.enable", "true")),
        ];
        all.into_iter().filter(|it| it.1).map(|it| it.0).collect()
    }
}
