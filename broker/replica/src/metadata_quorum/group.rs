//! The metadata group's replica on this broker, the state replayed from its log, and the controller
//! while this broker leads.
//!
//! It uses no clock and no runtime, and its only I/O is on the partition's files and the
//! incarnation history. The caller passes in ticks, peer messages and requests. After each turn it
//! calls [`Group::step`] and sends the result of [`Group::take_messages`].

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use synod_cluster::controller::{Ask, ControllerContext, ControllerRequest, RegisterBroker};
use synod_cluster::failure_detection::connectivity::{Connectivity, Report, Sighting};
use synod_cluster::failure_detection::{lagging::LagReports, status::BrokerStatus};
use synod_cluster::limits::{BROKER_TIMEOUT_TICKS, HEARTBEAT_TICKS, retransmission_ticks};
use synod_cluster::metadata::{
    AdminError, BrokerId, IncarnationId, Membership, MetadataImage, TopicId, named,
};
use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::state_log::{Now, Service};
use synod_log::LogError;
use synod_log::data_dir::Starts;
use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_paxos::{
    Ballot, Election, ElectionConfig, ElectionOutput, Message, NodeId, Prepare, ReplicaConfig, Role,
};

use super::memberships::{KeepMembership, Memberships};
use super::open::{OpenedMetadata, begin, skipped_rounds};
use super::publish::Publish;
use super::registering::Registering;
use super::requests::{Controller, Requests};
use super::service::MetadataService;
use crate::host::{Host, Load, Loaded};
use crate::messages::{
    BrokerHeartbeat, ControlMessage, HeartbeatHealth, Incarnation, LinkedPeer, PartitionMessage,
};
use crate::partition::{Copies, Effects, Partition, PartitionError};

/// Partition of the metadata group's own log.
pub const METADATA_KEY: PartitionKey =
    PartitionKey { topic: TopicId::METADATA_BYTES, partition: 0 };

/// What a [`Group`] is made of.
#[derive(Debug)]
pub struct GroupParts {
    pub opened: OpenedMetadata,
    pub replica: ReplicaConfig,
    pub keep_membership: KeepMembership,
    pub publish: Publish,
    pub context: Arc<ControllerContext>,
    /// This start of the broker.
    pub registration: RegisterBroker,
    /// By which starts the cluster may know this broker's data directory.
    pub starts: Arc<Starts>,
    pub new_cluster_id: String,
    /// Spreads campaigns; best different at each start.
    pub seed: u64,
}

/// The metadata group's replica with its state and the requests to the controller.
#[derive(Debug)]
pub struct Group {
    me: NodeId,
    memberships: Memberships,
    replica: ReplicaConfig,
    partition: Partition,
    host: Host<MetadataService>,
    election: Election,
    /// The role that the election knows of.
    told: (Role, Ballot),
    registering: Registering,
    /// This broker asked to be relieved of its leaderships.
    stopping: bool,
    /// It was, and gives up leading this group as well.
    leaving: bool,
}

impl Group {
    pub fn new(parts: GroupParts) -> Group {
        let me = parts.replica.node;
        let memberships = Memberships::new(parts.context.membership.clone(), parts.keep_membership);
        let mut connectivity = Connectivity::new(BrokerId(me.0), BROKER_TIMEOUT_TICKS);
        connectivity.handle_membership(memberships.kept.clone());
        let promised = parts.opened.durable.promised;
        let election = Election::new(
            ElectionConfig {
                heartbeat_ticks: HEARTBEAT_TICKS,
                timeout_ticks: BROKER_TIMEOUT_TICKS,
                skipped_rounds: skipped_rounds(&memberships.kept, promised, parts.seed),
                ..ElectionConfig::new(me, memberships.kept.replica_set(), parts.seed)
            },
            promised,
        );
        // Ids of a start must be none of an earlier one.
        let first_request = parts.registration.start.wrapping_shl(32);
        let service = MetadataService::new(
            connectivity,
            Requests::new(first_request),
            parts.publish,
            parts.context,
            parts.new_cluster_id,
        );
        Group {
            me,
            partition: begin(parts.opened, &parts.replica),
            replica: parts.replica,
            memberships,
            host: Host::new(service),
            election,
            told: (Role::Follower, promised),
            registering: Registering::new(parts.registration, parts.starts),
            stopping: false,
            leaving: false,
        }
    }

    // ---- inputs ------------------------------------------------------------------------------

    /// A tick passed: [`REPLICA_TICK`](synod_cluster::limits::REPLICA_TICK).
    ///
    /// # Errors
    /// The log failed.
    pub fn handle_tick(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        self.election.handle_tick();
        // The core's own heartbeats measure contact: they go both ways.
        self.partition.tick(&|_| false, effects)?;
        let Membership { voters, old_voters, .. } = &*self.memberships.kept;
        let voters = || voters.iter().chain(old_voters).map(|it| NodeId(it.0)).collect();
        self.partition.request_repair(voters, effects);
        let controller = self.controller();
        self.host.service_mut().handle_tick(controller);
        if self.partition.has_ended() {
            self.host.service_mut().requests.handle_offline();
        }
        self.tell_unheard();
        let has_controller = !matches!(controller, Controller::Unknown);
        if !has_controller {
            self.tell_new_voters();
        }
        let image = self.host.service().log().state();
        let registration = self.registering.handle_tick(image, has_controller)?;
        registration.into_iter().for_each(|it| self.host.service_mut().requests.add(it));
        Ok(())
    }

    /// Takes what another broker says.
    ///
    /// # Errors
    /// The log failed.
    pub fn handle_message(
        &mut self,
        from: NodeId,
        message: ControlMessage,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        match message {
            _ if from == self.me => {}
            // Also of a broker that joined while this one was away.
            ControlMessage::Membership { version, body } => {
                match version.cmp(&self.memberships.kept.version) {
                    Ordering::Less => self.send_membership(from),
                    Ordering::Equal => {}
                    Ordering::Greater => Membership::decode(&body)
                        .map_or(Ok(()), |it| self.handle_membership(&Arc::new(it)))?,
                }
            }
            _ if !self.is_member(from) => tracing::debug!(
                from = %BrokerId(from.0),
                "dropped a message from a broker that is not a cluster member"
            ),
            ControlMessage::Heartbeat(heartbeat) => self.handle_heartbeat(from, heartbeat),
            ControlMessage::Candidacy { membership, prepare } => {
                self.handle_candidacy(from, membership, prepare, effects)?
            }
            ControlMessage::Partition(PartitionMessage {
                key: METADATA_KEY,
                message: Message::Prepare(prepare),
                ..
            }) => self.handle_candidacy(from, 0, prepare, effects)?,
            ControlMessage::Partition(it) if it.key == METADATA_KEY => {
                if let Message::Nack(nack) = &it.message {
                    self.election.handle_refused(nack.promised);
                }
                self.partition.handle_message(from, it, effects)?;
            }
            ControlMessage::Partition(it) => {
                tracing::debug!(
                    from = %BrokerId(from.0), partition = %named(it.key),
                    "dropped a message that is not for the metadata group"
                );
            }
            ControlMessage::Request { id, body } => {
                self.host.service_mut().serve(from, id, &body, self.leaving);
            }
            ControlMessage::Answer { id, body } => {
                let end = self.image().end();
                self.host.service_mut().requests.handle_answer(from, id, &body, end);
            }
            ControlMessage::LagQuestion(_)
            | ControlMessage::LagAnswer(_)
            | ControlMessage::IsrReport(_) => {
                tracing::debug!(
                    from = %BrokerId(from.0),
                    "dropped a lag message sent to the metadata group"
                );
            }
        }
        Ok(())
    }

    fn is_member(&self, node: NodeId) -> bool {
        self.memberships.kept.member(BrokerId(node.0)).is_some()
    }

    fn exchanges_heartbeats(&self, node: NodeId) -> bool {
        node != self.me
            && [self.me, node].iter().any(|it| self.memberships.kept.is_hub(BrokerId(it.0)))
    }

    fn handle_candidacy(
        &mut self,
        from: NodeId,
        membership: u64,
        prepare: Prepare,
        effects: &mut Effects,
    ) -> Result<(), PartitionError> {
        if membership != self.memberships.kept.version {
            self.send_membership(from);
            return Ok(());
        }
        let message = PartitionMessage {
            key: METADATA_KEY,
            message: Message::Prepare(prepare),
            payload: Vec::new(),
            is_checked: true,
            producers: Bytes::new(),
        };
        self.partition.handle_message(from, message, effects)
    }

    fn handle_membership(&mut self, membership: &Arc<Membership>) -> Result<(), PartitionError> {
        if self.memberships.keep(membership)? {
            let voters: Vec<u32> = membership.voters.iter().map(|it| it.number()).collect();
            tracing::info!(
                brokers = membership.members.len(),
                ?voters,
                "cluster membership changed"
            );
            self.tell_role();
            let set = match self.partition.replica().replica_set() {
                Some(old) if is_planted(PlantedBug::OldVotersDecide) => old.clone(),
                _ => membership.replica_set(),
            };
            self.election.handle_set(set);
            Arc::make_mut(&mut self.host.service_mut().connectivity)
                .handle_membership(membership.clone());
        }
        Ok(())
    }

    fn send_membership(&mut self, to: NodeId) {
        self.host.service_mut().out.push((to, self.memberships.message()));
    }

    /// Whoever sends no heartbeats may not know that it should.
    fn tell_unheard(&mut self) {
        let (connectivity, membership) =
            (&self.host.service().connectivity, &self.memberships.kept);
        if membership.version > 0 && connectivity.tick().is_multiple_of(BROKER_TIMEOUT_TICKS.into())
        {
            let expected =
                membership.ids().map(|id| NodeId(id.0)).filter(|it| self.exchanges_heartbeats(*it));
            let unheard: Vec<_> =
                expected.filter(|it| connectivity.steady_ticks(BrokerId(it.0)) == 0).collect();
            unheard.into_iter().for_each(|node| self.send_membership(node));
        }
    }

    /// Only new voters stand for election, and they may have missed the decision that added them.
    /// So an outgoing voter repeats it.
    fn tell_new_voters(&mut self) {
        let (me, membership) = (BrokerId(self.me.0), self.memberships.kept.clone());
        let tick = self.host.service().connectivity.tick();
        let is_outgoing = membership.old_voters.contains(&me) && !membership.voters.contains(&me);
        if is_outgoing && tick.is_multiple_of(BROKER_TIMEOUT_TICKS.into()) {
            membership.voters.iter().for_each(|voter| self.send_membership(NodeId(voter.0)));
        }
    }

    /// Whether this broker leads with a membership that a newer one has replaced. It proposes
    /// nothing.
    fn is_outdated(&self) -> bool {
        let newest =
            self.image().membership().map_or(0, |it| it.version).max(self.memberships.kept.version);
        matches!(self.partition.role(), Role::Leader { .. }) && self.memberships.stood_with < newest
    }

    fn handle_heartbeat(&mut self, from: NodeId, heartbeat: BrokerHeartbeat) {
        let BrokerHeartbeat { election, hears, linked, incarnation, metadata_end, .. } = heartbeat;
        let report = Report {
            start: incarnation.start,
            incarnation: IncarnationId(incarnation.random),
            metadata_end,
            hears: hears
                .iter()
                .filter(|it| self.is_member(**it))
                .map(|it| BrokerId(it.0))
                .collect(),
            linked: linked
                .into_iter()
                .filter(|it| self.is_member(NodeId(it.node)))
                .map(|LinkedPeer { node, random, metadata_end }| {
                    let incarnation = IncarnationId(random);
                    (BrokerId(node), Sighting { incarnation, metadata_end })
                })
                .collect(),
        };
        let connectivity = Arc::make_mut(&mut self.host.service_mut().connectivity);
        let is_news = connectivity.handle_heartbeat(BrokerId(from.0), report);
        if let Some(health) = heartbeat.health.filter(|_| is_news) {
            connectivity.handle_status(BrokerId(from.0), health.sender);
        }
        // Who hears this broker is linked to it. A link in one direction is none: nothing that is
        // decided could come back over it.
        let linked = hears.contains(&self.me);
        if is_news && linked {
            self.election.handle_heartbeat(from, election);
        }
    }

    /// The process of another broker has ended, as far as its host tells. Repeating it is no news.
    pub fn handle_departed(&mut self, node: NodeId, incarnation: Incarnation) {
        let incarnation = IncarnationId(incarnation.random);
        let connectivity = Arc::make_mut(&mut self.host.service_mut().connectivity);
        if connectivity.handle_departed(BrokerId(node.0), incarnation) {
            tracing::info!(node = %BrokerId(node.0), "a peer broker's process has exited");
            self.election.handle_departed(node);
        }
    }

    /// Takes this broker's status and the reports of lagging replicas, before each tick.
    pub fn handle_status(&mut self, status: BrokerStatus, lagging: LagReports) {
        let connectivity = Arc::make_mut(&mut self.host.service_mut().connectivity);
        connectivity.handle_status(BrokerId(self.me.0), status);
        connectivity.lagging = lagging;
    }

    pub(super) fn handle_round_trip(&mut self, round_trip_ms: u64) {
        let ticks = retransmission_ticks(round_trip_ms);
        let connectivity = Arc::make_mut(&mut self.host.service_mut().connectivity);
        connectivity.set_timeout(BROKER_TIMEOUT_TICKS + ticks);
        self.election.set_timeout(BROKER_TIMEOUT_TICKS + ticks);
        self.partition.set_check_quorum(self.replica.check_quorum_ticks + ticks);
    }

    /// Takes a request of this broker.
    pub fn handle_request(&mut self, request: ControllerRequest) {
        self.stopping |= matches!(request.ask, Ask::ShutDown(_));
        self.host.service_mut().requests.add(request);
    }

    /// Whether [`Group::handle_request`] would take another request rather than refuse it as busy.
    pub fn has_capacity(&self) -> bool {
        self.host.service().requests.has_capacity()
    }

    /// Goes on with a replica whose files were opened again, after the last one had to stop. What
    /// is applied stays applied: it was decided.
    pub fn reopen(&mut self, opened: OpenedMetadata) {
        assert!(self.partition.has_ended(), "a replica in service is not replaced");
        self.partition = begin(opened, &self.replica);
        self.tell_role();
    }

    // ---- outputs -----------------------------------------------------------------------------

    /// The metadata group's replica: completed writes are reported to it directly.
    pub fn partition(&mut self) -> &mut Partition {
        &mut self.partition
    }

    /// The metadata group's replica, for looking at.
    pub fn replica(&self) -> &Partition {
        &self.partition
    }

    /// Whether other voters could repair this replica.
    pub(super) fn copies(&self) -> Copies {
        let Membership { voters, old_voters, .. } = &*self.memberships.kept;
        let is_only = voters.iter().chain(old_voters).all(|it| it.0 == self.me.0);
        if is_only { Copies::One } else { Copies::Several }
    }

    pub(super) fn peer_clocks(&self) -> synod_cluster::clock::PeerClocks {
        self.host.service().peer_clocks(self.copies() == Copies::One)
    }

    /// What is to be sent to other brokers.
    pub fn take_messages(&mut self) -> Vec<(NodeId, ControlMessage)> {
        std::mem::take(&mut self.host.service_mut().out)
    }

    /// The state after all that is decided, as far as this broker knows.
    pub fn image(&self) -> &MetadataImage {
        self.host.service().log().state()
    }

    /// Whether this broker leads the metadata group and takes requests.
    #[cfg(test)]
    pub fn is_leading(&self) -> bool {
        self.host.is_leading()
    }

    /// Why the cluster does not take this start of the broker, if it does not: a later start, or a
    /// copy, is registered under its number.
    pub fn refusal(&self) -> Option<AdminError> {
        let released = || AdminError::released(BrokerId(self.me.0));
        (!self.is_member(self.me)).then(released).or_else(|| self.registering.refusal().cloned())
    }

    pub(super) fn poll_decided_record(&mut self) -> Option<JournalRecord> {
        self.partition.poll_decided_record(self.host.service().log().state())
    }

    /// Closes the metadata log.
    pub fn stop(self) -> Result<Option<(PartitionKey, u64)>, LogError> {
        self.partition.stop()
    }

    // ---- the turn ----------------------------------------------------------------------------

    /// Ends a turn: elects, applies and publishes what was decided, answers, and proposes what was
    /// asked since.
    ///
    /// # Errors
    /// The log failed, or holds what cannot be applied.
    pub fn step(&mut self, now: Now, effects: &mut Effects) -> Result<(), PartitionError> {
        self.elect(effects)?;
        // The group counts ticks.
        let now = Now { mono_ms: 0, ..now };
        if self.host.follow(&mut self.partition, now)? {
            let image = self.host.service().log().state();
            let registration = self.registering.hurry(image)?;
            registration.into_iter().for_each(|it| self.host.service_mut().requests.add(it));
        }
        if let Some(membership) =
            self.image().membership().filter(|it| it.version > self.memberships.kept.version)
        {
            // Nothing is in flight just after a decision: nobody loses an answer by a new ballot.
            self.handle_membership(&membership.clone())?;
            self.elect(effects)?;
            self.host.follow(&mut self.partition, now)?;
        }
        // Relieved of all else, it no longer speaks as a leader: another is elected at once.
        let me = BrokerId(self.me.0);
        self.leaving |= self.stopping && self.image().broker(me).is_some_and(|it| it.lost);
        let controller = self.controller();
        self.host.service_mut().control(controller, now);
        if !self.is_outdated() {
            self.host.propose(&mut self.partition, now, effects)?;
        }
        self.collect(effects);
        Ok(())
    }

    /// What is to be replayed on another thread, if anything.
    pub fn poll_load(&mut self) -> Option<Load> {
        self.host.poll_load(&self.partition)
    }

    /// The replay is done.
    pub fn handle_loaded(&mut self, loaded: Loaded) {
        self.host.handle_loaded(loaded);
    }

    /// Ages the metadata log and keeps it short.
    ///
    /// # Errors
    /// The log failed.
    pub fn maintain(&mut self, now_ms: i64, effects: &mut Effects) -> Result<(), PartitionError> {
        self.partition.maintain(now_ms, false, effects)?;
        self.host.keep_short(&mut self.partition, effects)
    }

    /// Campaigns and heartbeats.
    fn elect(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        self.tell_role();
        while let Some(output) = self.election.poll_output() {
            match output {
                ElectionOutput::Heartbeat { to, .. } if !self.exchanges_heartbeats(to) => {}
                ElectionOutput::Heartbeat { to, heartbeat } => {
                    let heartbeat = self.heartbeat(to, heartbeat);
                    let out = &mut self.host.service_mut().out;
                    out.push((to, ControlMessage::Heartbeat(heartbeat)));
                }
                ElectionOutput::Campaign { .. } if self.cannot_lead() => {}
                ElectionOutput::Campaign { ballot } => {
                    tracing::info!(
                        ballot = %ballot.round,
                        "starting an election to become the controller"
                    );
                    self.partition.assign_leader(
                        ballot,
                        self.memberships.kept.replica_set(),
                        effects,
                    )?;
                    if self.partition.ballot() == ballot {
                        self.host.service_mut().out.extend(self.memberships.stand(self.me));
                    }
                    self.tell_role();
                }
            }
        }
        Ok(())
    }

    fn cannot_lead(&self) -> bool {
        self.leaving
            || self.partition.has_ended()
            || self.host.service().connectivity.is_withdrawn()
    }

    fn tell_role(&mut self) {
        let now = (self.partition.role(), self.partition.ballot());
        if now != self.told {
            self.told = now;
            self.election.handle_role(now.0, now.1);
        }
    }

    fn heartbeat(&self, to: NodeId, mut election: synod_paxos::Heartbeat) -> BrokerHeartbeat {
        // A leader whose followers do not answer is none, whatever it hears.
        let unanswered = matches!(self.told.0, Role::Leader { quorum: false, .. });
        // So is one that cannot write: others may have space.
        let is_full = self.partition.is_short();
        let gives_up = self.cannot_lead() || is_full || self.is_outdated();
        let service = self.host.service();
        if unanswered || gives_up || service.supervisor.is_yielding() {
            election.quorum = false;
            election.follows = election.follows.filter(|ballot| ballot.node != self.me);
        }
        let peer = |(broker, it): (BrokerId, Sighting)| LinkedPeer {
            node: broker.0,
            random: it.incarnation.0,
            metadata_end: it.metadata_end,
        };
        // Only a hub may come to judge links. The others need to know that they are heard.
        let (connectivity, receiver) = (&service.connectivity, BrokerId(to.0));
        let (hears, linked) = match connectivity.is_hub(receiver) {
            _ if connectivity.is_withdrawn() => Default::default(),
            true => (
                connectivity.heard().map(|it| NodeId(it.0)).collect(),
                connectivity.linked().map(peer).collect(),
            ),
            false => (Vec::from_iter(connectivity.is_heard(receiver).then_some(to)), Vec::new()),
        };
        let incarnation = self.registering.incarnation();
        let metadata_end = service.log().end();
        // Whether the receiver is lost holds only for its registered incarnation.
        let known = self.image().broker(receiver).filter(|it| connectivity.was_heard(it));
        let health = known.zip(connectivity.status(BrokerId(self.me.0)));
        let health =
            health.map(|(it, own)| HeartbeatHealth { sender: *own, is_receiver_lost: it.lost });
        BrokerHeartbeat { election, hears, linked, incarnation, metadata_end, progress: 0, health }
    }

    fn controller(&self) -> Controller {
        match self.election.leader() {
            _ if self.host.is_leading() => Controller::Here,
            Some(ballot) if ballot.node != self.me => Controller::There(ballot),
            _ => Controller::Unknown,
        }
    }

    /// Takes the metadata group's own messages out of what the partitions of a shard say.
    fn collect(&mut self, effects: &mut Effects) {
        let out = &mut self.host.service_mut().out;
        for outgoing in effects.messages.extract_if(.., |it| it.message.key == METADATA_KEY) {
            let message = match (&outgoing.message.message, self.memberships.stood_with) {
                // It has waited for the disk, and may be of an earlier membership.
                (Message::Prepare(it), _) if it.ballot != self.partition.ballot() => continue,
                (Message::Prepare(it), membership @ 1..) => {
                    ControlMessage::Candidacy { membership, prepare: it.clone() }
                }
                _ => ControlMessage::Partition(outgoing.message),
            };
            out.push((outgoing.to, message));
        }
        // Nobody assigns the group's leader; a campaign in a stale round is followed by another.
        effects.resignations.retain(|resignation| resignation.key != METADATA_KEY);
    }
}
