//! The `synod` command line: its commands and error reporting.
//!
//! Results go to stdout, everything else to stderr. An error is one line that begins with
//! `synod:`. Exit codes: 0 done, 1 the operation failed, 2 the command line or the configuration
//! is wrong.

mod arguments;
mod backup;
mod cert;
mod completions;
mod config;
mod debug;
mod demo;
mod dev;
mod help;
mod hints;
mod import;
mod log;
mod man;
mod node_label;
mod output;
mod private_tmp;
mod probe;
mod serve;
mod version;

use std::ffi::OsString;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, Subcommand};
use synod_benches::cli::BenchCommand;
use synod_cli::{
    AccessKeyCommand, ApplyCommand, BackupCommand, ClientCommand, ClusterCommand, MirrorCommand,
    QueueCommand, SchemaCommand, SecurityCommand, StoreCommand,
};

/// Exit code of a wrong command line or configuration.
const EXIT_USAGE: u8 = 2;

const EXAMPLES: &str = "\
Examples:
  synod serve                     # run a broker with its data in ./synod-data
  synod serve --listen 0.0.0.0:9092 --advertise mq1.lan:9092
  echo hello | synod produce greetings
  synod consume greetings -o beginning -e
  synod topic create orders --partitions 6 --config retention.ms=7d
  synod -b mq1.lan:9092 topic list
  synod config check --config synod.toml";

/// A message-queue broker that speaks the Kafka protocol, and its tools.
#[derive(Debug, Parser)]
#[command(name = "synod", version, propagate_version = true, after_help = EXAMPLES)]
#[command(arg_required_else_help = true, infer_long_args = false, max_term_width = 80)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a broker until SIGTERM or SIGINT
    Serve(serve::ServeArgs),
    /// Run a throwaway cluster for an application's tests, and inject faults
    Dev(Box<dev::DevArgs>),
    /// Demonstrate failover on a temporary three-broker cluster
    Demo(demo::DemoArgs),
    /// Validate a configuration, print the default one, or import Kafka's
    #[command(subcommand)]
    Config(config::ConfigCommand),
    #[command(flatten)]
    Client(Box<ClientCommand>),
    /// Create, inspect and process job queues (share groups)
    #[command(subcommand, alias = "queues")]
    Queue(Box<QueueCommand>),
    /// Register, check and compare the schemas of records
    #[command(subcommand, alias = "schemas")]
    Schema(Box<SchemaCommand>),
    /// Make topics, queues, schemas, ACLs and quotas match a file, or export them
    Apply(Box<ApplyCommand>),
    /// Copy another cluster with the same offsets, to move from it or to stand in for it
    #[command(subcommand, alias = "mirrors")]
    Mirror(Box<MirrorCommand>),
    /// Back up the running cluster to an object store, and restore topics
    #[command(subcommand, alias = "backups")]
    Backup(Box<BackupCommand>),
    #[command(flatten)]
    Store(Box<StoreCommand>),
    #[command(flatten)]
    Security(Box<SecurityCommand>),
    /// Manage the access keys of the SQS API
    #[command(subcommand)]
    AccessKey(Box<AccessKeyCommand>),
    /// Create a test CA and TLS certificates for brokers and users
    Cert(cert::CertArgs),
    /// Benchmark a cluster
    #[command(subcommand)]
    Bench(Box<BenchCommand>),
    /// Inspect and repair the log files of a stopped broker
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Collect diagnostics for a bug report
    #[command(subcommand)]
    Debug(Box<debug::DebugCommand>),
    /// Print a shell completion script for commands, topics and groups
    #[command(after_help = "Example, for ~/.bashrc:\n  source <(synod completions bash)")]
    Completions {
        /// Shell to print the script for
        shell: clap_complete::Shell,
    },
    /// Print a manual page, or write all of them into a directory
    Man(man::ManArgs),
    /// Print a label of a Kubernetes node
    #[command(hide = true)]
    NodeLabel(node_label::NodeLabelArgs),
    /// Check whether the broker in this container is ready
    #[command(hide = true)]
    Probe,
    /// Print the version, the commit, the target and the supported cluster versions
    Version(version::VersionArgs),
}

/// The definition of all commands and flags.
pub fn command() -> clap::Command {
    Cli::command()
}

/// Runs the command line `args`, the program's name first, and says how the process should exit.
pub fn run(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let mut args: Vec<OsString> = args.into_iter().collect();
    if let Some(code) = completions::offer(&args) {
        return code;
    }
    match parse(&mut args) {
        Ok(cli) => cli.command.run(),
        Err(error) => refuse(&error, &args),
    }
}

/// Parses `args` as typed, or else in an alternative form, which then replaces them.
fn parse(args: &mut Vec<OsString>) -> Result<Cli, clap::Error> {
    let mut result = Cli::try_parse_from(&*args);
    if result.is_ok() {
        return result;
    }
    for alternative in arguments::alternatives(&Cli::command(), args) {
        if result.is_err() && alternative != *args {
            *args = alternative;
            result = Cli::try_parse_from(&*args);
        }
    }
    result
}

impl Command {
    fn run(self) -> ExitCode {
        match self {
            Command::Serve(args) => args.run(),
            Command::Dev(args) => args.run(),
            Command::Demo(args) => args.run(),
            Command::Config(command) => command.run(),
            Command::Client(mut command) => {
                if let ClientCommand::Cluster(ClusterCommand::Config(args)) = &mut *command {
                    args.other_settings = config::other_settings();
                }
                recover_directory(&command).unwrap_or_else(|| run_client(command.run()))
            }
            Command::Queue(command) => run_client(command.run()),
            Command::Apply(command) => run_client(command.run()),
            Command::Mirror(command) => run_client(command.run()),
            Command::Store(command) => run_client(command.run()),
            Command::Security(command) => run_client(command.run()),
            Command::Schema(command) => run_client(command.run()),
            Command::AccessKey(command) => run_client(command.run()),
            Command::Backup(command) => run_client(backup::run(*command)),
            Command::Cert(args) => args.run(),
            Command::Bench(command) => run_client(command.run()),
            Command::Log(command) => command.run(),
            Command::Debug(command) => run_client(command.run()),
            Command::Completions { shell } => completions::print(shell),
            Command::Man(args) => args.run(Cli::command()),
            Command::NodeLabel(args) => args.run(),
            Command::Probe => run_client(probe::run()),
            Command::Version(args) => args.run(),
        }
    }
}

/// Runs the one client command that opens a data directory, if this is it.
fn recover_directory(command: &ClientCommand) -> Option<ExitCode> {
    let ClientCommand::Cluster(ClusterCommand::UnsafeRecover(args)) = command else { return None };
    let data_dir = args.data_dir.as_ref()?;
    synod_cli::create_files_as_broker(data_dir);
    Some(match synod_server::Recovery::open(data_dir, &args.lost) {
        Ok((recovery, remains)) => args.run_on(&remains, || recovery.carry_out()),
        Err(error) => output::fail(format_args!("{error}")),
    })
}

/// The client commands wait for sockets only, so one thread is enough.
fn run_client(command: impl Future<Output = ExitCode>) -> ExitCode {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(command),
        Err(error) => output::fail(format_args!("cannot start: {error}")),
    }
}

/// Help and version go to stdout; an error becomes one line.
fn refuse(error: &clap::Error, args: &[OsString]) -> ExitCode {
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => {
            let condensed = help::condensed(Cli::command()).try_get_matches_from(args).err();
            let styled = condensed.as_ref().unwrap_or(error).render();
            if output::has_colours() {
                output::print(styled.ansi().to_string().as_bytes())
            } else {
                output::print(styled.to_string().as_bytes())
            }
        }
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            eprint!("{}", error.render());
            ExitCode::from(EXIT_USAGE)
        }
        _ => {
            eprintln!("synod: {}", one_line(error, &named(args)));
            ExitCode::from(EXIT_USAGE)
        }
    }
}

/// Clap's message without its usage lines: `unexpected argument '--x' found (a similar argument
/// exists: '--y'); see synod serve --help`.
fn one_line(error: &clap::Error, command: &str) -> String {
    let (rendered, hint) = (error.render().to_string(), hints::hint(command, error));
    let mut message = String::new();
    let mut in_usage = false;
    for line in rendered.lines().map(str::trim) {
        if line.starts_with("Usage: ") {
            in_usage = true;
        } else if line.is_empty() || in_usage || line.starts_with("For more information") {
            in_usage &= !line.is_empty();
        } else if let Some(tip) = line.strip_prefix("tip: ") {
            message.extend(hint.is_none().then(|| format!(" ({tip})")));
        } else {
            let line = line.strip_prefix("error: ").unwrap_or(line);
            if !message.is_empty() {
                message.push(' ');
            }
            message.push_str(line);
        }
    }
    message.extend(hint.map(|hint| format!(" ({hint})")));
    format!("{message}; see {command} --help")
}

/// The command that these arguments begin with, such as `synod group reset`.
fn named(args: &[OsString]) -> String {
    let mut command = &Cli::command();
    let mut name = command.get_name().to_owned();
    for arg in &args[args.len().min(1)..] {
        let Some(found) = command.find_subcommand(arg) else { break };
        command = found;
        name = format!("{name} {}", command.get_name());
    }
    name
}

#[cfg(test)]
mod tests;
