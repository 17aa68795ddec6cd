//! Changing settings of topics, brokers and groups.

use std::collections::{BTreeMap, BTreeSet};

use synod_wire::protection::{is_protection, survives_omission};

use super::ControllerContext;
use super::archive::check_tiering;
use super::create_topics::{unknown_topic_config, validate_topic_name};
use super::deletion_protection::enforce_protection;
use super::draft::Draft;
use super::group_configs::group_records;
use super::operations::check_sole_maintenance;
use super::schedules::check_schedule;
use crate::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, Outcomes, ResourceChange,
};
use crate::kafka_config::broker_config_table::BrokerKey;
use crate::kafka_config::config_key::{ConfigKey, ConfigType, list_items, nearest};
use crate::kafka_config::config_view::ConfigView;
use crate::kafka_config::topic_config_table::{check_together, topic_key};
use crate::metadata::cordon::{MAINTENANCE, is_operation};
use crate::metadata::error::{AdminError, AdminErrorKind as Kind};
use crate::metadata::image::ConfigMap;
use crate::metadata::leader_racks::DEFAULT_LEADER_RACKS;
use crate::metadata::policy::is_policy;
use crate::metadata::record::ConfigScope;
use crate::metadata::replication_factor::WANTED_REPLICAS;
use crate::metadata::{MetadataImage, MetadataRecord};

/// Makes the records that change settings.
#[must_use]
pub fn alter_configs(
    image: &MetadataImage,
    request: &AlterConfigs,
    context: &ControllerContext,
) -> (Vec<MetadataRecord>, Outcomes<()>) {
    let mut named: BTreeMap<&ConfigResource, usize> = BTreeMap::new();
    for change in &request.resources {
        *named.entry(&change.resource).or_default() += 1;
    }
    let mut draft = Draft::new(image);
    let outcomes = request
        .resources
        .iter()
        .map(|change| {
            if named[&change.resource] > 1 {
                return Err(invalid_request("Each resource must appear at most once."));
            }
            let records = resource_records(draft.image(), change, context)?;
            draft.add(records)
        })
        .collect();
    (draft.finish(request.validate_only), outcomes)
}

fn invalid_request(message: impl std::fmt::Display) -> AdminError {
    AdminError::new(Kind::InvalidRequest, message)
}

/// The records that turn a resource's own settings into what the change asks for.
fn resource_records(
    image: &MetadataImage,
    change: &ResourceChange,
    context: &ControllerContext,
) -> Result<Vec<MetadataRecord>, AdminError> {
    let view = context.configs(image);
    let scope = match &change.resource {
        ConfigResource::Group(group) => {
            return check_distinct(change).and_then(|()| group_records(group, change, &view));
        }
        ConfigResource::Topic(name) => topic_scope(image, name)?,
        ConfigResource::Broker(id) if image.broker(*id).is_some() => ConfigScope::Broker(*id),
        ConfigResource::Broker(id) => {
            return Err(invalid_request(format!("No broker {id} is registered.")));
        }
        ConfigResource::AllBrokers => ConfigScope::AllBrokers,
    };
    check_distinct(change)?;
    let before = image.configs(scope);
    let mut after = before.clone();
    // The controller's own entries, such as a drain, end only by a request that names them.
    after.retain(|name, _| {
        !change.replace || is_operation(name) || is_policy(name) || name == WANTED_REPLICAS
    });
    for change in &change.changes {
        apply(&mut after, scope, change, &view)?;
    }
    if change.replace && before.iter().chain(&after).any(|(name, it)| is_protection(name, it)) {
        let is_omitted = |name: &str| change.changes.iter().all(|it| it.name != name);
        let kept =
            before.iter().filter(|(name, it)| is_omitted(name) && survives_omission(name, it));
        after.extend(kept.map(|(name, value)| (name.clone(), value.clone())));
    }
    if let ConfigScope::Broker(id) = scope
        && after.get(MAINTENANCE).is_some_and(|value| value == "true")
        && !image.is_in_maintenance(id)
    {
        check_sole_maintenance(image, context.membership(image), id.as_wire())?;
    }
    if matches!(scope, ConfigScope::Broker(_)) && after.contains_key(DEFAULT_LEADER_RACKS) {
        let message = format!("{DEFAULT_LEADER_RACKS} can be set only for the whole cluster.");
        return Err(invalid_request(message));
    }
    check_together(|key| {
        let name = match scope {
            ConfigScope::Topic(_) => key.name,
            ConfigScope::Broker(_) | ConfigScope::AllBrokers => key.follows.first()?.name,
        };
        after.get(name).cloned().or_else(|| inherited(scope, name, key, &view))
    })?;
    if let ConfigResource::Topic(name) = &change.resource {
        enforce_protection(&view, name, &mut after)?;
        check_schedule(image, name, &after)?;
        check_tiering(image, name, &after, context)?;
    }
    let removed = before.keys().filter(|name| !after.contains_key(*name));
    let removed =
        removed.map(|name| MetadataRecord::ConfigRemoved { resource: scope, name: name.clone() });
    let set = after.iter().filter(|(name, value)| before.get(*name) != Some(*value));
    let set = set.map(|(name, value)| MetadataRecord::ConfigSet {
        resource: scope,
        name: name.clone(),
        value: value.clone(),
    });
    Ok(removed.chain(set).collect())
}

fn check_distinct(change: &ResourceChange) -> Result<(), AdminError> {
    let mut names = BTreeSet::new();
    let is_distinct = change.changes.iter().all(|change| names.insert(change.name.as_str()));
    is_distinct.then_some(()).ok_or_else(|| invalid_request("Error due to duplicate config keys"))
}

fn topic_scope(image: &MetadataImage, name: &str) -> Result<ConfigScope, AdminError> {
    if name.is_empty() {
        return Err(invalid_request("Default topic resources are not allowed."));
    }
    validate_topic_name(name)?;
    let unknown =
        || AdminError::new(Kind::UnknownTopic, format!("The topic '{name}' does not exist."));
    image.topic_id(name).map(ConfigScope::Topic).ok_or_else(unknown)
}

fn apply(
    configs: &mut ConfigMap,
    scope: ConfigScope,
    change: &ConfigChange,
    view: &ConfigView<'_>,
) -> Result<(), AdminError> {
    let name = change.name.as_str();
    if change.operation == ConfigOperation::Delete {
        // Taking away what is unknown or not set is not an error: the result is what was asked for.
        if !matches!(scope, ConfigScope::Topic(_)) {
            refuse_fixed(name)?;
        }
        configs.remove(name);
        return Ok(());
    }
    let key = match scope {
        ConfigScope::Topic(_) => topic_key(name).ok_or_else(|| unknown_topic_config(name))?,
        ConfigScope::Broker(_) | ConfigScope::AllBrokers => {
            refuse_fixed(name)?;
            BrokerKey::find(name)
                .and_then(|key| key.dynamic())
                .ok_or_else(|| unknown_broker_config(name))?
        }
    };
    let value = match &change.operation {
        ConfigOperation::Set(value) => value.clone(),
        ConfigOperation::Append(items) => {
            let mut list = current_list(configs, scope, name, key, view, "APPEND")?;
            for item in items.split(',').map(str::trim) {
                if !list.iter().any(|known| known == item) {
                    list.push(item.to_owned());
                }
            }
            list.join(",")
        }
        ConfigOperation::Subtract(items) => {
            let mut list = current_list(configs, scope, name, key, view, "SUBTRACT")?;
            list.retain(|known| list_items(items).all(|item| item != known));
            list.join(",")
        }
        ConfigOperation::Delete => return Ok(()),
    };
    let value = key.canonical_as(name, &value);
    let value = match scope {
        ConfigScope::Topic(_) => value?,
        ConfigScope::Broker(_) | ConfigScope::AllBrokers => {
            // Kafka calls a broker's bad value a bad request.
            let value = value.map_err(|error| invalid_request(error.message))?;
            refuse_to_keep_nothing(name, key, &value)?;
            value
        }
    };
    configs.insert(name.to_owned(), value);
    Ok(())
}

/// One topic may drop its records as soon as it can; that all of them do is an error.
fn refuse_to_keep_nothing(name: &str, key: &ConfigKey, value: &str) -> Result<(), AdminError> {
    if key.name == "retention.ms" && value == "0" {
        return Err(invalid_request(format!("{name} must be unlimited (-1) or at least 1")));
    }
    Ok(())
}

/// The items of a list setting: its own value, or what it follows.
fn current_list(
    configs: &ConfigMap,
    scope: ConfigScope,
    name: &str,
    key: &'static ConfigKey,
    view: &ConfigView<'_>,
    operation: &str,
) -> Result<Vec<String>, AdminError> {
    if key.kind != ConfigType::List {
        let message = format!("Can't {operation} to key {name} because its type is not LIST.");
        return Err(AdminError::new(Kind::InvalidConfig, message));
    }
    let inherited = || inherited(scope, name, key, view);
    let value = configs.get(name).cloned().or_else(inherited).unwrap_or_default();
    Ok(list_items(&value).map(ToOwned::to_owned).collect())
}

/// What a setting is where the resource has no value of its own.
fn inherited(
    scope: ConfigScope,
    name: &str,
    key: &'static ConfigKey,
    view: &ConfigView<'_>,
) -> Option<String> {
    let built_in = || Some(key.default.to_owned());
    match scope {
        ConfigScope::Topic(_) => view.topic_default(key).value,
        ConfigScope::Broker(_) => view.image.default_configs().get(name).cloned().or_else(built_in),
        ConfigScope::AllBrokers => built_in(),
    }
}

fn refuse_fixed(name: &str) -> Result<(), AdminError> {
    match BrokerKey::find(name) {
        Some(key) if key.dynamic().is_none() => {
            Err(invalid_request(format!("Cannot update these configs dynamically: [{name}]")))
        }
        _ => Ok(()),
    }
}

fn unknown_broker_config(name: &str) -> AdminError {
    let keys = BrokerKey::all();
    let known = keys.iter().filter(|key| key.dynamic().is_some()).map(BrokerKey::name);
    let hint = nearest(name, known).map(|near| format!("; did you mean {near}?"));
    let shown: String = name.chars().take(128).collect();
    let message = format!("Unknown broker config name: {shown}{}", hint.unwrap_or_default());
    AdminError::new(Kind::InvalidConfig, message)
}
