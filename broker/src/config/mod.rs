//! The broker's configuration. In decreasing precedence: flags, `SYNOD_…` variables, a TOML file,
//! defaults.
//!
//! Every setting is one row of the table in [`settings`]: its key, its documentation, how its text
//! is read and how it is shown. The file, the environment and the flags all supply text, so a value
//! has the same meaning and the same errors in each.

mod aliases;
pub(crate) mod container;
mod error;
mod kafka;
mod layers;
mod listeners;
mod memory;
mod missing_unit;
mod secrets;
mod settings;
mod show;
mod values;

pub use error::{ConfigError, Problem};
pub(crate) use kafka::import_hint;
pub use kafka::{Import, Outcome, Status, describe_kafka_keys};
pub use layers::{Layers, Loaded, Source};
pub(crate) use memory::available_memory;
pub use show::{Description, describe_settings, show_default, show_effective, show_json};
pub use synod_cluster::config::*;

#[cfg(test)]
mod tests;
