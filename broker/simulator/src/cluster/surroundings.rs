//! What the server finds out for a shard, outside the messages that the simulator delivers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use synod_cluster::failure_detection::lagging::{LagReports, LaggingReplica};
use synod_cluster::metadata::BrokerId;
use synod_paxos::NodeId;

use crate::cluster::network::Measured;
use crate::cluster::process::{Process, node};
use crate::world::World;

/// How long the server goes by the last report of a broker that has become silent.
const REPORT_MAX_AGE_MS: u64 = 3_000;

/// The followers that lag behind one broker's leaders.
type Report = Arc<BTreeSet<LaggingReplica>>;

#[derive(Debug)]
pub(crate) struct Surroundings {
    pub(crate) links: Measured,
    /// The reports of the brokers within reach.
    pub(crate) reports: Vec<(usize, Report)>,
    /// They name one of this broker's replicas.
    pub(crate) is_catching_up: bool,
}

/// Each broker's last report, and when it arrived.
#[derive(Debug, Default)]
pub(crate) struct LastReports(BTreeMap<usize, (u64, Report)>);

impl LastReports {
    /// Takes new reports, and returns all that are current.
    pub(crate) fn update(&mut self, reports: Vec<(usize, Report)>, now_ms: u64) -> LagReports {
        self.0.extend(reports.into_iter().map(|(from, report)| (from, (now_ms, report))));
        self.0
            .retain(|_, (at_ms, report)| !report.is_empty() && now_ms < *at_ms + REPORT_MAX_AGE_MS);
        LagReports(self.0.values().map(|(_, report)| report.clone()).collect())
    }
}

impl World {
    pub(crate) fn surroundings(&self, broker: usize) -> Surroundings {
        let heard = (0..self.machines.len()).filter(|it| self.network.connects(broker, *it));
        let reports =
            heard.filter_map(|it| Some((it, report(self.machines[it].process.as_ref()?))));
        let reports = Vec::from_iter(reports);
        let is_catching_up =
            reports.iter().flat_map(|(_, it)| it.iter()).any(|it| it.node == node(broker).0);
        Surroundings { links: self.network.measure(broker, self.now), reports, is_catching_up }
    }
}

fn report(process: &Process) -> Report {
    let mut lagging = BTreeSet::new();
    for replica in process.shard.replicas().filter(|it| it.view().leading_round().is_some()) {
        let named = |node: &NodeId| LaggingReplica::new(BrokerId(node.0), replica.key());
        lagging.extend(replica.view().lagging().iter().map(named));
    }
    Arc::new(lagging)
}
