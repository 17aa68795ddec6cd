//! The web console and the HTTP API, on live brokers.

mod access;
mod api;
mod browser;
mod confirmations;
mod contract;
mod daily;
pub(crate) mod http;
mod jobs;
mod operations;
pub(crate) mod pages;
mod previews;
mod provider;
mod records;
mod scene;
mod schemas;
mod sign_on;
mod topics;
