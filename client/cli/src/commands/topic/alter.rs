//! `synod topic alter`

use serde::Serialize;
use synod_client::admin::{Admin, ConfigChange, ConfigResource};
use synod_client::cluster::TopicPartition;

use super::args::AlterArgs;
use crate::arguments::topic_names::{self, Patterns};
use crate::inspection::losses;
use crate::inspection::retention::{Expiring, Preview};
use crate::reassignment::assignment;
use crate::reassignment::copying::ids;
use crate::reassignment::placement::Placement;
use crate::reassignment::reassign::{self, Targets};
use crate::terminal::output::{Failure, complain, print, print_json, print_table};

#[derive(Serialize)]
struct Altered {
    topic: String,
    settings: usize,
    dry_run: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiring: Option<Expiring>,
    #[serde(flatten)]
    replication: Option<Replication>,
}

#[derive(Serialize)]
struct Replication {
    replication_factor: usize,
    /// The partitions that do not have that many replicas yet.
    reassignments: Vec<Resized>,
}

#[derive(Serialize)]
struct Resized {
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
}

pub(crate) async fn run(args: AlterArgs) -> Result<(), Failure> {
    let patterns = args.regex.then(|| Patterns::new(&[&args.topic])).transpose()?;
    let admin = args.admin.admin().await?;
    let names = match &patterns {
        Some(patterns) => patterns.some_matches(admin.cluster()).await?,
        None => vec![args.topic.clone()],
    };
    let set = args.set.iter().cloned().map(|(name, value)| ConfigChange::Set(name, value));
    let changes: Vec<_> = set.chain(args.unset.iter().cloned().map(ConfigChange::Unset)).collect();
    let mut altered = plan(&admin, &args, &names, &changes).await?;
    let by_topic = names.iter().map(|name| (name.as_str(), &changes[..])).collect();
    let preview = Preview::of_topics(&admin, by_topic).await;
    altered.iter_mut().for_each(|it| it.expiring = preview.topic(&it.topic));
    if !args.dry_run {
        if args.regex && !args.yes {
            topic_names::confirm("alter", &names)?;
        } else if !args.yes {
            preview.confirm()?;
            losses::confirm_for_topic(&admin, &args.topic, &changes).await?;
        }
        apply(&admin, &args, &altered, &changes).await?;
    }
    match (args.admin.json, &altered[..]) {
        (true, [only]) if !args.regex => print_json(only),
        (true, all) => print_json(&all),
        (false, all) => all.iter().try_for_each(|it| print_altered(it, args.wait.is_some())),
    }
}

/// Validates all changes, so that an invalid one leaves every topic unchanged.
async fn plan(
    admin: &Admin,
    args: &AlterArgs,
    names: &[String],
    changes: &[ConfigChange],
) -> Result<Vec<Altered>, Failure> {
    let mut planner = match args.replicas {
        Some(factor) => Some(Planner::new(admin, factor.unsigned_abs().into()).await?),
        None => None,
    };
    let mut altered = Vec::new();
    for name in names {
        if !changes.is_empty() {
            let result = admin.alter_config(&resource(name), changes, true).await;
            topic_names::suggesting(admin.cluster(), name, result).await?;
        }
        let replication = match &mut planner {
            Some(planner) => Some(planner.plan(admin, name).await?),
            None => None,
        };
        let (topic, settings) = (name.clone(), changes.len());
        altered.push(Altered {
            topic,
            settings,
            dry_run: args.dry_run,
            expiring: None,
            replication,
        });
    }
    Ok(altered)
}

async fn apply(
    admin: &Admin,
    args: &AlterArgs,
    altered: &[Altered],
    changes: &[ConfigChange],
) -> Result<(), Failure> {
    let mut targets = Targets::new();
    for Altered { topic, replication, .. } in altered {
        if !changes.is_empty() {
            // Setting a value twice has no effect, so this may be retried through a failover.
            let resource = resource(topic);
            admin.cluster().retry(|| admin.alter_config(&resource, changes, false)).await?;
        }
        for it in replication.iter().flat_map(|it| &it.reassignments) {
            targets.insert(TopicPartition::new(&**topic, it.partition), Some(it.to.clone()));
        }
    }
    if targets.is_empty() {
        return Ok(());
    }
    reassign::start(admin, &targets).await?;
    if args.replicas == Some(2) {
        complain(
            "warning: with 2 replicas, a partition stops while either broker is down, unless its \
             topic sets min.insync.replicas=1",
        );
    }
    match args.wait {
        Some(limit) => reassign::wait(admin, &targets, limit, !args.admin.json).await,
        None => Ok(()),
    }
}

fn resource(topic: &str) -> ConfigResource {
    ConfigResource::Topic(topic.to_owned())
}

/// The reassignments that give a topic this replication factor.
pub(crate) async fn resize(admin: &Admin, topic: &str, factor: i16) -> Result<Targets, Failure> {
    let plan = Planner::new(admin, factor.unsigned_abs().into()).await?.plan(admin, topic).await?;
    Ok(plan
        .reassignments
        .into_iter()
        .map(|it| (TopicPartition::new(topic, it.partition), Some(it.to)))
        .collect())
}

/// Plans the reassignments that give topics a replication factor. They replace any that are in
/// progress.
struct Planner {
    factor: usize,
    placement: Placement,
}

impl Planner {
    async fn new(admin: &Admin, factor: usize) -> Result<Self, Failure> {
        Ok(Self { factor, placement: Placement::of_cluster(admin).await? })
    }

    async fn plan(&mut self, admin: &Admin, name: &str) -> Result<Replication, Failure> {
        let (factor, topic) = (self.factor, topic_names::find(admin.cluster(), name).await?);
        let mut reassignments = Vec::new();
        for assignment in assignment::read(admin, &topic).await? {
            if assignment.origin.len() == factor && assignment.replication_factor() == factor {
                continue;
            }
            let to = self.placement.retarget(&assignment, factor).ok_or_else(|| {
                Failure::failed(format!(
                    "topic {name}: too few brokers for replication factor {factor}: {} are \
                     reachable and neither drained nor in maintenance",
                    self.placement.broker_count()
                ))
            })?;
            let partition = assignment.target.index;
            reassignments.push(Resized { partition, from: assignment.origin, to });
        }
        Ok(Replication { replication_factor: factor, reassignments })
    }
}

fn print_altered(altered: &Altered, has_waited: bool) -> Result<(), Failure> {
    let Altered { topic, settings, dry_run, replication, .. } = altered;
    if *settings > 0 {
        let done = if *dry_run { "would change" } else { "changed" };
        let plural = if *settings == 1 { "" } else { "s" };
        print(&format!("{done} {settings} setting{plural} of topic {topic}\n"))?;
    }
    let Some(Replication { replication_factor: factor, reassignments }) = replication else {
        return Ok(());
    };
    if reassignments.is_empty() {
        print(&format!("topic {topic} already has replication factor {factor}\n"))
    } else if *dry_run {
        print(&format!("would change the replication factor of topic {topic} to {factor}\n"))?;
        let row = |it: &Resized| [it.partition.to_string(), ids(&it.from), ids(&it.to)];
        print_table(["PARTITION", "FROM", "TO"], &reassignments.iter().map(row).collect::<Vec<_>>())
    } else if has_waited {
        print(&format!("topic {topic} now has replication factor {factor}\n"))
    } else {
        print(&format!(
            "topic {topic} is changing to replication factor {factor}; synod cluster \
             reassignments shows the progress\n"
        ))
    }
}
