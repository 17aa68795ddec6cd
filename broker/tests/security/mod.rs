//! Tests of secured brokers: certificates, authentication, quotas, the audit log and the manual's
//! procedures. `differential` covers each API's permissions, and `interop` third-party clients.

mod bundle;
mod certificates;
pub(crate) mod cli;
mod client_certificates;
mod closed;
mod enforcement;
mod grants;
mod logins;
mod manual;
mod operations;
mod peers;
mod permissions;
mod ports;
mod principals;
mod quotas;
pub(crate) mod site;
