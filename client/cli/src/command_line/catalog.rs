//! The commands and flags that a [`CommandLine`] may use.

use clap::builder::Resettable;
use clap::{Arg, ArgAction, Command, FromArgMatches, Subcommand};
use futures_util::future::{FutureExt, LocalBoxFuture};

use super::CommandLine;
use super::error::{CommandError, ErrorKind};
use crate::commands::acl::{self, AclCommand};
use crate::commands::backup::{self, BackupCommand};
use crate::commands::cluster::{self, ClusterCommand};
use crate::commands::group::args::GroupCommand;
use crate::commands::kv::{self, KvCommand, LeaseCommand};
use crate::commands::mirror::{self, MirrorCommand};
use crate::commands::queue::{self, QueueCommand};
use crate::commands::quota::{self, QuotaCommand};
use crate::commands::schema::{self, SchemaCommand};
use crate::commands::topic::args::TopicCommand;
use crate::commands::transaction::{self, TransactionCommand};
use crate::commands::user::{self, UserCommand};
use crate::commands::{group, topic};
use crate::terminal::output::Failure;

/// What a command does to the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It changes nothing.
    Read,
    /// It makes a change that is easy to revert.
    Change,
    /// It may lose data or disrupt clients, so a user should confirm it.
    Destructive,
}

/// The allowed commands. The others read files, start programs or never end.
const COMMANDS: [(Effect, &str); 3] = [
    (
        Effect::Read,
        "acl list,cluster brokers,cluster config get,cluster connections,cluster health,\
         cluster info,cluster paxos,cluster reassignments,group describe,group list,kv get,\
         kv locks,lease describe,lease list,queue describe,queue list,quota list,topic describe,\
         topic list,transaction describe,transaction list,user list,mirror status,backup list,\
         backup status,queue peek,schema list,schema show,schema versions,schema diff,\
         queue dead,topic pending,queue job,backup topics",
    ),
    (
        Effect::Change,
        "acl allow,cluster config set,cluster config unset,cluster undrain,group config,kv put,\
         kv quota,queue alter,queue create,quota set,topic alter,topic create,topic reassign,\
         user create,mirror alter,mirror check,mirror create,mirror pause,mirror resume,\
         topic undelete,queue undelete,queue retry,queue send,backup create,backup restore,\
         schema config,queue pause,queue resume,queue run",
    ),
    (
        Effect::Destructive,
        "acl delete,acl deny,cluster decommission,cluster drain,cluster maintenance,\
         cluster rebalance,group delete,group offset-delete,group reset,kv delete,lease revoke,\
         queue delete,queue redrive,queue reset,quota delete,topic add-partitions,topic delete,\
         topic trim,transaction abort,user delete,mirror delete,mirror failover,mirror promote,\
         topic purge,queue purge,queue discard,backup cancel,backup delete,backup resume-retention,\
         schema delete,topic cancel,queue cancel",
    ),
];

/// The commands whose question names what they will do. Most have a [plan](crate::terminal::plan).
pub(super) const PLANNED: [&str; 15] = [
    "mirror failover",
    "backup cancel",
    "cluster decommission",
    "cluster drain",
    "cluster rebalance",
    "group reset",
    "queue discard",
    "queue purge",
    "queue redrive",
    "queue reset",
    "schema delete",
    "topic delete",
    "topic reassign",
    "topic trim",
    "transaction abort",
];

pub(super) fn effect(name: &str) -> Option<Effect> {
    COMMANDS.iter().find(|(_, names)| names.split(',').any(|it| it == name)).map(|it| it.0)
}

#[derive(Subcommand)]
enum Family {
    #[command(subcommand)]
    Acl(AclCommand),
    #[command(subcommand)]
    Backup(BackupCommand),
    #[command(subcommand)]
    Cluster(ClusterCommand),
    #[command(subcommand)]
    Group(GroupCommand),
    #[command(subcommand)]
    Kv(KvCommand),
    #[command(subcommand)]
    Lease(LeaseCommand),
    #[command(subcommand)]
    Mirror(Box<MirrorCommand>),
    #[command(subcommand)]
    Queue(QueueCommand),
    #[command(subcommand)]
    Quota(QuotaCommand),
    #[command(subcommand)]
    Schema(Box<SchemaCommand>),
    #[command(subcommand)]
    Topic(Box<TopicCommand>),
    #[command(subcommand)]
    Transaction(TransactionCommand),
    #[command(subcommand)]
    User(UserCommand),
}

type Run = LocalBoxFuture<'static, Result<(), Failure>>;

impl Family {
    fn run(self) -> Run {
        match self {
            Self::Acl(command) => acl::run(command).boxed_local(),
            Self::Backup(command) => backup::run(command).boxed_local(),
            Self::Cluster(command) => cluster::run(command).boxed_local(),
            Self::Group(command) => group::run(command).boxed_local(),
            Self::Kv(command) => kv::run_keys(command).boxed_local(),
            Self::Lease(command) => kv::run_lease(command).boxed_local(),
            Self::Mirror(command) => mirror::run(*command).boxed_local(),
            Self::Queue(command) => queue::run(command).boxed_local(),
            Self::Quota(command) => quota::run(command).boxed_local(),
            Self::Schema(command) => schema::run(*command).boxed_local(),
            Self::Topic(command) => topic::run(*command).boxed_local(),
            Self::Transaction(command) => transaction::run(command).boxed_local(),
            Self::User(command) => user::run(command).boxed_local(),
        }
    }
}

/// The definition of an allowed command, without its environment variables.
fn definition(name: &str) -> Option<Command> {
    static ROOT: std::sync::LazyLock<Command> =
        std::sync::LazyLock::new(|| Family::augment_subcommands(Command::new("synod")));
    effect(name)?;
    let command = name.split(' ').try_fold(&*ROOT, |parent, word| parent.find_subcommand(word))?;
    Some(command.clone().mut_args(|arg| arg.env(Resettable::Reset)))
}

fn is_allowed(arg: &Arg) -> bool {
    let is_path =
        arg.get_value_names().unwrap_or_default().iter().any(|it| it == "FILE" || it == "DIR");
    !is_path
        && !matches!(arg.get_help_heading(), Some("Connection" | "Security"))
        && !matches!(arg.get_long(), Some("json" | "watch" | "interval"))
}

/// Checks a command line, and returns the future that runs it.
pub(super) fn parse(
    CommandLine { name, flags, args, is_plain, .. }: &CommandLine,
) -> Result<Run, CommandError> {
    let invalid = |message: String| CommandError::new(ErrorKind::Invalid, message);
    let command =
        definition(name).ok_or_else(|| invalid(format!("synod {name} is not available here")))?;
    let mut words: Vec<String> = name.split(' ').map(str::to_owned).collect();
    words.extend((!is_plain).then(|| "--json".into()));
    for (flag, value) in flags {
        let arg = command.get_arguments().find(|it| it.get_long() == Some(flag) && is_allowed(it));
        let arg =
            arg.ok_or_else(|| invalid(format!("synod {name} does not take --{flag} here")))?;
        words.push(match value {
            Some(value) => format!("--{flag}={value}"),
            // It would take the next word as its value.
            None if arg.get_action().takes_values() => format!("--{flag}="),
            None => format!("--{flag}"),
        });
    }
    words.push("--".into());
    words.extend(args.iter().cloned());
    // The parser gets only this command, below its parents.
    let parents = name.rsplit(' ').skip(1).chain(["synod"]);
    let root =
        parents.fold(command, |child, word| Command::new(static_word(word)).subcommand(child));
    let matches = root.no_binary_name(true).try_get_matches_from(words);
    matches.and_then(|it| Family::from_arg_matches(&it)).map(Family::run).map_err(|error| {
        let text = error.to_string();
        let reason = text.split("\n\n").next().unwrap_or_default().trim_start_matches("error: ");
        invalid(reason.lines().map(str::trim).collect::<Vec<_>>().join(" "))
    })
}

/// A word of an allowed command with the lifetime that clap requires, or else `synod`.
fn static_word(word: &str) -> &'static str {
    let mut words = COMMANDS.iter().flat_map(|(_, names)| names.split([',', ' ']));
    words.find(|it| *it == word).unwrap_or("synod")
}

/// The help of a command that a [`CommandLine`] can run.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct CommandHelp {
    /// What the command does.
    pub about: String,
    /// Its positional arguments in their order, and its allowed flags.
    pub parameters: Vec<Parameter>,
}

/// A flag or a positional argument.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Parameter {
    /// The long name of a flag without the dashes, or the name of an argument.
    pub name: String,
    /// Its help text.
    pub help: String,
    /// Whether it is a positional argument.
    pub is_positional: bool,
    /// Whether it is a flag without a value.
    pub is_switch: bool,
    /// Whether it may be given more than once.
    pub is_repeatable: bool,
    /// Whether it must be given.
    pub is_required: bool,
}

impl CommandHelp {
    /// The names of all allowed commands.
    pub fn names() -> impl Iterator<Item = &'static str> {
        COMMANDS.iter().flat_map(|(_, names)| names.split(','))
    }

    /// `None` if there is no such command, or if it is not allowed.
    pub fn of(name: &str) -> Option<CommandHelp> {
        let command = definition(name)?;
        let parameter = |arg: &Arg| Parameter {
            name: arg.get_long().unwrap_or(arg.get_id().as_str()).to_owned(),
            help: arg.get_help().map(ToString::to_string).unwrap_or_default(),
            is_positional: arg.is_positional(),
            is_switch: !arg.get_action().takes_values(),
            is_repeatable: matches!(arg.get_action(), ArgAction::Append),
            is_required: arg.is_required_set(),
        };
        let shown = command.get_arguments().filter(|it| is_allowed(it) && !it.is_hide_set());
        Some(CommandHelp {
            about: command.get_about().map(ToString::to_string).unwrap_or_default(),
            parameters: shown.map(parameter).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(line: CommandLine) -> String {
        parse(&line).err().expect("an error").message
    }

    #[test]
    fn every_allowed_command_exists_and_offers_no_path_or_address() {
        for name in CommandHelp::names() {
            for Parameter { name: flag, .. } in CommandHelp::of(name).expect(name).parameters {
                let words = ["file", "dir", "tls", "profile", "brokers", "endpoints", "timeout"];
                assert!(!flag.split('-').any(|it| words.contains(&it)), "{name} --{flag}");
            }
        }
    }

    #[test]
    fn commands_and_flags_that_reach_outside_the_connection_are_rejected() {
        for name in ["topic apply", "queue work", "kv snapshot save", "lock", "topic", ""] {
            assert_eq!(
                error(CommandLine::new(name)),
                format!("synod {name} is not available here")
            );
        }
        for flag in ["data-dir", "new-password-file", "brokers", "command-config", "help", "yes=1"]
        {
            let line = CommandLine::new("user create").arg("a").option(flag, "x");
            assert_eq!(error(line), format!("synod user create does not take --{flag} here"));
        }
    }

    #[test]
    fn every_destructive_command_has_a_confirmation_unless_it_can_be_undone() {
        let reversible = [
            "acl deny",
            "backup cancel",
            "cluster drain",
            "cluster maintenance",
            "cluster rebalance",
            "group reset",
            "quota delete",
        ];
        let destructive = COMMANDS.iter().filter(|(effect, _)| *effect == Effect::Destructive);
        for name in destructive.flat_map(|(_, names)| names.split(',')) {
            let parameters = CommandHelp::of(name).expect(name).parameters;
            let asks = parameters.iter().any(|it| it.name == "yes");
            assert!(asks || reversible.contains(&name), "{name}");
        }
    }

    #[test]
    fn values_are_never_parsed_as_flags() {
        assert!(parse(&CommandLine::new("group describe").arg("--help")).is_ok());
        assert!(parse(&CommandLine::new("cluster config get").arg("--").arg("-h")).is_ok());
        let line = CommandLine::new("topic create").arg("a").option("partitions", "--help");
        assert!(error(line).starts_with("invalid value '--help' for '--partitions <N>'"));
    }

    /// Read-only mode relies on this: `--dry-run` cannot be consumed as the value of another flag.
    #[test]
    fn a_flag_without_its_value_does_not_consume_the_next_flag() {
        let line = CommandLine::new("group reset").arg("a").flag("shift").flag("dry-run");
        assert!(error(line).starts_with("invalid value '' for '--shift <N>'"));
    }
}
