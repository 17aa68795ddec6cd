//! The cryptography that Synod's broker and client share: SCRAM, PEM files, certificate chains and
//! subjects, and the TLS provider. Applications use it through `synod_client::security`.

mod chain;
mod ecdsa;
pub mod encoding;
#[cfg(feature = "keystores")]
mod jks_certificates;
pub mod key_choice;
#[cfg(feature = "keystores")]
pub mod keystore;
pub mod pem;
pub mod scram;
pub mod subject;

use std::sync::Arc;

pub use chain::certified_key;

/// The cryptography of all TLS in Synod.
// rustls advises against ring for having no post-quantum key exchange. It has all that Kafka's
// clients need, and builds in a fraction of the time of the other.
#[allow(deprecated)]
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    let mut provider = rustls::crypto::ring::default_provider();
    provider.signature_verification_algorithms = *ecdsa::ALGORITHMS;
    Arc::new(provider)
}
