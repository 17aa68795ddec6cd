//! Fuzzing checks for tokens, certificates and SCRAM messages.

use std::sync::LazyLock;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use ring::signature::{Ed25519KeyPair, KeyPair};
use rustls::pki_types::UnixTime;
use rustls::server::danger::ClientCertVerifier;
use serde_json::{Value, json};
use synod_cluster::config::{ClientAuth, OAuthConfig};
use synod_cluster::security::{Change, Secret, SecurityImage};
use synod_security::pem;
use synod_security::scram::{credential, salted};
use synod_wire::security::ScramMechanism::Sha256;

use super::jwt::{Keys, Token};
use super::scram::{Account, Challenge};
use super::trust::Trust;
use super::{certificate, tokens};

/// The time at which the tokens of `tokens.json` are valid.
const NOW_MS: i64 = 10_000_000;

/// One user, `user`, with the password `pencil`.
static SECURITY: LazyLock<SecurityImage> = LazyLock::new(|| {
    let salted = salted(Sha256, b"pencil", b"salt", 4096);
    let credential = credential(Sha256, &salted, b"salt", 4096).into();
    let mut security = SecurityImage::default();
    security.apply(&Change::CredentialSet { user: "user".into(), credential });
    security.apply(&Change::SecretSet(Secret([1; 16])));
    security
});

/// Keys of every type, and a token for each algorithm.
static SIGNED: LazyLock<(Keys, Vec<String>)> = LazyLock::new(|| {
    let text = include_str!("tokens.json");
    let mut all: Value = serde_json::from_str(text).expect("JSON");
    (
        Keys::parse(text).expect("keys"),
        serde_json::from_value(all["tokens"].take()).expect("tokens"),
    )
});

/// A key that signs whatever the fuzzer makes up.
static SIGNER: LazyLock<(Ed25519KeyPair, Keys)> = LazyLock::new(|| {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).expect("a key");
    let keys = json!({ "keys": [{ "kty": "OKP", "x": BASE64.encode(pair.public_key()) }] });
    (pair, Keys::parse(&keys.to_string()).expect("keys"))
});

/// The input is read as a JWT, as a token of the KV port and as a JWKS. Two lines are also signed
/// as header and claims, since no mutation gets past the signature.
pub fn jwt(input: &[u8]) -> bool {
    let Ok(text) = str::from_utf8(input) else { return false };
    let (issuer, audience) = (Some("idp".into()), Some("synod".into()));
    let config = OAuthConfig {
        issuer,
        audience,
        groups_claim: Some("groups".into()),
        ..OAuthConfig::default()
    };
    let user = |token: &str, keys| {
        let (claims, _) = Token::parse(token).ok()?.verify(keys, NOW_MS).ok()?;
        Some(super::token_user(&claims, &config).ok()?.0)
    };
    let ((keys, signed), (pair, own_keys)) = (&*SIGNED, &*SIGNER);

    let as_token = user(text, keys).inspect(|user| assert_eq!(user, "alice", "forged"));
    let as_kv_token = tokens::verify(&SECURITY, text, NOW_MS);
    let given = Keys::parse(text).ok();
    let as_keys = given.as_ref().and_then(|keys| signed.iter().find_map(|it| user(it, keys)));
    let as_claims = text.split_once('\n').and_then(|(header, claims)| {
        let signed = format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
        user(&format!("{signed}.{}", BASE64.encode(pair.sign(signed.as_bytes()))), own_keys)
    });
    as_token.or(as_kv_token).or(as_keys).or(as_claims).is_some()
}

/// The input is a client's certificate.
pub fn der(input: &[u8]) -> bool {
    let (trust, shown) = (Trust::empty(ClientAuth::Required), input.into());
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_800_000_000));
    assert!(trust.verify_client_cert(&shown, &[], now).is_err(), "trusted without a CA");
    let _ = (certificate::name(&shown), certificate::is_marked_as_no_ca(input));
    let Ok(certificate) = certificate::read(input) else { return false };
    assert!(!certificate.subject.contains('\0'), "{certificate:?}");
    certificate.check_date(1_800_000_000).is_ok()
}

/// The input is a file of certificates, CAs or keys.
pub fn pem(input: &[u8]) -> bool {
    let certificates = pem::certificates(input).unwrap_or_default();
    let has_certificate = certificates.iter().filter(|it| der(it)).count() > 0;
    (has_certificate & pem::authorities(input).is_ok()) | pem::private_key(input).is_ok()
}

/// The input is the client's first and final message, one on each line.
pub fn scram(input: &[u8]) -> bool {
    let messages = str::from_utf8(input).ok().and_then(|text| text.split_once('\n'));
    let Some((first, last)) = messages else { return false };
    let find = |user: &str| Account::find(&SECURITY, user, &[Sha256]);
    let finished = Challenge::new(first, "server", find).and_then(|it| it.0.finish(last));
    finished.inspect(|(user, _)| assert_eq!(user, "user", "forged")).is_ok()
}
