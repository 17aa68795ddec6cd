//! The result of one check.

use std::fmt::Display;
use std::time::Duration;

use serde::Serialize;
use synod_client::Error;
use synod_wire::ErrorCode;
use tokio::time::timeout;

/// Longest wait for one check, so that a stalled broker does not hide the other findings.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// How grave a finding is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// Nothing is wrong.
    Ok,
    /// It needs attention, but the cluster is healthy.
    Warning,
    /// The cluster is not healthy.
    Problem,
    /// It could not be found out.
    Unknown,
}

/// One thing that was looked at.
#[derive(Debug, Serialize)]
pub struct Finding {
    /// The name of the check.
    pub check: &'static str,
    /// `cluster`, or a kind and a name, such as `broker 1`.
    pub subject: String,
    /// Its result.
    pub status: Status,
    /// What was found. It may contain text that clients chose.
    pub detail: String,
}

impl Finding {
    pub(super) fn new(
        check: &'static str,
        subject: impl Display,
        status: Status,
        detail: impl Display,
    ) -> Self {
        Self { check, subject: subject.to_string(), status, detail: detail.to_string() }
    }

    /// Whether the check did not run because the user lacks a permission.
    pub fn is_denied(&self) -> bool {
        self.status == Status::Unknown && self.detail.contains("_AUTHORIZATION_FAILED")
    }
}

/// Judges the response to a request. Without one the result is unknown, unless the cluster does not
/// have the feature.
pub(super) async fn judge<T>(
    check: &'static str,
    subject: &str,
    request: impl Future<Output = Result<T, Error>>,
    findings: impl FnOnce(T) -> Vec<Finding>,
) -> Vec<Finding> {
    let reason = match timeout(CHECK_TIMEOUT, request).await {
        Ok(Ok(response)) => return findings(response),
        Ok(Err(
            Error::Unsupported { .. } | Error::Broker { code: ErrorCode::INVALID_REQUEST, .. },
        )) => {
            return Vec::new();
        }
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("no response within {} s", CHECK_TIMEOUT.as_secs()),
    };
    vec![Finding::new(
        check,
        subject,
        Status::Unknown,
        format!("the {check} check failed: {reason}"),
    )]
}
