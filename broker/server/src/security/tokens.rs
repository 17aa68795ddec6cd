//! Auth tokens, which etcd clients obtain with their password and send with each request.
//!
//! A token is `USER.END.SIGNATURE`. It is signed with the cluster's secret and the user's stored
//! key, so every broker can check it, and a password change invalidates it.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use synod_cluster::security::SecurityImage;
use synod_security::scram::hmac;
use synod_wire::security::ScramMechanism::{Sha256, Sha512};

use super::scram::is_same;

/// A token that holds until a moment since 1970. `None`: there is no such user.
pub(crate) fn issue(security: &SecurityImage, user: &str, end_ms: i64) -> Option<String> {
    let credential = [Sha512, Sha256].iter().find_map(|it| security.credential(user, *it))?;
    let key = [&security.secret?.0[..], &credential.stored_key].concat();
    let claim = format!("{}.{end_ms}", BASE64.encode(user));
    Some(format!("{claim}.{}", BASE64.encode(hmac(Sha256, &key, claim.as_bytes()))))
}

/// Whose token it is, if it holds.
pub(crate) fn verify(security: &SecurityImage, token: &str, now_ms: i64) -> Option<String> {
    let mut parts = token.split('.');
    let user = String::from_utf8(BASE64.decode(parts.next()?).ok()?).ok()?;
    let end_ms = parts.next()?.parse().ok().filter(|end_ms| now_ms < *end_ms)?;
    is_same(issue(security, &user, end_ms)?.as_bytes(), token.as_bytes()).then_some(user)
}
