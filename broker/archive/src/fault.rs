//! Errors, classified by what the caller should do.

use serde::{Deserialize, Serialize};

pub(crate) type Result<T = ()> = std::result::Result<T, Fault>;

/// Each has a message for the operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Fault {
    /// The store, a broker or the controller has failed. A retry may succeed.
    #[error("{0}")]
    Unavailable(String),
    /// An object is missing, corrupt or in an unknown format.
    #[error("{0}")]
    Corrupt(String),
    /// A log no longer has the records of a backup's cut, or has no leader that can upload them.
    #[error("{0}")]
    Outdated(String),
    /// The request is invalid.
    #[error("{0}")]
    Rejected(String),
}

impl Fault {
    /// Puts the subject before the message.
    pub(crate) fn of(mut self, subject: impl std::fmt::Display) -> Fault {
        let (Fault::Unavailable(text)
        | Fault::Corrupt(text)
        | Fault::Outdated(text)
        | Fault::Rejected(text)) = &mut self;
        *text = format!("{subject}: {text}");
        self
    }
}

pub(crate) fn unavailable(cause: impl ToString) -> Fault {
    Fault::Unavailable(cause.to_string())
}

pub(crate) fn corrupt(object: &str, cause: impl std::fmt::Display) -> Fault {
    Fault::Corrupt(format!("object {object} {cause}"))
}

/// Separates a corrupt object, which the caller deals with, from the faults that end its work.
pub(crate) fn split_corrupt<T>(result: Result<T>) -> Result<std::result::Result<T, String>> {
    match result {
        Err(Fault::Corrupt(problem)) => Ok(Err(problem)),
        other => other.map(Ok),
    }
}
