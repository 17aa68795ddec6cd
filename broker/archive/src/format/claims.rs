//! The object with which a cluster tells all others what it needs from the store.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_cluster::metadata::TopicId;
use synod_cluster::metadata::archive::Extent;

/// Adopted clusters, each with the number of its last claims at the adoption, or 0.
pub(crate) type Adoptions = BTreeMap<String, u64>;

/// Only a restore adds to what a cluster needs from the directories of others, and it publishes its
/// claims first. So claims that are out of date still protect enough.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Claims {
    pub(crate) roots: Vec<Root>,
    /// The files of its entries, so that a listing is not the only way to find them.
    pub(crate) backups: BTreeSet<String>,
    pub(crate) adopted: Adoptions,
}

/// The tiered records of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Root {
    /// The topic in whose directories the objects are.
    pub(crate) origin: TopicId,
    pub(crate) partition: u32,
    pub(crate) extent: Extent,
}
