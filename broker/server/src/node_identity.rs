//! The node identity and cluster membership stored in a data directory.

use synod_cluster::metadata::{BrokerId, Membership};
use synod_log::identity::{ClusterId, DirectoryId, InitialMembership, Member};
use synod_log::{ClaimedDir, DataDirError};

/// The id under which a directory votes.
pub fn id_of(claimed: &ClaimedDir) -> BrokerId {
    let mut members = claimed.initial_membership().into_iter().flat_map(|it| &it.members);
    BrokerId(
        members
            .find(|it| it.directory == claimed.directory())
            .map_or(claimed.node_id(), |it| it.node_id),
    )
}

/// The membership that it keeps, unless its cluster still has the founders.
pub fn membership_of(claimed: &ClaimedDir) -> Result<Option<Membership>, DataDirError> {
    let decode = |text: &str| Membership::decode(text.as_bytes()).ok_or_else(|| unfit(claimed));
    claimed.current_membership().map(decode).transpose()
}

/// Makes an admission durable.
pub fn record_admission(
    claimed: &mut ClaimedDir,
    cluster_id: ClusterId,
    membership: &Membership,
) -> Result<(), DataDirError> {
    let directory = claimed.directory();
    let own = membership.members.iter().find(|it| it.directory == Some(directory.to_string()));
    let id = own.ok_or_else(|| unfit(claimed))?.id;
    claimed.admit(id.number(), sole_membership(cluster_id, id, directory), membership.encode())
}

/// What a broker tells its peers that has founded nothing together with them.
pub fn sole_membership(
    cluster_id: ClusterId,
    id: BrokerId,
    directory: DirectoryId,
) -> InitialMembership {
    InitialMembership { cluster_id, members: vec![Member { node_id: id.0, directory }] }
}

fn unfit(claimed: &ClaimedDir) -> DataDirError {
    DataDirError::CorruptMeta {
        path: claimed.path().to_owned(),
        reason: "its cluster membership is invalid",
    }
}
