//! `synod queue delete` and `undelete`

use clap::Args;
use synod_client::Error;
use synod_client::admin::{Admin, ConfigChange};
use synod_wire::queues::{DeletionScope, QueueCommand, QueueDescription};
use synod_wire::security::Escaped;

use super::configure::{definition, own_configs};
use crate::access::admin_args::AdminArgs;
use crate::commands::group;
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, complain};
use crate::terminal::prompt;

/// Arguments of `queue delete`.
#[derive(Debug, Args)]
#[command(after_help = "\
A queue must have no members and no running jobs. `synod queue undelete`
restores it.")]
pub struct DeleteQueueArgs {
    #[command(flatten)]
    groups: group::args::DeleteArgs,
    /// Also delete the topics that were created for the queue
    #[arg(long)]
    with_topics: bool,
}

/// Arguments of `queue undelete`.
#[derive(Debug, Args)]
#[command(after_help = "\
The queue gets its settings, its unfinished jobs and the topics that were
deleted with it.")]
pub struct UndeleteArgs {
    /// Ids of the share groups
    #[arg(required = true)]
    groups: Vec<String>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn delete(
    DeleteQueueArgs { groups: args, with_topics }: DeleteQueueArgs,
) -> Result<(), Failure> {
    let admin = &args.admin.admin().await?;
    if with_topics {
        check_version(admin, "--with-topics").await?;
    }
    let parts = if with_topics { "topics, the configs" } else { "configs" };
    let consequence =
        format!("This deletes the {parts} and the job states of {}.", args.groups.join(", "));
    prompt::confirm_on_terminal(args.yes, &consequence)?;
    for_each(args.admin.json, "queue", &args.groups, |group| async move {
        match definition(admin, &group).await? {
            Some(queue) => delete_queue(admin, queue, with_topics).await?,
            None => {
                delete_share_group(admin, &group).await?;
                if with_topics {
                    complain(&format!(
                        "warning: the share group {} owned no topics",
                        Escaped(&group)
                    ));
                }
            }
        }
        Ok(Outcome::Deleted)
    })
    .await
}

async fn delete_queue(
    admin: &Admin,
    queue: QueueDescription,
    with_topics: bool,
) -> Result<(), Error> {
    let scope = if with_topics { DeletionScope::AllTopics } else { DeletionScope::NoTopics };
    let command = QueueCommand::DeleteQueue { name: queue.name.clone(), scope };
    let deleted: Vec<String> = admin.job_command(&queue.name, &command).await?;
    for topic in queue.topics.iter().filter(|it| with_topics && !deleted.contains(&it.name)) {
        let reason =
            if topic.owned { "another queue uses it" } else { "it was not created for this queue" };
        complain(&format!("kept topic {}, because {reason}", Escaped(&topic.name)));
    }
    Ok(())
}

async fn delete_share_group(admin: &Admin, group: &str) -> Result<(), Error> {
    admin.share_group(group).await?;
    let own = own_configs(admin, group).await?;
    admin.delete_group(group).await?;
    if !own.is_empty() {
        let unset: Vec<_> = own.into_keys().map(ConfigChange::Unset).collect();
        admin.alter_group_configs(group, &unset, false).await?;
    }
    Ok(())
}

pub(super) async fn undelete(args: UndeleteArgs) -> Result<(), Failure> {
    let admin = &args.admin.admin().await?;
    check_version(admin, "restoring a queue").await?;
    for_each(args.admin.json, "queue", &args.groups, |name| async move {
        admin.job_command::<()>(&name, &QueueCommand::UndeleteQueue { name: name.clone() }).await?;
        Ok(Outcome::Restored)
    })
    .await
}

async fn check_version(admin: &Admin, subject: &str) -> Result<(), Failure> {
    match admin.has_queue_commands().await? {
        true => Ok(()),
        false => Err(Failure::failed(format!("{subject} needs Synod's cluster version 9"))),
    }
}
