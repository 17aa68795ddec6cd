//! `synod cluster brokers` and `synod cluster paxos`

use std::collections::BTreeMap;

use clap::Args;
use serde::Serialize;
use synod_client::admin::{Admin, RegisteredBroker, ReplicaRole, ReplicaStatus};
use synod_client::cluster::TopicPartition;

use crate::access::admin_args::AdminArgs;
use crate::arguments::topic_names::did_you_mean;
use crate::inspection::survey::METADATA_TOPIC;
use crate::reports::ListedBroker;
use crate::terminal::output::{Failure, complain, print_json, print_table, shown};

/// Arguments of `cluster brokers`.
#[derive(Debug, Args)]
pub struct BrokersArgs {
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

/// Arguments of `cluster paxos`.
#[derive(Debug, Args)]
pub struct PaxosArgs {
    /// Show only this topic; the metadata log is __cluster_metadata
    pub topic: Option<String>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
}

type Statuses = BTreeMap<TopicPartition, ReplicaStatus>;

/// A registered broker, and what it answers.
struct Asked {
    status: RegisteredBroker,
    answer: Result<Statuses, String>,
}

/// Asks every registered broker where its replicas stand. One that is down is part of the picture.
async fn ask(admin: &Admin) -> Result<Vec<Asked>, Failure> {
    let brokers = admin.registered_brokers().await?;
    let answers = brokers.iter().map(|status| admin.replicas(status.id));
    let answers = futures_util::future::join_all(answers).await;
    let asked = brokers.into_iter().zip(answers).map(|(status, answer)| {
        let answer = answer.map(|replicas| replicas.into_iter().collect());
        let answer = answer.map_err(|error| match status.lost {
            true => format!("unreachable from the other brokers: {error}"),
            false => error.to_string(),
        });
        Asked { status, answer }
    });
    Ok(asked.collect())
}

/// Names those that did not answer, with their addresses, beside the tables.
fn name_silent(asked: &[Asked]) {
    for Asked { status: broker, answer } in asked {
        if let Err(error) = answer {
            complain(&format!("broker {} at {}: {error}", broker.id, broker.kafka));
        }
    }
}

pub(crate) async fn brokers(args: BrokersArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let asked = ask(&admin).await?;
    let topics = admin.topics().await?;
    let assigned = |id| {
        topics.iter().flat_map(|it| &it.partitions).filter(|it| it.replicas.contains(&id)).count()
    };
    let metadata = TopicPartition::new(METADATA_TOPIC, 0);
    let leads = |it: &&ReplicaStatus| it.role == ReplicaRole::Leader;
    let lines = asked.iter().map(|Asked { status, answer }| {
        let data = || answer.iter().flatten().filter(|(at, _)| **at != metadata);
        let own = answer.as_ref().ok().and_then(|held| held.get(&metadata));
        ListedBroker {
            status: status.clone(),
            controller: own.as_ref().is_some_and(leads),
            // A broker that does not respond still has its replicas.
            replicas: if answer.is_ok() { data().count() } else { assigned(status.id) },
            leads: data().map(|(_, it)| it).filter(leads).count(),
            error: answer.as_ref().err().cloned(),
        }
    });
    let lines: Vec<_> = lines.collect();
    args.admin.report(lines, |lines| print_brokers(lines, &asked))
}

fn print_brokers(lines: &[ListedBroker], asked: &[Asked]) -> Result<(), Failure> {
    let rows = lines.iter().map(|line| {
        let broker = &line.status;
        let state = match line.error {
            _ if broker.lost => "lost",
            Some(_) => "silent",
            None if line.controller => "up, controller",
            None => "up",
        };
        let drain = if line.replicas > 0 { ", draining" } else { ", drained" };
        let drain = if line.status.drained { drain } else { "" };
        let maintenance = if line.status.maintenance { ", maintenance" } else { "" };
        [
            broker.id.to_string(),
            broker.kafka.clone(),
            shown(broker.peer.as_ref()),
            shown(broker.http.as_ref()),
            shown(broker.rack.as_ref()),
            broker.start.to_string(),
            line.replicas.to_string(),
            line.leads.to_string(),
            format!("{state}{drain}{maintenance}"),
        ]
    });
    let heading =
        ["BROKER", "KAFKA", "PEER", "HTTP", "RACK", "INCARNATION", "REPLICAS", "LEADS", "STATE"];
    print_table(heading, &rows.collect::<Vec<_>>())?;
    name_silent(asked);
    Ok(())
}

#[derive(Serialize)]
struct PaxosLine<'a> {
    topic: &'a str,
    partition: i32,
    /// The replica set in order; the first is the preferred leader.
    replicas: &'a [i32],
    broker: i32,
    /// Offsets that it lacks of what some replica holds.
    lag: Option<u64>,
    #[serde(flatten)]
    replica_status: Option<&'a ReplicaStatus>,
    error: Option<&'a str>,
}

pub(crate) async fn paxos(args: PaxosArgs) -> Result<(), Failure> {
    let admin = args.admin.admin().await?;
    let asked = ask(&admin).await?;
    let topics = admin.topics().await?;
    let mut sets: BTreeMap<TopicPartition, Vec<i32>> = BTreeMap::new();
    let everybody = asked.iter().map(|it| it.status.id).collect();
    sets.insert(TopicPartition::new(METADATA_TOPIC, 0), everybody);
    for topic in &topics {
        for partition in &topic.partitions {
            let at = TopicPartition::new(&*topic.name, partition.index);
            sets.insert(at, partition.replicas.clone());
        }
    }
    if let Some(topic) = &args.topic {
        sets.retain(|at, _| &*at.topic == topic.as_str());
        if sets.is_empty() {
            let known = topics.iter().map(|it| &*it.name).chain([METADATA_TOPIC]);
            let suggestion = did_you_mean(topic, known).map(|it| format!("; {it}"));
            let suggestion = suggestion.unwrap_or_default();
            return Err(Failure::failed(format!("there is no topic {topic}{suggestion}")));
        }
    }
    let lines: Vec<PaxosLine<'_>> =
        sets.iter().flat_map(|(at, set)| partition_lines(at, set, &asked)).collect();
    if args.admin.json {
        return print_json(&lines);
    }
    let heading = [
        "TOPIC",
        "PARTITION",
        "BROKER",
        "ROLE",
        "PROMISED",
        "ACCEPTED",
        "START",
        "DECIDED",
        "DURABLE",
        "END",
        "LAG",
    ];
    print_table(heading, &lines.iter().map(row).collect::<Vec<_>>())?;
    name_silent(&asked);
    Ok(())
}

/// A line for each member of a partition's replica set.
fn partition_lines<'a>(
    at: &'a TopicPartition,
    set: &'a [i32],
    asked: &'a [Asked],
) -> Vec<PaxosLine<'a>> {
    let of = |broker: i32| asked.iter().find(|it| it.status.id == broker);
    let replica_status = |broker| of(broker)?.answer.as_ref().ok()?.get(at);
    let end = set.iter().filter_map(|broker| Some(replica_status(*broker)?.log_end)).max();
    let line = |broker: &i32| {
        let replica_status = replica_status(*broker);
        PaxosLine {
            topic: &at.topic,
            partition: at.partition,
            replicas: set,
            broker: *broker,
            lag: end.zip(replica_status).map(|(end, it)| end.saturating_sub(it.durable_end)),
            replica_status,
            error: of(*broker).and_then(|it| it.answer.as_ref().err()).map(String::as_str),
        }
    };
    set.iter().map(line).collect()
}

fn row(line: &PaxosLine<'_>) -> [String; 11] {
    let show =
        |of: fn(&ReplicaStatus) -> String| line.replica_status.map_or_else(|| "-".to_owned(), of);
    let role = match line.replica_status {
        Some(it) if it.faulty_end.is_some() => format!("{}, faulty", it.role),
        Some(it) => it.role.to_string(),
        None if line.error.is_some() => "silent".into(),
        None => "absent".into(),
    };
    [
        line.topic.to_owned(),
        line.partition.to_string(),
        line.broker.to_string(),
        role,
        show(|it| it.promised.to_string()),
        show(|it| it.accepted.to_string()),
        show(|it| it.log_start.to_string()),
        show(|it| it.decided_end.to_string()),
        show(|it| it.durable_end.to_string()),
        show(|it| it.log_end.to_string()),
        shown(line.lag),
    ]
}
