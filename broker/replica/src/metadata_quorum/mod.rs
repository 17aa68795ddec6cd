//! The metadata group on this broker: its replica, the state replayed from its log, the controller.
//!
//! Controller requests become records of the metadata log through the shared runtime for replicated
//! state ([`StateLog`](synod_cluster::state_log::StateLog)). Decided records are applied to an
//! image, which is published to the whole broker before the response is sent. [`Group`] implements
//! this; [`Control`] also reopens the log after the replica has stopped.

mod group;
mod known;
mod memberships;
mod open;
mod publish;
mod rebalancer;
mod registering;
mod released;
mod reopening;
mod requests;
mod served;
mod service;
mod supervisor;
#[cfg(test)]
mod tests;

pub use group::{Group, GroupParts, METADATA_KEY};
pub use known::{known_starts, replay_all};
pub use memberships::KeepMembership;
pub use open::{MetadataConfig, OpenedMetadata, correct_metadata, open_metadata};
pub use publish::Publish;
use reopening::Reopening;
use synod_cluster::clock::PeerClocks;
use synod_cluster::controller::ControllerRequest;
use synod_cluster::failure_detection::{lagging::LagReports, status::BrokerStatus};
use synod_cluster::state_log::Now;
#[cfg(any(test, feature = "simulator"))]
pub use synod_cluster::state_log::batches::decode;
use synod_log::LogError;
use synod_log::journal::JournalRecord;
use synod_log::key::PartitionKey;
use synod_paxos::NodeId;

use crate::host::{Load, Loaded};
use crate::messages::{ControlMessage, Incarnation};
use crate::partition::{Effects, EndReason, Ended, OpenError, Partition, PartitionError, Past};

/// The metadata group, whose log is opened again when it had to stop; lives on one shard.
#[derive(Debug)]
pub struct Control {
    group: Group,
    config: MetadataConfig,
    reopening: Reopening,
    /// Something has reached the group since its last turn. Most turns of a shard are for other
    /// partitions, and records wait meanwhile.
    has_news: bool,
}

impl Control {
    pub fn new(parts: GroupParts, config: MetadataConfig) -> Control {
        Control {
            group: Group::new(parts),
            config,
            reopening: Reopening::default(),
            has_news: true,
        }
    }

    fn group_mut(&mut self) -> &mut Group {
        self.has_news = true;
        &mut self.group
    }

    pub fn partition(&self) -> &Partition {
        self.group.replica()
    }

    pub fn partition_mut(&mut self) -> &mut Partition {
        self.group_mut().partition()
    }

    /// Whether [`Control::handle_request`] would take another request rather than refuse it as
    /// busy.
    pub fn has_capacity(&self) -> bool {
        self.group.has_capacity()
    }

    /// The other brokers' clocks, for this broker's [`Clock`](synod_cluster::clock::Clock).
    pub fn peer_clocks(&self) -> PeerClocks {
        self.group.peer_clocks()
    }

    /// Takes a request of this broker.
    pub fn handle_request(&mut self, request: ControllerRequest) {
        self.group_mut().handle_request(request);
    }

    /// The process of another broker has ended, as far as its host tells.
    pub fn handle_departed(&mut self, node: NodeId, incarnation: Incarnation) {
        self.group_mut().handle_departed(node, incarnation);
    }

    /// Takes this broker's status and the reports of lagging replicas, before each tick.
    pub fn handle_status(&mut self, status: BrokerStatus, lagging: LagReports) {
        self.group.handle_status(status, lagging);
    }

    /// Takes the round trip to the farthest broker, before each tick.
    pub fn handle_round_trip(&mut self, round_trip_ms: u64) {
        self.group.handle_round_trip(round_trip_ms);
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
        self.group_mut().handle_message(from, message, effects)
    }

    /// A tick of the replicas passed.
    ///
    /// # Errors
    /// The log failed, or another process serves under this broker's number: only one of them may.
    pub fn handle_tick(&mut self, effects: &mut Effects) -> Result<(), PartitionError> {
        self.group_mut().handle_tick(effects)?;
        self.reopening.handle_tick();
        match self.group.refusal() {
            Some(refusal) => Err(PartitionError::Refused(refusal)),
            None => Ok(()),
        }
    }

    /// Ends the group's turn, and adds what it has to say to other brokers.
    ///
    /// # Errors
    /// The log failed, or holds what cannot be applied.
    pub fn step(
        &mut self,
        now: Now,
        effects: &mut Effects,
        messages: &mut Vec<(NodeId, ControlMessage)>,
    ) -> Result<(), PartitionError> {
        if std::mem::take(&mut self.has_news) {
            self.group.step(now, effects)?;
            messages.append(&mut self.group.take_messages());
        }
        Ok(())
    }

    /// What is to be replayed on another thread, if anything.
    pub fn poll_load(&mut self) -> Option<Load> {
        self.group.poll_load()
    }

    /// The replay is done.
    pub fn handle_loaded(&mut self, loaded: Loaded) {
        self.group_mut().handle_loaded(loaded);
    }

    /// Ages the metadata log and keeps it short.
    ///
    /// # Errors
    /// The log failed.
    pub fn maintain(&mut self, now_ms: i64, effects: &mut Effects) -> Result<(), PartitionError> {
        self.group_mut().maintain(now_ms, effects)
    }

    /// See [`Partition::poll_decided_record`].
    pub fn poll_decided_record(&mut self) -> Option<JournalRecord> {
        self.group.poll_decided_record()
    }

    /// If the replica had to stop and nothing of it is in flight: what it is to be opened again
    /// with, told once. One that found the disk full waits for space.
    pub fn poll_reopening(
        &mut self,
        has_space: impl FnOnce() -> bool,
    ) -> Option<(MetadataConfig, Past)> {
        if !self.reopening.is_due() || self.partition().has_diverged() {
            return None;
        }
        let Ended { reason, journaled, corrupt } = self.partition().poll_ended()?;
        if reason == EndReason::ResourceExhausted && !has_space() {
            return None;
        }
        self.reopening.begin();
        Some((self.config.clone(), Past { journaled, corrupt, copies: self.group.copies() }))
    }

    /// The replica's files were opened again, or could not be.
    ///
    /// # Errors
    /// The device failed: what it holds is not known any more.
    pub fn handle_reopened(
        &mut self,
        result: Result<OpenedMetadata, OpenError>,
    ) -> Result<(), PartitionError> {
        let mut pauses = false;
        match result {
            Ok(opened) => {
                tracing::info!("reopened the metadata log");
                self.group_mut().reopen(opened);
            }
            Err(error) if error.is_resource_exhausted() => {}
            Err(error) if error.is_device_failure() => return Err(error.into()),
            Err(error) => {
                tracing::error!(%error, "cannot open the metadata log; retrying later");
                pauses = true;
            }
        }
        self.reopening.end(pauses);
        Ok(())
    }

    /// Closes the metadata log; see [`Partition::stop`].
    ///
    /// # Errors
    /// A sync failed.
    pub fn stop(self) -> Result<Option<(PartitionKey, u64)>, LogError> {
        self.group.stop()
    }
}
