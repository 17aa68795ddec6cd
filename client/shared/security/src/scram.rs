//! SCRAM's hash functions and key derivation (RFC 5802), for both client and broker.

use std::num::NonZeroU32;

use ring::{digest, pbkdf2};
use synod_wire::security::{ScramCredential, ScramMechanism};

/// The password, hashed `iterations` times. Whoever has this can log in.
pub fn salted(mechanism: ScramMechanism, password: &[u8], salt: &[u8], iterations: u32) -> Vec<u8> {
    let algorithm = match mechanism {
        ScramMechanism::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        ScramMechanism::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; keyed(mechanism).digest_algorithm().output_len()];
    let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
    pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
    salted
}

/// The mechanism's HMAC.
pub fn hmac(mechanism: ScramMechanism, key: &[u8], data: &[u8]) -> Vec<u8> {
    ring::hmac::sign(&ring::hmac::Key::new(keyed(mechanism), key), data).as_ref().to_vec()
}

/// The mechanism's hash.
pub fn hash(mechanism: ScramMechanism, data: &[u8]) -> Vec<u8> {
    digest::digest(keyed(mechanism).digest_algorithm(), data).as_ref().to_vec()
}

/// What a broker keeps of a [`salted`] password.
pub fn credential(
    mechanism: ScramMechanism,
    salted: &[u8],
    salt: &[u8],
    iterations: u32,
) -> ScramCredential {
    ScramCredential {
        mechanism,
        iterations,
        salt: salt.to_vec(),
        stored_key: hash(mechanism, &hmac(mechanism, salted, b"Client Key")),
        server_key: hmac(mechanism, salted, b"Server Key"),
    }
}

fn keyed(mechanism: ScramMechanism) -> ring::hmac::Algorithm {
    match mechanism {
        ScramMechanism::Sha256 => ring::hmac::HMAC_SHA256,
        ScramMechanism::Sha512 => ring::hmac::HMAC_SHA512,
    }
}
