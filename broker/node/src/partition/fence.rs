//! Fencing: a topic with `fence.lock` takes records only from the lock's holder or a newer one.
//!
//! A producer names its token. The leader remembers the greatest that it has taken in this round,
//! and takes a greater one only if a read of the lock that *began in this round* saw it hold. So no
//! smaller token follows a greater one in the log: within a round by what is remembered, and later
//! because the read sees every earlier grant. It needs neither clock nor disk.

use std::sync::Arc;

use synod_etcd::messages::RangeResponse;

use super::{AppendError, Partition};
use crate::kafka_config::TopicConfig;
use crate::planted::{PlantedBug, is_planted};

/// A token of a lock, in one round of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Fence {
    pub lock: Arc<str>,
    pub round: u32,
    pub token: i64,
}

/// What comes with a batch for a fenced topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    /// The producer's token, and the round in which its batch arrived.
    pub fence: Fence,
    /// Since then a linearizable read has seen the token hold the lock.
    pub holds: bool,
}

impl Claim {
    /// Whether it needs the read, where a partition's fence is this.
    pub fn is_above(&self, fence: Option<&Fence>) -> bool {
        let Fence { lock, round, token } = &self.fence;
        let is_current =
            |it: &&Fence| it.round == *round || is_planted(PlantedBug::FenceOfOldRound);
        fence.filter(is_current).is_none_or(|it| it.lock != *lock || it.token < *token)
    }

    /// Takes in that read: what [`holder`](crate::kv::lock::holder) was answered with.
    pub fn handle_holder(&mut self, holder: &RangeResponse) {
        self.holds = holder.kvs.first().is_some_and(|it| it.create_revision == self.fence.token);
    }

    /// Judges a batch right before it is appended in `round`. Says whether it raises the fence.
    pub fn judge(&self, fence: Option<&Fence>, round: u32) -> Result<bool, AppendError> {
        if self.fence.round != round && !is_planted(PlantedBug::LockReadInOldRound) {
            return Err(AppendError::NotReady);
        }
        let raises = self.is_above(fence) || (self.holds && is_planted(PlantedBug::FenceLowered));
        let is_level = || fence.is_some_and(|it| it.token == self.fence.token);
        let passes = if raises { self.holds } else { is_level() };
        if passes { Ok(raises) } else { Err(AppendError::Fenced) }
    }
}

/// The token in a client id that has `fence-TOKEN` in it.
pub fn token_of(client_id: &str) -> Option<i64> {
    let number = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    client_id.split("fence-").skip(1).find_map(number)
}

impl Partition {
    pub(super) fn pass_fence(
        &self,
        claim: Option<&Claim>,
        config: &TopicConfig,
    ) -> Result<(), AppendError> {
        if config.fence_lock.as_ref() != claim.map(|claim| &claim.fence.lock) {
            // The setting has changed since the batch arrived. The producer comes again.
            return Err(AppendError::NotReady);
        }
        let Some(claim) = claim else { return Ok(()) };
        let round = self.view.leading_round().ok_or(AppendError::NotLeader)?;
        if claim.judge(self.view.fence().as_deref(), round)? {
            self.view.set_fence(claim.fence.clone());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
