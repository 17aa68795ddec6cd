//! Cause and remedy of a rejected certificate, for the log.

use std::io;

use rustls::CertificateError::{
    BadSignature, ExpiredContext, InvalidPurpose, NotValidYetContext, Other, UnknownIssuer,
    UnsupportedSignatureAlgorithmForPublicKeyContext,
};
use rustls::Error::{InvalidCertificate, NoCertificatesPresented};

const ALGORITHMS: &str = "the certificate chain has an unsupported key or signature type, such as \
    SHA-1, MD5, DSA or Ed448; reissue it with SHA-256, and RSA, ECDSA or Ed25519";

/// Adds cause and remedy to a TLS handshake error. Other errors are returned unchanged.
pub(super) fn explained(error: io::Error) -> io::Error {
    let text = error.get_ref().and_then(|it| it.downcast_ref()).map(explain_tls_error);
    text.map(|text| io::Error::new(error.kind(), text)).unwrap_or(error)
}

pub(crate) fn explain_tls_error(error: &rustls::Error) -> String {
    let remedy = match error {
        NoCertificatesPresented => {
            "configure one; clients also send none if its CA is not trusted here or its key is \
             not RSA, ECDSA or Ed25519"
        }
        InvalidCertificate(UnknownIssuer) => {
            "add its CA to the CA file, or its intermediate CAs to the certificate's file"
        }
        InvalidCertificate(ExpiredContext { .. } | NotValidYetContext { .. }) => {
            "renew it, or correct the clock"
        }
        InvalidCertificate(BadSignature) => {
            "another CA with the same name signed it, or an RSA key has fewer than 2048 bits; \
             issue it again"
        }
        InvalidCertificate(InvalidPurpose) => {
            "issue it with the extended key usage clientAuth, and for a broker also serverAuth"
        }
        InvalidCertificate(UnsupportedSignatureAlgorithmForPublicKeyContext { .. }) => {
            return ALGORITHMS.into();
        }
        InvalidCertificate(Other(other)) => {
            return other.0.downcast_ref().map_or_else(|| other.to_string(), explain_path_error);
        }
        _ => return error.to_string(),
    };
    format!("{error}; {remedy}")
}

fn explain_path_error(error: &webpki::Error) -> String {
    use webpki::Error::*;
    let text = match error {
        UnsupportedSignatureAlgorithmContext(_)
        | UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            return ALGORITHMS.into();
        }
        CaUsedAsEndEntity => "it has CA:TRUE; issue it with CA:FALSE, or list it in the CA file",
        EndEntityUsedAsCa | UnsupportedCertVersion | PathLenConstraintViolated => {
            "an intermediate CA may not sign it; each must be X.509 v3 with CA:TRUE and a \
             sufficient pathlen"
        }
        UnsupportedCriticalExtension => {
            "it has an unknown critical extension; issue it with that extension as non-critical"
        }
        NameConstraintViolation => {
            "a CA's name constraints exclude it, or are on subjects or URIs, which is unsupported; \
             issue it from another CA"
        }
        _ => "inspect it with openssl verify, and issue it again",
    };
    format!("invalid peer certificate: {error}; {text}")
}
