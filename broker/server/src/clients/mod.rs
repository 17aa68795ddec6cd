//! Connections of Kafka clients: accepting them, and the request pipeline of each.

mod connection;
mod error;
mod listener;
mod login;
pub(crate) mod order;
mod placement;
mod serving;

pub(crate) use listener::{ConnectionSlots, accept_loop};
pub(crate) use placement::ThreadUsage;
pub(crate) use serving::{ConnectionThreads, Incoming, serve};
