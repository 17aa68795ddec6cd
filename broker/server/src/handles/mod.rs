//! Handles through which a task reaches the other threads and tasks of the broker.
//!
//! | module | purpose |
//! |---|---|
//! | [`shard`] | sends input to a shard |
//! | [`controller`] | sends requests to the controller |
//! | [`response`] | waits for the response of a shard or the controller |
//! | [`image`] | publishes and reads the metadata image |
//! | [`partition_changes`] | waits for partitions to change |
//! | [`disconnect`] | closes a client's connection |

pub(crate) mod controller;
pub(crate) mod disconnect;
pub(crate) mod image;
pub(crate) mod partition_changes;
pub(crate) mod response;
pub(crate) mod shard;
