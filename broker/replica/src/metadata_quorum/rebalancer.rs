//! The controller's slow background tasks (seconds to days): replacing silent brokers, reassigning
//! replicas, choosing voters and raising the cluster version. A new controller rebuilds their
//! state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_cluster::controller::plan::{
    Move, Survey, Traffic, free_space, hindrance, is_skewed, plan,
};
use synod_cluster::controller::{
    Census, ControllerContext, begin_moves, choose_voters, relieve, unblock,
};
use synod_cluster::failure_detection::connectivity::Connectivity;
use synod_cluster::limits::REPLICA_TICK;
use synod_cluster::metadata::cordon::{REBALANCING, flag};
use synod_cluster::metadata::record::ConfigScope;
use synod_cluster::metadata::{BrokerId, MetadataImage, MetadataRecord, TopicId, policy};

/// Time between two looks, in ticks of 50 ms.
const LOOK_TICKS: u64 = 4;

/// Time between two plans that nothing but finished moves asks for: 1 s.
const PLAN_TICKS: u64 = 20;

/// Time that leaders have to tell a new controller their sizes: 1.5 s.
const SURVEY_TICKS: u64 = 30;

/// Time between two looks at whether the cluster is skewed: 10 minutes.
const SKEW_TICKS: u64 = 12_000;

/// Time for which a disk is full before its broker loses its leaderships: 1 s. Disks that fill
/// or get space together have all reported it by then.
const FULL_TICKS: u64 = 20;

/// Time between two checks of the free disk space: 5 s.
const SPACE_TICKS: u64 = 100;

/// Least time between two warnings about copies that do not fit: 10 minutes.
const WARNING_TICKS: u64 = 12_000;

#[derive(Debug, Default)]
pub(super) struct Rebalancer {
    /// The round of the metadata group in which it has acted last.
    round: Option<u32>,
    look_tick: u64,
    plan_tick: u64,
    /// Since when this broker controls, in whatever rounds.
    since: Option<u64>,
    skew_tick: u64,
    space_tick: u64,
    pub(super) traffic: Traffic,
    /// When the window of the traffic ends.
    traffic_tick: u64,
    /// Brokers that were giving replicas away at the last check of the free space.
    giving: BTreeSet<BrokerId>,
    survey: Arc<Survey>,
    lost_since: BTreeMap<BrokerId, u64>,
    /// The brokers whose disks are full, and the tick at which that last changed.
    full: (BTreeSet<BrokerId>, u64),
    /// Since when all brokers know a newer version than the cluster has.
    upgraded_since: Option<u64>,
    /// Moves that have not begun.
    plan: Vec<Move>,
    /// The end of the metadata when they were planned.
    planned_end: u64,
    /// The earliest tick for the next warning about copies that do not fit.
    warning_tick: u64,
}

impl Rebalancer {
    pub(super) fn survey(&self) -> Arc<Survey> {
        self.survey.clone()
    }

    pub(super) fn handle_sizes(&mut self, sizes: &[(TopicId, u32, u64)]) {
        let sizes = sizes.iter().map(|(topic, index, size)| (topic.partition(*index), *size));
        Arc::make_mut(&mut self.survey).sizes.extend(sizes);
    }

    pub(super) fn handle_decided(&mut self, record: &MetadataRecord) {
        use MetadataRecord as Record;
        match record {
            Record::BrokerLost { .. }
            | Record::BrokerReturned { .. }
            | Record::BrokerRegistered { .. }
            | Record::MembershipChanged { .. }
            | Record::ConfigSet {
                resource: ConfigScope::Broker(_) | ConfigScope::AllBrokers,
                ..
            }
            | Record::ConfigRemoved {
                resource: ConfigScope::Broker(_) | ConfigScope::AllBrokers,
                ..
            } => self.forget_plan(),
            // The moves that have not begun may include these partitions.
            Record::LeadersPinned { .. } => self.plan.clear(),
            Record::TopicDeleted { topic } => {
                Arc::make_mut(&mut self.survey).sizes.retain(|key, _| key.topic != topic.bytes())
            }
            _ => {}
        }
    }

    fn forget_plan(&mut self) {
        self.plan.clear();
        (self.look_tick, self.plan_tick, self.planned_end) = (0, 0, 0);
    }

    /// The most urgent records, if it is time for any.
    pub(super) fn look(
        &mut self,
        tick: u64,
        image: &MetadataImage,
        connectivity: &Connectivity,
        context: &ControllerContext,
        census: &mut Census,
    ) -> Vec<MetadataRecord> {
        if tick < self.look_tick || !connectivity.is_informed(&image.voters()) {
            return Vec::new();
        }
        let since = *self.since.get_or_insert(tick);
        if std::mem::replace(&mut self.round, image.controller_round()) != self.round {
            Arc::make_mut(&mut self.survey).replication_factors =
                context.internal_replication_factors.clone();
            self.forget_plan();
        }
        self.note_lost(tick, image, context);
        self.check_space(tick, image, context);
        self.check_traffic(tick, image, context);
        self.look_tick = tick + LOOK_TICKS;
        let membership = context.membership(image);
        let is_news = self.planned_end != image.end();
        let mut records = Vec::new();
        let lacks_brokers =
            !self.lost_since.is_empty() || is_news && !membership.released.is_empty();
        let full = self.note_full(tick, image, connectivity);
        if !full.is_empty() || lacks_brokers && census.has_minority(image) {
            records = unblock(image, connectivity, context, &self.survey, &full);
        }
        let resting =
            membership.ids().filter(|id| image.is_in_maintenance(*id) || full.contains(id));
        records.extend(resting.flat_map(|id| relieve(image, id, connectivity)));
        if !records.is_empty() {
            return records;
        }
        // Registrations settle the policy themselves; drains, removals and restores do not.
        records.extend(policy::settle(image));
        if !image.has_level(context.level) {
            records.extend(self.upgrade(tick, image, context));
        }
        records
            .extend(choose_voters(image, membership, connectivity, &self.survey).map(Into::into));
        if context.rebalances
            && self.lost_since.len() == self.survey.abandoned.len()
            && tick >= self.skew_tick.max(since) + SKEW_TICKS
        {
            self.skew_tick = tick;
            records.extend(
                is_skewed(image, &self.survey)
                    .then(|| flag(ConfigScope::AllBrokers, REBALANCING, true)),
            );
        }
        // Until the leaders have reported their sizes, every copy would seem to fit.
        let is_surveyed = tick >= since + SURVEY_TICKS;
        if self.plan.is_empty() && is_news && is_surveyed && tick >= self.plan_tick {
            (self.plan, self.planned_end, self.plan_tick) =
                (plan(image, &self.survey), image.end(), tick + PLAN_TICKS);
            self.drop_stuck_moves(tick);
            let is_done =
                || self.plan.is_empty() && image.partitions().all(|(_, it)| it.change.is_none());
            if takers(image).next().is_some() && is_done() {
                records.extend(takers(image).map(|scope| flag(scope, REBALANCING, false)));
            }
        }
        if !self.plan.is_empty() {
            // What does not come to be decided is planned again.
            self.planned_end = 0;
            records.extend(begin_moves(image, connectivity, &mut self.plan));
        }
        records
    }

    fn drop_stuck_moves(&mut self, tick: u64) {
        let partitions = self.plan.iter().filter(|planned| planned.lacks_space()).count();
        if partitions > 0 && tick >= self.warning_tick {
            self.warning_tick = tick + WARNING_TICKS;
            tracing::warn!(
                partitions,
                "not copying the replicas of a lost or drained broker, because too little disk \
                 space would remain; add a broker or free space, and see synod cluster \
                 reassignments"
            );
        }
        self.plan.retain(|planned| planned.stuck.is_none());
    }

    /// Plans again when the free space has changed. Moves off short disks go before all others.
    fn check_space(&mut self, tick: u64, image: &MetadataImage, context: &ControllerContext) {
        if context.disks.differ_from(&self.survey.disks) {
            Arc::make_mut(&mut self.survey).disks = context.disks.clone();
            self.plan.clear();
            self.planned_end = 0;
        }
        if tick < self.space_tick || !context.rebalances {
            return;
        }
        self.space_tick = tick + SPACE_TICKS;
        let (mut short, gave) = (context.disks.short(), std::mem::take(&mut self.giving));
        if short.is_empty() {
            return;
        }
        for (_, it) in image.partitions() {
            if it.change.is_some() && hindrance(image, it, it.target()).is_none() {
                self.giving.extend(it.hosts().filter(|id| !it.target().contains(id)));
            }
        }
        // A move shows in the free space only after its files have been deleted.
        short.retain(|(id, _)| !gave.contains(id) && !self.giving.contains(id));
        let moves = free_space(image, &self.survey, &short);
        for (broker, disk) in short {
            let leaves = |it: &&Move| it.from.contains(&broker) && !it.to.contains(&broker);
            if let replicas @ 1.. = moves.iter().filter(leaves).count() {
                self.giving.insert(broker);
                tracing::warn!(
                    %broker, free_bytes = disk.free_size, replicas,
                    "a broker is low on disk space; moving replicas to other brokers"
                );
            }
        }
        if !moves.is_empty() {
            self.plan = moves;
        }
    }

    fn check_traffic(&mut self, tick: u64, image: &MetadataImage, context: &ControllerContext) {
        if tick < self.traffic_tick {
            return;
        }
        self.traffic_tick = tick + Traffic::WINDOW_MS / REPLICA_TICK.as_millis() as u64;
        Arc::make_mut(&mut self.survey).rates = self.traffic.end_window();
        if context.rebalances
            && self.plan.is_empty()
            && self.lost_since.len() == self.survey.abandoned.len()
        {
            self.plan = self.traffic.plan(image, &self.survey);
            if let partitions @ 1.. = self.plan.len() {
                tracing::info!(partitions, "moving leaders to balance the brokers' traffic");
            }
        }
    }

    fn note_lost(&mut self, tick: u64, image: &MetadataImage, context: &ControllerContext) {
        let lost = context.membership(image).ids().filter(|id| !image.is_live(*id));
        let since = |id| self.lost_since.get(&id).filter(|_| !image.is_in_maintenance(id)).copied();
        self.lost_since = lost.map(|id| (id, since(id).unwrap_or(tick))).collect();
        let over = self
            .lost_since
            .iter()
            .filter(|(_, since)| has_passed(context.replacement_delay, tick - **since));
        let abandoned: BTreeSet<BrokerId> = over.map(|(id, _)| *id).collect();
        if abandoned != self.survey.abandoned {
            Arc::make_mut(&mut self.survey).abandoned = abandoned;
            self.forget_plan();
        }
    }

    /// The full brokers, if they have been the same for [`FULL_TICKS`].
    fn note_full(
        &mut self,
        tick: u64,
        image: &MetadataImage,
        connectivity: &Connectivity,
    ) -> BTreeSet<BrokerId> {
        let full = image.brokers().map(|it| it.id).filter(|id| connectivity.is_full(*id));
        let full: BTreeSet<BrokerId> = full.collect();
        if full != self.full.0 {
            self.full = (full.clone(), tick);
        }
        if tick - self.full.1 >= FULL_TICKS { full } else { BTreeSet::new() }
    }

    fn upgrade(
        &mut self,
        tick: u64,
        image: &MetadataImage,
        context: &ControllerContext,
    ) -> Option<MetadataRecord> {
        let is_newer =
            |id| image.broker(id).is_some_and(|it| !it.lost && it.level >= context.level);
        let are_newer = context.membership(image).ids().all(is_newer);
        self.upgraded_since = self.upgraded_since.or(Some(tick)).filter(|_| are_newer);
        has_passed(context.upgrade_delay, tick - self.upgraded_since?)
            .then_some(MetadataRecord::VersionRaised { version: context.level })
    }
}

/// Where it is noted that brokers which are there are to take their share.
fn takers(image: &MetadataImage) -> impl Iterator<Item = ConfigScope> {
    let brokers = image.brokers().filter(|it| !it.lost).map(|it| ConfigScope::Broker(it.id));
    brokers.chain([ConfigScope::AllBrokers]).filter(|scope| image.has_flag(*scope, REBALANCING))
}

fn has_passed(delay: Option<Duration>, ticks: u64) -> bool {
    delay.is_some_and(|delay| u128::from(ticks) * REPLICA_TICK.as_millis() >= delay.as_millis())
}
