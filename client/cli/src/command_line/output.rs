//! The output of an embedded command.

use std::sync::Arc;

use serde_json::Value;

use crate::terminal::output::Report;

/// What a command printed: JSON, unless it is [plain](super::CommandLine::plain).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct CommandOutput {
    /// Its standard output.
    pub text: String,
    /// The lines of its standard error.
    pub warnings: Vec<String>,
    pub(super) report: Option<Report>,
}

impl CommandOutput {
    /// The parsed output; null if there is none.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_default()
    }

    /// The value that the command printed, if it reports a `T`.
    pub fn report<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.report.clone()?.downcast().ok()
    }
}
