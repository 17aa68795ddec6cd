//! The brokers in the image: membership, liveness, and the cluster version that all support.

use std::sync::Arc;

use super::{Applied, BrokerImage, MetadataImage, ensure};
use crate::metadata::{BrokerId, IncarnationId, Membership};
use crate::planted::{PlantedBug, is_planted};

/// Up to this version, a cluster had the lowest level of its brokers without a record.
const LAST_IMPLIED_LEVEL: u16 = 4;

impl MetadataImage {
    /// The registered broker of that id.
    #[must_use]
    pub fn broker(&self, id: BrokerId) -> Option<&BrokerImage> {
        self.brokers.get(&id)
    }

    /// Whether that broker is registered and not lost.
    #[must_use]
    pub fn is_live(&self, id: BrokerId) -> bool {
        self.broker(id).is_some_and(|broker| !broker.lost)
    }

    /// All registered brokers by number.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &BrokerImage> + Clone {
        self.brokers.values()
    }

    /// The registered broker that clients know by this number.
    #[must_use]
    pub fn numbered(&self, number: i32) -> Option<BrokerId> {
        let first = self.broker(BrokerId(u32::try_from(number).ok()?));
        first.or_else(|| self.brokers().find(|it| it.id.as_wire() == number)).map(|it| it.id)
    }

    /// The cluster's brokers; `None` for a small one that has its founders, all of which vote.
    #[must_use]
    pub fn membership(&self) -> Option<&Arc<Membership>> {
        self.membership.as_ref()
    }

    /// Whether most of these brokers are registered and not lost.
    #[must_use]
    pub fn has_live_majority(&self, brokers: &[BrokerId]) -> bool {
        2 * brokers.iter().filter(|it| self.is_live(**it)).count() > brokers.len()
    }

    /// The brokers that vote on the metadata.
    #[must_use]
    pub fn voters(&self) -> Vec<BrokerId> {
        self.membership()
            .map_or_else(|| self.brokers.keys().copied().collect(), |it| it.voters.clone())
    }

    /// Whether a directory that the metadata names is of the cluster no more.
    #[must_use]
    pub fn is_released(&self, id: BrokerId) -> bool {
        self.membership().is_some_and(|membership| membership.member(id).is_none())
    }

    /// The [level](crate::metadata::LEVEL) in force: `synod.version`.
    #[must_use]
    pub fn version(&self) -> u16 {
        match self.version {
            0 => self.brokers().map(|broker| broker.level).fold(LAST_IMPLIED_LEVEL, u16::min),
            raised => raised,
        }
    }

    /// The level below which no broker is registered.
    #[must_use]
    pub fn least_level(&self) -> u16 {
        self.version
    }

    /// Whether what came with a level may be used.
    #[must_use]
    pub fn has_level(&self, level: u16) -> bool {
        self.version() >= level || is_planted(PlantedBug::VersionIgnored)
    }

    pub(super) fn raise_version(&mut self, version: u16) -> Applied {
        ensure(version > self.version, "the cluster version must increase")?;
        ensure(
            self.brokers().all(|it| it.level >= version),
            "a broker does not support this cluster version",
        )?;
        self.version = version;
        Ok(())
    }

    /// Forgets released directories. Their settings go to their successors.
    pub(super) fn set_membership(&mut self, membership: &Arc<Membership>) -> Applied {
        let is_newer = self.membership().is_none_or(|known| known.version < membership.version);
        ensure(
            is_newer && membership.is_valid(),
            "the membership must be valid and newer than the previous one",
        )?;
        Arc::make_mut(&mut self.brokers).retain(|id, _| membership.member(*id).is_some());
        let configs = self.broker_configs.iter().filter_map(|(id, configs)| {
            Some((membership.numbered(id.as_wire())?.id, configs.clone()))
        });
        self.broker_configs = Arc::new(configs.collect());
        self.membership = Some(membership.clone());
        Ok(())
    }

    pub(super) fn set_lost(
        &mut self,
        id: BrokerId,
        incarnation: IncarnationId,
        lost: bool,
        is_stopping: bool,
    ) -> Applied {
        let known = self.brokers.get(&id).ok_or("no such broker")?;
        ensure(
            known.incarnation == incarnation,
            "another incarnation of the broker is registered",
        )?;
        ensure(known.lost != lost, "the broker is already in that liveness state")?;
        if let Some(broker) = Arc::make_mut(&mut self.brokers).get_mut(&id) {
            broker.lost = lost;
            broker.is_stopping = is_stopping;
            broker.since = self.end;
        }
        Ok(())
    }
}
