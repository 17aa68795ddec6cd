//! `synod cluster config get|set|unset`

mod names;

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use serde::Serialize;
use synod_client::admin::{Admin, BrokerSetting, ConfigChange, ConfigResource, ConfigSource};
use synod_wire::security::Escaped;

use crate::access::admin_args::AdminArgs;
use crate::arguments::units::{parse_setting, plain_setting_value};
use crate::inspection::each_broker;
use crate::inspection::losses;
use crate::inspection::retention::{Level, Preview};
use crate::reports::Skipped;
use crate::terminal::output::{Failure, all_well, complain, print, print_table, shown};
pub use names::OtherSettings;
use names::{Described, Names, PER_BROKER};

/// Arguments of `cluster config`.
#[derive(Debug, Args)]
#[command(arg_required_else_help = true)]
pub struct ClusterConfigArgs {
    #[command(subcommand)]
    command: Command,
    /// Names that users may mistakenly give here, so that errors can say what to do instead.
    #[arg(skip)]
    pub other_settings: OtherSettings,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Show broker settings, each with its value and source
    #[command(alias = "describe", alias = "list")]
    Get(GetArgs),
    /// Change dynamic broker settings, without a restart
    #[command(after_help = "\
Examples:
  synod cluster config set log.retention.ms=7d log.segment.bytes=1GiB
  synod cluster config set max.connections 500 --broker 2")]
    Set {
        /// Settings to change; a single one may also be given as NAME VALUE
        #[arg(required = true, value_name = "NAME=VALUE", allow_negative_numbers = true)]
        settings: Vec<String>,
        #[command(flatten)]
        scope: Scope,
    },
    /// Remove dynamic broker settings, so that the next source applies again
    Unset {
        /// Settings to remove
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "\
Sources, from the highest precedence to the lowest:
  broker    set for one broker with cluster config set --broker
  cluster   set for all brokers with cluster config set
  static    the broker's file, environment or flags
  default   the built-in value")]
pub(crate) struct GetArgs {
    /// Settings to show [default: all that do not have their default value]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Include settings that have their default value
    #[arg(short, long)]
    all: bool,
    /// Show only the settings of this broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

#[derive(Debug, Args)]
struct Scope {
    /// Change only this broker [default: all brokers, including those added later]
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// Do not ask before a shorter retention deletes data
    #[arg(short, long)]
    yes: bool,
    /// Validate the changes without applying them
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(crate) async fn run(args: ClusterConfigArgs) -> Result<(), Failure> {
    let other = &args.other_settings;
    match args.command {
        Command::Get(args) => show(args, other).await,
        Command::Set { settings, scope } => {
            let settings = match &settings[..] {
                [name, value] if !name.contains('=') && !value.contains('=') => {
                    plain_setting_value(name, value).map(|value| vec![(name.clone(), value)])
                }
                _ => settings.iter().map(|it| parse_setting(it)).collect(),
            };
            let settings = settings.map_err(Failure::Usage)?.into_iter();
            let changes = settings.map(|(name, value)| Change { name, value: Some(value) });
            change(changes.collect(), scope, other).await
        }
        Command::Unset { names, scope } => {
            let changes = names.into_iter().map(|name| Change { name, value: None });
            change(changes.collect(), scope, other).await
        }
    }
}

/// The settings of every broker that responds. At least one must.
async fn describe(admin: &Admin, only: Option<i32>) -> Result<(Described, Vec<Skipped>), Failure> {
    let (described, skipped) =
        each_broker::query(admin, only, async |id| admin.broker_settings(id).await).await?;
    if described.is_empty() {
        each_broker::report(&skipped);
        return Err(Failure::failed("no broker reported its settings"));
    }
    Ok((described, skipped))
}

#[derive(Serialize)]
struct Listing<'a> {
    settings: Vec<Row<'a>>,
    skipped: Vec<Skipped>,
}

/// A value, and the brokers that have it from the same source.
#[derive(Serialize)]
struct Row<'a> {
    name: &'a str,
    value: Option<&'a str>,
    source: &'static str,
    update: &'static str,
    brokers: Vec<i32>,
    description: &'a str,
}

pub(crate) async fn show(args: GetArgs, other: &OtherSettings) -> Result<(), Failure> {
    let (described, skipped) = describe(&args.admin.admin().await?, args.broker).await?;
    let names = Names::new(&described, other);
    all_well(args.names.iter().filter_map(|name| names.check_known(name).err()))?;
    let mut by_name: BTreeMap<&str, Vec<Row<'_>>> = BTreeMap::new();
    for (broker, settings) in &described {
        for setting in settings {
            let (row, rows) =
                (row(*broker, setting), by_name.entry(&setting.entry.name).or_default());
            match rows.iter_mut().find(|it| (it.value, it.source) == (row.value, row.source)) {
                Some(same) => same.brokers.push(*broker),
                None => rows.push(row),
            }
        }
    }
    for name in args.names.iter().filter(|name| !by_name.contains_key(name.as_str())) {
        complain(&format!("{name} is not set"));
    }
    by_name.retain(|name, rows| match args.names.is_empty() {
        true => args.all || rows.iter().any(|it| it.source != "default"),
        false => args.names.iter().any(|it| it == name),
    });
    let listing = Listing { settings: by_name.into_values().flatten().collect(), skipped };
    args.admin.show(&listing, print_listing)?;
    each_broker::report(&listing.skipped);
    Ok(())
}

fn row(broker: i32, setting: &BrokerSetting) -> Row<'_> {
    let BrokerSetting { entry, description } = setting;
    Row {
        name: &entry.name,
        value: entry.value.as_deref(),
        source: match entry.source {
            ConfigSource::DynamicBroker => "broker",
            ConfigSource::DynamicDefault => "cluster",
            ConfigSource::StaticBroker => "static",
            ConfigSource::Default => "default",
            ConfigSource::Topic | ConfigSource::Unknown => "unknown",
        },
        update: match entry.is_read_only {
            true => "read-only",
            false if setting.is_ignored() => "ignored",
            false => "dynamic",
        },
        brokers: vec![broker],
        description,
    }
}

fn print_listing(listing: &Listing<'_>) -> Result<(), Failure> {
    let row = |it: &Row<'_>| {
        let brokers = it.brokers.iter().map(i32::to_string).collect::<Vec<_>>().join(",");
        [it.name.into(), brokers, it.source.into(), it.update.into(), shown(it.value)]
    };
    let rows: Vec<_> = listing.settings.iter().map(row).collect();
    print_table(["NAME", "BROKERS", "SOURCE", "UPDATE", "VALUE"], &rows)
}

#[derive(Serialize)]
struct Change {
    name: String,
    /// `None` removes the setting.
    value: Option<String>,
}

#[derive(Serialize)]
struct Changed {
    /// `None`: all brokers.
    broker: Option<i32>,
    settings: Vec<Change>,
    dry_run: bool,
}

async fn change(settings: Vec<Change>, scope: Scope, other: &OtherSettings) -> Result<(), Failure> {
    let Scope { broker, dry_run, .. } = scope;
    let is_per_broker = |it: &&Change| it.value.is_some() && PER_BROKER.contains(&&*it.name);
    if let (None, Some(Change { name, .. })) = (broker, settings.iter().find(is_per_broker)) {
        return Err(Failure::usage(format!("{name} applies to a single broker; pass --broker")));
    }
    let admin = scope.admin.admin().await?;
    let (described, _) = describe(&admin, broker).await?;
    let names = Names::new(&described, other);
    all_well(settings.iter().filter_map(|it| names.check_dynamic(&it.name).err()))?;
    let request = |Change { name, value }: &Change| match value {
        Some(value) => ConfigChange::Set(name.clone(), value.clone()),
        None => ConfigChange::Unset(name.clone()),
    };
    let changes: Vec<_> = settings.iter().map(request).collect();
    let level = if broker.is_some() { Level::Broker } else { Level::Cluster };
    let preview = Preview::of_defaults(&admin, level, &changes).await;
    if !dry_run && !scope.yes {
        preview.confirm()?;
        losses::confirm_for_defaults(&changes)?;
    }
    match broker {
        Some(id) => admin.alter_config(&ConfigResource::Broker(id), &changes, dry_run).await?,
        None => admin.alter_cluster_config(&changes, dry_run).await?,
    }
    let changed = Changed { broker, settings, dry_run };
    scope.admin.show(&changed, print_changed)?;
    for Change { name, value } in &changed.settings {
        if let Some(ignored) = names.find(name).filter(|it| it.is_ignored() && value.is_some()) {
            complain(&format!("warning: {name} has no effect. {}", ignored.description));
        }
        for (id, settings) in described.iter().filter(|_| broker.is_none()) {
            let mut own =
                settings.iter().filter(|it| it.entry.source == ConfigSource::DynamicBroker);
            if own.any(|it| it.entry.name == *name) {
                complain(&format!(
                    "warning: broker {id} keeps its own value; remove it with: synod cluster \
                     config unset {name} --broker {id}"
                ));
            }
        }
    }
    Ok(())
}

fn print_changed(changed: &Changed) -> Result<(), Failure> {
    let would = if changed.dry_run { "would " } else { "" };
    let scope = changed.broker.map_or("all brokers".into(), |id| format!("broker {id}"));
    changed.settings.iter().try_for_each(|Change { name, value }| {
        let action = match value {
            Some(value) => format!("set {name}={value}"),
            None => format!("unset {name}"),
        };
        print(&format!("{would}{} for {scope}\n", Escaped(&action)))
    })
}
