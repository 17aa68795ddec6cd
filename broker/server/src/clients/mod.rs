//! Connections of Kafka clients: accepting them, and the request pipeline of each.

mod connection;
mod error;
mod listener;
mod login;
pub(crate) mod order;

pub(crate) use connection::serve;
pub(crate) use listener::{Accepted, ConnectionSlots, accept_loop};
