//! Cluster metadata: the records of the metadata log, and the image that results from them.

pub mod archive;
mod broker_image;
mod compaction;
pub mod cordon;
pub mod error;
pub mod ids;
pub mod image;
pub mod incarnation_history_serde;
pub mod internal_topics;
mod kv_endpoint;
pub mod leader_racks;
pub mod membership;
pub mod mirror;
mod names;
pub mod policy;
pub mod queue;
pub mod queue_configs;
pub mod record;
pub(crate) mod replica_change;
pub mod replication_factor;
mod topic_map;

pub use compaction::CompactionImage;
pub use error::{AdminError, AdminErrorKind};
pub use ids::{BrokerId, IncarnationId, TopicId};
pub use image::{MetadataImage, PartitionImage, TopicImage};
pub use internal_topics::{
    InternalTopic, KV_TOPIC, SCHEMAS_TOPIC, is_internal, is_open_to_clients,
};
pub use membership::Membership;
pub use names::{METADATA_TOPIC, learn as learn_names, named, named_all, note as note_name};
pub use record::{BASE_LEVEL, DEFAULTS_LEVEL, LEVEL, MetadataRecord};
pub use replica_change::ReplicaChange;
pub use topic_map::TopicMap;
