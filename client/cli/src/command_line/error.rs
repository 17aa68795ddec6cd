//! Why an embedded command failed.

use std::fmt::Display;

use synod_client::Error;

use super::output::CommandOutput;
use crate::terminal::output::Failure;

/// A failed [`CommandLine`](super::CommandLine).
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct CommandError {
    /// The class of the error.
    pub kind: ErrorKind,
    /// The last error that the command reported.
    pub message: String,
    /// What it printed before. For example, `cluster health` prints its problems and then fails.
    pub output: CommandOutput,
    /// An [unconfirmed](super::CommandLine::unconfirmed) command has changed nothing, and
    /// `message` describes what it would do.
    pub needs_confirmation: bool,
}

/// A class of errors, from which a server can choose a status code.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// A flag, a name or a value is invalid.
    Invalid,
    /// The credentials are missing or wrong.
    Unauthenticated,
    /// The user lacks a permission.
    Forbidden,
    /// The topic, group or other resource does not exist.
    NotFound,
    /// The cluster cannot be reached, or cannot serve the request at present.
    Unavailable,
    /// The cluster's state does not allow the operation, for example because the topic exists.
    Failed,
}

/// Commands collect their errors as text, so the kind is derived from the message: from the name
/// of the Kafka error code at its end, or else from its wording. The first match counts.
const CODES: [(ErrorKind, &[&str]); 5] = [
    (ErrorKind::Unauthenticated, &["AUTHENTICATION"]),
    (ErrorKind::Forbidden, &["AUTHORIZATION"]),
    (ErrorKind::NotFound, &["UNKNOWN_TOPIC", "NOT_FOUND", "NOT_REGISTERED"]),
    (ErrorKind::Invalid, &["INVALID", "POLICY_VIOLATION", "UNACCEPTABLE", "TOO_LARGE", "OF_RANGE"]),
    (
        ErrorKind::Unavailable,
        &["NOT_AVAILABLE", "TIMED_OUT", "NOT_LEADER", "NOT_CO", "NOT_ENOUGH", "LOAD_IN_PROGRESS"],
    ),
];

const WORDINGS: [(ErrorKind, &[&str]); 5] = [
    (ErrorKind::Unauthenticated, &["cannot authenticate to ", "requires a user and a password"]),
    (ErrorKind::Forbidden, &["permission denied"]),
    (
        ErrorKind::Unavailable,
        &[
            "cannot connect to ",
            "no broker can be reached",
            "connection to ",
            "no response from ",
            "not delivered within ",
            "Connection refused",
            "the connection was lost",
            "no leader",
            "timed out",
        ],
    ),
    (ErrorKind::Invalid, &["is too long", "too large", "unknown setting ", "is not provided"]),
    (ErrorKind::NotFound, &["there is no ", "does not exist", "not found", "no ACL matches"]),
];

impl ErrorKind {
    fn of(message: &str) -> ErrorKind {
        let (table, text) =
            code_name(message).map_or((&WORDINGS[..], message), |code| (&CODES[..], code));
        let found = table.iter().find(|(_, parts)| parts.iter().any(|part| text.contains(part)));
        found.map_or(ErrorKind::Failed, |(kind, _)| *kind)
    }
}

fn code_name(message: &str) -> Option<&str> {
    let (_, name) = message.strip_suffix(')')?.rsplit_once(" (")?;
    name.bytes().all(|it| it.is_ascii_uppercase() || it == b'_').then_some(name)
}

impl CommandError {
    /// The name of the Kafka error code that caused the error, if one did.
    pub fn code_name(&self) -> Option<&str> {
        code_name(&self.message)
    }

    /// An error without output.
    pub fn new(kind: ErrorKind, message: impl Display) -> Self {
        Self {
            kind,
            message: message.to_string(),
            output: CommandOutput::default(),
            needs_confirmation: false,
        }
    }

    pub(super) fn of_failure(failure: Failure) -> Self {
        match failure {
            Failure::Usage(message) => Self::new(ErrorKind::Invalid, message),
            Failure::Failed(message) => Self::new(ErrorKind::of(&message), message),
            Failure::OutputClosed => Self::new(ErrorKind::Failed, "the output is closed"),
        }
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> Self {
        match error {
            Error::RecordTooLarge { .. } => Self::new(ErrorKind::Invalid, error),
            _ => Self::of_failure(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use synod_wire::ErrorCode;

    use super::*;

    #[test]
    fn the_error_code_decides_the_kind_whatever_the_name_says() {
        for (code, kind) in [
            (ErrorCode::GROUP_AUTHORIZATION_FAILED, ErrorKind::Forbidden),
            (ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, ErrorKind::NotFound),
            (ErrorCode::INVALID_CONFIG, ErrorKind::Invalid),
            (ErrorCode::NOT_CONTROLLER, ErrorKind::Unavailable),
            (ErrorCode::NON_EMPTY_GROUP, ErrorKind::Failed),
        ] {
            let error = Error::broker(code, "group timed out (NOT_FOUND)", None);
            assert_eq!(CommandError::from(error).kind, kind, "{}", code.name());
        }
    }

    #[test]
    fn connection_errors_mean_that_the_cluster_is_unavailable() {
        let text = || Box::from("a");
        for error in [
            Error::Connect { address: text(), reason: text() },
            Error::NoBroker { reasons: text() },
            Error::Disconnected { address: text(), reason: text() },
            Error::Timeout { address: text(), after: Duration::ZERO },
        ] {
            assert_eq!(CommandError::from(error).kind, ErrorKind::Unavailable);
        }
        let error = Error::Authentication { address: text(), reason: text() };
        assert_eq!(CommandError::from(error).kind, ErrorKind::Unauthenticated);
    }
}
