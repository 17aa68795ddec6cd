//! A test issuer that signs OAUTHBEARER tokens.

use std::fs;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};

/// All issuers call themselves and their key alike: only the signature tells them apart.
#[derive(Debug)]
pub(crate) struct Issuer(EcdsaKeyPair);

impl Issuer {
    pub(crate) fn new() -> Issuer {
        let random = SystemRandom::new();
        let key = EcdsaKeyPair::generate_pkcs8(&ES256, &random).expect("a new key");
        Issuer(EcdsaKeyPair::from_pkcs8(&ES256, key.as_ref(), &random).expect("that key"))
    }

    /// Leaves the public key in the directory. Returns the settings of a broker that trusts it.
    pub(crate) fn publish(&self, directory: &Path) -> [String; 3] {
        let (x, y) = self.0.public_key().as_ref()[1..].split_at(32);
        let (x, y) = (BASE64.encode(x), BASE64.encode(y));
        let key = json!({ "kty": "EC", "crv": "P-256", "kid": "one", "x": x, "y": y });
        let file = directory.join("jwks.json");
        fs::write(&file, json!({ "keys": [key] }).to_string()).expect("a file of keys");
        let jwks = format!("oauth.jwks={}", file.display());
        [jwks, "oauth.issuer=tests".to_owned(), "oauth.audience=synod".to_owned()]
    }

    /// A token that is good for an hour.
    pub(crate) fn token(&self, user: &str) -> String {
        self.token_with(user, &Value::Null)
    }

    /// As [`Issuer::token`], with these claims added or replaced.
    pub(crate) fn token_with(&self, user: &str, changes: &Value) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
        let header = json!({ "alg": "ES256", "kid": "one", "typ": "JWT" });
        let mut claims =
            json!({ "iss": "tests", "aud": "synod", "sub": user, "iat": now, "exp": now + 3600 });
        for (name, value) in changes.as_object().into_iter().flatten() {
            claims[name] = value.clone();
        }
        let signed = [header, claims].map(|part| BASE64.encode(part.to_string())).join(".");
        let signature = self.0.sign(&SystemRandom::new(), signed.as_bytes()).expect("a signature");
        format!("{signed}.{}", BASE64.encode(signature))
    }
}
