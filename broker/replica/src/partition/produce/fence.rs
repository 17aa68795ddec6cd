//! Fencing: a topic with `fence.lock` accepts records only from the lock's holder or a newer one.
//!
//! A producer sends its fencing token. The leader remembers the highest token that it has accepted
//! in this round, and accepts a higher one only if a read of the lock that *began in this round*
//! showed it as the holder. Tokens in the log therefore never decrease: within a round because of
//! the remembered token, and across rounds because the read sees every earlier grant. This needs no
//! clock and no persistent state.

use std::sync::Arc;

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_etcd::messages::RangeResponse;

use crate::partition::AppendError;

/// A token of a lock, in one round of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Fence {
    pub lock: Arc<str>,
    pub round: u32,
    pub token: i64,
}

/// The fencing data that accompanies a batch for a fenced topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Claim {
    /// The producer's token, and the round in which its batch arrived.
    pub fence: Fence,
    /// A linearizable read after the batch's arrival showed that the token holds the lock.
    pub holds: bool,
}

impl Claim {
    /// Whether the claim is newer than the partition's `fence`, and so needs a read of the lock.
    pub fn is_above(&self, fence: Option<&Fence>) -> bool {
        let Fence { lock, round, token } = &self.fence;
        let is_current =
            |it: &&Fence| it.round == *round || is_planted(PlantedBug::FenceOfOldRound);
        fence.filter(is_current).is_none_or(|it| it.lock != *lock || it.token < *token)
    }

    /// Handles the response to the `holder` read.
    pub fn handle_holder(&mut self, holder: &RangeResponse) {
        self.holds = holder.kvs.first().is_some_and(|it| it.create_revision == self.fence.token);
    }

    /// Checks a batch just before it is appended in `round`. Returns whether it raises the fence.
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

#[cfg(test)]
mod tests;
