//! Chooses among the keys of a key store.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::sign::CertifiedKey;
use webpki::{EndEntityCert, KeyUsage};

/// How well a key's certificate suits one side of a connection. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Suitability {
    /// Valid, and issued by a CA.
    Issued,
    /// Valid, but its own issuer.
    SelfSigned,
    /// Expired, not valid yet, or meant for the other side.
    Invalid,
    /// The certificate of a CA, which signs the others.
    Ca,
}

impl Suitability {
    /// Judges the certificate alone, because only the other side knows which CAs it trusts.
    pub fn of(key: &CertifiedKey, usage: KeyUsage) -> Self {
        // `webpki` does not parse X.509 v1, which has no extension that could restrict it.
        let Some(Ok(own)) = key.cert.first().map(EndEntityCert::try_from) else {
            return Self::Issued;
        };
        // The issuer is looked up only after all other checks have passed.
        match own.verify_for_usage(&[], &[], &[], UnixTime::now(), usage, None, None) {
            Err(webpki::Error::UnknownIssuer) if own.issuer() == own.subject() => Self::SelfSigned,
            Err(webpki::Error::UnknownIssuer) => Self::Issued,
            Err(webpki::Error::CaUsedAsEndEntity) => Self::Ca,
            _ => Self::Invalid,
        }
    }
}

/// A client's keys. As in Java, each server gets one from a CA that it has requested.
#[derive(Debug)]
pub struct ClientKeys(pub Vec<Arc<CertifiedKey>>);

impl ResolvesClientCert for ClientKeys {
    fn resolve(&self, cas: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let best = self.0.iter().min_by_key(|key| {
            let can_sign = key.key.choose_scheme(schemes).is_some();
            let is_requested = key.cert.iter().any(|it| names_any(it, cas));
            (!can_sign, !is_requested, Suitability::of(key, KeyUsage::client_auth()))
        });
        best.cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Whether one of the encoded names is the issuer or the subject. A search works for X.509 v1 too.
fn names_any(certificate: &CertificateDer<'_>, names: &[&[u8]]) -> bool {
    let mut names = names.iter().filter(|it| !it.is_empty());
    names.any(|name| certificate.windows(name.len()).any(|it| it == *name))
}
