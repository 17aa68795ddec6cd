//! Formation of a cluster of several brokers, which happens only once.
//!
//! Every voter that has no cluster yet repeatedly connects to all others, and reports the data
//! directory id that it found for each node. Once all voters report the same list, that list is the
//! membership, and its hash is the cluster id. Each voter makes both durable before it does
//! anything that the cluster could rely on. So a cluster could have two lists only if one voter
//! reported both.
//!
//! A voter that reaches a member of a formed cluster adopts that member's list, if the list
//! contains its own directory. A voter with a different directory has lost its promises, or is not
//! the node that it claims to be. It can join only by admission, under another id.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;
use synod_log::identity::{ClusterId, DirectoryId, InitialMembership, Member};

use super::dial::{DialError, probe};
use super::frame::FrameError;
use super::hello::{HelloReply, Introduction, Mismatch, Refusal};
use super::registry::PeerRegistry;
use crate::limits::{FORMATION_REPORT, FORMATION_ROUND, FORMATION_TIMEOUT};
use synod_cluster::config::Voter;

/// Why this broker can be part of no cluster as it was started.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FormationError {
    #[error("{0}")]
    Misfit(String),
    /// The cluster runs without this directory, and may admit it in place of another.
    #[error("{0}")]
    Formed(String),
}

/// One voter's attempt to be part of a cluster.
#[derive(Debug)]
pub(super) struct Formation {
    registry: Arc<PeerRegistry>,
    /// Since when somebody else has been found at this broker's own address.
    disputed: Option<Instant>,
    reported: Option<Instant>,
}

/// What one round of dials has shown to a voter that belongs to no cluster yet. Pure: who is
/// dialed, and how, is the caller's.
#[derive(Debug)]
pub struct Round {
    /// All voters of the cluster list in order of node id.
    voters: Vec<u32>,
    found: Vec<(u32, [u8; 16])>,
    /// Voters that tell of others than this broker does.
    differing: usize,
    missing: Vec<String>,
    /// Somebody found another directory at this broker's address.
    dispute: Option<String>,
}

impl Formation {
    pub(super) fn new(registry: Arc<PeerRegistry>) -> Formation {
        Formation { registry, disputed: None, reported: None }
    }

    /// Goes on until the cluster is known; `report` is told now and then what is missing. May be
    /// cancelled.
    ///
    /// # Errors
    /// Something is wrong that only the operator can fix.
    pub(super) async fn run(
        mut self,
        report: &(dyn Fn(String) + Sync),
    ) -> Result<InitialMembership, FormationError> {
        loop {
            let own = self.registry.own();
            let registry = self.registry.clone();
            let others = registry.others();
            let dials = others
                .iter()
                .map(|voter| probe(&voter.address, own.clone(), voter.node_id, &registry.security));
            let replies = join_all(dials).await;
            let nodes = others.iter().map(|voter| voter.node_id).chain([own.node]);
            let mut round = Round::new(nodes);
            for (voter, reply) in others.iter().zip(replies) {
                if let Some(initial_membership) = self.look_at(&own, voter, reply, &mut round)? {
                    return Ok(initial_membership);
                }
            }
            self.check_dispute(&round)?;
            if let Some(initial_membership) = round.agreed(&own) {
                return Ok(initial_membership);
            }
            self.report(&round, report);
            self.registry.tell_found(round.found);
            tokio::time::sleep(FORMATION_ROUND).await;
        }
    }

    /// Judges what one voter's address has shown; a formed cluster ends the search.
    fn look_at(
        &self,
        own: &Introduction,
        voter: &Voter,
        reply: Result<HelloReply, DialError>,
        round: &mut Round,
    ) -> Result<Option<InitialMembership>, FormationError> {
        let place = format!("broker {} at {}", voter.node_id, voter.address);
        let reply = match reply {
            Ok(reply) => reply,
            Err(error @ DialError::Frame(FrameError::Version { .. })) => {
                return Err(FormationError::Misfit(format!("{place}: {error}")));
            }
            Err(error) => {
                round.missing.push(format!("{}@{} ({error})", voter.node_id, voter.address));
                return Ok(None);
            }
        };
        let refusal = match &reply.outcome {
            Err(Refusal::Mismatch(mismatch)) => Some(*mismatch),
            _ => None,
        };
        if let Err(mismatch) = own.fits(&reply.from, Some(voter.node_id))
            && mismatch.may_be_stale_dns(&voter.address)
        {
            let text = format!("{place}: {}", mismatch.describe(own, &reply.from));
            self.registry.warn_of_stale_dns(voter.node_id, &text);
            round.missing.push(text);
            return Ok(None);
        }
        if let Err(mismatch) = own.fits(&reply.from, None) {
            self.registry.mind(mismatch);
        }
        let initial_membership = round.hear(own, (voter.node_id, &place), &reply.from, refusal);
        let is_ours = reply.from.address().is_some()
            || own.fits(&reply.from, None) == Err(Mismatch::OwnDirectory);
        let is_formed = is_ours && reply.from.disowns(own);
        let initial_membership = initial_membership.map_err(if is_formed {
            FormationError::Formed
        } else {
            FormationError::Misfit
        })?;
        self.registry.note_found(&reply.from);
        Ok(initial_membership)
    }

    /// A dispute may be old news of an earlier start of this broker; one that stays is real.
    fn check_dispute(&mut self, round: &Round) -> Result<(), FormationError> {
        let Some(dispute) = &round.dispute else {
            self.disputed = None;
            return Ok(());
        };
        let since = *self.disputed.get_or_insert_with(Instant::now);
        if since.elapsed() < FORMATION_TIMEOUT {
            return Ok(());
        }
        Err(FormationError::Misfit(dispute.clone()))
    }

    fn report(&mut self, round: &Round, report: &(dyn Fn(String) + Sync)) {
        let text = if round.missing.is_empty() {
            "forming the cluster: all voters are reachable and are comparing their cluster lists"
                .to_owned()
        } else {
            format!("forming the cluster: waiting for {}", round.missing.join(", "))
        };
        if self.reported.is_none_or(|at| at.elapsed() >= FORMATION_REPORT) {
            self.reported = Some(Instant::now());
            tracing::info!("{text}");
        }
        report(text);
    }
}

impl Round {
    /// Nobody of `voters`, this broker included, has answered.
    pub fn new(voters: impl IntoIterator<Item = u32>) -> Round {
        let mut voters: Vec<u32> = voters.into_iter().collect();
        voters.sort_unstable();
        Round { voters, found: Vec::new(), differing: 0, missing: Vec::new(), dispute: None }
    }

    /// Judges what `it` says, who was found where node `meant` should be; `refusal` is what it has
    /// against this broker. A formed cluster ends the search.
    ///
    /// # Errors
    /// The two can never be of one cluster.
    pub fn hear(
        &mut self,
        own: &Introduction,
        (meant, place): (u32, &str),
        it: &Introduction,
        refusal: Option<Mismatch>,
    ) -> Result<Option<InitialMembership>, String> {
        let mismatch = own.fits(it, Some(meant)).err().or(refusal.map(Mismatch::reversed));
        if let Some(mismatch) = mismatch {
            return Err(format!("{place}: {}", mismatch.describe(own, it)));
        }
        if let Some(initial_membership) = it.initial_membership() {
            return match self.check_membership(&initial_membership) {
                Ok(()) => Ok(Some(initial_membership)),
                Err(problem) => Err(format!("{place} reports a cluster {problem}")),
            };
        }
        self.found.push((it.node, it.directory));
        if let Some(directory) = it.member(own.node)
            && directory != own.directory
        {
            self.dispute = Some(format!(
                "{place} finds data directory {} at this broker's address, not {}: another broker \
                 uses node_id {}, or the address in the cluster list is wrong",
                DirectoryId(directory),
                DirectoryId(own.directory),
                own.node
            ));
        }
        if own.members != it.members {
            self.differing += 1;
        }
        Ok(None)
    }

    /// The cluster, if all voters answered and tell of the same. What was told in this round is
    /// what was found in it, here and everywhere.
    pub fn agreed(&self, own: &Introduction) -> Option<InitialMembership> {
        let mut members = self.found.clone();
        members.push((own.node, own.directory));
        members.sort_unstable();
        let all = members.len() == self.voters.len() && members == own.members;
        (all && self.differing == 0).then(|| membership_of(members))
    }

    /// A list that is not what its id says, or not of these voters, was made up.
    fn check_membership(&self, initial_membership: &InitialMembership) -> Result<(), &'static str> {
        let members = initial_membership.members.iter();
        let list = members.map(|member| (member.node_id, member.directory.0)).collect();
        if membership_of(list) != *initial_membership {
            return Err("whose id does not match its members");
        }
        let named = initial_membership.members.iter().map(|member| member.node_id);
        if !named.eq(self.voters.iter().copied()) {
            return Err("whose voters differ from the cluster list");
        }
        Ok(())
    }

    /// Whom this round has found.
    #[cfg(feature = "simulator")]
    pub fn into_found(self) -> Vec<(u32, [u8; 16])> {
        self.found
    }
}

/// The cluster of these voters.
fn membership_of(mut members: Vec<(u32, [u8; 16])>) -> InitialMembership {
    members.sort_unstable();
    let mut bytes = Vec::with_capacity(members.len() * 20);
    for (node, directory) in &members {
        bytes.extend_from_slice(&node.to_be_bytes());
        bytes.extend_from_slice(directory);
    }
    let members = members
        .into_iter()
        .map(|(node_id, directory)| Member { node_id, directory: DirectoryId(directory) });
    InitialMembership { cluster_id: ClusterId(hash(&bytes)), members: members.collect() }
}

/// FNV-1a with 128 bits. The directories' ids are random already; this only hashes them into one.
fn hash(bytes: &[u8]) -> [u8; 16] {
    const BASIS: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = 0x0000_0000_0100_0000_0000_0000_0000_013b;
    let hash =
        bytes.iter().fold(BASIS, |hash, byte| (hash ^ u128::from(*byte)).wrapping_mul(PRIME));
    hash.to_be_bytes()
}

#[cfg(test)]
mod tests;
