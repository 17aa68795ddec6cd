//! Monitors brokers and partition leaders while this broker is the controller.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use synod_cluster::controller::pacing::Pacing;
use synod_cluster::controller::request::{Resign, ResignReason, Resigned, SlowLeader};
use synod_cluster::controller::undelete::Purger;
use synod_cluster::controller::{
    Ask, Census, ControllerContext, Resignations, drop_outdated, failover, should_yield,
    slow_leaders,
};
use synod_cluster::failure_detection::connectivity::Connectivity;
use synod_cluster::metadata::{MetadataImage, MetadataRecord, TopicId};
use synod_cluster::state_log::StateLog;

use super::rebalancer::Rebalancer;

/// A resignation holds for this long unless it is said again.
const RESIGNATION_TICKS: u64 = 40;

/// What the controller remembers of what it did and heard. Drive it with ticks and decided records.
#[derive(Debug, Default)]
pub(super) struct Supervisor {
    tick: u64,
    pacing: Pacing,
    resignations: Resignations,
    census: Census,
    purger: Purger,
    /// Something may have changed since the last look.
    due: bool,
    pub(super) rebalancer: Rebalancer,
    /// Records of a failover are on their way.
    in_flight: Arc<AtomicBool>,
    /// Another broker would be the better controller.
    yielding: bool,
}

impl Supervisor {
    pub(super) fn handle_tick(&mut self) {
        self.tick += 1;
        self.pacing.handle_tick();
        self.due = true;
    }

    /// A record was decided while this broker leads.
    pub(super) fn handle_decided(&mut self, record: &MetadataRecord) {
        self.rebalancer.handle_decided(record);
        match record {
            MetadataRecord::LeaderAssigned { topic, partition, .. } => {
                self.pacing.note_assigned(topic.partition(*partition));
                // One batch may not have been all.
                self.due = true;
            }
            // It begins a round as well, but because somebody wants it: the next leader that fails
            // is replaced at once.
            MetadataRecord::ReplicasChanged { .. } => self.due = true,
            MetadataRecord::BrokerLost { broker, .. } => {
                self.pacing.note_lost(*broker);
                self.due = true;
            }
            _ => {}
        }
    }

    pub(super) fn handle_lost_leadership(&mut self) {
        self.resignations.clear();
        self.in_flight = Arc::default();
        self.yielding = false;
    }

    /// Whether others should stand for election, although this broker reaches a majority.
    pub(super) fn is_yielding(&self) -> bool {
        self.yielding
    }

    /// Looks at a request before it is carried out: some are for the supervisor.
    pub(super) fn prepare(
        &mut self,
        ask: &mut Ask,
        image: &MetadataImage,
        connectivity: &Connectivity,
    ) {
        match ask {
            Ask::Resign(resign) => self.note_resignations(resign, image),
            // What moved lately is left where it is.
            Ask::ReturnLeadership(nominated) => nominated.partitions.retain(|led| {
                let partition = image.partition(led.topic, led.partition);
                let preferred =
                    partition.and_then(|it| image.broker(image.preferred_leader(led.topic, it)));
                self.pacing.is_quiet(led.topic.partition(led.partition))
                    && !preferred
                        .is_some_and(|it| self.pacing.is_on_probation(it.id, it.incarnation))
            }),
            Ask::ReportSlow(report) => self.judge_slow(report, image, connectivity),
            Ask::NoteSizes(sizes) => self.rebalancer.handle_sizes(sizes),
            Ask::NoteTraffic(sizes) => self.rebalancer.traffic.note(sizes),
            Ask::Operate(it) => it.survey = self.rebalancer.survey(),
            Ask::ShutDown(it) => self.pacing.note_leaving(it.broker, it.incarnation),
            _ => {}
        }
    }

    fn judge_slow(
        &mut self,
        report: &mut SlowLeader,
        image: &MetadataImage,
        connectivity: &Connectivity,
    ) {
        slow_leaders::select(image, report, connectivity, &mut self.pacing);
        let Some(broker) = image.broker(report.broker) else { return };
        if !report.partitions.is_empty() {
            tracing::warn!(
                broker = %broker.id, partitions = report.partitions.len(),
                "a leader is much slower than its followers; moving these leaderships for five \
                 minutes; check its disk and its links"
            );
            self.pacing.note_replication_failure(broker.id, broker.incarnation);
        }
    }

    fn note_resignations(&mut self, resign: &Resign, image: &MetadataImage) {
        let until_tick = self.tick + RESIGNATION_TICKS;
        for (topic, partition, round, reason) in &resign.partitions {
            let (broker, round, reason) = (resign.broker, *round, *reason);
            let resigned = Resigned { broker, round, reason, until_tick };
            if image.partition(*topic, *partition).is_some_and(|known| resigned.is_of(known)) {
                if matches!(reason, ResignReason::Faulty | ResignReason::PromisesMissing) {
                    self.pacing.note_unfit(topic.partition(*partition), broker);
                }
                self.resignations.insert(topic.partition(*partition), resigned);
                self.due = true;
            }
        }
    }

    /// Proposes what the state of the cluster asks for, if anything.
    pub(super) fn supervise(
        &mut self,
        log: &mut StateLog<MetadataImage>,
        connectivity: &Connectivity,
        context: &ControllerContext,
    ) {
        if !self.due || self.in_flight.load(Relaxed) {
            return;
        }
        self.due = false;
        let image = log.state();
        let tick = self.tick;
        let yielding = should_yield(image, connectivity);
        if yielding && !self.yielding {
            tracing::info!(
                "this controller cannot reach the broker that must lead a partition; letting \
                 another voter take over"
            );
        }
        self.yielding = yielding;
        self.resignations.retain(|key, resigned| {
            let known = image.partition(TopicId::of(*key), key.partition);
            resigned.until_tick > tick && known.is_some_and(|known| resigned.is_of(known))
        });
        let census = &mut self.census;
        let mut records = failover(image, connectivity, &self.pacing, &self.resignations, census);
        note_replication_failures(
            &mut self.pacing,
            &self.resignations,
            &records,
            image,
            connectivity,
        );
        if records.is_empty() {
            records = self.purger.check(tick, image, context, &self.rebalancer.survey().sizes);
        }
        if records.is_empty() {
            records = self.rebalancer.look(tick, image, connectivity, context, census);
        }
        if records.is_empty() {
            return;
        }
        report(&records);
        self.in_flight.store(true, Relaxed);
        let in_flight = Arc::clone(&self.in_flight);
        let planned = image.clone();
        log.submit(
            move |current: &MetadataImage| (drop_outdated(&planned, current, records), ()),
            move |outcome| {
                if let Err(reason) = outcome {
                    tracing::warn!(
                        %reason,
                        "cannot write a failover to the metadata log; the controller will retry"
                    );
                }
                in_flight.store(false, Relaxed);
            },
        );
    }
}

/// Finds the leaders that `records` replace although their heartbeats have reached a majority all
/// the time. A new link does not count: the leader may have resigned before it came up. Neither
/// is a leader blamed if any follower was down or could not write.
fn note_replication_failures(
    pacing: &mut Pacing,
    resignations: &Resignations,
    records: &[MetadataRecord],
    image: &MetadataImage,
    connectivity: &Connectivity,
) {
    for record in records {
        if let MetadataRecord::LeaderAssigned { topic, partition, replicas, .. } = record
            && let Some(resigned) = resignations.get(&topic.partition(*partition))
            && resigned.reason == ResignReason::QuorumLost
            && connectivity.is_calm(resigned.broker, replicas)
            && replicas.iter().all(|it| {
                connectivity.is_linked(resigned.broker, *it) && !connectivity.had_disk_fault(*it)
            })
            && let Some(broker) = image.broker(resigned.broker)
            && !pacing.is_on_probation(broker.id, broker.incarnation)
        {
            tracing::warn!(
                broker = %broker.id,
                "a broker sends heartbeats but cannot replicate; moving its leaderships for five \
                 minutes; check the MTU and the bandwidth between the brokers"
            );
            pacing.note_replication_failure(broker.id, broker.incarnation);
        }
    }
}

/// Tells the operator.
fn report(records: &[MetadataRecord]) {
    let (mut assignments, mut moves) = (0, 0);
    for record in records {
        match record {
            MetadataRecord::BrokerLost { broker, .. } => {
                tracing::warn!(
                    %broker,
                    "lost contact with a broker; moving its leaderships to other replicas"
                );
            }
            MetadataRecord::BrokerReturned { broker, .. } => {
                tracing::info!(%broker, "a lost broker is reachable again");
            }
            MetadataRecord::LeaderAssigned { .. } => assignments += 1,
            MetadataRecord::ReplicasChanged { .. } => moves += 1,
            _ => {}
        }
    }
    if assignments > 0 {
        tracing::info!(assignments, "assigned new partition leaders");
    }
    if moves > 0 {
        tracing::info!(partitions = moves, "changed the replicas of partitions");
    }
}
