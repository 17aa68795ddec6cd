//! Encryption by [`Tls`], and logging in by [`Sasl`]. Either goes without the other.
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

mod chain;
mod ecdsa;
pub(crate) mod explain;
pub mod pem;
mod proof;
mod sasl;
pub mod scram;
pub mod subject;
mod tls;

pub use chain::certified_key;
pub(crate) use proof::Proof;
pub(crate) use sasl::Method;
pub use sasl::Sasl;
pub use synod_wire::security::{
    Acl, Mechanism, Operation, PatternType, Permission, ResourceType, ScramMechanism,
};
pub use tls::{Tls, provider};
