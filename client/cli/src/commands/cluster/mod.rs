//! `synod cluster …`

pub(crate) mod config;
pub(crate) mod connections;
pub(crate) mod health;
pub(crate) mod operate;
pub(crate) mod plan;
pub(crate) mod quorum;
pub(crate) mod recover;

use clap::{Args, Subcommand};
use serde::Serialize;
use synod_client::admin::{ClusterOperation as Operation, LogDir};

use super::reassignments::{self, MovesArgs};
use crate::access::admin_args::AdminArgs;
use crate::terminal::amounts::bytes;
use crate::terminal::output::{Failure, print, print_table, shown};
use crate::terminal::prompt::{self, Confirmable};
use config::ClusterConfigArgs;
use connections::ConnectionsArgs;
use health::HealthArgs;
use operate::{BrokerArgs, MaintenanceArgs, OperateArgs, VoterArgs, on_broker};
use quorum::{BrokersArgs, PaxosArgs};
use recover::RecoverArgs;

/// What to ask the cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the cluster id, controller, brokers and disk usage
    #[command(aliases = ["status", "metadata"])]
    Info(InfoArgs),
    /// List all brokers, including offline ones, with addresses, incarnations, replicas and leaders
    Brokers(BrokersArgs),
    /// Show each replica's Paxos role, ballots, end offsets and lag
    Paxos(PaxosArgs),
    /// List partition reassignments in progress, with the data left to copy
    #[command(name = "reassignments", alias = "moves")]
    Moves(MovesArgs),
    /// Reassign all replicas of a broker to other brokers
    Drain(BrokerArgs),
    /// Allow replicas on a drained broker again
    Undrain(BrokerArgs),
    /// Replace a broker's lost data directory, so that its replicas are copied to an empty one
    Replace(Confirmable<BrokerArgs>),
    /// Drain a broker, wait until it is empty, and remove it from the cluster
    #[command(name = "decommission", alias = "remove")]
    Remove(Confirmable<BrokerArgs>),
    /// Move leadership off a broker, and keep its replicas assigned while it is offline
    Maintenance(MaintenanceArgs),
    /// Balance replicas, data and leaders across all brokers
    Rebalance(OperateArgs),
    /// Make a broker one of the three or five voters of the metadata quorum
    Voter(VoterArgs),
    /// Raise the cluster version to the newest that the brokers support; this prevents a rollback
    Upgrade(Confirmable<OperateArgs>),
    /// Recover from the permanent loss of a majority, losing the records that only it had
    UnsafeRecover(RecoverArgs),
    /// Check that every broker responds and every partition is fully replicated
    Health(HealthArgs),
    /// Show and change broker settings
    Config(ClusterConfigArgs),
    /// List the connections of Kafka clients to all brokers
    Connections(ConnectionsArgs),
}

/// Arguments of `cluster info`.
#[derive(Debug, Args)]
pub struct InfoArgs {
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

pub(crate) async fn run(command: ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::Info(args) => info(args).await,
        ClusterCommand::Brokers(args) => quorum::brokers(args).await,
        ClusterCommand::Paxos(args) => quorum::paxos(args).await,
        ClusterCommand::Moves(args) => reassignments::list(args).await,
        ClusterCommand::Drain(args) => on_broker(args, Operation::Drain).await,
        ClusterCommand::Undrain(args) => on_broker(args, Operation::Undrain).await,
        ClusterCommand::Replace(args) => replace(args).await,
        ClusterCommand::Remove(args) => operate::decommission(args).await,
        ClusterCommand::Maintenance(args) if args.end => {
            on_broker(args.of, Operation::EndMaintenance).await
        }
        ClusterCommand::Maintenance(args) => on_broker(args.of, Operation::BeginMaintenance).await,
        ClusterCommand::Voter(args) => {
            on_broker(args.of, |id| Operation::Vote(id, !args.never)).await
        }
        ClusterCommand::Rebalance(args) => operate::run(args, None, Operation::Rebalance).await,
        ClusterCommand::Upgrade(Confirmable { yes, args }) => {
            let consequence = "The brokers cannot be rolled back to an earlier release afterwards.";
            prompt::confirm_on_terminal(yes || args.dry_run, consequence)?;
            operate::run(args, None, Operation::Upgrade(None)).await
        }
        ClusterCommand::UnsafeRecover(args) => recover::run(args).await,
        ClusterCommand::Health(args) => health::run(args).await,
        ClusterCommand::Config(args) => config::run(args).await,
        ClusterCommand::Connections(args) => connections::run(args).await,
    }
}

async fn replace(Confirmable { yes, args }: Confirmable<BrokerArgs>) -> Result<(), Failure> {
    let consequence =
        format!("The current data directory of broker {} can never be used again.", args.broker);
    prompt::confirm_on_terminal(yes || args.how.dry_run, &consequence)?;
    on_broker(args, Operation::Replace).await
}

#[derive(Serialize)]
struct Info {
    cluster_id: String,
    controller: Option<i32>,
    topics: usize,
    partitions: usize,
    brokers: Vec<BrokerInfo>,
}

#[derive(Serialize)]
struct BrokerInfo {
    id: i32,
    address: String,
    rack: Option<String>,
    replicas: usize,
    /// Bytes of all replicas.
    size: u64,
    /// Free bytes, where the broker says.
    free: Option<u64>,
    error: Option<String>,
}

async fn info(args: InfoArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let description = admin.describe_cluster().await?;
    let topics = admin.topics().await?;
    let mut brokers = Vec::new();
    for broker in &description.brokers {
        // A broker that is down is part of the picture, not an end of it.
        let (dirs, error) = match admin.log_dirs(broker.id).await {
            Ok(dirs) => (dirs, None),
            Err(error) => (Vec::new(), Some(error.to_string())),
        };
        let replicas = || dirs.iter().flat_map(|dir| &dir.replicas);
        let free =
            dirs.iter().filter_map(|dir: &LogDir| dir.usable_size).reduce(u64::saturating_add);
        brokers.push(BrokerInfo {
            id: broker.id,
            address: broker.address(),
            rack: broker.rack.as_deref().map(str::to_owned),
            replicas: replicas().count(),
            size: replicas().map(|replica| replica.size).sum(),
            free,
            error,
        });
    }
    let info = Info {
        cluster_id: description.cluster_id,
        controller: description.controller,
        topics: topics.len(),
        partitions: topics.iter().map(|topic| topic.partitions.len()).sum(),
        brokers,
    };
    args.admin.show(&info, print_info)
}

fn print_info(info: &Info) -> Result<(), Failure> {
    let controller = shown(info.controller);
    print(&format!(
        "cluster {}  controller {controller}  topics {}  partitions {}\n",
        info.cluster_id, info.topics, info.partitions
    ))?;
    let row = |broker: &BrokerInfo| {
        [
            broker.id.to_string(),
            broker.address.clone(),
            shown(broker.rack.as_ref()),
            broker.replicas.to_string(),
            bytes(Some(broker.size)),
            bytes(broker.free),
            broker.error.clone().unwrap_or_else(|| "up".into()),
        ]
    };
    let heading = ["BROKER", "ADDRESS", "RACK", "REPLICAS", "SIZE", "FREE", "STATE"];
    print_table(heading, &info.brokers.iter().map(row).collect::<Vec<_>>())
}
