//! Faults: the random plan, its injection, disk corruption and scripted network partitions.

pub(crate) mod copies;
pub(crate) mod corruption;
pub(crate) mod fault_injection;
pub(crate) mod network_partitions;
pub(crate) mod plan;
