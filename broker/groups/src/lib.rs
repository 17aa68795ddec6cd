//! The coordinators of consumer groups and transactions.
//!
//! A part of `synod-node`, which describes and re-exports these modules.

#![allow(missing_docs, reason = "an internal package: what names and types say is not repeated")]

pub mod groups;
pub mod transactions;
