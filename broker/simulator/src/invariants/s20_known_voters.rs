//! S20: an unknown incarnation never votes. A replica promises and accepts only from its id's
//! original data directory, never from an older copy of it. Only one cluster forms.

use std::collections::BTreeMap;

use synod_log::identity::InitialMembership;
use synod_paxos::{Message, NodeId};
use synod_server::simulation::Introduction;

use crate::checks::violation::{Checked, demand};

pub(crate) const NAME: &str = "S20 no unknown incarnation votes";

/// The cluster as it formed.
#[derive(Debug, Default)]
pub(crate) struct KnownVoters {
    formed: Option<InitialMembership>,
    directories: BTreeMap<u32, [u8; 16]>,
}

impl KnownVoters {
    /// A broker joins a cluster.
    pub(crate) fn formed(
        &mut self,
        node: NodeId,
        initial_membership: &InitialMembership,
    ) -> Checked {
        let first = self.formed.get_or_insert_with(|| initial_membership.clone());
        self.directories.extend(first.members.iter().map(|it| (it.node_id, it.directory.0)));
        demand(NAME, first.cluster_id == initial_membership.cluster_id, || {
            format!("{node} joins {initial_membership:?}, others are in {first:?}")
        })
    }

    pub(crate) fn has_other_directory(&self, node: NodeId, directory: [u8; 16]) -> bool {
        self.directories.get(&node.0).is_some_and(|it| *it != directory)
    }

    /// A broker says something about a partition to one that listens; perhaps on an older copy of
    /// its disk.
    pub(crate) fn sent(
        &mut self,
        node: NodeId,
        from: &Introduction,
        is_copy: bool,
        message: &Message,
    ) -> Checked {
        let votes = matches!(message, Message::Promise(_) | Message::Accepted(_));
        if !votes {
            return Ok(());
        }
        let known = self.directories.entry(from.node).or_insert(from.directory);
        demand(NAME, *known == from.directory, || {
            format!("{node} votes from another directory than it had: {message:?}")
        })?;
        demand(NAME, !is_copy, || format!("{node} votes from an older copy: {message:?}"))
    }
}
