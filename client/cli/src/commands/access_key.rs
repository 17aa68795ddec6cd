//! `synod access-key …`

use std::process::ExitCode;

use clap::{Args, Subcommand};
use futures_util::future::LocalBoxFuture;
use jiff::Timestamp;
use synod_wire::jobs::{AccessKey, KeyCommand};

use crate::access::admin_args::AdminArgs;
use crate::commands::user::parse_name;
use crate::terminal::each::{Outcome, for_each};
use crate::terminal::output::{Failure, complain, conclude, print, print_table, shown};
use crate::terminal::prompt;

/// What to do with the access keys of the SQS API.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum AccessKeyCommand {
    /// Create a key with a user's permissions and quotas, and print its secret once
    Create(CreateArgs),
    /// List the keys without their secrets
    #[command(visible_alias = "ls")]
    List(AdminArgs),
    /// Delete keys, so that their requests are rejected at once
    Delete(DeleteArgs),
}

/// Arguments of `access-key create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// User name; its principal in ACLs is User:NAME. The user needs no password
    #[arg(value_parser = parse_name)]
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `access-key delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Ids of the keys
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl AccessKeyCommand {
    /// As [`ClientCommand::run`](crate::ClientCommand::run).
    pub fn run(self) -> LocalBoxFuture<'static, ExitCode> {
        Box::pin(async move {
            conclude(match self {
                Self::Create(args) => create(args).await,
                Self::List(args) => list(args).await,
                Self::Delete(args) => delete(args).await,
            })
        })
    }
}

async fn create(args: CreateArgs) -> Result<(), Failure> {
    let command = KeyCommand::CreateAccessKey { user: args.name };
    for key in args.admin.admin().await?.key_command(command).await? {
        args.admin.show(&key, |AccessKey { id, secret, .. }| {
            complain("store the secret now; it cannot be shown again");
            print(&format!(
                "AWS_ACCESS_KEY_ID={id}\nAWS_SECRET_ACCESS_KEY={}\n",
                shown(secret.as_ref())
            ))
        })?;
    }
    Ok(())
}

async fn list(args: AdminArgs) -> Result<(), Failure> {
    let keys = args.admin().await?.key_command(KeyCommand::ListAccessKeys).await?;
    let row = |key: &AccessKey| {
        let created = Timestamp::from_millisecond(key.created_ms).map(|it| format!("{it:.0}"));
        [key.id.clone(), key.user.clone(), shown(created.ok())]
    };
    args.show(&keys, |keys| {
        print_table(["ID", "USER", "CREATED"], &Vec::from_iter(keys.iter().map(row)))
    })
}

async fn delete(args: DeleteArgs) -> Result<(), Failure> {
    let admin = &args.admin.admin().await?;
    let consequence = format!("This permanently revokes {}.", args.ids.join(", "));
    prompt::confirm_on_terminal(args.yes, &consequence)?;
    for_each(args.admin.json, "access key", &args.ids, |id| async move {
        admin.key_command(KeyCommand::DeleteAccessKey { id }).await?;
        Ok(Outcome::Deleted)
    })
    .await
}
