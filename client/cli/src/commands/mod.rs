//! The commands, each in a file or a folder of its name.

pub(crate) mod access_key;
pub(crate) mod acl;
pub(crate) mod apply;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod consume;
pub(crate) mod diagnostics;
pub(crate) mod doctor;
pub(crate) mod group;
pub(crate) mod kv;
pub(crate) mod mirror;
pub(crate) mod produce;
pub(crate) mod profile;
pub(crate) mod queue;
pub(crate) mod quota;
pub(crate) mod reassignments;
pub(crate) mod schema;
pub(crate) mod topic;
pub(crate) mod transaction;
pub(crate) mod user;
