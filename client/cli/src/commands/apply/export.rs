//! `synod apply --export`

use std::collections::BTreeSet;

use serde_json::{Value, json};
use synod_client::admin::{Admin, ConfigResource, ConfigSource};
use synod_wire::security::{Acl, PatternType, ResourceType};
use toml::Table;

use super::plan::acls_if_enabled;
use super::sections;
use crate::access::admin_args::AdminArgs;
use crate::commands::queue::configure::own_configs;
use crate::commands::queue::settings::{DEAD_LETTER_TOPIC, PAUSED, take_flags};
use crate::reassignment::assignment;
use crate::terminal::output::{Failure, all_well, complain, print};
use crate::terminal::progress::Progress;

pub(super) async fn run(args: &AdminArgs) -> Result<(), Failure> {
    let (admin, mut file) = (args.admin().await?, json!({}));
    let (mut acls, mut quotas, mut omitted) = (Vec::new(), Vec::new(), Vec::new());
    add_topics(&admin, &mut file, &mut omitted).await?;
    add_queues(&admin, &mut file, &mut omitted).await?;
    for acl in
        permitted("the ACLs", acls_if_enabled(&admin).await, &mut omitted)?.unwrap_or_default()
    {
        match acl_entry(&acl) {
            Some(entry) => acls.push(entry),
            None => omitted.push(format!("the file cannot express this ACL: {acl}")),
        }
    }
    let quotas_result = admin.quotas().await.map_err(Failure::from);
    for (entity, values) in
        permitted("the quotas", quotas_result, &mut omitted)?.unwrap_or_default()
    {
        let mut entry = json!(values);
        for (kind, name) in entity.parts() {
            let (prefix, value) = name.map_or(("each", json!(true)), |it| ("for", json!(it)));
            entry[format!("{prefix}-{}", kind.trim_end_matches("-id"))] = value;
        }
        quotas.push(entry);
    }
    for (name, entries) in
        [("acl", acls), ("quota", quotas)].into_iter().filter(|it| !it.1.is_empty())
    {
        file[name] = entries.into();
    }
    args.show(&file, |it| print(&toml::to_string(it).map_err(Failure::failed)?))?;
    all_well(omitted)
}

/// `None` for a part that the user may not read. The rest is still exported.
fn permitted<T>(
    part: &str,
    result: Result<T, Failure>,
    omitted: &mut Vec<String>,
) -> Result<Option<T>, Failure> {
    match result {
        Err(Failure::Failed(reason)) if reason.contains("_AUTHORIZATION_FAILED") => {
            omitted.push(format!("the file lacks {part}: {reason}"));
            Ok(None)
        }
        result => result.map(Some),
    }
}

async fn add_topics(
    admin: &Admin,
    file: &mut Value,
    omitted: &mut Vec<String>,
) -> Result<(), Failure> {
    let topics = admin.topics().await?;
    let mut progress = Progress::new("topics", Some(topics.len() as u64));
    for (count, topic) in (0..).zip(topics.iter().filter(|it| !it.is_internal)) {
        progress.show(count);
        let topic = assignment::settled(admin, topic).await?;
        let replicas = topic.partitions.first().map_or(1, |first| first.replicas.len());
        let mut entry = json!({"partitions": topic.partitions.len(), "replicas": replicas});
        let configs = admin.describe_config(&ConfigResource::Topic(topic.name.to_string())).await;
        let part = format!("topic {}", topic.name);
        let Some(configs) = permitted(&part, configs.map_err(Failure::from), omitted)? else {
            continue;
        };
        for it in configs.into_iter().filter(|it| it.source == ConfigSource::Topic) {
            entry["config"][it.name] = it.value.unwrap_or_default().into();
        }
        file["topic"][&*topic.name] = entry;
    }
    Ok(())
}

async fn add_queues(
    admin: &Admin,
    file: &mut Value,
    omitted: &mut Vec<String>,
) -> Result<(), Failure> {
    let definitions = admin.queue_definitions(None).await?;
    let groups = admin.groups().await?.into_iter().filter(|it| it.protocol_type == "share");
    for name in BTreeSet::from_iter(groups.map(|it| it.id).chain(definitions.keys().cloned())) {
        let configs = own_configs(admin, &name).await.map_err(Failure::from);
        let Some(mut configs) = permitted(&format!("queue {name}"), configs, omitted)? else {
            continue;
        };
        let offsets = admin.share_group_offsets(&name).await?;
        let defined =
            definitions.get(&name).into_iter().flat_map(|it| it.job_topics().map(String::as_str));
        let topics = BTreeSet::from_iter(offsets.keys().map(|it| &*it.topic).chain(defined));
        if topics.is_empty() {
            complain(&format!("warning: queue {name} is omitted, because it has no topic"));
            continue;
        }
        let mut entry = json!({"topic": topics});
        if !configs.contains_key(DEAD_LETTER_TOPIC) {
            entry["no-dead-letters"] = true.into();
        }
        configs.remove(PAUSED);
        for (flag, value) in take_flags(&mut configs) {
            let number = value.parse::<i64>().ok().filter(|_| flag != "dead-letter-topic");
            entry[flag] = number.map_or(value.into(), Value::from);
        }
        entry["config"] = json!(configs);
        file["queue"][name] = entry;
    }
    Ok(())
}

/// `None`: the entry would be read as another ACL.
fn acl_entry(acl: &Acl) -> Option<Value> {
    let name = |variant: Value| variant.as_str().unwrap_or_default().replace('_', "-");
    let mut entry = json!({"operation": name(json!(acl.operation)), "host": acl.host});
    entry[name(json!(acl.permission))] = json!(acl.principal);
    entry[name(json!(acl.resource_type))] =
        if acl.resource_type == ResourceType::Cluster { json!(true) } else { json!(acl.name) };
    if acl.pattern_type == PatternType::Prefixed {
        entry["prefixed"] = true.into();
    }
    let (permission, args) = sections::acl_entry(Table::try_from(&entry).ok()?).ok()?;
    (args.rules(permission, &Default::default()).ok()? == [acl.clone()]).then_some(entry)
}
