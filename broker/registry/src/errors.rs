//! The errors of the API, with Confluent's codes.

use std::fmt::Display;

use synod_cluster::text::shown;
use synod_schemas::SchemaKey;
use synod_schemas::api::ApiError;

pub(crate) type Result<T, E = ApiError> = std::result::Result<T, E>;

pub(crate) const BAD_REQUEST: u32 = 400;
pub(crate) const FORBIDDEN: u32 = 40301;
pub(crate) const NO_ROUTE: u32 = 404;
pub(crate) const NO_SUBJECT: u32 = 40401;
pub(crate) const NO_VERSION: u32 = 40402;
pub(crate) const NO_SCHEMA: u32 = 40403;
pub(crate) const SUBJECT_DELETED: u32 = 40404;
pub(crate) const SUBJECT_NOT_DELETED: u32 = 40405;
pub(crate) const VERSION_DELETED: u32 = 40406;
pub(crate) const VERSION_NOT_DELETED: u32 = 40407;
pub(crate) const NO_CONFIG: u32 = 40408;
pub(crate) const NO_MODE: u32 = 40409;
pub(crate) const INCOMPATIBLE: u32 = 40901;
pub(crate) const INVALID_SCHEMA: u32 = 42201;
pub(crate) const INVALID_VERSION: u32 = 42202;
pub(crate) const INVALID_CONFIG: u32 = 42203;
pub(crate) const INVALID_MODE: u32 = 42204;
pub(crate) const NOT_PERMITTED: u32 = 42205;
pub(crate) const REFERENCED: u32 = 42206;
pub(crate) const INVALID_SUBJECT: u32 = 42208;
pub(crate) const TOO_LARGE: u32 = 42209;
pub(crate) const STORE_FAILED: u32 = 50001;
pub(crate) const TIMED_OUT: u32 = 50002;
pub(crate) const NO_LEADER: u32 = 50004;

/// Most bytes of a subject's name.
const SUBJECT_SIZE: usize = 1000;

pub(crate) fn error(error_code: u32, message: impl Display) -> ApiError {
    ApiError { error_code, message: message.to_string() }
}

pub(crate) fn invalid_schema(reason: impl Display) -> ApiError {
    error(INVALID_SCHEMA, format!("Invalid schema: {reason}"))
}

pub(crate) fn no_subject(subject: &str) -> ApiError {
    error(NO_SUBJECT, format!("Subject '{}' not found.", shown(subject)))
}

pub(crate) fn no_version(subject: &str, version: u32) -> ApiError {
    error(NO_VERSION, format!("Version {version} of subject '{}' not found.", shown(subject)))
}

pub(crate) fn no_schema(key: SchemaKey) -> ApiError {
    error(NO_SCHEMA, format!("Schema {key} not found."))
}

pub(crate) fn check_subject(subject: &str) -> Result<()> {
    let fault = if subject.is_empty() || subject.len() > SUBJECT_SIZE {
        "it must have from 1 to 1000 bytes"
    } else if subject.contains(char::is_control) {
        "it contains a control character"
    } else if subject.starts_with(":.") {
        "contexts are not supported"
    } else {
        return Ok(());
    };
    Err(error(INVALID_SUBJECT, format!("Invalid subject '{}': {fault}.", shown(subject))))
}
