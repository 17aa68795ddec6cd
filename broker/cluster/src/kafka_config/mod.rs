//! Topic, group and broker settings under Kafka's names, as DescribeConfigs and AlterConfigs see
//! them: their tables, validation and effective values. [`crate::config`] has the settings
//! that a broker is started with.

pub mod address_limits;
pub mod broker_config_table;
pub mod config_key;
pub mod config_view;
mod dynamic_config_table;
pub mod group_config_table;
mod group_settings;
mod offset_reset;
pub mod schema_validation;
mod shared_configs;
pub mod topic_config;
pub mod topic_config_table;

pub use config_view::{ConfigView, StaticConfigs};
pub use group_settings::{
    DeadLetters, DeliveryLimits, GroupSettings, MemberSettings, MigrationPolicy, ShareSettings,
};
pub use offset_reset::OffsetReset;
pub use schema_validation::{SchemaValidation, SubjectNaming};
pub use shared_configs::{SharedConfig, SharedConfigs};
pub use topic_config::{CompactionConfig, Tiering, TimestampType, TopicConfig};
