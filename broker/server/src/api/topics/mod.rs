//! The APIs that create, describe and delete topics.

pub(super) mod create_partitions;
pub(super) mod create_topics;
pub(super) mod delete_topics;
pub(super) mod deleted_topics;
pub(super) mod describe_topic_partitions;
pub(crate) mod internal_topics;
pub(super) mod metadata;
pub(super) mod mutations;
