//! Tests against live brokers, in one binary: most of them wait most of the time, and the tests of
//! a binary run in parallel. A test that changes or measures its whole process is a binary of its
//! own in this directory.
//!
//! A test that is slow, or needs third-party programs or root, is marked `#[ignore = "KIND"]`.
//! `.ci/test KIND` runs it; `CONTRIBUTING.md` lists the kinds.

mod backup;
mod bad_input;
mod chaos;
mod client;
mod console;
mod dev;
mod differential;
mod interop;
mod kv;
mod mirror;
mod operations;
mod queues;
mod registry;
mod security;
mod share_groups;
mod support;
