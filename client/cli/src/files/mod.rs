//! Reading and writing configuration files.

pub(crate) mod atomic_file;
pub(crate) mod owner;
pub(crate) mod properties;
pub(crate) mod toml_text;
