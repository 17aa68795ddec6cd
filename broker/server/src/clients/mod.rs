//! Connections of Kafka clients: accepting them, and the request pipeline of each.

mod connection;
mod error;
mod listener;
mod login;
pub(crate) mod order;
mod placement;
mod threads;

pub(crate) use connection::serve;
pub(crate) use listener::{ConnectionSlots, accept_loop};
pub(crate) use placement::ThreadUsage;
pub(crate) use threads::{ConnectionThreads, Incoming};
