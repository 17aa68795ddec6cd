//! The web console and the HTTP API.

mod access;
mod browser;
mod http;
mod scene;
