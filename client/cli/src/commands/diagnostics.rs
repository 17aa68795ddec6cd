//! The cluster's part of `synod debug bundle`: the `--json` output of other commands, and metrics.

use clap::{Args, FromArgMatches};
use futures_util::future::{FutureExt, LocalBoxFuture, join_all};
use futures_util::stream::{self, StreamExt};
use serde_json::Value;
use synod_client::Error;
use synod_client::admin::Admin;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::cluster::{self, ClusterCommand, config, connections};
use super::doctor::args::DoctorArgs;
use super::group::args::GroupCommand;
use super::topic::args::TopicCommand;
use super::transaction::{self, TransactionCommand};
use super::{backup, doctor, group, mirror, queue, reassignments, topic};
use crate::access::admin_args::AdminArgs;
use crate::terminal::output::{Captured, Failure, capture};

/// Topics or groups that are described at the same time.
const CONCURRENT_DESCRIPTIONS: usize = 32;

/// Brokers whose metrics are read at the same time.
const CONCURRENT_SCRAPES: usize = 4;

const OUT_OF_TIME: &str = "not finished within the time limit";

/// How to reach the cluster and the HTTP ports of its brokers.
#[derive(Debug, Args)]
pub struct DiagnosticsArgs {
    #[command(flatten)]
    doctor: DoctorArgs,
}

/// One file of a diagnostic bundle.
#[derive(Debug)]
#[non_exhaustive]
pub struct Diagnostic {
    /// Its path in the bundle.
    pub name: String,
    /// Empty if nothing could be collected.
    pub content: String,
    /// The reasons why all or part of the content is missing.
    pub errors: Vec<String>,
}

impl Diagnostic {
    /// A file that is either complete or missing.
    pub fn new(name: &str, result: Result<String, String>) -> Diagnostic {
        let errors = result.as_ref().err().cloned().into_iter().collect();
        Diagnostic { name: name.into(), content: result.unwrap_or_default(), errors }
    }
}

type Run<'a> = LocalBoxFuture<'a, Result<(), Failure>>;

/// The arguments of a command, parsed from these words and connected like `$admin`.
macro_rules! args {
    ($type:ty, $admin:expr $(, $word:expr)*) => {{
        let mut args: $type = parse(&[$($word),*])?;
        args.admin = $admin.clone();
        args
    }};
}

pub(crate) fn parse<A: Args + FromArgMatches>(words: &[&str]) -> Result<A, Failure> {
    let command = A::augment_args(clap::Command::new("synod").no_binary_name(true));
    let matches = command.try_get_matches_from(words).map_err(Failure::failed)?;
    A::from_arg_matches(&matches).map_err(Failure::failed)
}

impl DiagnosticsArgs {
    /// Whether `--json` was given.
    pub fn is_json(&self) -> bool {
        self.doctor.admin.json
    }

    /// Loads the credentials, which may prompt for a password.
    ///
    /// # Errors
    /// The connection options are invalid.
    pub fn validate(&self) -> Result<(), Error> {
        let admin = &self.doctor.admin;
        admin.access.client_config(&admin.connect)?.validate()
    }

    /// Collects what the cluster reports until `deadline`, and passes on each file when it is done.
    pub fn collect(self, deadline: Instant, add: &dyn Fn(Diagnostic)) -> LocalBoxFuture<'_, ()> {
        self.collect_all(deadline, add).boxed_local()
    }

    async fn collect_all(mut self, deadline: Instant, add: &dyn Fn(Diagnostic)) {
        self.doctor.admin.json = true;
        let doctor = view("doctor.json", doctor::run(&self.doctor).boxed_local(), deadline);
        let rest = async {
            let admin = match within(deadline, self.doctor.admin.admin()).await {
                Ok(admin) => admin,
                Err(reason) => return add(Diagnostic::new("cluster/", Err(reason))),
            };
            // Each command connects by itself. On a shared connection, a request that waits for a
            // majority would hold up all others.
            let args = &self.doctor.admin;
            let views = commands(args).into_iter().map(async |(name, run)| {
                add(view(&format!("cluster/{name}.json"), run, deadline).await);
            });
            tokio::join!(
                join_all(views),
                topics(args, deadline).map(add),
                groups(args, deadline).map(add),
                metrics(&admin, &self.doctor, deadline, add),
            );
        };
        tokio::join!(doctor.map(add), rest);
    }
}

fn commands(admin: &AdminArgs) -> Vec<(&'static str, Run<'_>)> {
    macro_rules! run {
        ($run:path, $variant:expr, $type:ty $(, $word:expr)*) => {
            async move { $run($variant(args!($type, admin $(, $word)*))).await }.boxed_local()
        };
    }
    let config = async move {
        let args = args!(config::GetArgs, admin, "--all");
        config::show(args, &config::OtherSettings::default()).await
    };
    let list = TransactionCommand::List;
    vec![
        ("info", run!(cluster::run, ClusterCommand::Info, cluster::InfoArgs)),
        ("health", run!(cluster::run, ClusterCommand::Health, cluster::health::HealthArgs)),
        ("brokers", run!(cluster::run, ClusterCommand::Brokers, cluster::quorum::BrokersArgs)),
        ("paxos", run!(cluster::run, ClusterCommand::Paxos, cluster::quorum::PaxosArgs)),
        ("reassignments", run!(cluster::run, ClusterCommand::Moves, reassignments::MovesArgs)),
        (
            "connections",
            run!(cluster::run, ClusterCommand::Connections, connections::ConnectionsArgs),
        ),
        ("config", config.boxed_local()),
        ("topic-list", run!(topic::run, TopicCommand::List, topic::args::ListArgs, "--internal")),
        ("group-list", run!(group::run, GroupCommand::List, group::args::ListArgs)),
        ("queues", run!(queue::run, queue::QueueCommand::List, group::args::ListArgs)),
        ("mirrors", run!(mirror::run, mirror::MirrorCommand::Status, mirror::status::StatusArgs)),
        ("backups", backup::run(backup::BackupCommand::Status(admin.clone())).boxed_local()),
        ("transactions", run!(transaction::run, list, transaction::ListArgs)),
        ("hanging-transactions", run!(transaction::run, list, transaction::ListArgs, "--hanging")),
    ]
}

/// Runs a command and keeps what it prints.
async fn view(name: &str, run: Run<'_>, deadline: Instant) -> Diagnostic {
    let (result, Captured { output, mut errors, .. }) = capture(within(deadline, run)).await;
    // These two fail when they find a problem, although their output is complete.
    let is_verdict = !output.is_empty() && ["doctor.json", "cluster/health.json"].contains(&name);
    errors.extend(result.err().filter(|_| !is_verdict));
    Diagnostic { name: name.into(), content: output, errors }
}

async fn within<T>(
    deadline: Instant,
    work: impl Future<Output = Result<T, impl Into<Failure>>>,
) -> Result<T, String> {
    timeout_at(deadline, work).await.or(Err(OUT_OF_TIME))?.map_err(|error| reason(error.into()))
}

fn reason(failure: Failure) -> String {
    match failure {
        Failure::Failed(reason) | Failure::Usage(reason) => reason,
        Failure::OutputClosed => "the output is closed".into(),
    }
}

async fn topics(args: &AdminArgs, deadline: Instant) -> Diagnostic {
    let list = async |admin: &Admin| {
        Ok(admin.topics().await?.iter().map(|it| it.name.to_string()).collect())
    };
    let describe = async |args: &AdminArgs, name: &str| {
        topic::run(TopicCommand::Describe(args!(topic::args::DescribeArgs, args, "--", name))).await
    };
    describe_each("cluster/topics.json", args, deadline, list, describe).await
}

async fn groups(args: &AdminArgs, deadline: Instant) -> Diagnostic {
    let list = async |admin: &Admin| {
        Ok(admin.reachable_groups().await.groups.into_iter().map(|it| it.id).collect())
    };
    let describe = async |args: &AdminArgs, name: &str| {
        group::run(GroupCommand::Describe(args!(group::args::DescribeArgs, args, "--", name))).await
    };
    describe_each("cluster/groups.json", args, deadline, list, describe).await
}

/// Describes each item on its own, so that one that is offline or deleted does not cost the others.
async fn describe_each(
    file: &str,
    args: &AdminArgs,
    deadline: Instant,
    list: impl AsyncFn(&Admin) -> Result<Vec<String>, Error>,
    describe: impl AsyncFn(&AdminArgs, &str) -> Result<(), Failure>,
) -> Diagnostic {
    let listed = async {
        let admin = args.admin().await?;
        let names = list(&admin).await?;
        Ok::<_, Failure>((names, AdminArgs { connected: Some(admin), ..args.clone() }))
    };
    let (names, args) = match within(deadline, listed).await {
        Ok(listed) => listed,
        Err(reason) => return Diagnostic::new(file, Err(reason)),
    };
    let all =
        stream::iter(&names).map(|name| capture(describe(&args, name)).map(move |it| (name, it)));
    let all = all.buffer_unordered(CONCURRENT_DESCRIPTIONS);
    let mut done: Vec<_> = all.take_until(sleep_until(deadline)).collect().await;
    done.sort_by_key(|(name, _)| *name);
    let (mut items, mut errors) = (Vec::new(), Vec::new());
    if done.len() < names.len() {
        errors.push(format!("{} of {} {OUT_OF_TIME}", names.len() - done.len(), names.len()));
    }
    for (_, (result, captured)) in done {
        items.extend(serde_json::from_str::<Vec<Value>>(&captured.output).unwrap_or_default());
        errors.extend(captured.errors.into_iter().chain(result.err().map(reason)));
    }
    Diagnostic { name: file.into(), content: format!("{:#}\n", Value::from(items)), errors }
}

async fn metrics(admin: &Admin, args: &DoctorArgs, deadline: Instant, add: &dyn Fn(Diagnostic)) {
    let brokers = match within(deadline, admin.registered_brokers()).await {
        Ok(brokers) => brokers,
        Err(reason) => return add(Diagnostic::new("metrics/", Err(reason))),
    };
    let scrapes = stream::iter(&brokers).map(async |broker| {
        let scrape = doctor::scrape(args, broker).map(|it| it.map_err(Failure::Failed));
        let text = within(deadline, scrape).await;
        add(Diagnostic::new(&format!("metrics/broker-{}.txt", broker.id), text));
    });
    scrapes.buffer_unordered(CONCURRENT_SCRAPES).collect().await
}
