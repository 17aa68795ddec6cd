//! The client against brokers that misbehave on purpose.

// As in the library, requests must stay valid when the codec's messages gain fields.
#![allow(clippy::needless_update)]
// Test utilities may unwrap: a panic fails the calling test.
#![allow(clippy::unwrap_used)]

mod admin;
mod cancel;
mod connection;
mod consumer;
mod failover;
mod fake;
mod group;
mod heartbeats;
mod model;
mod producer;
mod retry_timeout;
mod security;
mod sessions;
mod share;
mod text_forms;
mod world;
