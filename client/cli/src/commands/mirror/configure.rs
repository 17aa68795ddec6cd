//! Checking, creating, changing and deleting mirrors.

use clap::Args;
use serde_json::json;
use synod_wire::mirror::{MirrorOperation, MirrorSettings, MirrorState, split_patterns};
use synod_wire::security::Escaped;
use synod_wire::size::parse_size;

use super::status::find;
use crate::access::admin_args::AdminArgs;
use crate::access::connect::with_port;
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, print};
use crate::terminal::prompt::{confirm, confirm_on_terminal};

/// What a mirror copies.
#[derive(Debug, Args)]
struct SettingsArgs {
    /// Name of a Kafka properties file with the TLS and SASL settings for the source. Each broker
    /// reads it from its mirror_credentials_dir
    #[arg(long, value_name = "NAME")]
    credentials: Option<String>,
    /// Copy the topics whose whole names match one of these comma-separated expressions [default:
    /// all that do not begin with __]
    #[arg(long, value_name = "REGEX")]
    topics: Option<String>,
    /// Leave out the topics that match. Those that are copied already stay until you delete them
    #[arg(long, value_name = "REGEX")]
    exclude_topics: Option<String>,
    /// Copy the groups and queues whose whole ids match one of these comma-separated expressions.
    /// One that begins with ! excludes [default: all]
    #[arg(long, value_name = "REGEX")]
    groups: Option<String>,
    /// Most bytes per second that all brokers together fetch, such as 50MiB; 0 for no limit
    #[arg(long, value_name = "BYTES", value_parser = rate)]
    rate: Option<u64>,
    /// Replication factor of new topics [default: this cluster's]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Do not copy ACLs
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", hide_possible_values = true)]
    skip_acls: Option<bool>,
    /// Do not copy quotas
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", hide_possible_values = true)]
    skip_quotas: Option<bool>,
    /// Continue after records that the source deleted before they were copied, instead of stopping
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", hide_possible_values = true)]
    skip_deleted: Option<bool>,
    /// Turn the topics that the source has copied from this cluster, and promoted, into mirrors
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true", hide_possible_values = true)]
    reverse: Option<bool>,
}

fn rate(text: &str) -> Result<u64, &'static str> {
    parse_size(text.trim_end_matches("/s")).or(Err("expected a size such as 500KB or 50MiB"))
}

/// Each of the two options replaces only its own part of the list.
fn topic_list(
    included: Option<String>,
    excluded: Option<String>,
    old: Option<String>,
) -> Option<String> {
    let items = |list: &Option<String>| {
        let items = list.iter().flat_map(|it| split_patterns(it));
        Vec::from_iter(items.filter(|it| !it.is_empty()).map(str::to_owned))
    };
    let mut kept = items(&old);
    kept.retain(|it| if it.starts_with('!') { excluded.is_none() } else { included.is_none() });
    kept.extend(items(&excluded).iter().map(|it| format!("!{it}")));
    Some([items(&included), kept].concat().join(",")).filter(|it| !it.is_empty())
}

impl SettingsArgs {
    /// An empty text resets a setting.
    fn over(self, source: &[String], old: MirrorSettings) -> MirrorSettings {
        let text = |new: Option<String>, old| new.or(old).filter(|it| !it.is_empty());
        let source: Vec<_> = source.iter().map(|it| with_port(it.trim())).collect();
        MirrorSettings {
            source: if source.is_empty() { old.source } else { source },
            credentials: text(self.credentials, old.credentials),
            topics: topic_list(self.topics, self.exclude_topics, old.topics),
            groups: text(self.groups, old.groups),
            skip_acls: self.skip_acls.unwrap_or(old.skip_acls),
            skip_quotas: self.skip_quotas.unwrap_or(old.skip_quotas),
            bytes_per_second: self.rate.or(old.bytes_per_second).filter(|it| *it > 0),
            replication_factor: self.replication_factor.or(old.replication_factor),
            reverse: self.reverse.unwrap_or(old.reverse),
            skip_deleted: self.skip_deleted.unwrap_or(old.skip_deleted),
        }
    }
}

/// The options of `synod mirror check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Comma-separated bootstrap brokers of the cluster to copy
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', required = true)]
    source: Vec<String>,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The options of `synod mirror create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    rest: CheckArgs,
}

/// The options of `synod mirror alter`.
#[derive(Debug, Args)]
#[command(after_help = "An empty value resets an option, and =false turns a switch off.")]
pub struct AlterArgs {
    /// Name of the mirror
    name: String,
    /// New bootstrap brokers of the same source cluster
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    source: Vec<String>,
    #[command(flatten)]
    settings: SettingsArgs,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The options of a command that takes only a mirror.
#[derive(Debug, Args)]
pub struct NameArgs {
    /// Name of the mirror
    name: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// The options of `synod mirror delete`.
#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// Also delete its topics that are not promoted. The source is not changed
    #[arg(long)]
    delete_topics: bool,
    /// Do not ask for confirmation; required with --delete-topics if there is no terminal
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    rest: NameArgs,
}

impl NameArgs {
    pub(super) async fn run(
        self,
        operation: MirrorOperation,
        outcome: &str,
    ) -> Result<(), Failure> {
        let Self { name, admin } = self;
        admin.admin().await?.change_mirror(&name, operation).await?;
        let result = json!({"name": name, "outcome": outcome, "error": null});
        admin.show(&result, |_| print(&format!("mirror {name} {outcome}\n")))
    }
}

pub(super) async fn check(args: CheckArgs) -> Result<(), Failure> {
    let settings = args.settings.over(&args.source, MirrorSettings::default());
    let found = args.admin.admin().await?.check_mirror(settings).await?;
    args.admin.show(&found, |it| {
        print(&format!(
            "A mirror of cluster {} would copy {} with {} and {}, the offsets of {}, {} and {}.\n",
            Escaped(&it.source_cluster_id),
            counted(it.topics, "topic"),
            counted(it.partitions, "partition"),
            counted(it.records, "offset"),
            counted(it.groups, "group"),
            counted(it.acls, "ACL"),
            counted(it.quotas, "quota"),
        ))?;
        let lines = it.errors.iter().map(|it| ("error", it));
        let mut lines = lines.chain(it.warnings.iter().map(|it| ("warning", it)));
        lines.try_for_each(|(level, text)| print(&format!("{level}: {}\n", Escaped(text))))
    })?;
    match found.errors.is_empty() {
        true => Ok(()),
        false => Err(Failure::failed("the mirror would not copy everything")),
    }
}

pub(super) async fn create(CreateArgs { name, rest }: CreateArgs) -> Result<(), Failure> {
    let settings = rest.settings.over(&rest.source, MirrorSettings::default());
    NameArgs { name, admin: rest.admin }.run(MirrorOperation::Create(settings), "created").await
}

pub(super) async fn alter(args: AlterArgs) -> Result<(), Failure> {
    let AlterArgs { name, source, settings, admin } = args;
    let old = find(&admin.admin().await?, &name, &[]).await?.settings;
    let operation = MirrorOperation::Alter(settings.over(&source, old));
    NameArgs { name, admin }.run(operation, "altered").await
}

pub(super) async fn delete(args: DeleteArgs) -> Result<(), Failure> {
    let mirror = find(&args.rest.admin.admin().await?, &args.rest.name, &[]).await?;
    let count = mirror.topics.iter().filter(|it| it.state != MirrorState::Promoted).count();
    if args.delete_topics && count > 0 {
        confirm(args.yes, &format!("This deletes the copies of {}.", counted(count, "topic")))?;
    } else if count == 0 {
        let consequence = "Without this mirror, its source can no longer continue with --reverse.";
        confirm_on_terminal(args.yes, consequence)?;
    }
    args.rest.run(MirrorOperation::Delete(args.delete_topics), "deleted").await
}
