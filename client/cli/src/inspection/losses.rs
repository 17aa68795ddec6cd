//! Asks before a setting deletes records whose number cannot be estimated: by compaction, or with
//! the end of tiered storage or of scheduled delivery.

use synod_client::admin::{Admin, ConfigChange};
use synod_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult as Described,
};
use synod_wire::protection::{COMPACTION_SETTINGS, can_lose_records};

use super::retention::Level;
use crate::terminal::output::Failure;
use crate::terminal::prompt;

/// The resource type of a topic in DescribeConfigs.
const TOPIC: i8 = 2;

/// The brokers' names for the defaults of compaction.
const COMPACTION_DEFAULTS: [&str; 3] =
    ["log.cleanup.policy", "log.cleaner.delete.retention.ms", "log.cleaner.min.compaction.lag.ms"];

pub(crate) async fn confirm_for_topic(
    admin: &Admin,
    topic: &str,
    changes: &[ConfigChange],
) -> Result<(), Failure> {
    if changes.is_empty() || !prompt::is_watched() {
        return Ok(());
    }
    let resources = vec![DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: topic.into(),
        configuration_keys: None,
    }];
    let request =
        DescribeConfigsRequest { resources, include_synonyms: true, ..Default::default() };
    let results = admin.cluster().ask_any(&request).await?.results;
    let Some(described) = results.first().filter(|it| !it.error_code.is_error()) else {
        return prompt::confirm_on_terminal(false, "It is unknown whether this deletes records.");
    };
    let losses = Vec::from_iter(changes.iter().filter_map(|it| loss(&described.configs, it)));
    prompt::confirm_on_terminal(losses.is_empty(), &losses.join(" "))
}

pub(crate) fn confirm_for_defaults(changes: &[ConfigChange]) -> Result<(), Failure> {
    let affects_compaction = changes.iter().any(|change| {
        let (ConfigChange::Set(name, _) | ConfigChange::Unset(name)) = change else { return false };
        COMPACTION_DEFAULTS.contains(&name.as_str())
    });
    let consequence = "This changes which records compaction deletes, in all topics that follow \
                       the default.";
    prompt::confirm_on_terminal(!affects_compaction, consequence)
}

fn loss(settings: &[Described], change: &ConfigChange) -> Option<&'static str> {
    let (ConfigChange::Set(name, _) | ConfigChange::Unset(name)) = change else { return None };
    let find = |name: &str| settings.iter().find(|it| *it.name == *name);
    let setting = find(name)?;
    let inherited = setting.synonyms.iter().find(|it| it.source != Level::Topic as i8);
    let new = match change {
        ConfigChange::Set(_, value) => value.as_str(),
        _ => inherited.and_then(|it| it.value.as_deref()).unwrap_or_default(),
    };
    if !can_lose_records(name, setting.value.as_deref()?, new) {
        return None;
    }
    let is_compacted = find("cleanup.policy")?.value.as_deref()?.contains("compact");
    match name.as_str() {
        "cleanup.policy" if !is_compacted && new.contains("compact") => {
            Some("Compaction deletes all but the last record of each key.")
        }
        "remote.storage.enable" => Some("This deletes the records in the object store."),
        "schedule.target" => Some("Pending records are no longer delivered, and can expire."),
        name if is_compacted && COMPACTION_SETTINGS.contains(&name) => {
            Some("Compaction deletes superseded records or tombstones earlier.")
        }
        _ => None,
    }
}
