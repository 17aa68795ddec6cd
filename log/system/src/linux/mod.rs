//! The version for Linux.

// Tests compile both versions, of which only one is exported.
#![cfg_attr(test, allow(dead_code, unreachable_pub))]

pub(crate) mod files;
pub(crate) mod memory;
pub(crate) mod processes;
pub(crate) mod sockets;
pub(crate) mod timer;
