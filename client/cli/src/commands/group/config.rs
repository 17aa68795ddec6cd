//! `synod group config`

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use synod_client::admin::{Admin, ConfigChange};

use crate::access::admin_args::AdminArgs;
use crate::arguments::complete;
use crate::arguments::units::parse_setting;
use crate::terminal::output::{Failure, print_table};

/// Arguments of `group config`.
#[derive(Debug, Args)]
#[command(after_help = "\
The group need not exist yet. Deleting a group keeps its configs.

Example:
  synod group config billing --set consumer.session.timeout.ms=60s")]
pub struct ConfigArgs {
    /// Group id
    #[arg(add = complete::groups())]
    pub group: String,
    /// Change a config; may be repeated
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = parse_setting)]
    pub set: Vec<(String, String)>,
    /// Reset a config to its default; may be repeated
    #[arg(short, long, value_name = "NAME")]
    pub unset: Vec<String>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// New values by name; `None` resets a config to its default.
pub(crate) type Changes = BTreeMap<String, Option<String>>;

#[derive(Serialize)]
struct Config {
    name: String,
    /// `None` for a config that was just reset.
    value: Option<String>,
    default: bool,
}

pub(crate) async fn run(args: ConfigArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let set = args.set.into_iter().map(|(name, value)| (name, Some(value)));
    let changes: Changes = args.unset.into_iter().map(|name| (name, None)).chain(set).collect();
    if !changes.is_empty() {
        alter(&admin, &args.group, &changes, false).await?;
        return show_changes(&args.admin, changes);
    }
    let entries = admin.group_configs(&args.group).await?.into_iter();
    show(
        &args.admin,
        entries
            .map(|it| Config { name: it.name, value: it.value, default: it.is_default })
            .collect(),
    )
}

pub(crate) async fn alter(
    admin: &Admin,
    group: &str,
    changes: &Changes,
    validate_only: bool,
) -> Result<(), Failure> {
    let changes = changes.clone().into_iter().map(|(name, value)| match value {
        Some(value) => ConfigChange::Set(name, value),
        None => ConfigChange::Unset(name),
    });
    Ok(admin.alter_group_configs(group, &changes.collect::<Vec<_>>(), validate_only).await?)
}

/// Prints what was changed. It is not read back, since another broker may not know it yet.
pub(crate) fn show_changes(args: &AdminArgs, changes: Changes) -> Result<(), Failure> {
    let config = |(name, value): (_, Option<_>)| Config { name, default: value.is_none(), value };
    show(args, changes.into_iter().map(config).collect())
}

fn show(args: &AdminArgs, configs: Vec<Config>) -> Result<(), Failure> {
    args.show(&configs, |configs| {
        let row = |it: &Config| {
            let source = if it.default { "default" } else { "group" };
            [it.name.clone(), it.value.clone().unwrap_or_default(), source.into()]
        };
        print_table(["CONFIG", "VALUE", "SOURCE"], &configs.iter().map(row).collect::<Vec<_>>())
    })
}
