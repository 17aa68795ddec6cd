//! The first phase of startup: claims the data directory, binds the sockets and joins the cluster.
//!
//! This phase does not read or write Paxos promises. They are used only after the directory's
//! cluster id is durable.

use std::sync::Arc;

use synod_cluster::config::{Cluster, Config, HostPort, PeerTls, Protection, Seed};
use synod_log::data_dir::{ClaimedDir, DataDir};
use synod_log::identity::{DirectoryId, InitialMembership};
use synod_log::os::OsStorage;
use synod_replica::messages::Incarnation;
use tokio::spawn;

use super::ServeError;
use super::addresses::{PeerAddresses, retry};
use super::listeners::{Listeners, start_http};
use super::second_cluster;
use crate::http::{Health, HttpServer, Readiness};
use crate::limits::CALLER_WAIT;
use crate::metrics::Metrics;
use crate::node_identity::{id_of, membership_of, record_admission};
use crate::peers::{FormationError, Own, Peers};
use crate::random::{random_id, random_topic_id};
use crate::security::Security;

/// A broker that holds its directory and its sockets, and answers other brokers and supervisors.
pub(super) struct Entry {
    pub(super) config: Arc<Config>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) health: Health,
    pub(super) listeners: Listeners,
    pub(super) http: HttpServer,
    pub(super) peers: Peers,
    pub(super) own: Own,
    pub(super) claimed: ClaimedDir,
    pub(super) store: Option<super::archive::OpenStore>,
}

impl Entry {
    /// Takes the sockets, then the directory: where a port is taken, nothing is left behind. But a
    /// second broker on a directory should hear of that, not of ports.
    ///
    /// # Errors
    /// The directory is not this broker's, or a socket is taken.
    pub(super) async fn open(config: Config) -> Result<Entry, ServeError> {
        let config = Arc::new(config);
        if config.voter_count() == 2 && !config.joins() {
            tracing::warn!(
                "a cluster of 2 brokers is unavailable while either is down; use 3 to tolerate one \
                 failure"
            );
        }
        if config.peers.allow_unauthenticated_join && config.peers.tls != PeerTls::Require {
            tracing::warn!(
                "peers.allow_unauthenticated_join is set: any host that reaches the peer port can \
                 join as a broker and bypass authentication and ACLs"
            );
        }
        let metrics = Arc::new(Metrics::new());
        let security = Security::load(&config).map_err(ServeError::Security)?;
        let store = super::archive::open(&config).map_err(ServeError::Security)?;
        spawn(security.watcher.run(metrics.clone()));
        let health = Health::new();
        let directory = DirectoryId(random_id()?);
        let is_allotted = config.joins() && !config.chosen.contains(&"node_id");
        let node = if is_allotted { DataDir::UNNUMBERED } else { config.node_id };
        let claim = || DataDir::claim(Arc::new(OsStorage), &config.data_dir, node, directory);
        let mut entries = std::fs::read_dir(&config.data_dir).into_iter().flatten();
        let used = entries.next().map(|_| claim()).transpose()?;
        // HTTP comes first, so that probes are answered while the broker waits for DNS.
        let http = start_http(&config, &metrics, &health, security.http).await?;
        let others = other_brokers(&config, used.as_ref())?;
        let peer = PeerAddresses::choose(&config, &others, &health).await;
        let listeners = Listeners::bind(
            &config,
            security.listeners,
            [security.kv, security.sqs, security.registry],
            &peer.listen,
            &health,
        )
        .await?;
        super::enforcement::check_ports(&config, listeners.peer_address, Protection::default())?;
        let claimed = used.map_or_else(claim, Ok)?;
        check_membership(&claimed, &config)?;
        second_cluster::check(claimed.path())?;
        let incarnation =
            Incarnation { start: claimed.start(), random: random_topic_id()?.bytes() };
        let own = Own {
            node: claimed.node_id(),
            directory: claimed.directory(),
            incarnation,
            incarnation_history: claimed.starts().incarnation_history(),
            cluster: founders(&config).cloned(),
            initial_membership: None,
            security: security.peers,
            address: peer.advertised(listeners.peer_address),
        };
        let peers = meet_peers(own.clone(), &claimed, &listeners, &metrics)?;
        Ok(Entry { config, metrics, health, listeners, http, peers, own, claimed, store })
    }

    /// Whether this broker needs others, or a restore, to become ready.
    pub(super) fn waits(&self) -> bool {
        self.config.joins()
            || self.config.backup.restore.is_some()
            || self.peers.membership().members.len() > 1
    }

    /// Makes this broker durably a part of its cluster: waits for all founders if that is still to
    /// form, or until it admits this directory. May be cancelled.
    ///
    /// # Errors
    /// The other brokers and this one do not fit together.
    pub(super) async fn join_cluster(&mut self) -> Result<(), ServeError> {
        if self.claimed.initial_membership().is_none() && !self.claimed.is_alone() {
            let seeds = seeds(&self.config);
            if self.config.joins() {
                if let Some(list) = &self.config.cluster {
                    let id = self.config.node_id;
                    tracing::info!("node_id {id} is not in the cluster list; joining {list}");
                }
                self.apply(&seeds, false).await?;
            } else {
                self.found(seeds).await?;
            }
        }
        Arc::make_mut(&mut self.config).node_id = self.claimed.node_id();
        Ok(())
    }

    /// Forms a cluster, unless there is one that this broker belonged to before it lost its disk.
    async fn found(&mut self, mut seeds: Vec<Seed>) -> Result<(), ServeError> {
        let expected: Vec<Seed> = self.config.seeds().cloned().collect();
        let formed = tokio::select! {
            formed = self.form(seeds.clone()) => formed,
            caller = self.peers.caller(&expected) => {
                seeds.push(caller.seed());
                Err(FormationError::Formed(caller.describe()))
            }
        };
        match formed {
            Ok(None) => Ok(()),
            Ok(Some(initial_membership)) => {
                tracing::info!("formed the cluster: {}", describe(&initial_membership));
                self.claimed.join(initial_membership.clone())?;
                self.peers.join(&initial_membership);
                Ok(())
            }
            Err(FormationError::Misfit(text)) => Err(ServeError::Cluster(text)),
            Err(FormationError::Formed(text)) => {
                tracing::warn!("{text}");
                self.apply(&seeds, true).await
            }
        }
    }

    /// Agrees on a cluster with the other founders. Returns `None` for a cluster of one broker.
    async fn form(&self, seeds: Vec<Seed>) -> Result<Option<InitialMembership>, FormationError> {
        if self.may_have_been_joined() {
            tokio::time::sleep(CALLER_WAIT).await;
        }
        if founders(&self.config).is_some() {
            let health = &self.health;
            let report = |text| health.set(Readiness::Starting(text));
            return self.peers.form(&report).await.map(Some);
        }
        match self.peers.finds_cluster(&seeds).await {
            true => Err(FormationError::Formed(
                "the brokers in join already have a cluster; not forming a second one".into(),
            )),
            false => Ok(None),
        }
    }

    /// Whether the peer port is set up for other brokers to join. A broker or a cluster that is
    /// only for local use starts without the wait for callers.
    fn may_have_been_joined(&self) -> bool {
        let config = &self.config;
        let is_chosen = config.cluster.is_none() && config.chosen.contains(&"peer_listen");
        let is_local = self.listeners.peer_address.ip().is_loopback();
        config.peer_listen.port() != 0 && (is_chosen || !is_local)
    }

    /// Asks until this directory is admitted: an operator may have to give up another one first.
    async fn apply(&mut self, seeds: &[Seed], only_replaces: bool) -> Result<(), ServeError> {
        let (cluster_id, membership) = retry(&self.health, async || {
            let mut reasons = Vec::new();
            for seed in seeds {
                match self.peers.apply(seed, only_replaces).await {
                    Ok(admitted) => return Ok(admitted),
                    Err(reason) => reasons.push(format!("through {seed}: {reason}")),
                }
            }
            Err(format!("waiting to join {}", reasons.join("; ")))
        })
        .await;
        record_admission(&mut self.claimed, cluster_id, &membership)?;
        tracing::info!("admitted to cluster {cluster_id} as broker {}", self.claimed.node_id());
        self.peers.stop();
        self.peers = meet_peers(self.own.clone(), &self.claimed, &self.listeners, &self.metrics)?;
        Ok(())
    }
}

/// Answers other brokers as whoever the directory is by now.
fn meet_peers(
    own: Own,
    claimed: &ClaimedDir,
    listeners: &Listeners,
    metrics: &Arc<Metrics>,
) -> Result<Peers, ServeError> {
    let peers = Peers::new(
        Own {
            node: id_of(claimed).0,
            initial_membership: claimed.initial_membership().cloned(),
            ..own
        },
        metrics.clone(),
    );
    if let Some(membership) = membership_of(claimed)? {
        peers.set_membership(&Arc::new(membership));
    }
    peers.listen(tokio::net::TcpListener::from_std(listeners.peer.try_clone()?)?);
    Ok(peers)
}

/// The peer addresses of the cluster's other brokers, as far as settings and directory know them.
fn other_brokers(config: &Config, used: Option<&ClaimedDir>) -> Result<Vec<HostPort>, ServeError> {
    // The brokers that may have joined the only founder need not exist.
    let must_exist = config.joins() || founders(config).is_some();
    let configured = seeds(config).into_iter().filter(|_| must_exist).map(|it| it.address);
    let membership = used.map(membership_of).transpose()?.flatten();
    let Some((membership, own)) = membership.zip(used.map(id_of)) else {
        return Ok(configured.collect());
    };
    let members = membership.members.iter().filter(|it| it.id != own);
    let members = members.filter_map(|it| it.address.parse().ok());
    // The last broker of a cluster must not wait for the names of those that were removed.
    Ok(configured.chain(members).filter(|_| membership.members.len() > 1).collect())
}

/// The other brokers that `cluster` and `join` name.
fn seeds(config: &Config) -> Vec<Seed> {
    let listed = config.cluster.iter().flat_map(Cluster::voters);
    let listed = listed.map(|it| Seed { node_id: Some(it.node_id), address: it.address.clone() });
    let is_own = |it: &Seed| config.cluster.is_some() && it.node_id == Some(config.node_id);
    listed.chain(config.seeds().cloned()).filter(|it| !is_own(it)).collect()
}

/// The list of the founders, if this broker is one of several.
fn founders(config: &Config) -> Option<&Cluster> {
    config.cluster.as_ref().filter(|cluster| cluster.voters().len() > 1 && !config.joins())
}

/// A directory is of one cluster for ever, and until its membership changes it consists of its
/// founders.
fn check_membership(claimed: &ClaimedDir, config: &Config) -> Result<(), ServeError> {
    let reason = match (founders(config), claimed.initial_membership()) {
        _ if claimed.current_membership().is_some() => return Ok(()),
        (None, None) if config.joins() && claimed.is_alone() => {
            "it belongs to a single-broker cluster, which other brokers can join but which cannot \
             join another: start the broker without --join and --cluster, or with an empty \
             directory"
                .to_owned()
        }
        (None, None) => return Ok(()),
        (None, Some(initial_membership)) => format!(
            "it belongs to a cluster of several brokers ({}); start it with its cluster list, or \
             with another directory",
            describe(initial_membership)
        ),
        (Some(_), None) if claimed.is_alone() => {
            "it belongs to a single-broker cluster, which cannot become part of another: start the \
             broker without a cluster list, or with an empty directory"
                .to_owned()
        }
        (Some(_), None) => return Ok(()),
        (Some(cluster), Some(initial_membership)) => {
            let nodes = initial_membership.members.iter().map(|member| member.node_id);
            if nodes.eq(cluster.voters().iter().map(|voter| voter.node_id)) {
                return Ok(());
            }
            format!(
                "it belongs to a cluster ({}) whose brokers differ from the cluster list \
                 ({cluster}); correct the list",
                describe(initial_membership)
            )
        }
    };
    Err(ServeError::Membership { path: claimed.path().to_owned(), reason })
}

fn describe(initial_membership: &InitialMembership) -> String {
    let nodes: Vec<String> =
        initial_membership.members.iter().map(|member| member.node_id.to_string()).collect();
    format!("id {}, brokers {}", initial_membership.cluster_id, nodes.join(", "))
}
