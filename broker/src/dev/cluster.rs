//! The brokers of a throwaway cluster with their ports, and the actions on them.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Stdio;

use synod_client::cluster::TopicPartition;
use synod_server::injected::{self, Fault};
use tokio::sync::watch;

use super::DevError;
use super::action::{Action, BrokerStatus, MAX_LATENCY_MS, Outcome};
use super::broker::{KEEP_DELAYS, SKIP_DELAYS};
use super::guard::Guard;
use super::log::Log;
use super::network::{Faults, Isolation, Process, serving};
use super::observer::{Observer, TIMEOUT, until};
use super::ports::Ports;
use super::program::Program;
use super::regions::Regions;
use super::request_faults::{dropped_response, name_of, rejected_commit};
use super::security::{Login, Security};
use crate::local_cluster::brokers::{BrokerError, Brokers, Setup};
use crate::local_cluster::port::Port;
use crate::local_cluster::proxy::{Link, Target};

/// What differs from the defaults of `serve`. The user's `--set` follows, and wins.
const FLAGS: [&str; 10] = [
    "--registry-listen=127.0.0.1:0",
    "--sqs-listen=127.0.0.1:0",
    "--kv-listen=127.0.0.1:0",
    "--set=shards=1",
    "--set=logging.level=warn",
    "--set=audit.level=warn",
    "--set=groups.initial_rebalance_delay=0ms",
    "--set=groups.offsets_partitions=1",
    "--set=transactions.state_partitions=1",
    // A test decides when a broker returns.
    "--set=broker_replacement_delay=0ms",
];

/// In the log of a broker whose port another process has taken.
const PORT_TAKEN: &str = "Address already in use";

/// How often a broker gets other ports while it starts.
const MAX_RENEWAL_COUNT: u32 = 5;

/// What a cluster begins with.
#[derive(Debug)]
pub(super) struct Recipe {
    pub(super) binary: PathBuf,
    pub(super) settings: Vec<(String, String)>,
    pub(super) security: Security,
    /// For `synod apply`.
    pub(super) file: Option<PathBuf>,
    pub(super) regions: Regions,
}

/// The brokers have the ids from 1, and the indexes from 0.
#[derive(Debug)]
pub(super) struct Cluster {
    brokers: Brokers,
    ports: Ports,
    /// Where each broker listens for the connections that its port forwards.
    listeners: Vec<Port>,
    faults: Vec<Faults>,
    request_faults: injected::Faults,
    faults_directory: PathBuf,
    security: Security,
    client_links: Vec<watch::Sender<Link>>,
    file: Option<PathBuf>,
    regions: Regions,
    program: Program,
}

impl Cluster {
    /// No broker runs yet.
    pub(super) async fn new(
        recipe: Recipe,
        guard: &Guard,
        ports: Ports,
    ) -> Result<Cluster, DevError> {
        let count = ports.kafka.len();
        let program = Program { binary: recipe.binary.clone(), process_group: guard.group() };
        if let Some(directory) = recipe.security.tls_directory() {
            let words =
                ["cert".as_ref(), directory.as_os_str(), "--hosts".as_ref(), ports.host.as_ref()];
            program.run("", &words, "").await?;
        }
        let mut settings = vec![format!("console.hosts={}", ports.host)];
        settings.extend(recipe.security.settings(recipe.file.is_some(), &recipe.settings));
        let settings = settings.iter().map(|setting| format!("--set={setting}").into());
        let faults_directory = guard.directory().join("faults");
        let brokers = Brokers::prepare(Setup {
            binary: recipe.binary,
            directory: guard.directory().into(),
            broker_count: count as u32,
            args: FLAGS.into_iter().map(OsString::from).chain(settings).collect(),
        })?;
        Ok(Cluster {
            brokers,
            ports,
            listeners: (0..count).map(|_| Port::reserve()).collect::<Result<_, _>>()?,
            request_faults: injected::Faults::open(faults_directory.clone())?,
            faults_directory,
            security: recipe.security,
            faults: vec![Faults::default(); count],
            client_links: (0..count).map(|_| watch::Sender::default()).collect(),
            file: recipe.file,
            regions: recipe.regions,
            program,
        })
    }

    pub(super) fn create_log(&self) -> Result<Log, DevError> {
        Ok(Log::create(self.brokers.nodes().map(|id| (id, self.brokers.log(id))))?)
    }

    /// Starts the brokers on empty directories, and applies the file.
    pub(super) async fn start(&mut self) -> Result<(), DevError> {
        self.heal().await?;
        let observer = self.observer()?;
        tokio::try_join!(observer.start_coordinators(), self.declare(&observer))?;
        observer.settle().await
    }

    async fn declare(&self, observer: &Observer) -> Result<(), DevError> {
        if let Some(Login { user, password }) = &self.security.login {
            observer.run(&["user", "create", user, "--timeout=60"], password).await?;
        }
        let Some(file) = &self.file else { return Ok(()) };
        let words = ["apply", "--yes", "--timeout=60", "--"].map(OsStr::new);
        let applied = observer.run(&[&words[..], &[file.as_os_str()]].concat(), "").await;
        applied.map(drop).map_err(|error| DevError::Failed(format!("--apply: {error}")))
    }

    /// For an action that [waits](Action::waits). Other actions may be carried out meanwhile.
    pub(super) fn wait(
        &mut self,
        action: Action,
    ) -> impl Future<Output = Result<Outcome, DevError>> + use<> {
        self.notice_exits();
        let observer = self.observer();
        let outcome = self.outcome(None);
        async move {
            match action {
                Action::WaitForRecords { topic, count, timeout_ms } => {
                    observer?.wait_for_records(&topic, count.get(), timeout_ms).await?;
                }
                Action::WaitForGroup { group, timeout_ms } => {
                    observer?.wait_for_group(&group, timeout_ms).await?;
                }
                _ => {}
            }
            Ok(outcome)
        }
    }

    /// Returns when the action has taken effect.
    pub(super) async fn carry_out(&mut self, action: &Action) -> Result<Outcome, DevError> {
        self.notice_exits();
        let mut leader = None;
        match *action {
            Action::Status {} | Action::WaitForRecords { .. } | Action::WaitForGroup { .. } => {}
            Action::Leader { ref topic, partition } => {
                let name = TopicPartition::new(topic.as_str(), partition.into());
                leader = Some(self.observer()?.led(&name).await?.leader_id);
            }
            Action::MoveLeader { ref topic, partition, to } => {
                let name = TopicPartition::new(topic.as_str(), partition.into());
                to.map(|id| self.faults_of(id)).transpose()?;
                leader = Some(self.observer()?.move_leader(&name, to.map(u32::cast_signed)).await?);
            }
            Action::Kill { broker } => self.kill(broker)?,
            Action::Restart { broker } => {
                self.kill(broker)?;
                self.spawn(broker)?;
                self.recover().await?;
            }
            Action::Pause { broker } => self.pause(broker).await?,
            Action::Resume { broker } => {
                self.with_process(broker)?.process = Process::Running;
                self.brokers.resume(broker);
                self.recover().await?;
            }
            Action::Isolate { broker, keep_clients } => {
                self.faults_of(broker)?.isolation =
                    if keep_clients { Isolation::FromBrokers } else { Isolation::FromAll };
            }
            Action::Latency { ms, broker } => self.set_latency(ms, broker)?,
            Action::DropResponse { request, ref operation } => {
                self.inject(dropped_response(request, operation.clone()).map(|fault| (fault, 1)))?;
            }
            Action::Fail(ref failure) => self.inject(failure.fault())?,
            Action::RejectCommit { ref group } => {
                self.inject(Ok((rejected_commit(group.clone()), 1)))?
            }
            Action::MakeDue {} => self.make_due().await?,
            Action::Heal {} => self.heal().await?,
            Action::Reset {} => self.reset().await?,
        }
        self.connect();
        Ok(self.outcome(leader.map(i32::cast_unsigned)))
    }

    fn inject(&self, wanted: Result<(Fault, u64), String>) -> Result<(), DevError> {
        let (fault, count) = wanted.map_err(DevError::Rejected)?;
        Ok(self.request_faults.add(&fault, count)?)
    }

    fn outcome(&self, leader: Option<u32>) -> Outcome {
        let status = |(id, faults): (u32, &Faults)| BrokerStatus {
            id,
            address: self.ports.advertised(&self.ports.kafka[id as usize - 1]),
            state: faults.state().into(),
            latency_ms: faults.latency_ms,
        };
        let brokers = (1..).zip(&self.faults).map(status).collect();
        Outcome {
            leader,
            brokers,
            pending: self.request_faults.pending().iter().map(name_of).collect(),
        }
    }

    /// A broker may also have crashed, or have been killed by another program.
    fn notice_exits(&mut self) {
        for (id, faults) in (1..).zip(&mut self.faults) {
            if !self.brokers.is_running(id) {
                faults.process = Process::Killed;
            }
        }
    }

    fn faults_of(&mut self, id: u32) -> Result<&mut Faults, DevError> {
        let count = self.faults.len();
        let faults = id.checked_sub(1).and_then(|index| self.faults.get_mut(index as usize));
        faults.ok_or_else(|| {
            DevError::Rejected(format!("there is no broker {id}; the ids are 1 to {count}"))
        })
    }

    fn with_process(&mut self, id: u32) -> Result<&mut Faults, DevError> {
        let faults = self.faults_of(id)?;
        match faults.process {
            Process::Killed => {
                Err(DevError::Rejected(format!("broker {id} was killed; restart it")))
            }
            Process::Running | Process::Paused => Ok(faults),
        }
    }

    fn kill(&mut self, id: u32) -> Result<(), DevError> {
        self.faults_of(id)?.process = Process::Killed;
        self.brokers.kill(id);
        self.connect();
        Ok(())
    }

    async fn pause(&mut self, id: u32) -> Result<(), DevError> {
        self.with_process(id)?.process = Process::Paused;
        self.brokers.pause(id);
        let running = || DevError::Failed(format!("broker {id} still runs"));
        until(async || self.brokers.has_stopped(id).then_some(()).ok_or_else(running)).await
    }

    fn set_latency(&mut self, ms: u64, only: Option<u32>) -> Result<(), DevError> {
        if ms > MAX_LATENCY_MS {
            return Err(DevError::Rejected(format!(
                "the latency may be at most {MAX_LATENCY_MS} ms"
            )));
        }
        match only {
            Some(id) => self.faults_of(id)?.latency_ms = ms,
            None => self.faults.iter_mut().for_each(|faults| faults.latency_ms = ms),
        }
        Ok(())
    }

    async fn make_due(&mut self) -> Result<(), DevError> {
        let observer = self.observer()?;
        observer.require_all_partitions().await?;
        observer.end_timers().await?;
        let mut instruct = |line| {
            let ids = observer.brokers.keys().map(|id| id.cast_unsigned());
            // Each broker gets it, even if another one has failed.
            let results = Vec::from_iter(ids.map(|id| self.brokers.instruct(id, line, TIMEOUT)));
            results.into_iter().try_for_each(|result| result)
        };
        let drained = match instruct(SKIP_DELAYS) {
            Ok(()) => observer.drain_schedules().await,
            Err(error) => Err(error.into()),
        };
        instruct(KEEP_DELAYS)?;
        drained
    }

    async fn heal(&mut self) -> Result<(), DevError> {
        self.request_faults.clear();
        self.faults.fill(Faults::default());
        for id in self.brokers.nodes() {
            self.spawn(id)?;
            self.brokers.resume(id);
        }
        self.recover().await
    }

    async fn reset(&mut self) -> Result<(), DevError> {
        self.brokers.kill_all();
        for directory in self.brokers.nodes().map(|id| self.brokers.data_dir(id)) {
            if directory.exists() {
                fs::remove_dir_all(directory)?;
            }
        }
        self.start().await
    }

    /// Starts a broker, unless it runs.
    fn spawn(&mut self, id: u32) -> Result<(), DevError> {
        let mut command = self.brokers.command_of(&["dev", "broker"], id);
        let index = id as usize - 1;
        let advertised = self.ports.advertised(&self.ports.kafka[index]);
        command.arg(format!("--set=listener.client.address={}", self.listeners[index].address()));
        command.arg(format!("--set=listener.client.advertise={advertised}"));
        command.arg("--faults").arg(&self.faults_directory);
        command.args(self.regions.of_broker(id).map(|rack| format!("--set=rack={rack}")));
        command
            .stdin(Stdio::piped())
            .process_group(self.program.process_group)
            .env_remove("NOTIFY_SOCKET");
        self.brokers.start_with(id, command)?;
        self.faults_of(id)?.process = Process::Running;
        Ok(())
    }

    /// Waits until the healthy brokers serve. Without a majority they cannot, so it does not wait.
    async fn recover(&mut self) -> Result<(), DevError> {
        self.connect();
        let Ok(Observer { brokers, .. }) = self.observer() else { return Ok(()) };
        let mut renewal_count = 0;
        until(async || {
            let mut result = Ok(());
            for id in brokers.keys().map(|id| id.cast_unsigned()) {
                match self.brokers.is_ready(id) {
                    Ok(true) => continue,
                    Ok(false) => {}
                    Err(BrokerError::Ended { log, .. })
                        if log.lines().last().is_some_and(|line| line.contains(PORT_TAKEN))
                            && renewal_count < MAX_RENEWAL_COUNT =>
                    {
                        renewal_count += 1;
                        self.brokers.renew_ports(id)?;
                        self.listeners[id as usize - 1] = Port::reserve()?;
                        self.spawn(id)?;
                    }
                    Err(error) => return Err(error.into()),
                }
                result = Err(DevError::Failed(format!("broker {id} is not ready")));
            }
            result
        })
        .await?;
        self.connect();
        self.observer()?.settle().await
    }

    fn observer(&self) -> Result<Observer, DevError> {
        let healthy = (1u32..).zip(&self.faults).filter(|(_, faults)| faults.is_healthy());
        let brokers = healthy.map(|(id, _)| (id.cast_signed(), self.brokers.kafka(id)));
        let observer = Observer { brokers: brokers.collect(), program: self.program.clone() };
        match 2 * observer.brokers.len() > self.faults.len() {
            true => Ok(observer),
            false => Err(DevError::Rejected("too few brokers are healthy; run heal first".into())),
        }
    }

    /// Makes the links and the ports follow the faults.
    fn connect(&self) {
        let target =
            |index: usize, address| Target { address, link: self.client_links[index].subscribe() };
        for (index, faults) in self.faults.iter().enumerate() {
            let id = index as u32 + 1;
            for (other_id, other) in (1..).zip(&self.faults) {
                let link = faults.link_to(*other, self.regions.link(id, other_id));
                self.brokers.links().set(id, other_id, link);
            }
            self.client_links[index].send_replace(faults.link_to_clients());
            let runs = faults.process != Process::Killed;
            self.ports.kafka[index]
                .set_target(runs.then(|| target(index, self.listeners[index].address())));
        }
        let index = serving(&self.faults);
        let shared = |address_of: fn(&Brokers, u32) -> Option<&str>| {
            let address = address_of(&self.brokers, index? as u32 + 1)?.parse().ok()?;
            Some(target(index?, address))
        };
        self.ports.registry.set_target(shared(Brokers::registry));
        self.ports.sqs.set_target(shared(Brokers::sqs));
        self.ports.kv.set_target(shared(Brokers::kv));
        self.ports.http.set_target(shared(Brokers::http));
    }
}
