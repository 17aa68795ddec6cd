//! In-sync replicas (ISR) and the broker's health, as reported to clients and operators.
//! Replication does not depend on any of this for its safety.
//!
//! | module | owns |
//! |---|---|
//! | [`isr`] | which replicas of the cluster are in sync |
//! | [`under_replicated`] | which replicas of this broker lag, and since when |
//! | [`faults`] | the faults that make this broker unhealthy |
//! | [`watchdog`] | the state of the disk and of the shards |
//! | [`lost_brokers`] | lost brokers that Metadata responses still list for librdkafka |
//! | [`tiered_topics`] | whether the broker needs an object store |
//! | [`topic_scan`] | the results of scans, which are repeated only for changed topics |

pub(crate) mod faults;
pub(crate) mod isr;
pub(crate) mod lost_brokers;
pub(crate) mod tiered_topics;
pub(crate) mod topic_scan;
pub(crate) mod under_replicated;
pub(crate) mod watchdog;
