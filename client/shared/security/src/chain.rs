//! Pairs a private key with its certificate chain, which may be in any order in the file.

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use webpki::EndEntityCert;

use super::provider;

/// Puts the key's own certificate first, and each issuer after the certificate that it has signed.
///
/// # Errors
/// The key is of an unsupported kind, or none of the certificates is for it.
pub fn certified_key(
    mut chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, String> {
    let key = provider().key_provider.load_private_key(key).map_err(
        |_| "cannot sign with this key; use RSA with 2048 to 4096 bits, P-256, P-384 or Ed25519",
    )?;
    // A search instead of a parser: the other side judges the certificate, whatever its version.
    let is_own = |certificate: &CertificateDer<'_>| {
        key.public_key().is_none_or(|own| certificate.windows(own.len()).any(|it| *it == *own))
    };
    let own = chain.iter().position(is_own).ok_or("this key does not match the certificate")?;
    chain[..=own].rotate_right(1);
    for at in 1..chain.len() {
        if let Some(issuer) = chain[at..].iter().position(|it| has_issued(it, &chain[at - 1])) {
            chain[at..=at + issuer].rotate_right(1);
        }
    }
    Ok(CertifiedKey::new(chain, key))
}

fn has_issued(issuer: &CertificateDer<'_>, certificate: &CertificateDer<'_>) -> bool {
    match (EndEntityCert::try_from(issuer), EndEntityCert::try_from(certificate)) {
        (Ok(issuer), Ok(certificate)) => issuer.subject() == certificate.issuer(),
        _ => false,
    }
}
