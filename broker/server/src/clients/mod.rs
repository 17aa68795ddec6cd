//! Connections of Kafka clients: accepting them, and the request pipeline of each.

mod connection;
mod error;
mod listener;
mod login;
pub(crate) mod order;
mod serving;

pub(crate) use listener::{Accepted, accept_loop};
pub(crate) use serving::serve;
