//! JSON Web Tokens, and the public keys that verify them. A token that is not signed, or signed
//! with a shared secret, is always rejected.

use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde_json::Value;

/// By how many seconds the issuer's clock may differ.
const CLOCK_SKEW: f64 = 30.0;

const MALFORMED: &str = "malformed JWT";

/// An issuer's keys for signing, as RFC 7517 has them.
#[derive(Debug, Default)]
pub(super) struct Keys(Vec<Value>);

impl Keys {
    pub(super) fn parse(text: &str) -> Result<Keys, String> {
        let set: Value =
            serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))?;
        let signs = |key: &&Value| {
            key["use"] != "enc" && matches!(key["kty"].as_str(), Some("RSA" | "EC" | "OKP"))
        };
        let keys: Vec<_> =
            set["keys"].as_array().into_iter().flatten().filter(signs).cloned().collect();
        if keys.is_empty() {
            return Err(r#"expected {"keys": […]} with a public key of type RSA, EC or OKP"#.into());
        }
        Ok(Keys(keys))
    }

    /// Those with an id; all, for a token that names none.
    pub(super) fn named(&self, id: Option<&str>) -> impl Iterator<Item = &Value> {
        self.0.iter().filter(move |key| id.is_none_or(|id| key["kid"] == id))
    }
}

/// A token of which nothing is believed yet.
pub(super) struct Token<'a> {
    header: Value,
    claims: &'a str,
    signed: &'a str,
    signature: Vec<u8>,
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

fn json(text: &str) -> Result<Value, &'static str> {
    decode(text).and_then(|bytes| serde_json::from_slice(&bytes).ok()).ok_or(MALFORMED)
}

impl Token<'_> {
    pub(super) fn parse(text: &str) -> Result<Token<'_>, &'static str> {
        let (signed, signature) = text.rsplit_once('.').ok_or(MALFORMED)?;
        // Anybody can send a header, and as a tree it takes many times its size.
        let (header, claims) =
            signed.split_once('.').filter(|it| it.0.len() <= 8192).ok_or(MALFORMED)?;
        Ok(Token {
            header: json(header)?,
            claims,
            signed,
            signature: decode(signature).ok_or(MALFORMED)?,
        })
    }

    pub(super) fn key_id(&self) -> Option<&str> {
        self.header["kid"].as_str()
    }

    /// Checks the signature and the times. Returns the claims, and how long they stay valid.
    pub(super) fn verify(
        &self,
        keys: &Keys,
        now_ms: i64,
    ) -> Result<(Value, Duration), &'static str> {
        let ensure = |holds: bool, reason| holds.then_some(()).ok_or(reason);
        let is_signed = keys.named(self.key_id()).any(|key| self.check_signature(key).is_some());
        ensure(is_signed, "the token is not signed by any key in oauth.jwks")?;
        ensure(
            self.header["crit"].is_null(),
            "the token requires an unsupported extension (crit)",
        )?;
        let claims = json(self.claims)?;
        let ahead = |claim: &str| Some(claims[claim].as_f64()? - now_ms as f64 / 1000.0);
        let (issued, left) =
            ahead("iat").zip(ahead("exp")).ok_or("the token has no iat or no exp claim")?;
        ensure(left > -CLOCK_SKEW, "the token has expired, according to this machine's clock")?;
        let begins = ahead("nbf").unwrap_or(issued).max(issued);
        ensure(
            begins <= CLOCK_SKEW,
            "the token is not valid yet, according to this machine's clock",
        )?;

        // A token that only the skew lets pass is good for a moment, not for no time at all.
        let left = Duration::from_secs_f64(left.clamp(2.0, u32::MAX.into()));
        Ok((claims, left))
    }

    fn check_signature(&self, key: &Value) -> Option<()> {
        let (message, algorithm) = (self.signed.as_bytes(), self.header["alg"].as_str()?);
        let part = |name: &str| decode(key[name].as_str()?);
        let rsa = |parameters| {
            // Some issuers write a sign in front.
            let number = |name| Some(part(name)?.into_iter().skip_while(|it| *it == 0).collect());
            let key = RsaPublicKeyComponents::<Vec<u8>> { n: number("n")?, e: number("e")? };
            key.verify(parameters, message, &self.signature).ok()
        };
        let curve = |algorithm: &'static dyn VerificationAlgorithm, point: Vec<u8>| {
            UnparsedPublicKey::new(algorithm, point).verify(message, &self.signature).ok()
        };
        let point = || Some([vec![4], part("x")?, part("y")?].concat());
        match (algorithm, key["kty"].as_str()?) {
            _ if !key["alg"].is_null() && key["alg"] != algorithm => None,
            ("RS256", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            ("RS384", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            ("RS512", "RSA") => rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            ("PS256", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA256),
            ("PS384", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA384),
            ("PS512", "RSA") => rsa(&signature::RSA_PSS_2048_8192_SHA512),
            ("ES256", "EC") => curve(&signature::ECDSA_P256_SHA256_FIXED, point()?),
            ("ES384", "EC") => curve(&signature::ECDSA_P384_SHA384_FIXED, point()?),
            ("EdDSA", "OKP") => curve(&signature::ED25519, part("x")?),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use ring::signature::{Ed25519KeyPair, KeyPair};
    use serde_json::json;
    use synod_cluster::config::OAuthConfig;

    use super::*;
    use crate::security::token_user;

    fn verify(token: &str, keys: &Value, now: i64) -> Result<(String, Duration), String> {
        let (issuer, audience) = (Some("idp".into()), Some("other, synod".into()));
        let config = OAuthConfig { issuer, audience, ..OAuthConfig::default() };
        let keys = Keys::parse(&keys.to_string()).unwrap();
        let (claims, left) = Token::parse(token)?.verify(&keys, now * 1000)?;
        Ok((token_user(&claims, &config)?.0, left))
    }

    /// OpenSSL has signed these, one with each algorithm.
    #[test]
    fn token_is_accepted_only_unmodified_and_within_its_validity_period() {
        let signed: Value = serde_json::from_str(include_str!("tokens.json")).unwrap();
        let tokens = signed["tokens"].as_array().unwrap();
        assert_eq!(tokens.len(), 9);
        for token in tokens.iter().map(|it| it.as_str().unwrap()) {
            assert_eq!(
                verify(token, &signed, 10_000),
                Ok(("alice".into(), Duration::from_secs(600)))
            );
            assert!(verify(token, &signed, 10_620).is_ok(), "within the skew");
            assert!(verify(token, &signed, 10_000 + 3600).unwrap_err().contains("has expired"));
            assert!(verify(token, &signed, 10_000 - 3600).unwrap_err().contains("not valid yet"));
            let changed = token.replacen(".ey", ".ICAgey", 1);
            assert!(
                verify(&changed, &signed, 10_000).unwrap_err().contains("not signed by any key")
            );
        }
    }

    #[test]
    fn every_claim_is_validated() {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let encode = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        let keys = json!({"keys": [{"kty": "OKP", "x": encode(pair.public_key().as_ref())}]});
        let with = |name: &str, value| {
            // Header and claims at once.
            let mut all = json!({"alg": "EdDSA", "iss": "idp", "aud": "synod", "sub": "a", "iat": 0, "exp": 9});
            all[name] = value;
            let signed = format!("{0}.{0}", encode(all.to_string().as_bytes()));
            verify(&format!("{signed}.{}", encode(pair.sign(signed.as_bytes()).as_ref())), &keys, 0)
        };
        assert!(with("aud", json!(["x", "other"])).is_ok() && with("exp", json!(1e300)).is_ok());
        for name in ["alg", "iss", "aud", "sub", "iat", "exp"] {
            assert!(with(name, Value::Null).is_err() && with(name, json!("")).is_err(), "{name}");
        }
        for (name, value) in [("alg", "none"), ("alg", "HS256"), ("kid", "x"), ("crit", "b64")] {
            assert!(with(name, json!(value)).is_err(), "{name}");
        }
        assert!(with("nbf", json!(31)).is_err());
    }
}
