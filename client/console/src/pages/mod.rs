//! The console's pages.

pub(crate) mod login;
pub(crate) mod overview;

use crate::request::Request;
use crate::response::{Problem, Response};

/// Relative links work only below the final slash.
pub(crate) async fn add_slash(_: Request) -> Result<Response, Problem> {
    Ok(Response::redirect("console/"))
}
