//! The HTTP API.

pub(crate) mod admin;
mod endpoints;
pub(crate) mod jobs;
pub(crate) mod openapi;
pub(crate) mod records;
