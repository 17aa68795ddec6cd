//! The console's pages.

pub(crate) mod account;
pub(crate) mod acls;
pub(crate) mod api;
pub(crate) mod backups;
pub(crate) mod broker;
pub(crate) mod brokers;
mod cells;
pub(crate) mod connections;
pub(crate) mod dead_letters;
pub(crate) mod groups;
pub(crate) mod keys;
pub(crate) mod locks;
pub(crate) mod login;
pub(crate) mod mirrors;
pub(crate) mod overview;
pub(crate) mod queues;
pub(crate) mod quotas;
pub(crate) mod reassignments;
mod reset;
pub(crate) mod schedules;
pub(crate) mod schemas;
pub(crate) mod settings;
pub(crate) mod topics;
pub(crate) mod transactions;
mod trend;
pub(crate) mod users;
mod view;

use crate::request::Request;
use crate::response::{Problem, Response};

/// Relative links work only below the final slash.
pub(crate) async fn add_slash(_: Request) -> Result<Response, Problem> {
    Ok(Response::redirect("console/"))
}
