//! The simulated cluster: machines, broker processes, clocks and the network.

pub(crate) mod archive;
pub(crate) mod bandwidth;
pub(crate) mod calls;
pub(crate) mod clocks;
pub(crate) mod controller;
pub(crate) mod entry;
pub(crate) mod journal;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod process;
pub(crate) mod produce_requests;
pub(crate) mod setting;
pub(crate) mod surroundings;
pub(crate) mod sync_meter;
