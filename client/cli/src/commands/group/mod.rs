//! The implementation of `synod group …`.

pub(crate) mod args;
pub(crate) mod config;
mod describe;
pub(crate) mod reset;

use std::collections::BTreeSet;

use serde::Serialize;
use synod_client::Error;
use synod_client::admin::{Admin, ReachableGroups};
use synod_client::cluster::{PerPartition, TopicPartition};
use synod_wire::security::Escaped;

use crate::arguments::topic_names;
use crate::commands::queue::configure::definition;
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, all_well, print, print_table};
use crate::terminal::prompt;
use args::{DeleteArgs, GroupCommand, ListArgs, OffsetDeleteArgs};

pub(crate) async fn run(command: GroupCommand) -> Result<(), Failure> {
    match command {
        GroupCommand::List(args) => list(args).await,
        GroupCommand::Describe(args) => describe::run(args).await,
        GroupCommand::Reset(args) => reset::run(args).await,
        GroupCommand::Delete(args) => delete(args).await,
        GroupCommand::OffsetDelete(args) => delete_offsets(args).await,
        GroupCommand::Config(args) => config::run(args).await,
    }
}

#[derive(Serialize)]
struct Listed {
    group: String,
    state: String,
    protocol_type: String,
    coordinator: i32,
}

async fn list(args: ListArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let found = admin.reachable_groups().await;
    let unlisted = unlisted(&found);
    let groups = found.groups.into_iter().map(|group| Listed {
        group: group.id,
        state: group.state,
        protocol_type: group.protocol_type,
        coordinator: group.coordinator,
    });
    let groups: Vec<_> = groups.collect();
    args.admin.show(&groups, |groups| {
        let row = |group: &Listed| {
            let coordinator = group.coordinator.to_string();
            [group.group.clone(), group.state.clone(), group.protocol_type.clone(), coordinator]
        };
        let rows: Vec<_> = groups.iter().map(row).collect();
        print_table(["GROUP", "STATE", "TYPE", "COORDINATOR"], &rows)
    })?;
    all_well(unlisted)
}

/// The reasons why a list of groups is incomplete.
pub(crate) fn unlisted(found: &ReachableGroups) -> Vec<String> {
    let silent = found.silent.iter().map(|(broker, error)| {
        format!("coordinator {broker} did not respond, so its groups are missing: {error}")
    });
    let leaderless = (!found.leaderless.is_empty()).then(|| {
        let count = found.leaderless.len();
        format!(
            "{count} partitions of __consumer_offsets have no leader, so their groups are missing"
        )
    });
    silent.chain(leaderless).collect()
}

async fn delete(args: DeleteArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    for queue in
        args.groups.iter().filter_map(|id| id.strip_suffix(".redrive")).filter(|_| !args.yes)
    {
        if definition(&admin, queue).await?.is_some() {
            return Err(Failure::failed(format!(
                "{queue}.redrive remembers which dead letters of queue {queue} were retried or \
                 discarded, and they would return without it; to delete it anyway, pass --yes"
            )));
        }
    }
    let consequence =
        format!("This deletes {} with all committed offsets.", args.groups.join(", "));
    prompt::confirm_on_terminal(args.yes, &consequence)?;
    for_each(args.admin.json, "group", &args.groups, |group| {
        let admin = &admin;
        async move { admin.delete_group(&group).await.map(|()| Outcome::Deleted) }
    })
    .await
}

#[derive(Serialize)]
struct OffsetDeleted {
    topic: String,
    partition: i32,
    error: Option<String>,
}

async fn delete_offsets(args: OffsetDeleteArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let partitions: Vec<_> = named(&admin, &args.topics).await?.into_iter().collect();
    let consequence =
        format!("This deletes the offsets of group {} for {}.", args.group, args.topics.join(", "));
    prompt::confirm_on_terminal(args.yes, &consequence)?;
    let results = admin.delete_group_offsets(&args.group, &partitions).await?;
    let deleted = results.into_iter().map(|(partition, result)| OffsetDeleted {
        topic: partition.topic.to_string(),
        partition: partition.partition,
        error: result.err().map(|error| error.to_string()),
    });
    let deleted: Vec<_> = deleted.collect();
    args.admin.show(&deleted, |deleted| {
        let count = deleted.iter().filter(|deleted| deleted.error.is_none()).count();
        match count {
            0 => Ok(()),
            _ => {
                let group = &args.group;
                let group = Escaped(group);
                print(&format!("deleted the offsets of {count} partitions of group {group}\n"))
            }
        }
    })?;
    all_well(deleted.into_iter().filter_map(|deleted| deleted.error))
}

pub(crate) fn failures<T>(results: PerPartition<T>) -> impl Iterator<Item = Error> {
    results.into_values().filter_map(Result::err)
}

/// The partitions that `TOPIC` or `TOPIC:0,1` name.
pub(crate) async fn named(
    admin: &Admin,
    topics: &[String],
) -> Result<BTreeSet<TopicPartition>, Failure> {
    let mut partitions = BTreeSet::new();
    for text in topics {
        let (name, numbers) = match text.rsplit_once(':') {
            None => (text.as_str(), None),
            Some((name, list)) => {
                let numbers: Result<Vec<i32>, _> = list.split(',').map(str::parse).collect();
                let bad = |_| Failure::usage(format!("'{text}' is not TOPIC or TOPIC:0,1"));
                (name, Some(numbers.map_err(bad)?))
            }
        };
        let topic = topic_names::find(admin.cluster(), name).await?;
        let all = topic.partitions.iter().map(|partition| partition.index);
        for number in numbers.unwrap_or_else(|| all.collect()) {
            if topic.partition(number).is_none() {
                return Err(Failure::failed(format!("topic {name} has no partition {number}")));
            }
            partitions.insert(TopicPartition::new(name, number));
        }
    }
    Ok(partitions)
}
