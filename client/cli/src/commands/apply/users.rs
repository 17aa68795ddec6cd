//! The users of a file.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use synod_client::Error;
use synod_client::admin::Admin;
use synod_client::security::scram;
use synod_wire::jobs::{AccessKey, KeyCommand};
use synod_wire::security::{Acl, PasswordCommand, ScramMechanism};

use crate::access::settings::{Source, secret};
use crate::commands::user::{parse_name, super_users};
use crate::terminal::embedded;
use crate::terminal::output::Failure;

const ITERATIONS: u16 = 4096;

/// A `[user.NAME]` table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Entry {
    #[serde(alias = "password_file")]
    password_file: Option<PathBuf>,
    #[serde(alias = "password_variable")]
    password_variable: Option<String>,
}

pub(super) struct WantedUser {
    name: String,
    /// `None`: the user must exist, and keeps its password.
    password: Option<String>,
}

impl WantedUser {
    /// Reads the password. A path is relative to `directory`.
    pub(super) fn read(name: &str, table: toml::Table, directory: &Path) -> Result<Self, String> {
        // The parser's own message could quote a password.
        let usage = "expected password-file = 'PATH' or password-variable = 'NAME'; put a name \
                     with dots in quotes";
        let Entry { password_file, password_variable } = table.try_into().or(Err(usage))?;
        let password = match (password_file, password_variable) {
            (None, None) => None,
            _ if embedded::is_active() => return Err("a server reads no passwords".into()),
            (Some(path), None) => Some(Source::File(directory.join(path)).secret()?),
            (None, Some(variable)) => {
                let value = std::env::var(&variable).map_err(|error| error.to_string());
                let password = value.and_then(|value| secret(value.as_bytes()));
                Some(password.map_err(|reason| format!("{variable}: {reason}"))?)
            }
            (Some(_), Some(_)) => return Err(usage.into()),
        };
        Ok(WantedUser { name: parse_name(name)?, password })
    }
}

/// In the order in which they are made. The command's own password may be among the last ones.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum UserChange {
    Create { name: String, password: Option<String> },
    Delete { name: String },
    SetPassword { is_own: bool, name: String, password: String },
}

impl UserChange {
    pub(super) fn diff(&self) -> String {
        match self {
            Self::Create { name, .. } => format!("+ user {name}"),
            Self::Delete { name } => format!("- user {name}"),
            Self::SetPassword { name, .. } => format!("~ password of user {name}"),
        }
    }

    pub(super) fn error(&self) -> Option<Failure> {
        let Self::Create { name, password: None } = self else { return None };
        Some(Failure::failed(format!(
            "user {name} does not exist; give it a password-file or a password-variable"
        )))
    }

    pub(super) async fn run(&self, admin: &Admin) -> Result<(), Error> {
        match self {
            Self::Create { name, password: Some(password) }
            | Self::SetPassword { name, password, .. } => {
                admin.set_password(name, password, ITERATIONS).await
            }
            Self::Create { password: None, .. } => Ok(()),
            Self::Delete { name } => admin.delete_user(name).await,
        }
    }
}

/// A file without users prunes none. Nor does any file prune a super user, or the command's own.
pub(super) async fn changes(
    admin: &Admin,
    wanted: &[WantedUser],
    prunes: bool,
) -> Result<BTreeSet<UserChange>, Failure> {
    let mut changes = BTreeSet::new();
    if wanted.is_empty() {
        return Ok(changes);
    }
    let mut found = BTreeSet::from_iter(admin.users().await?.into_iter().map(|user| user.name));
    let login = admin.cluster().config().sasl.as_ref().and_then(|sasl| sasl.user_and_password());
    let is_own = |name: &str| login.is_some_and(|(user, _)| user == name);
    for WantedUser { name, password } in wanted {
        let name = name.clone();
        if !found.remove(&name) {
            changes.insert(UserChange::Create { name, password: password.clone() });
        } else if let Some(password) = password.clone()
            && !has_password(admin, &name, &password).await?
        {
            changes.insert(UserChange::SetPassword { is_own: is_own(&name), name, password });
        }
    }
    if prunes && !found.is_empty() {
        let unknown = "cannot prune users without knowing the super users; that needs \
                       DescribeConfigs on the cluster";
        let super_users = super_users(admin).await.ok_or_else(|| Failure::failed(unknown))?;
        let is_super = |name: &str| super_users.split(';').any(|it| it == format!("User:{name}"));
        found.retain(|name| !is_own(name) && !is_super(name));
        changes.extend(found.into_iter().map(|name| UserChange::Delete { name }));
    }
    Ok(changes)
}

/// False also if the cluster cannot tell, as Kafka cannot. The password is then set again.
async fn has_password(admin: &Admin, user: &str, password: &str) -> Result<bool, Error> {
    let describe = PasswordCommand::DescribeSalts { user: user.into() };
    let salts: Vec<(ScramMechanism, Vec<u8>, u32)> = match admin.job_command(user, &describe).await
    {
        Err(error) if error.is_retriable() => return Err(error),
        salts => salts.unwrap_or_default(),
    };
    if salts.is_empty() {
        return Ok(false);
    }
    let credentials = salts.into_iter().map(|(mechanism, salt, iterations)| {
        let salted = scram::salted(mechanism, password.as_bytes(), &salt, iterations);
        scram::credential(mechanism, &salted, &salt, iterations)
    });
    let compare = PasswordCommand::CompareCredentials {
        user: user.into(),
        credentials: credentials.collect(),
    };
    admin.job_command(user, &compare).await
}

/// A warning for each user who has ACLs, but will have neither a password nor an access key.
pub(super) async fn unknown(
    admin: &Admin,
    acls: &BTreeSet<Acl>,
    changes: &BTreeSet<UserChange>,
) -> Vec<String> {
    let mut named =
        BTreeSet::from_iter(acls.iter().filter_map(|acl| acl.principal.strip_prefix("User:")));
    // The subject of a certificate has a `=`.
    named.retain(|name| !["*", "ANONYMOUS"].contains(name) && !name.contains('='));
    if named.is_empty() {
        return Vec::new();
    }
    let Ok(users) = admin.users().await else { return Vec::new() };
    let keys =
        admin.job_command::<Vec<AccessKey>>("access keys", &KeyCommand::ListAccessKeys).await;
    let owners = keys.unwrap_or_default().into_iter().map(|key| key.user);
    let mut known = BTreeSet::from_iter(users.into_iter().map(|user| user.name).chain(owners));
    for change in changes {
        match change {
            UserChange::Delete { name } => known.remove(name),
            UserChange::Create { name, .. } | UserChange::SetPassword { name, .. } => {
                known.insert(name.clone())
            }
        };
    }
    let missing = named.into_iter().filter(|name| !known.contains(*name));
    let warning = |name| {
        format!(
            "ACLs name the user {name}, who does not exist; add [user.{name}], unless a certificate \
             or a token has that name"
        )
    };
    missing.map(warning).collect()
}
