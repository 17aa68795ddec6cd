//! Decides whether the certificate of a client or broker is trusted.
//!
//! webpki validates the path. Like Java, and unlike webpki alone, this also accepts X.509 v1
//! certificates, and certificates that are themselves listed in the CA file.

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    TrustAnchor, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, OtherError, SignatureScheme,
};
use synod_cluster::config::ClientAuth;
use synod_security::{pem, provider};
use webpki::{EndEntityCert, KeyUsage};

use super::certificate::{self, Upgraded};

#[derive(Debug)]
pub(super) struct Trust {
    /// All certificates of the CA file.
    listed: Vec<CertificateDer<'static>>,
    /// Their subjects, by which clients choose a certificate.
    subjects: Vec<DistinguishedName>,
    /// Those of them that may sign others.
    signers: Vec<TrustAnchor<'static>>,
    client_auth: ClientAuth,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Trust {
    /// Trusts no certificate.
    pub(super) fn empty(client_auth: ClientAuth) -> Trust {
        let algorithms = provider().signature_verification_algorithms;
        Trust {
            listed: Vec::new(),
            subjects: Vec::new(),
            signers: Vec::new(),
            client_auth,
            algorithms,
        }
    }

    /// Trusts the certificates of a PEM file.
    pub(super) fn parse(file: &[u8], client_auth: ClientAuth) -> Result<Trust, String> {
        let (listed, all) = (pem::certificates(file)?, pem::authorities(file)?);
        let subjects = all.subjects();
        let signers = all.roots.into_iter().zip(&listed);
        let signers = signers.filter(|(_, der)| !certificate::is_marked_as_no_ca(der));
        let signers = signers.map(|(anchor, _)| anchor).collect();
        Ok(Trust { listed, subjects, signers, ..Trust::empty(client_auth) })
    }

    /// Checks a certificate and the chain that came with it, but not its names.
    pub(super) fn verify(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        use webpki::Error::*;
        let error = match self.verify_path(own, chain, usage, now) {
            Ok(()) => return Ok(()),
            // A listed certificate needs no issuer. Its dates are checked before these errors.
            Err(CaUsedAsEndEntity | UnknownIssuer | UnsupportedSignatureAlgorithmContext(_))
                if self.listed.iter().any(|listed| listed == own) =>
            {
                return Ok(());
            }
            // These have TLS alerts of their own.
            Err(CertExpired { time, not_after }) => {
                CertificateError::ExpiredContext { time, not_after }
            }
            Err(CertNotValidYet { time, not_before }) => {
                CertificateError::NotValidYetContext { time, not_before }
            }
            Err(UnknownIssuer) => CertificateError::UnknownIssuer,
            Err(InvalidSignatureForPublicKey) => CertificateError::BadSignature,
            Err(RequiredEkuNotFoundContext(_)) => CertificateError::InvalidPurpose,
            Err(other) => CertificateError::Other(OtherError(Arc::new(other))),
        };
        Err(error.into())
    }

    fn verify_path(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        usage: KeyUsage,
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let verify = |own, algorithms: &[&dyn SignatureVerificationAlgorithm]| {
            let own = EndEntityCert::try_from(own)?;
            own.verify_for_usage(algorithms, &self.signers, chain, now, usage, None, None).map(drop)
        };
        let upgraded = certificate::upgrade(own);
        let Some(upgraded) = &upgraded else {
            return verify(own, self.algorithms.all);
        };
        let algorithms: Vec<_> =
            self.algorithms.all.iter().map(|it| AsSigned(*it, upgraded)).collect();
        verify(&upgraded.certificate, &Vec::from_iter(algorithms.iter().map(|it| it as _)))
    }
}

/// Verifies the signature of an upgraded certificate against the bytes that were signed.
#[derive(Debug)]
struct AsSigned<'a>(&'static dyn SignatureVerificationAlgorithm, &'a Upgraded);

impl SignatureVerificationAlgorithm for AsSigned<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let Upgraded { new_part, signed_part, .. } = self.1;
        self.0.verify_signature(
            key,
            if message == new_part { signed_part } else { message },
            signature,
        )
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// The certificate in a form from which rustls can take the key.
fn as_version_3<'a>(own: &CertificateDer<'a>) -> CertificateDer<'a> {
    certificate::upgrade(own).map_or_else(|| own.clone(), |it| it.certificate)
}

impl ClientCertVerifier for Trust {
    fn offer_client_auth(&self) -> bool {
        self.client_auth != ClientAuth::None
    }

    fn client_auth_mandatory(&self) -> bool {
        self.client_auth == ClientAuth::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.verify(own, chain, KeyUsage::client_auth(), now)
            .map(|()| ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, &as_version_3(own), signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, &as_version_3(own), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
