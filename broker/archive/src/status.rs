//! What a broker knows about backups and tiered topics without a request to the store.

use synod_cluster::config::Config;
use synod_cluster::kafka_config::{ConfigView, StaticConfigs};
use synod_cluster::metadata::image::ConfigMap;
use synod_cluster::metadata::{BrokerId, MetadataImage, TopicImage};
use synod_cluster::text::shown;
use synod_wire::backup::{ArchiveStatus, BackupInfo, JobStatus};

use crate::context::millis;
use crate::fence;

/// The status for `synod backup status`, the console and the metrics.
pub fn status(image: &MetadataImage, config: &Config) -> ArchiveStatus {
    let tiered = image.topics_by_id().filter_map(|topic| {
        let archived = topic.partitions.iter().filter_map(|partition| partition.archived.as_ref());
        let size = archived
            .filter(|archived| archived.is_tiered)
            .map(|archived| archived.size())
            .reduce(|a, b| a + b)?;
        (!topic.is_deleted()).then(|| (topic.name.to_string(), size))
    });
    let mut tiered = Vec::from_iter(tiered);
    tiered.sort_unstable();
    ArchiveStatus {
        cluster_id: image.cluster_id().map(ToString::to_string).unwrap_or_default(),
        url: config.object_store.url.as_deref().map(Into::into),
        interval_ms: Some(millis(config.backup.interval)).filter(|ms| *ms > 0),
        access: config.object_store.access.to_string(),
        last_backup: image.catalog().complete_backups().next_back().cloned(),
        jobs: jobs(image).cloned().collect(),
        tiered,
        problems: problems(image),
        paused_retention: paused_retention(image, config),
    }
}

/// The running job and the latest others.
pub(crate) fn jobs(image: &MetadataImage) -> impl Iterator<Item = &JobStatus> {
    let state = &image.catalog().state;
    state.job.iter().map(|job| &job.status).chain(&state.history)
}

pub(crate) fn corrupt_backup(BackupInfo { name, .. }: &BackupInfo) -> String {
    format!(
        "backup {name} is corrupt; `synod backup verify {name}` names the objects. Put them back \
         and verify again, or make a new backup and delete this one"
    )
}

fn problems(image: &MetadataImage) -> Vec<String> {
    let catalog = image.catalog();
    let corrupt = catalog.state.corrupt_backups.iter().filter_map(|id| catalog.backup(*id));
    let conflict = catalog.state.fence.conflict;
    let mut all = Vec::from_iter(conflict.map(|conflict| fence::describe(conflict).to_owned()));
    all.extend(corrupt.map(|backup| corrupt_backup(&backup.info)));
    all.extend(image.topics().filter_map(|topic| unreadable_records(topic)));
    let blocked = catalog.state.cleanup.problem.as_ref().filter(|_| conflict.is_none());
    all.extend(blocked.map(|problem| format!("cannot delete all unused objects: {problem}")));
    all
}

/// Names the first such partition of a topic.
fn unreadable_records(topic: &TopicImage) -> Option<String> {
    (0..).zip(&topic.partitions).find_map(|(index, partition)| {
        let offsets = partition.archived.as_ref()?.unreadable()?;
        Some(format!(
            "tiered partition {}-{index} has unreadable records at offsets {} to {}; put their \
             objects back and run `synod backup create --full`, or skip them with `synod topic trim`",
            topic.name,
            offsets.start,
            offsets.end - 1
        ))
    })
}

/// While retention is paused: what the operator should know before it resumes.
fn paused_retention(image: &MetadataImage, config: &Config) -> Option<Vec<String>> {
    let old_defaults = image.catalog().state.retention_pause.as_ref()?;
    let statics = StaticConfigs::new(config).unwrap_or_default();
    let view = ConfigView { image, statics: &statics, broker: BrokerId(config.node_id) };
    let mut warnings = default_warnings(old_defaults, &view.topic_defaults());
    for group in image.configured_groups() {
        let max_age = image.group_configs(group).get("share.record.max.age.ms");
        if let Some(ms) = max_age.filter(|ms| *ms != "0") {
            warnings
                .push(format!("queue {} drops the jobs that are older than {ms} ms", shown(group)));
        }
    }
    Some(warnings)
}

/// How the topic defaults differ from those of the cluster that made a backup.
pub(crate) fn default_warnings(old: &ConfigMap, new: &ConfigMap) -> Vec<String> {
    if old.is_empty() {
        return vec![
            "the earlier settings are not known; check each topic's retention yourself".into(),
        ];
    }
    let changed = old.iter().filter_map(|(name, before)| {
        let now = new.get(name).filter(|now| *now != before)?;
        Some(format!("the topic default {name} was {before} in the old cluster, and is now {now}"))
    });
    changed.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn defaults(retention: &str) -> ConfigMap {
        ConfigMap::from_iter([("retention.ms".to_owned(), retention.to_owned())])
    }

    #[test]
    fn only_changed_or_unknown_topic_defaults_give_a_warning() {
        assert!(default_warnings(&defaults("1"), &defaults("1")).is_empty());
        assert!(default_warnings(&defaults("1"), &defaults("2"))[0].contains("was 1 in the old"));
        assert!(default_warnings(&ConfigMap::default(), &defaults("2"))[0].contains("not known"));
    }
}
