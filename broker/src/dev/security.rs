//! SASL, ACLs and TLS for the clients of a throwaway cluster.
//!
//! The supervisor uses a listener of its own without either, as the super user `ANONYMOUS`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;
use synod_server::random_id;
use synod_wire::Uuid;

/// No file of a service is likely to declare a user with this name.
const USER: &str = "synod-dev";

/// What clients must use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct Protection {
    /// Require SASL, and enforce the ACLs of --apply
    #[arg(long)]
    sasl: bool,
    /// Require TLS, with a new CA
    #[arg(long = "tls", id = "requires_tls")]
    tls: bool,
}

/// What a client needs in order to connect. The keys are those of `--json`.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Security {
    /// For `security.protocol`.
    protocol: &'static str,
    /// A super user.
    #[serde(flatten)]
    pub(super) login: Option<Login>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ca_file: Option<PathBuf>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Login {
    pub(super) user: &'static str,
    pub(super) password: String,
}

impl Security {
    pub(super) fn new(wanted: Protection, directory: &Path) -> std::io::Result<Security> {
        let protocol = match wanted {
            Protection { sasl: false, tls: false } => "PLAINTEXT",
            Protection { sasl: false, tls: true } => "SSL",
            Protection { sasl: true, tls: false } => "SASL_PLAINTEXT",
            Protection { sasl: true, tls: true } => "SASL_SSL",
        };
        let id = random_id().map_err(std::io::Error::other)?;
        let login = wanted.sasl.then(|| Login { user: USER, password: Uuid(id).to_string() });
        Ok(Security { protocol, login, ca_file: wanted.tls.then(|| directory.join("tls/ca.pem")) })
    }

    /// Where `synod cert` must write.
    pub(super) fn tls_directory(&self) -> Option<&Path> {
        self.ca_file.as_deref()?.parent()
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.ca_file.is_some() { "https" } else { "http" }
    }

    /// The brokers' settings, followed by the user's `own`.
    pub(super) fn settings(&self, has_file: bool, own: &[(String, String)]) -> Vec<String> {
        let mut settings = vec![format!("listener.client.protocol={}", self.protocol)];
        if has_file || self.login.is_some() {
            settings.push("acl.enabled=true".into());
        }
        if let Some(directory) = self.tls_directory() {
            settings.push(format!("tls.certificate={}/node-1.pem", directory.display()));
            settings.push(format!("tls.key={}/node-1.key", directory.display()));
            settings.push(format!("tls.ca_file={}/ca.pem", directory.display()));
            settings.extend(["http", "registry", "sqs"].map(|port| format!("{port}.tls=true")));
        }
        let mut super_users = format!("acl.super_users=User:ANONYMOUS;User:{USER}");
        for (key, value) in own {
            match &**key {
                "acl.super_users" => super_users += &format!(";{value}"),
                _ => settings.push(format!("{key}={value}")),
            }
        }
        settings.push(super_users);
        settings
    }

    /// The variables that let the commands of `synod` connect.
    pub(super) fn variables(&self) -> Vec<(&'static str, String)> {
        let mut variables = Vec::new();
        if let Some(Login { user, password }) = &self.login {
            variables.push(("SYNOD_CLIENT_USER", (*user).into()));
            variables.push(("SYNOD_CLIENT_PASSWORD", password.clone()));
        }
        variables.extend(
            self.ca_file.iter().map(|it| ("SYNOD_CLIENT_TLS_CA", it.display().to_string())),
        );
        variables
    }
}
