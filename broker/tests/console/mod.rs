//! The web console and the HTTP API, on live brokers.

mod access;
mod api;
mod browser;
mod contract;
mod daily;
mod http;
mod jobs;
mod operations;
mod pages;
mod records;
mod scene;
mod schemas;
mod topics;
