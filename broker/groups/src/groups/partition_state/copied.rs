//! States that a mirror copies from its source.
//!
//! A copy is stored with round 0, which no leader has, and with its number as the sequence. Once a
//! leader here has read it, it has that leader's round, and later copies leave it alone.

use serde::{Deserialize, Serialize};
use synod_cluster::metadata::MetadataImage;
use synod_cluster::reply::Reply;
use synod_log::key::PartitionKey;
use synod_replica::calls::{Call, Calls};

use super::rules::{Outcome, is_share, stored};
use super::{
    MAX_STATE_SIZE, PartitionState, StateError, StateKey, StateRecord, StateRequest, StoredState,
};
use crate::groups::GroupRequest;
use crate::groups::state::GroupsState;

/// The response is false if the state is in use here.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyState {
    pub key: StateKey,
    /// Greater for a state that was read from the source later.
    pub number: u64,
    pub state: PartitionState,
}

impl Call for CopyState {
    const KIND: i16 = -38;
    type Response = Result<bool, StateError>;

    fn serve(self, key: PartitionKey, calls: &Calls, reply: Reply<Self::Response>) {
        calls.serve(key, GroupRequest::State(StateRequest::Copy(self, reply)));
    }
}

pub(super) fn copy(
    groups: &GroupsState,
    CopyState { key, number, state }: CopyState,
    epoch: u64,
    image: &MetadataImage,
) -> Outcome<bool, StateError> {
    let (facts, known) = (groups.group(&key.group), stored(groups, &key));
    if facts.is_some_and(|it| !is_share(it)) {
        return Err(StateError::WrongGroupType);
    }
    if state.data.len() > MAX_STATE_SIZE {
        return Err(StateError::TooLarge);
    }
    // A reversed mirror replaces the state from before the topic moved to the other cluster.
    let copy = image.topic_by_id(key.topic).filter(|it| it.mirror_state().is_some());
    let is_reversed =
        copy.and_then(|it| it.partition(key.partition)?.mirror.as_ref()?.shared_end).is_some();
    Ok(match known {
        Some(known) if known.round > 0 && !is_reversed => (Vec::new(), false),
        Some(known) if known.round == 0 && known.sequence > number => (Vec::new(), true),
        _ => {
            let next = StoredState { round: 0, epoch, sequence: number, state: Some(state) };
            let partition = key.partition_key();
            let pages = facts.into_iter().flat_map(|it| it.page_deletions(&key.group, partition));
            (pages.chain([StateRecord::of(&key.group, partition, Some(next))]).collect(), true)
        }
    })
}
