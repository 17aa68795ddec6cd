//! The web console under `/console/` and the HTTP API under `/api/v1/`.
//!
//! Both reach the cluster only as a Kafka client with the user's credentials, so ACLs, quotas and
//! the audit log apply to them as to any other client. An HTTP server passes requests to
//! [`Console::respond`]. They are handled on a thread that starts with the first of them.
//!
//! Only the routes for jobs call the broker directly. It checks the same user's ACLs and quotas.

mod action;
mod api;
mod app;
mod assets;
mod attempts;
mod confirmations;
mod guard;
mod oidc;
mod pages;
mod records;
mod request;
mod response;
mod routes;
mod sessions;
mod settings;
mod thread;
mod tokens;
mod ui;

pub use oidc::Provider;
pub use settings::{PasswordVersions, Settings};
pub use thread::{Body, Console};
pub use tokens::Tokens;
