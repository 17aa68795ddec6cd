//! `synod topic move` and `synod cluster moves`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::Args;
use serde::Serialize;
use synod_client::admin::{Admin, ClusterOperation, Outlook, PlannedMove, Reassignment};
use synod_client::cluster::TopicPartition;

use crate::access::admin_args::AdminArgs;
use crate::access::connect::parse_timeout;
use crate::arguments::{complete, topic_names};
use crate::reassignment::copying::{Copied, follow, ids};
use crate::reassignment::reassign;
use crate::reassignment::stuck::explain;
use crate::reports::ReassignmentProgress;
use crate::terminal::amounts::{bytes, counted};
use crate::terminal::output::{Failure, print, print_table};
use crate::terminal::plan::{self, Exact};

/// Arguments of `topic move`.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod topic reassign orders --to 4,2,3    # broker 4 is the preferred leader
  synod topic reassign orders -p 0 --to 4,2,3 --wait
  synod topic reassign orders --cancel      # while replicas are being copied

To change only the number of replicas, use synod topic alter.")]
pub struct MoveArgs {
    /// Topic name
    #[arg(add = complete::topics())]
    pub topic: String,
    /// Reassign only this partition; may be repeated
    #[arg(short, long, value_name = "N")]
    pub partition: Vec<i32>,
    /// Ids of the brokers that will hold the replicas, the preferred leader first
    #[arg(long, value_name = "IDS", value_delimiter = ',', required_unless_present = "cancel")]
    pub to: Vec<i32>,
    /// Cancel the reassignments in progress
    #[arg(long, conflicts_with = "to")]
    pub cancel: bool,
    /// Wait until the reassignment is complete, for at most SECONDS (one day if omitted)
    #[arg(
        long,
        value_name = "SECONDS",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "86400",
        value_parser = parse_timeout
    )]
    pub wait: Option<Duration>,
    /// Do not ask for confirmation if partitions lose replicas
    #[arg(short, long)]
    pub yes: bool,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `cluster moves`.
#[derive(Debug, Args)]
pub struct MovesArgs {
    /// Do not wait; this command never changes anything
    #[arg(long)]
    pub dry_run: bool,
    /// Show progress until all reassignments are complete, for at most SECONDS (one day if omitted)
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "86400", value_parser = parse_timeout)]
    pub wait: Option<Duration>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

#[derive(Serialize)]
struct Moved {
    topic: String,
    partitions: Vec<i32>,
    /// Absent: what was in progress is taken back.
    replicas: Option<Vec<i32>>,
}

pub(crate) async fn change(args: MoveArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    if plan::is_shown(args.yes) {
        let replicas = current_replicas(&admin, &args).await?;
        let shrinks = !args.cancel && replicas.values().any(|ids| ids.len() > args.to.len());
        let make = async |_: Option<&_>| {
            let facts = current_replicas(&admin, &args).await?;
            let consequence = consequence(&args.topic, &facts, &args.to);
            Ok(Exact { facts, consequence, conflict: "the replicas have changed" })
        };
        plan::agree(args.yes || !shrinks, make).await?;
    }
    let mut partitions = args.partition;
    let mut is_whole_topic = partitions.is_empty();
    if is_whole_topic {
        let topic = topic_names::find(admin.cluster(), &args.topic).await?;
        partitions.extend(topic.partitions.iter().map(|partition| partition.index));
    }
    let replicas = (!args.cancel).then_some(args.to);
    let target = |index: &i32| (TopicPartition::new(&*args.topic, *index), replicas.clone());
    let targets = partitions.iter().map(target).collect();
    let changed = match args.cancel {
        true => reassign::cancel(&admin, &targets).await,
        false => reassign::start(&admin, &targets).await.map(|()| targets),
    };
    let targets = topic_names::suggesting(admin.cluster(), &args.topic, changed).await?;
    is_whole_topic &= targets.len() == partitions.len();
    partitions.retain(|index| targets.contains_key(&TopicPartition::new(&*args.topic, *index)));
    let subject = match &partitions[..] {
        _ if is_whole_topic => format!("topic {}", args.topic),
        [only] => format!("partition {only} of topic {}", args.topic),
        several => format!("each of the partitions {} of topic {}", ids(several), args.topic),
    };
    if let Some(limit) = args.wait {
        reassign::wait(&admin, &targets, limit, !args.admin.json).await?;
    }
    let moved = Moved { topic: args.topic, partitions, replicas };
    args.admin.show(&moved, |moved| {
        let what = match &moved.replicas {
            None => "keeps its previous replicas".to_owned(),
            Some(ids) if args.wait.is_some() => format!("is now on {ids:?}"),
            Some(ids) => format!(
                "is being reassigned to {ids:?}; synod cluster reassignments shows the progress"
            ),
        };
        print(&format!("{subject} {what}\n"))
    })
}

/// Of the chosen partitions, with those that are being added.
async fn current_replicas(
    admin: &Admin,
    args: &MoveArgs,
) -> Result<BTreeMap<i32, Vec<i32>>, Failure> {
    let topic = topic_names::find(admin.cluster(), &args.topic).await?;
    let all = topic.partitions.iter().map(|it| (it.index, it.replicas.clone()));
    Ok(all
        .filter(|(index, _)| args.partition.is_empty() || args.partition.contains(index))
        .collect())
}

/// Without brokers `to`, the reassignments are cancelled.
fn consequence(topic: &str, current: &BTreeMap<i32, Vec<i32>>, to: &[i32]) -> String {
    let partitions = format!("{} of topic {topic}", counted(current.len(), "partition"));
    if to.is_empty() {
        return format!(
            "This cancels the reassignment of {partitions}, and deletes the partial copies."
        );
    }
    let from = Vec::from_iter(BTreeSet::from_iter(current.values().flatten().copied()));
    let moves = format!(
        "This moves {partitions} from brokers {} to brokers {}, and deletes the other copies.",
        ids(&from),
        ids(to)
    );
    match current.values().map(Vec::len).filter(|count| *count != to.len()).max() {
        Some(old) => format!("{moves} The replication factor changes from {old} to {}.", to.len()),
        None => moves,
    }
}

pub(crate) async fn list(args: MovesArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let wait = args.wait.filter(|_| !args.dry_run);
    let mut moves: Vec<ReassignmentProgress> =
        match (admin.operate(&ClusterOperation::Look, true).await, wait) {
            (Err(synod_client::Error::Unsupported { .. }), None) => {
                admin.reassignments().await?.into_iter().map(ReassignmentProgress::from).collect()
            }
            (outlook, Some(limit)) => {
                follow(&admin, outlook?, limit, !args.admin.json, |it| it.move_count == 0).await?;
                Vec::new()
            }
            (outlook, None) => planned(&admin, outlook?).await,
        };
    tell_what_is_left(&admin, &mut moves).await;
    args.admin.report(moves, |moves| {
        if moves.is_empty() {
            return print("no reassignment is in progress\n");
        }
        let row = |it: &ReassignmentProgress| {
            let left = it.records_left.map_or("-".into(), |left| left.to_string());
            let partition = format!("{}-{}", it.topic, it.partition);
            [
                partition,
                ids(&it.replicas),
                ids(&it.adding),
                ids(&it.removing),
                left,
                bytes(it.bytes_left),
                it.stuck
                    .as_deref()
                    .unwrap_or(if it.running { "running" } else { "planned" })
                    .into(),
            ]
        };
        let rows: Vec<_> = moves.iter().map(row).collect();
        print_table(
            ["PARTITION", "REPLICAS", "ADDING", "REMOVING", "RECORDS-LEFT", "BYTES-LEFT", "STATE"],
            &rows,
        )
    })
}

async fn planned(admin: &Admin, mut outlook: Outlook) -> Vec<ReassignmentProgress> {
    let copied = Copied::ask(admin, &outlook).await;
    explain(admin, &mut outlook).await;
    let moves = outlook.moves.into_iter().map(|it| {
        let bytes_left = Some(it.bytes - copied.of(&it));
        let PlannedMove {
            topic, partition, from: mut removing, to, adding, running, stuck, ..
        } = it;
        removing.retain(|id| !to.contains(id));
        let replicas = [&to[..], &removing].concat();
        ReassignmentProgress {
            topic,
            partition,
            replicas,
            adding,
            removing,
            records_left: None,
            bytes: Some(it.bytes),
            bytes_left,
            running,
            stuck,
        }
    });
    moves.collect()
}

impl From<Reassignment> for ReassignmentProgress {
    fn from(it: Reassignment) -> Self {
        let Reassignment { partition, replicas, adding, removing, .. } = it;
        let (topic, partition) = (partition.topic.to_string(), partition.partition);
        Self {
            topic,
            partition,
            replicas,
            adding,
            removing,
            records_left: None,
            bytes: None,
            bytes_left: None,
            running: true,
            stuck: None,
        }
    }
}

/// Asks every broker concerned where its replicas end. Apache Kafka's do not tell.
async fn tell_what_is_left(admin: &Admin, moves: &mut [ReassignmentProgress]) {
    let brokers: BTreeSet<i32> = moves.iter().flat_map(|it| &it.replicas).copied().collect();
    let mut ends = BTreeMap::new();
    for broker in brokers {
        for (at, status) in admin.replicas(broker).await.unwrap_or_default() {
            ends.insert((at.topic.to_string(), at.partition, broker), status.log_end);
        }
    }
    for it in moves {
        let end = |broker: &i32| ends.get(&(it.topic.clone(), it.partition, *broker)).copied();
        let newest = it.replicas.iter().filter_map(end).max();
        let least = it.adding.iter().map(|broker| end(broker).unwrap_or(0)).min();
        it.records_left = newest.zip(least).map(|(newest, least)| newest - least);
    }
}
