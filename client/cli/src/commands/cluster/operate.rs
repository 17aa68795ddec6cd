//! `synod cluster drain`, `replace` and the other commands that change the cluster itself.
//!
//! Each records the desired state on the controller. Waiting only polls the progress, so it is safe
//! to interrupt.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use synod_client::admin::{Admin, ClusterOperation as Operation, Outlook, ReplicaFault};
use synod_wire::ErrorCode;

use super::plan;
use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::inspection::deadline::Deadline;
use crate::reassignment::copying::{self, ids};
use crate::reports::{BrokerReplicas, OperationReport};
use crate::terminal::amounts::bytes;
use crate::terminal::output::{Failure, print, print_table, shown};
use crate::terminal::prompt::Confirmable;

/// How long `remove` waits unless it is told.
const DAY: Duration = Duration::from_secs(86_400);

/// How long it waits for another broker to take the vote.
const HAND_OVER: Duration = Duration::from_secs(10);

/// How long `replace` waits for the controller to notice that a broker has just failed.
const FAILURE_DETECTION: Duration = Duration::from_secs(5);

/// Moves that are shown to a person.
const SHOWN_MOVES: usize = 20;

/// Arguments that all these commands have.
#[derive(Debug, Args)]
pub struct OperateArgs {
    /// Show what would happen, and change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Show progress until the operation is complete, for at most SECONDS (one day if omitted). The
    /// operation continues if the command is interrupted
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "86400", value_parser = parse_timeout)]
    pub wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of a command about one broker.
#[derive(Debug, Args)]
pub struct BrokerArgs {
    /// Broker id; the broker may be offline
    pub broker: i32,
    #[command(flatten)]
    pub(crate) how: OperateArgs,
}

/// Arguments of `cluster maintenance`.
#[derive(Debug, Args)]
pub struct MaintenanceArgs {
    #[command(flatten)]
    pub(crate) of: BrokerArgs,
    /// End maintenance, so that the broker can lead partitions again
    #[arg(long)]
    pub end: bool,
}

/// Arguments of `cluster voter`.
#[derive(Debug, Args)]
pub struct VoterArgs {
    #[command(flatten)]
    pub(crate) of: BrokerArgs,
    /// Exclude the broker from voting, now and in the future
    #[arg(long)]
    pub never: bool,
}

impl OperationReport {
    async fn of(
        admin: &Admin,
        dry_run: bool,
        broker: Option<i32>,
        stuck: usize,
        outlook: Outlook,
    ) -> Result<OperationReport, Failure> {
        let topics = admin.topics().await?;
        let partitions = || topics.iter().flat_map(|it| &it.partitions);
        let count = |id| partitions().filter(|it| it.replicas.contains(&id)).count();
        let broker = broker.map(|broker| BrokerReplicas { broker, replicas: count(broker), stuck });
        Ok(OperationReport { dry_run, broker, outlook })
    }
}

pub(crate) async fn on_broker(
    args: BrokerArgs,
    operation: impl Fn(i32) -> Operation,
) -> Result<(), Failure> {
    run(args.how, Some(args.broker), operation(args.broker)).await
}

pub(crate) async fn run(
    args: OperateArgs,
    broker: Option<i32>,
    operation: Operation,
) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    if matches!(operation, Operation::Drain(_) | Operation::Rebalance) && !args.dry_run {
        // These lose nothing, so a terminal does not ask.
        plan::confirm(&admin, &operation, true).await?;
    }
    let result = match operation {
        Operation::Drain(id) => return drain(&admin, &args, id, &operation).await,
        Operation::Replace(id) => {
            check_copies(&admin, id).await?;
            retry_if_rejected(&admin, &operation, args.dry_run, FAILURE_DETECTION).await
        }
        _ => admin.operate(&operation, args.dry_run).await,
    };
    let mut outlook = match result {
        Err(error) if is_already_so(&error) => admin.operate(&Operation::Look, true).await?,
        outlook => outlook?,
    };
    let is_done = |it: &Outlook| match operation {
        Operation::BeginMaintenance(_) => it.leaderships == 0,
        Operation::Vote(id, votes) => it.voters.contains(&id) == votes,
        Operation::EndMaintenance(_) | Operation::Upgrade(_) => true,
        _ => has_moved_all(it),
    };
    if let Some(limit) = args.wait.filter(|_| !args.dry_run) {
        outlook = copying::follow(&admin, outlook, limit, !args.admin.json, is_done).await?;
    }
    let report = OperationReport::of(&admin, args.dry_run, broker, 0, outlook).await?;
    args.admin.report(report, |report| tell(&operation, report))
}

pub(super) async fn decommission(
    Confirmable { yes, args: BrokerArgs { broker, how } }: Confirmable<BrokerArgs>,
) -> Result<(), Failure> {
    let admin = how.admin.admin().await?;
    let operation = Operation::Remove(broker);
    if !how.dry_run {
        plan::confirm(&admin, &operation, yes).await?;
    }
    drain(&admin, &how, broker, &operation).await
}

/// Drains a broker, and removes it if that is the operation. If the cluster cannot complete that,
/// the drain is not begun, or is ended again.
async fn drain(
    admin: &Admin,
    args: &OperateArgs,
    id: i32,
    operation: &Operation,
) -> Result<(), Failure> {
    let planned = admin.operate(operation, true).await?;
    let stuck = stranded_on(&planned, id);
    if args.dry_run || stuck > 0 {
        let report = OperationReport::of(admin, true, Some(id), stuck, planned).await?;
        return args.admin.report(report, |report| tell(operation, report)).and(match stuck {
            0 => Ok(()),
            _ => Err(Failure::failed(format!("{}; nothing was changed", no_capacity(stuck)))),
        });
    }
    let was_drained = admin.registered_brokers().await?.iter().any(|it| it.id == id && it.drained);
    let mut outlook = admin.operate(&Operation::Drain(id), false).await?;
    let removes = matches!(operation, Operation::Remove(_));
    if let Some(limit) = args.wait.or(removes.then_some(DAY)) {
        let followed = copying::follow(admin, outlook, limit, !args.admin.json, has_moved_all);
        outlook = followed.await.map_err(|failure| drain_goes_on(failure, id))?;
    }
    let completed = match stranded_on(&outlook, id) {
        0 if removes => remove(admin, id).await.map_err(|error| drain_goes_on(error.into(), id))?,
        0 => Ok(outlook),
        stuck => Err(no_capacity(stuck)),
    };
    match completed {
        Ok(outlook) => {
            let report = OperationReport::of(admin, false, Some(id), 0, outlook).await?;
            args.admin.report(report, |report| tell(operation, report))
        }
        Err(reason) if was_drained => Err(drain_goes_on(Failure::Failed(reason), id)),
        Err(reason) => match admin.operate(&Operation::Undrain(id), false).await {
            Ok(_) => Err(Failure::failed(format!("{reason}; broker {id} is no longer drained"))),
            Err(_) => Err(drain_goes_on(Failure::Failed(reason), id)),
        },
    }
}

/// Removes a drained broker once another has its vote. The inner error is the controller's reason
/// for rejecting that; after the outer one the outcome is unknown.
async fn remove(admin: &Admin, id: i32) -> Result<Result<Outlook, String>, synod_client::Error> {
    match retry_if_rejected(admin, &Operation::Remove(id), false, HAND_OVER).await {
        Err(error) if is_refusal(&error) => Ok(Err(error.to_string())),
        removed => removed.map(Ok),
    }
}

/// Repeats an operation for at most `limit`, while the controller rejects it.
async fn retry_if_rejected(
    admin: &Admin,
    operation: &Operation,
    dry_run: bool,
    limit: Duration,
) -> Result<Outlook, synod_client::Error> {
    let deadline = Deadline::new(limit);
    loop {
        match admin.operate(operation, dry_run).await {
            Err(error) if is_refusal(&error) && !deadline.is_over() => deadline.pause().await,
            result => return result,
        }
    }
}

fn has_moved_all(outlook: &Outlook) -> bool {
    outlook.move_count == outlook.stranded_count
}

/// How many replicas of a drained broker no other broker can take.
fn stranded_on(outlook: &Outlook, id: i32) -> usize {
    outlook.moves.iter().filter(|it| it.stuck.is_some() && it.to.contains(&id)).count()
}

fn no_capacity(stuck: usize) -> String {
    format!(
        "no other broker can take {stuck} of the replicas: free disk space, add a broker, or \
         lower the replication factor of the topics"
    )
}

/// Adds to a failure that the drain stays in force, and how to end it.
fn drain_goes_on(failure: Failure, id: i32) -> Failure {
    let Failure::Failed(reason) = failure else { return failure };
    Failure::failed(format!(
        "{reason}; the drain continues; to cancel it, run synod cluster undrain {id}"
    ))
}

/// Whether the broker already is a voter, or already is excluded from voting, as requested.
fn is_already_so(error: &synod_client::Error) -> bool {
    matches!(error.code(), Some(ErrorCode::DUPLICATE_VOTER | ErrorCode::VOTER_NOT_FOUND))
}

fn is_refusal(error: &synod_client::Error) -> bool {
    error.code() == Some(ErrorCode::INVALID_REQUEST)
}

/// Rejects a `replace` while another copy is corrupt, since older controllers do not check that.
async fn check_copies(admin: &Admin, lost: i32) -> Result<(), Failure> {
    let topics = admin.topics().await?;
    for broker in admin.describe_cluster().await?.brokers.iter().filter(|it| it.id != lost) {
        let replicas = admin.replicas(broker.id).await?.into_iter();
        for (at, _) in replicas.filter(|(_, it)| it.trouble == Some(ReplicaFault::Damaged)) {
            let mut partitions =
                topics.iter().filter(|it| *it.name == *at.topic).flat_map(|it| &it.partitions);
            if partitions.any(|it| it.index == at.partition && it.replicas.contains(&lost)) {
                return Err(Failure::failed(format!(
                    "{at} is corrupt on broker {}, so broker {lost} may have its last intact \
                     copy: wait for the repair, or see synod cluster unsafe-recover",
                    broker.id
                )));
            }
        }
    }
    Ok(())
}

fn tell(
    operation: &Operation,
    OperationReport { dry_run, broker, outlook }: &OperationReport,
) -> Result<(), Failure> {
    let is = match (dry_run, outlook.move_count) {
        _ if broker.as_ref().is_some_and(|it| it.stuck > 0) => "cannot be",
        (true, _) => "would be",
        (false, 0) => "is",
        (false, _) => "will be",
    };
    print(&match operation {
        Operation::Drain(id) => format!("broker {id} {is} drained\n"),
        Operation::Undrain(id) => format!("broker {id} {is} available for replicas again\n"),
        Operation::Replace(id) => format!("the data directory of broker {id} {is} replaced\n"),
        Operation::Remove(id) => format!("broker {id} {is} removed\n"),
        Operation::BeginMaintenance(id) => format!(
            "broker {id} {is} in maintenance; {} partitions still need a new leader\n",
            outlook.leaderships
        ),
        Operation::EndMaintenance(id) => format!("broker {id} {is} back in service\n"),
        Operation::Vote(id, true) => format!("broker {id} {is} selected as a voter\n"),
        Operation::Vote(id, false) => format!("broker {id} {is} excluded from voting\n"),
        Operation::Upgrade(_) => format!("the cluster version {is} {}\n", outlook.version),
        _ => format!("the cluster {is} balanced\n"),
    })?;
    if outlook.move_count == 0 {
        return Ok(());
    }
    print(&format!(
        "{} partitions to reassign, {} stuck, about {} to copy\n",
        outlook.move_count,
        outlook.stuck_count,
        bytes(Some(outlook.bytes))
    ))?;
    if !dry_run {
        let reasons: BTreeSet<_> =
            outlook.moves.iter().filter_map(|it| it.stuck.as_ref()).collect();
        return reasons.iter().try_for_each(|reason| print(&format!("{reason}\n")));
    }
    let rows = outlook.moves.iter().take(SHOWN_MOVES).map(|it| {
        [
            format!("{}-{}", it.topic, it.partition),
            ids(&it.from),
            ids(&it.to),
            bytes(Some(it.bytes)),
            shown(it.stuck.as_ref()),
        ]
    });
    print_table(["PARTITION", "FROM", "TO", "BYTES", "STUCK"], &rows.collect::<Vec<_>>())
}
