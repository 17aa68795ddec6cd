//! The APIs that describe and change settings.

pub(super) mod alter_configs;
pub(super) mod config_entries;
pub(crate) mod copy_permissions;
pub(super) mod describe_configs;
pub(super) mod list_config_resources;
