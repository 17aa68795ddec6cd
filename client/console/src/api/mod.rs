//! The HTTP API.

pub(crate) mod admin;
mod endpoints;
pub(crate) mod openapi;
