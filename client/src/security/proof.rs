//! The client's side of a SCRAM exchange, without any IO.

use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use synod_wire::security::ScramMechanism;

use super::scram::{hash, hmac};

/// Accepted iteration counts. With fewer, a malicious broker could brute-force the password from
/// the proof; with more, it could waste the client's CPU time.
const ITERATIONS: RangeInclusive<u32> = 4096..=65_536;

/// One SCRAM exchange. Call each method once, in declaration order.
pub(crate) struct Proof {
    mechanism: ScramMechanism,
    nonce: String,
    /// The messages so far (SCRAM's `AuthMessage`), which both sides sign.
    said: String,
}

impl Proof {
    /// Starts an exchange and returns the client-first message.
    pub(crate) fn begin(mechanism: ScramMechanism, user: &str, random: &[u8]) -> (Self, String) {
        let nonce = STANDARD.encode(random);
        let said = format!("n={},r={nonce}", user.replace('=', "=3D").replace(',', "=2C"));
        let first = format!("n,,{said}");
        (Self { mechanism, nonce, said }, first)
    }

    /// Validates the server-first message and returns its salt and iteration count.
    pub(crate) fn handle_challenge(&mut self, message: &[u8]) -> Result<(Vec<u8>, u32), String> {
        let message = str::from_utf8(message).unwrap_or_default();
        let (nonce, salt, iterations) =
            challenge(message).ok_or("the broker sent a malformed SCRAM challenge")?;
        if nonce.strip_prefix(&self.nonce).is_none_or(str::is_empty) {
            return Err("the broker's SCRAM challenge has the wrong nonce".into());
        }
        if !ITERATIONS.contains(&iterations) {
            let (least, most) = ITERATIONS.into_inner();
            return Err(format!(
                "the broker requests {iterations} iterations; expected {least} to {most}"
            ));
        }
        self.said = format!("{},{message},c=biws,r={nonce}", self.said);
        self.nonce = nonce.to_owned();
        Ok((salt, iterations))
    }

    /// Builds the client-final message, which contains the proof.
    pub(crate) fn answer(&self, salted: &[u8]) -> String {
        let key = hmac(self.mechanism, salted, b"Client Key");
        let signature = hmac(self.mechanism, &hash(self.mechanism, &key), self.said.as_bytes());
        let proof: Vec<u8> = key.iter().zip(signature).map(|(key, byte)| key ^ byte).collect();
        format!("c=biws,r={},p={}", self.nonce, STANDARD.encode(proof))
    }

    /// Verifies the server-final message. The comparison need not be constant-time: each exchange
    /// has its own signature and allows only one attempt.
    pub(crate) fn verify(&self, salted: &[u8], message: &[u8]) -> Result<(), String> {
        let key = hmac(self.mechanism, salted, b"Server Key");
        let signature = STANDARD.encode(hmac(self.mechanism, &key, self.said.as_bytes()));
        let message = str::from_utf8(message).unwrap_or_default();
        match message.split(',').next().and_then(|first| first.split_once('=')) {
            Some(("v", theirs)) if theirs == signature => Ok(()),
            Some(("e", reason)) => Err(reason.to_owned()),
            _ => Err("the broker's SCRAM signature is wrong, so it may be an impostor".into()),
        }
    }
}

fn challenge(message: &str) -> Option<(&str, Vec<u8>, u32)> {
    let mut parts = message.split(',');
    let mut next = |name| parts.next()?.strip_prefix(name);
    let (nonce, salt) = (next("r=")?, STANDARD.decode(next("s=")?).ok()?);
    Some((nonce, salt, next("i=")?.parse().ok()?)).filter(|it| !it.1.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::security::scram::salted;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

    fn begin(user: &str) -> (Proof, String) {
        Proof::begin(ScramMechanism::Sha256, user, &STANDARD.decode(&NONCE[..20]).unwrap())
    }

    #[test]
    fn exchange_matches_the_rfc_7677_example() {
        let (mut proof, first) = begin("user");
        assert_eq!(first, "n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
        let challenge = format!("r={NONCE},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let (salt, iterations) = proof.handle_challenge(challenge.as_bytes()).unwrap();
        let salted = salted(ScramMechanism::Sha256, b"pencil", &salt, iterations);
        let answer = format!("c=biws,r={NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(proof.answer(&salted), answer);
        proof.verify(&salted, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=").unwrap();
        for bad in ["", "v=", "e=other-error", "v=7rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="] {
            proof.verify(&salted, bad.as_bytes()).unwrap_err();
        }
    }

    #[test]
    fn names_are_escaped() {
        assert!(begin("a=b,c").1.starts_with("n,,n=a=3Db=2Cc,r="));
    }

    #[test]
    fn invalid_challenge_is_rejected() {
        for (challenge, word) in [
            (format!("r={NONCE},s=c2FsdA==,i=4095"), "4095 iterations"),
            (format!("r={NONCE},s=c2FsdA==,i=65537"), "65537 iterations"),
            (format!("r=x{NONCE},s=c2FsdA==,i=4096"), "wrong nonce"),
            (format!("r={},s=c2FsdA==,i=4096", &NONCE[..20]), "wrong nonce"),
            (format!("r={NONCE},s=,i=4096"), "malformed SCRAM challenge"),
            (format!("m=more,r={NONCE},s=c2FsdA==,i=4096"), "malformed SCRAM challenge"),
        ] {
            let error = begin("user").0.handle_challenge(challenge.as_bytes()).unwrap_err();
            assert!(error.contains(word), "{challenge}: {error}");
        }
    }
}
