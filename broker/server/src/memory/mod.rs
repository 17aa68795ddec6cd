//! Memory limits for data that the broker has received and not yet processed.
//! [`synod_replica::memory`] has the limits for state that clients create.

pub(crate) mod admission;
pub(crate) mod peer_budget;
pub(crate) mod request_budget;
