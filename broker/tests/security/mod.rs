//! Live brokers that are closed: certificates, logins, quotas, the audit log, and the manual's
//! recipes. What each API is allowed is in `differential`, other people's clients in `interop`.

mod bundle;
mod certificates;
mod cli;
mod client_certificates;
mod logins;
mod manual;
#[cfg(debug_assertions)]
mod moves;
mod peers;
mod permissions;
mod ports;
mod quotas;
pub(crate) mod site;
