//! The classic group protocol: members join, their leader assigns the partitions, and all sync.

pub(super) mod group;
pub(super) mod join;
pub(super) mod member;
pub(super) mod rebalance;
pub(super) mod sync;
