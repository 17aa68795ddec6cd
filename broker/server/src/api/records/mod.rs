//! The APIs that write, read and delete a partition's records.

pub(super) mod current_leaders;
pub(super) mod delete_records;
pub(crate) mod fetch;
pub(super) mod list_offsets;
pub(super) mod lookup;
pub(super) mod offset_for_leader_epoch;
pub(super) mod produce;
pub(crate) mod share;
pub(super) mod succession;
mod time_search;
