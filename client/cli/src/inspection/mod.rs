//! Queries of the cluster's state that several commands share.

pub(crate) mod deadline;
pub(crate) mod each_broker;
pub(crate) mod features;
pub(crate) mod losses;
pub(crate) mod reading;
pub(crate) mod restart_risks;
pub(crate) mod retention;
pub(crate) mod sizes;
pub(crate) mod survey;
pub(crate) mod topic_settings;
pub(crate) mod trend;
