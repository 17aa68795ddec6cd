//! The connection settings of one source, and the merging of several sources.

use std::env::{self, VarError};
use std::fmt::{self, Display};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::Args;
use serde::{Deserialize, Serialize, Serializer};
use synod_client::security::{Mechanism, Sasl, ScramMechanism, Tls, pem};
pub(crate) use synod_security::encoding::secret;
use synod_security::keystore;

use super::oauth::TokenEndpoint;
use crate::terminal::prompt;

/// No file of settings or certificates is larger; a device that was named by accident has no end.
const MAX_FILE_SIZE: u64 = 16 << 20;

// The flags, and the keys of a profile. Variables are not left to clap: it would show their values
// in the help, and `profile set` would store them.
#[derive(Debug, Clone, Default, PartialEq, Args, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Settings {
    #[arg(skip)]
    pub(crate) brokers: Option<Vec<String>>,
    /// Connect with TLS; implied by the other --tls flags [env: SYNOD_CLIENT_TLS]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true,
        default_missing_value = "true", hide_possible_values = true, help_heading = "Security")]
    pub(super) tls: Option<bool>,
    /// Trust these CA certificates (PEM) instead of the system's [env: SYNOD_CLIENT_TLS_CA]
    #[arg(long = "tls-ca", alias = "tls-authority")]
    #[arg(value_name = "FILE", value_hint = PATH, help_heading = "Security")]
    #[serde(alias = "tls_ca")]
    pub(super) tls_authority: Option<Source>,
    /// Present this client certificate (PEM) for mTLS [env: SYNOD_CLIENT_TLS_CERTIFICATE]
    #[arg(long, alias = "tls-cert")]
    #[arg(value_name = "FILE", value_hint = PATH, help_heading = "Security")]
    pub(super) tls_certificate: Option<Source>,
    /// Read the private key from this file instead of the certificate file [env:
    /// SYNOD_CLIENT_TLS_KEY]
    #[arg(long, value_name = "FILE", value_hint = PATH, help_heading = "Security")]
    pub(super) tls_key: Option<Source>,
    #[arg(skip)]
    #[serde(skip)]
    pub(super) any_host_name: bool,
    /// Authenticate as this SASL user [env: SYNOD_CLIENT_USER]
    #[arg(long, value_name = "NAME", help_heading = "Security")]
    pub(crate) user: Option<String>,
    /// Read the password from this file instead of prompting [env: SYNOD_CLIENT_PASSWORD_FILE,
    /// SYNOD_CLIENT_PASSWORD]
    #[arg(long, value_name = "FILE", value_hint = PATH, help_heading = "Security")]
    pub(super) password_file: Option<Source>,
    /// Use this SASL mechanism: SCRAM-SHA-512 (default), SCRAM-SHA-256 or PLAIN [env:
    /// SYNOD_CLIENT_MECHANISM]
    #[arg(long, value_name = "NAME", value_parser = mechanism_name, help_heading = "Security")]
    pub(super) mechanism: Option<String>,
    /// Authenticate with the OAUTHBEARER token in this file, which is read again for each
    /// authentication [env: SYNOD_CLIENT_TOKEN_FILE]
    #[arg(long, value_name = "FILE", conflicts_with = "user", help_heading = "Security")]
    pub(super) token_file: Option<PathBuf>,
    #[arg(skip)]
    #[serde(skip)]
    pub(super) token_endpoint: Option<TokenEndpoint>,
}

const PATH: clap::ValueHint = clap::ValueHint::FilePath;

impl Settings {
    pub(super) fn of_variables() -> Result<Self, String> {
        let tls = variable::<String>("SYNOD_CLIENT_TLS")?.map(|it| match &*it.to_lowercase() {
            "true" | "1" | "yes" | "on" => Ok(true),
            "false" | "0" | "no" | "off" => Ok(false),
            _ => Err("SYNOD_CLIENT_TLS: expected true or false"),
        });
        let password = variable("SYNOD_CLIENT_PASSWORD")?.map(Source::Text);
        Ok(Self {
            tls: tls.transpose()?,
            tls_authority: variable("SYNOD_CLIENT_TLS_CA")?,
            tls_certificate: variable("SYNOD_CLIENT_TLS_CERTIFICATE")?,
            tls_key: variable("SYNOD_CLIENT_TLS_KEY")?,
            user: variable("SYNOD_CLIENT_USER")?,
            password_file: password.or(variable("SYNOD_CLIENT_PASSWORD_FILE")?),
            mechanism: variable("SYNOD_CLIENT_MECHANISM")?,
            token_file: variable("SYNOD_CLIENT_TOKEN_FILE")?,
            ..Self::default()
        })
    }

    /// These settings, with what they lack from `lower`: but never somebody else's secret.
    pub(crate) fn over(self, mut lower: Self) -> Self {
        if self.token_file.is_some() || self.token_endpoint.is_some() {
            (lower.token_file, lower.token_endpoint) = (None, None);
            (lower.user, lower.password_file, lower.mechanism) = (None, None, None);
        }
        if self.user.is_some()
            && (lower.token_file.take().is_some() || lower.token_endpoint.take().is_some())
        {
            lower.mechanism = None;
        }
        if self.user.is_some() && lower.user.is_some() && self.user != lower.user {
            lower.password_file = None;
        }
        if self.tls_certificate.is_some() && lower.tls_certificate.is_some() {
            lower.tls_key = None;
        }
        Self {
            tls: self.wants_tls().or(lower.wants_tls()),
            brokers: self.brokers.or(lower.brokers),
            tls_authority: self.tls_authority.or(lower.tls_authority),
            tls_certificate: self.tls_certificate.or(lower.tls_certificate),
            tls_key: self.tls_key.or(lower.tls_key),
            any_host_name: self.any_host_name || lower.any_host_name,
            user: self.user.or(lower.user),
            password_file: self.password_file.or(lower.password_file),
            mechanism: self.mechanism.or(lower.mechanism),
            token_file: self.token_file.or(lower.token_file),
            token_endpoint: self.token_endpoint.or(lower.token_endpoint),
        }
    }

    /// With relative paths taken from this directory.
    pub(crate) fn within(mut self, directory: &Path) -> Self {
        let Self { tls_authority, tls_certificate, tls_key, password_file, token_endpoint, .. } =
            &mut self;
        let endpoint_ca = token_endpoint.as_mut().map(|it| &mut it.ca);
        for source in
            [tls_authority, tls_certificate, tls_key, password_file].into_iter().chain(endpoint_ca)
        {
            if let Some(Source::File(path) | Source::Store { path, .. }) = source {
                *path = directory.join(&path);
            }
        }
        self.token_file = self.token_file.map(|path| directory.join(path));
        self
    }

    pub(crate) fn wants_tls(&self) -> Option<bool> {
        let files = [&self.tls_authority, &self.tls_certificate, &self.tls_key];
        self.tls.or(files.into_iter().any(Option::is_some).then_some(true))
    }

    pub(super) fn load_tls(&self) -> Result<Option<Tls>, String> {
        if self.wants_tls() != Some(true) {
            return Ok(None);
        }
        let mut tls = trusting(self.tls_authority.as_ref())?;
        match (&self.tls_certificate, &self.tls_key) {
            (None, None) => {}
            (None, Some(_)) => return Err("--tls-key requires --tls-certificate".into()),
            (Some(certificate), key) => tls = with_identity(tls, certificate, key.as_ref())?,
        }
        Ok(Some(if self.any_host_name { tls.any_host_name() } else { tls }))
    }

    pub(super) fn load_sasl(&self, may_ask: bool) -> Result<Option<Sasl>, String> {
        let mechanism = self.mechanism.as_deref().map(Mechanism::from_str).transpose();
        let mechanism = mechanism.map_err(|reason| format!("invalid SASL mechanism: {reason}"))?;
        let password = |user| match &self.password_file {
            Some(source) => source.secret(),
            None if may_ask && prompt::is_possible() => {
                prompt::secret(&format!("Password for {user}"))
            }
            None => Err(format!("user {user} needs --password-file or SYNOD_CLIENT_PASSWORD")),
        };
        Ok(Some(match (mechanism, &self.user, &self.token_file) {
            (None, None, None) => return Ok(None),
            (None, Some(_), Some(_)) => return Err("specify a user or a token, not both".into()),
            (None | Some(Mechanism::OAuthBearer), _, Some(path)) => Sasl::token_file(path),
            (Some(it @ Mechanism::OAuthBearer), ..) => {
                self.token_endpoint.as_ref().ok_or(format!("{it} needs --token-file"))?.sasl()
            }
            (Some(it), None, _) => return Err(format!("{it} needs a user (--user)")),
            (Some(Mechanism::Plain), Some(user), _) => Sasl::plain(user, password(user)?),
            (Some(Mechanism::Scram(it)), Some(user), _) => Sasl::scram(it, user, password(user)?),
            (None, Some(user), None) => Sasl::scram(ScramMechanism::Sha512, user, password(user)?),
        }))
    }
}

fn with_identity(tls: Tls, certificate: &Source, key: Option<&Source>) -> Result<Tls, String> {
    let chain = certificate.read()?;
    if let Source::Store { password, key_password: Some(key_password), .. } = certificate
        && keystore::is_store(&chain)
    {
        let keys = certificate.context(keystore::keys(&chain, password, key_password))?;
        return Ok(tls.identities(keys.into_values()));
    }
    certificate.context(pem::certificates(&chain))?;
    let key = match key {
        Some(source) => {
            let key = source.read()?;
            source.context(pem::private_key(&key))?;
            key
        }
        None => pem::private_key(&chain).map(|_| chain.clone()).map_err(|reason| {
            format!("{certificate} (used as the key file, since --tls-key is not set): {reason}")
        })?,
    };
    tls.identity(&chain, &key).map_err(|error| error.to_string())
}

/// TLS with this authority, or else the system's.
pub(crate) fn trusting(authority: Option<&Source>) -> Result<Tls, String> {
    let tls = match authority {
        Some(source) => Tls::with_ca(&source.read_cas()?),
        None => Tls::with_system_cas(),
    };
    tls.map_err(|error| error.to_string())
}

pub(super) fn mechanism_name(text: &str) -> Result<String, String> {
    text.parse().map(|mechanism: Mechanism| mechanism.to_string())
}

/// The value of a variable; an empty one is not set.
pub(super) fn variable<T: From<String>>(name: &str) -> Result<Option<T>, String> {
    match env::var(name) {
        Err(VarError::NotUnicode(_)) => Err(format!("{name} is not UTF-8")),
        value => Ok(value.ok().filter(|value| !value.is_empty()).map(T::from)),
    }
}

/// A file, or its content in its place. Only a path is ever shown.
#[derive(Clone, PartialEq, Deserialize)]
#[serde(from = "String")]
pub(crate) enum Source {
    File(PathBuf),
    Text(String),
    /// A file that may be JKS or PKCS#12. A truststore has no password for keys.
    Store {
        path: PathBuf,
        password: String,
        key_password: Option<String>,
    },
}

impl Source {
    pub(super) fn read(&self) -> Result<Vec<u8>, String> {
        let path = match self {
            Self::Text(text) => return Ok(text.clone().into_bytes()),
            Self::File(path) | Self::Store { path, .. } => path,
        };
        let mut bytes = Vec::new();
        match File::open(path).and_then(|file| file.take(MAX_FILE_SIZE).read_to_end(&mut bytes)) {
            Ok(size) if (size as u64) < MAX_FILE_SIZE => Ok(bytes),
            Ok(_) => Err(format!("{self} is too large")),
            Err(error) => Err(format!("cannot read {self}: {error}")),
        }
    }

    /// The password or token in it.
    pub(crate) fn secret(&self) -> Result<String, String> {
        secret(&self.read()?).map_err(|reason| format!("{self}: {reason}"))
    }

    /// The CA certificates as PEM. They are checked here, so that an error names the file.
    fn read_cas(&self) -> Result<Vec<u8>, String> {
        let password = if let Self::Store { password, .. } = self { password } else { "" };
        let bytes = self.context(keystore::authorities(&self.read()?, password))?;
        self.context(pem::authorities(&bytes))?;
        Ok(bytes)
    }

    fn context<T>(&self, result: Result<T, String>) -> Result<T, String> {
        result.map_err(|reason| format!("{self}: {reason}"))
    }
}

impl From<String> for Source {
    /// A key that is given where its path belongs must not be quoted as a file that is not there.
    fn from(text: String) -> Self {
        if text.contains("-----BEGIN") { Self::Text(text) } else { Self::File(text.into()) }
    }
}

impl Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) | Self::Store { path, .. } => path.display().fmt(f),
            Self::Text(_) => f.write_str("the inline value"),
        }
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

impl Serialize for Source {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::File(path) | Self::Store { path, .. } => path.serialize(serializer),
            Self::Text(_) => {
                Err(serde::ser::Error::custom("a profile stores file paths, not file contents"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merging_fills_missing_settings_but_not_another_users_secrets() {
        let of = |text: &str| toml::from_str::<Settings>(&text.replace(' ', "\n")).unwrap();
        for (upper, lower, both) in [
            ("user='a'", "password_file='p'", "user='a' password_file='p'"),
            ("user='a'", "user='a' password_file='p'", "user='a' password_file='p'"),
            ("user='a'", "user='b' password_file='p' tls=true", "user='a' tls=true"),
            ("user='a'", "token_file='t' mechanism='OAUTHBEARER'", "user='a'"),
            ("token_file='t'", "user='a' mechanism='PLAIN'", "token_file='t'"),
            ("tls_authority='c'", "tls=false", "tls_authority='c' tls=true"),
            ("tls_ca='c'", "tls_authority='d'", "tls_authority='c' tls=true"),
            ("tls=false", "tls_authority='c'", "tls_authority='c' tls=false"),
        ] {
            assert_eq!(of(upper).over(of(lower)), of(both));
        }
    }

    #[test]
    fn password_file_must_have_one_line_in_any_encoding() {
        for file in [&b"a "[..], b"a \n", b"\xef\xbb\xbfa \r\n\r\n", b"\xff\xfea\0 \0\r\0\n\0"] {
            assert_eq!(secret(file).unwrap(), "a ");
        }
        for bad in [&b""[..], b"\n", b"a\nb", b"a\0b\0", b"\xe4"] {
            secret(bad).unwrap_err();
        }
    }
}
