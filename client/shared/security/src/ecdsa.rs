//! The ECDSA signatures that ring cannot verify: by P-521 keys, and with SHA-512.

use std::sync::LazyLock;

use p521::ecdsa::signature::Error;
use p521::ecdsa::signature::hazmat::PrehashVerifier;
use ring::digest::{self, SHA256, SHA384, SHA512};
use rustls::SignatureScheme::{
    self, ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, ECDSA_NISTP521_SHA512,
};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{
    AlgorithmIdentifier, InvalidSignature, SignatureVerificationAlgorithm, alg_id,
};

type Verify = fn(key: &[u8], hash: &[u8], signature: &[u8]) -> Result<(), Error>;

#[derive(Debug)]
struct Curve {
    id: AlgorithmIdentifier,
    verify: Verify,
}

macro_rules! curve {
    ($id:ident, $library:ident) => {
        Curve {
            id: alg_id::$id,
            verify: |key, hash, signature| {
                let signature = $library::ecdsa::Signature::from_der(signature)?;
                $library::ecdsa::VerifyingKey::from_sec1_bytes(key)?
                    .verify_prehash(hash, &signature)
            },
        }
    };
}

const P256: Curve = curve!(ECDSA_P256, p256);
const P384: Curve = curve!(ECDSA_P384, p384);
const P521: Curve = curve!(ECDSA_P521, p521);

/// A curve and a hash, with the names that certificates and TLS have for ECDSA with that hash.
#[derive(Debug)]
struct Ecdsa(Curve, &'static digest::Algorithm, AlgorithmIdentifier, SignatureScheme);

/// TLS 1.2 allows every curve with a scheme, TLS 1.3 only the scheme's first.
static ADDED: [Ecdsa; 5] = [
    Ecdsa(P521, &SHA512, alg_id::ECDSA_SHA512, ECDSA_NISTP521_SHA512),
    Ecdsa(P384, &SHA512, alg_id::ECDSA_SHA512, ECDSA_NISTP521_SHA512),
    Ecdsa(P256, &SHA512, alg_id::ECDSA_SHA512, ECDSA_NISTP521_SHA512),
    Ecdsa(P521, &SHA384, alg_id::ECDSA_SHA384, ECDSA_NISTP384_SHA384),
    Ecdsa(P521, &SHA256, alg_id::ECDSA_SHA256, ECDSA_NISTP256_SHA256),
];

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest::digest(self.1, message);
        (self.0.verify)(key, hash.as_ref(), signature).map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.id
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.2
    }
}

/// The algorithms of ring, which are faster and so come first, and these.
// See `provider` for why ring is used.
#[allow(deprecated)]
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let rings = rustls::crypto::ring::default_provider().signature_verification_algorithms;
    let extended = |known: &[&'static dyn SignatureVerificationAlgorithm], scheme: Option<_>| {
        let added = ADDED.iter().filter(|it| scheme.is_none_or(|scheme| it.3 == scheme));
        &*Vec::from_iter(known.iter().copied().chain(added.map(|it| it as _))).leak()
    };
    let schemes = rings.mapping.iter().copied().chain([(ECDSA_NISTP521_SHA512, &[][..])]);
    let mapping = schemes.map(|(scheme, known)| (scheme, extended(known, Some(scheme))));
    WebPkiSupportedAlgorithms {
        all: extended(rings.all, None),
        mapping: Vec::from_iter(mapping).leak(),
    }
});
