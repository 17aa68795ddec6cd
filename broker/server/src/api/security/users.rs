//! DescribeUserScramCredentials (50) and AlterUserScramCredentials (51): users and their passwords.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use synod_cluster::controller::request::SecurityItem;
use synod_cluster::security::Change;
use synod_security::scram::credential;
use synod_wire::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, ScramCredentialUpsertion,
};
use synod_wire::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};
use synod_wire::security::{ScramCredential, ScramMechanism};
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::alter_security;
use super::alter_security::{Refusal, check_cluster, checked_name};
use crate::context::Context;

const ITERATIONS: RangeInclusive<i32> = 4096..=16_384;

const SALT_SIZE: usize = 1024;

pub(crate) async fn describe(
    context: &Context,
    _: &RequestHeader,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    if let Err((error_code, error_message)) = check_cluster(context) {
        let refused = DescribeUserScramCredentialsResult { error_code, ..Default::default() };
        return DescribeUserScramCredentialsResponse {
            results: vec![refused; request.users.map_or(0, |users| users.len())],
            error_code,
            error_message,
            ..Default::default()
        };
    }
    let image = context.image();
    let users = &image.security().users;
    let mut names: Vec<Str> = request.users.into_iter().flatten().map(|user| user.name).collect();
    if names.is_empty() {
        names.extend(users.keys().map(|name| Str::from(&**name)));
    }
    let found = names.into_iter().map(|name| {
        let found = users.get(&*name);
        (
            name,
            found.ok_or_else(|| {
                (ErrorCode::RESOURCE_NOT_FOUND, Some("There is no such user.".into()))
            }),
        )
    });
    let results = once_each(found).into_iter().map(|(user, found)| {
        let infos = found.iter().flat_map(|all| all.values()).map(|it| CredentialInfo {
            mechanism: it.mechanism.code(),
            iterations: it.iterations.cast_signed(),
        });
        let credential_infos = infos.collect();
        let (error_code, error_message) = found.err().unwrap_or_default();
        DescribeUserScramCredentialsResult { user, error_code, error_message, credential_infos }
    });
    DescribeUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

pub(crate) async fn alter(
    context: &Context,
    _: &RequestHeader,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let allowed = check_cluster(context);
    let removals = request.deletions.iter().map(|it| {
        let removal =
            |mechanism| Change::CredentialRemoved { user: it.name.as_str().into(), mechanism };
        (it.name.clone(), mechanism_of(&it.name, it.mechanism).map(removal))
    });
    let settings = request
        .upsertions
        .iter()
        .map(|it| (it.name.clone(), allowed.clone().and_then(|()| setting(it))));
    let (users, changes): (Vec<_>, Vec<_>) =
        once_each(removals.chain(settings)).into_iter().unzip();
    let items =
        changes.into_iter().map(|it| Ok(SecurityItem::Make(vec![allowed.clone().and(it)?])));
    let outcomes = alter_security::alter(context, items.collect()).await;
    let results = users.into_iter().zip(outcomes).map(|(user, outcome)| {
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        AlterUserScramCredentialsResult { user, error_code, error_message }
    });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}

/// A user who is named twice gets one refusal.
fn once_each<T>(
    named: impl Iterator<Item = (Str, Result<T, Refusal>)>,
) -> BTreeMap<Str, Result<T, Refusal>> {
    let mut all = BTreeMap::new();
    for (user, item) in named {
        let twice = || {
            Err((ErrorCode::DUPLICATE_RESOURCE, Some("The user is listed more than once.".into())))
        };
        all.entry(user).and_modify(|it| *it = twice()).or_insert(item);
    }
    all
}

/// The salted password is as good as the password: only keys that follow from it are kept.
fn setting(asked: &ScramCredentialUpsertion) -> Result<Change, Refusal> {
    let ScramCredentialUpsertion { name, mechanism, iterations, salt, salted_password } = asked;
    let mechanism = mechanism_of(name, *mechanism)?;
    check_hashing(*iterations, salt)?;
    let credential = credential(mechanism, salted_password, salt, iterations.cast_unsigned());
    // No password gives one of another size, and a short one can be guessed.
    if salted_password.len() != credential.stored_key.len() {
        let text =
            format!("The salted password must be {} bytes long.", credential.stored_key.len());
        return Err((ErrorCode::UNACCEPTABLE_CREDENTIAL, Some(text.into())));
    }
    Ok(Change::CredentialSet { user: name.as_str().into(), credential: credential.into() })
}

/// A credential as another cluster stores it.
pub(crate) fn imported(user: &str, stored: ScramCredential) -> Result<Change, Refusal> {
    checked_name("user name", user)?;
    check_hashing(stored.iterations.cast_signed(), &stored.salt)?;
    let size = credential(stored.mechanism, &[], &[], stored.iterations).stored_key.len();
    if stored.stored_key.len() != size || stored.server_key.len() != size {
        let text = format!("The stored key and the server key must be {size} bytes long.");
        return Err((ErrorCode::UNACCEPTABLE_CREDENTIAL, Some(text.into())));
    }
    Ok(Change::CredentialSet { user: user.into(), credential: stored.into() })
}

fn check_hashing(iterations: i32, salt: &[u8]) -> Result<(), Refusal> {
    if ITERATIONS.contains(&iterations) && salt.len() <= SALT_SIZE {
        return Ok(());
    }
    let (least, most) = ITERATIONS.into_inner();
    let text = format!(
        "A credential needs {least} to {most} iterations and a salt of at most {SALT_SIZE} bytes."
    );
    Err((ErrorCode::UNACCEPTABLE_CREDENTIAL, Some(text.into())))
}

fn mechanism_of(user: &str, code: i8) -> Result<ScramMechanism, Refusal> {
    checked_name("user name", user).map_err(|it| (ErrorCode::UNACCEPTABLE_CREDENTIAL, it.1))?;
    let unknown =
        || (ErrorCode::UNSUPPORTED_SASL_MECHANISM, Some("Unknown SCRAM mechanism.".into()));
    ScramMechanism::from_code(code).ok_or_else(unknown)
}
