//! `synod transaction …`

use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, Subcommand};
use serde::Serialize;
use synod_client::admin::{Admin, HangingTransaction, TransactionDescription};
use synod_client::cluster::TopicPartition;
use synod_wire::ErrorCode;
use synod_wire::security::Escaped;

use crate::access::admin_args::AdminArgs;
use crate::arguments::topic_names;
use crate::reports::{HangingSummary, TransactionSummary};
use crate::terminal::amounts::counted;
use crate::terminal::output::{Failure, all_well, print, print_table, shown};
use crate::terminal::plan::{self, Exact};

/// What to do with transactions.
#[derive(Debug, Subcommand)]
pub enum TransactionCommand {
    /// List transactional ids and the state of their latest transaction
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show how long a transaction has been open, and its partitions
    Describe(DescribeArgs),
    /// Abort a transactional id's open transaction and fence its producer, or abort the hanging
    /// transactions of a partition
    Abort(AbortArgs),
}

/// Arguments of `transaction list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only transactions that are open or completing
    #[arg(long)]
    pub open: bool,
    /// List hanging transactions: open in a partition, but unknown to any coordinator
    #[arg(long, conflicts_with = "open")]
    pub hanging: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `transaction describe`.
#[derive(Debug, Args)]
pub struct DescribeArgs {
    /// Transactional id
    pub id: String,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `transaction abort`.
#[derive(Debug, Args)]
pub struct AbortArgs {
    /// Transactional id
    #[arg(required_unless_present = "topic", conflicts_with_all = ["topic", "partition"])]
    pub id: Option<String>,
    /// Topic with hanging transactions, as shown by `list --hanging`
    #[arg(short, long, requires = "partition")]
    pub topic: Option<String>,
    /// Partition with hanging transactions
    #[arg(short, long, requires = "topic")]
    pub partition: Option<i32>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

pub(crate) async fn run(command: TransactionCommand) -> Result<(), Failure> {
    match command {
        TransactionCommand::List(args) => list(args).await,
        TransactionCommand::Describe(args) => describe(args).await,
        TransactionCommand::Abort(args) => abort(args).await,
    }
}

async fn list(args: ListArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let (mut led, mut offline) = (Vec::new(), Vec::new());
    for topic in
        admin.topics().await?.iter().filter(|it| args.hanging || &*it.name == "__transaction_state")
    {
        for it in &topic.partitions {
            let list = if it.leader.is_some() { &mut led } else { &mut offline };
            list.push(TopicPartition::new(topic.name.clone(), it.index));
        }
    }
    match args.hanging {
        true => show_hanging(&args.admin, &admin.hanging_in(led).await?, "HANGS FROM")?,
        false => list_ids(&args, &admin).await?,
    }
    let count = offline.len();
    all_well(
        offline.first().map(|it| {
            format!("the list omits partitions without a leader ({count}), such as {it}")
        }),
    )
}

async fn list_ids(args: &ListArgs, admin: &Admin) -> Result<(), Failure> {
    let all = admin.transactions().await?;
    let is_open = |state: &str| state == "Ongoing" || state.starts_with("Prepare");
    let wanted = all.into_iter().filter(|it| !args.open || is_open(&it.state));
    let listed = wanted.map(|it| TransactionSummary {
        id: it.id,
        state: it.state,
        producer_id: it.producer_id,
        coordinator: it.coordinator,
    });
    let listed: Vec<_> = listed.collect();
    args.admin.report(listed, |listed| {
        let row = |it: &TransactionSummary| {
            let (producer, coordinator) = (it.producer_id.to_string(), it.coordinator.to_string());
            [it.id.clone(), it.state.clone(), producer, coordinator]
        };
        let rows: Vec<_> = listed.iter().map(row).collect();
        print_table(["TRANSACTIONAL ID", "STATE", "PRODUCER", "COORDINATOR"], &rows)
    })
}

/// `from` heads the column of their first offsets.
fn show_hanging(args: &AdminArgs, all: &[HangingTransaction], from: &str) -> Result<(), Failure> {
    let all = all.iter().map(|it| HangingSummary {
        topic: it.partition.topic.to_string(),
        partition: it.partition.partition,
        producer_id: it.producer_id,
        producer_epoch: it.producer_epoch,
        first_offset: it.first_offset,
    });
    args.report(all.collect::<Vec<_>>(), |all| {
        let row = |it: &HangingSummary| {
            let (producer, offset) = (it.producer_id.to_string(), it.first_offset.to_string());
            [it.topic.clone(), it.partition.to_string(), producer, offset]
        };
        let rows: Vec<_> = all.iter().map(row).collect();
        print_table(["TOPIC", "PARTITION", "PRODUCER", from], &rows)
    })
}

#[derive(Serialize)]
struct Described {
    id: String,
    state: String,
    producer_id: i64,
    producer_epoch: i16,
    timeout_ms: u64,
    started_ms: Option<i64>,
    open_seconds: Option<f64>,
    coordinator: i32,
    partitions: Vec<Place>,
}

#[derive(Serialize)]
struct Place {
    topic: String,
    partition: i32,
}

async fn describe(args: DescribeArgs) -> Result<(), Failure> {
    let described = described(args.admin.admin().await?.transaction(&args.id).await?);
    args.admin.show(&described, |it| {
        let open = it.open_seconds.map(|seconds| format!("{seconds:.1} s"));
        print(&format!(
            "{}  state {}  open for {}  timeout {} s  producer {} epoch {}  coordinator {}\n",
            Escaped(&it.id),
            it.state,
            shown(open),
            it.timeout_ms / 1000,
            it.producer_id,
            it.producer_epoch,
            it.coordinator,
        ))?;
        let row = |place: &Place| [place.topic.clone(), place.partition.to_string()];
        let rows: Vec<_> = it.partitions.iter().map(row).collect();
        if rows.is_empty() { Ok(()) } else { print_table(["TOPIC", "PARTITION"], &rows) }
    })
}

fn described(transaction: TransactionDescription) -> Described {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let partitions = transaction.partitions.iter().map(|partition| Place {
        topic: partition.topic.to_string(),
        partition: partition.partition,
    });
    Described {
        partitions: partitions.collect(),
        id: transaction.id,
        state: transaction.state,
        producer_id: transaction.producer_id,
        producer_epoch: transaction.producer_epoch,
        timeout_ms: u64::try_from(transaction.timeout.as_millis()).unwrap_or(u64::MAX),
        started_ms: transaction.started_ms,
        open_seconds: transaction.started_ms.map(|began| (now - began as f64 / 1000.0).max(0.0)),
        coordinator: transaction.coordinator,
    }
}

#[derive(Serialize)]
struct Aborted {
    id: String,
}

async fn abort(args: AbortArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    if let (Some(topic), Some(partition)) = (args.topic, args.partition) {
        topic_names::find(admin.cluster(), &topic).await?;
        let partition = TopicPartition::new(topic, partition);
        let make = async |_: Option<&_>| plan_for_hanging(&admin, &partition).await;
        let aborted = plan::agree(args.yes, make).await?.facts;
        for hanging in &aborted {
            admin.abort_hanging(hanging).await?;
        }
        if aborted.is_empty() {
            let hint =
                "`synod transaction list --open` shows transactions that can be aborted by id";
            return Err(Failure::failed(format!("no hanging transaction in {partition}: {hint}")));
        }
        return show_hanging(&args.admin, &aborted, "ABORTED FROM");
    }
    let aborted = Aborted { id: args.id.unwrap_or_default() };
    let plan = plan::agree(args.yes, async |_| plan_for_open(&admin, &aborted.id).await).await?;
    match plan.facts {
        // A script has seen no transaction, and relies on the producer being fenced.
        Some((.., started_ms)) if plan::is_shown(args.yes) => {
            match admin.abort_transaction_started_at(&aborted.id, started_ms).await {
                Err(error) if error.code() == Some(ErrorCode::INVALID_TXN_STATE) => {
                    return Err(plan::no_longer_holds(plan.conflict));
                }
                result => result?,
            }
        }
        _ => admin.abort_transaction(&aborted.id).await?,
    }
    args.admin
        .show(&aborted, |it| print(&format!("{}: no transaction is open now\n", Escaped(&it.id))))
}

/// An open transaction is known by its producer, the producer's epoch and its start.
async fn plan_for_open(admin: &Admin, id: &str) -> Result<Exact<Option<(i64, i16, i64)>>, Failure> {
    let Described {
        state, producer_id, producer_epoch, started_ms, open_seconds, partitions, ..
    } = described(admin.transaction(id).await?);
    let facts =
        started_ms.filter(|_| state == "Ongoing").map(|ms| (producer_id, producer_epoch, ms));
    let consequence = match facts {
        None => format!("{id} has no open transaction, so only its producer is fenced."),
        Some(_) => format!(
            "This discards the records of the transaction of {id} that has been open for {:.0} s \
             in {}. Its producer is fenced.",
            open_seconds.unwrap_or_default(),
            counted(partitions.len(), "partition")
        ),
    };
    Ok(Exact { facts, consequence, conflict: "the transaction has ended or another has begun" })
}

async fn plan_for_hanging(
    admin: &Admin,
    partition: &TopicPartition,
) -> Result<Exact<Vec<HangingTransaction>>, Failure> {
    let facts = admin.hanging_in(vec![partition.clone()]).await?;
    let transactions = counted(facts.len(), "hanging transaction");
    let consequence = format!("This discards the records of {transactions} in {partition}.");
    Ok(Exact { facts, consequence, conflict: "the hanging transactions have changed" })
}
