//! A command's interaction with its user: output, prompts, progress bars and signals.

pub mod amounts;
pub(crate) mod cells;
pub(crate) mod each;
pub(crate) mod embedded;
pub(crate) mod output;
pub(crate) mod plan;
pub mod progress;
pub(crate) mod prompt;
pub(crate) mod stop;
pub(crate) mod watch;
