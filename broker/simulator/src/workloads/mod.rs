//! Simulated clients and operators, and the flags that select them.

pub(crate) mod admin;
pub(crate) mod archive;
pub(crate) mod clients;
pub(crate) mod compaction;
pub(crate) mod consumer_groups;
pub(crate) mod flags;
pub(crate) mod groups;
pub(crate) mod key_writers;
pub(crate) mod kv;
pub(crate) mod mirror;
pub(crate) mod operator;
pub(crate) mod queues;
pub(crate) mod request;
pub(crate) mod scheduled;
pub(crate) mod schemas;
pub(crate) mod third_party;
pub(crate) mod transactions;
pub(crate) mod undelete;
