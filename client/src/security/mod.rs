//! Encryption with [`Tls`] and authentication with [`Sasl`]. Each can be used without the other.
//!
//! ```no_run
//! use synod_client::security::{Sasl, ScramMechanism, Tls};
//! use synod_client::{ClientConfig, Cluster};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let config = ClientConfig::new(["mq1.lan:9093"])
//!     .tls(Tls::with_ca(&std::fs::read("ca.pem")?)?)
//!     .sasl(Sasl::scram(ScramMechanism::Sha512, "alice", std::env::var("PASSWORD")?));
//! let cluster = Cluster::connect(config).await?;
//! # Ok(())
//! # }
//! ```

mod denial;
mod proof;
mod random;
mod sasl;
mod tls;
pub mod tls_errors;

pub use denial::LastDenial;
pub(crate) use proof::Proof;
pub use random::random;
pub(crate) use sasl::Method;
pub use sasl::Sasl;
pub use synod_security::{certified_key, pem, provider, scram, subject};
pub use synod_wire::security::{
    Acl, Mechanism, Operation, PatternType, Permission, ResourceType, ScramMechanism,
};
pub use tls::Tls;
