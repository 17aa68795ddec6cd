//! Settings for listeners, authentication of clients and brokers, and authorization.

use std::path::PathBuf;
use std::time::Duration;

use synod_wire::security::{Mechanism, Protocol, ScramMechanism};

use super::{ClientAuth, HostPort, LogFormat, LogLevel, PeerTls, RequiredClaims};

/// A port for Kafka's clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// In capitals. Clients are led to the other brokers' listeners of the same name.
    pub name: String,
    pub address: HostPort,
    pub advertise: Option<HostPort>,
    pub protocol: Protocol,
    pub tls: TlsConfig,
    pub sasl: SaslConfig,
    pub oauth: OAuthConfig,
}

impl ListenerConfig {
    /// The name of the one that `listen` and `advertise` speak of.
    pub const PLAINTEXT: &str = "PLAINTEXT";

    /// Whether clients may log in with tokens.
    pub fn has_oauth(&self) -> bool {
        self.protocol.has_sasl() && self.sasl.mechanisms.contains(&Mechanism::OAuthBearer)
    }
}

/// Files in PEM, JKS or PKCS#12, and who a client with a certificate is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsConfig {
    pub certificate: Option<PathBuf>,
    /// `None`: in the certificate's file.
    pub key: Option<PathBuf>,
    pub ca_file: Option<PathBuf>,
    pub client_auth: ClientAuth,
    pub principal_rules: Box<str>,
    /// The key to use of a store with several. `None`: the most suitable one.
    pub key_alias: Option<Box<str>>,
    /// Each is a password or `file:PATH`.
    pub keystore_password: Option<Box<str>>,
    pub key_password: Option<Box<str>>,
    pub truststore_password: Option<Box<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SaslConfig {
    pub mechanisms: Vec<Mechanism>,
    /// After this time a client has to log in again. Zero: never.
    pub session_lifetime: Duration,
}

/// Which tokens are believed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OAuthConfig {
    /// A file or URL with the issuer's keys.
    pub jwks: Option<Box<str>>,
    /// Who signs the certificate of that URL. `None`: one of those that the system trusts.
    pub ca_file: Option<PathBuf>,
    pub issuer: Option<Box<str>>,
    /// Separated by commas; a token has to be for one of them.
    pub audience: Option<Box<str>>,
    /// Whether a token without any `aud` claim is accepted.
    pub allow_missing_audience: bool,
    pub subject_claim: Box<str>,
    pub groups_claim: Option<Box<str>>,
    /// Whether a token without `groups_claim` is in no group, instead of in unknown groups.
    pub allow_missing_groups: bool,
    pub allow_unverified_email: bool,
    pub required_claims: Option<RequiredClaims>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclConfig {
    pub enabled: bool,
    /// Principals that no rule binds.
    pub super_users: Vec<String>,
    pub allow_if_no_acl_found: bool,
}

/// Files that are not named here are those of [`TlsConfig`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeersConfig {
    pub tls: PeerTls,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    pub ca_file: Option<PathBuf>,
    /// Whether a broker that authenticates clients admits new brokers without mTLS.
    pub allow_unauthenticated_join: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpConfig {
    /// `None`: see [`Config::http_has_tls`](super::Config::http_has_tls).
    pub tls: Option<bool>,
    pub token_file: Option<PathBuf>,
}

/// The web console and the HTTP API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsoleConfig {
    pub enabled: bool,
    /// Whether it works without a login even where the HTTP port is exposed or others authenticate.
    pub allow_anonymous: bool,
    /// The only addresses, besides loopback, that may use it without a login.
    pub anonymous_clients: Option<Box<str>>,
    /// The addresses of reverse proxies, separated by commas.
    pub proxies: Option<Box<str>>,
    pub read_only: bool,
    /// More names that the `Host` header may have, separated by commas.
    pub hosts: Option<Box<str>>,
    /// The name of the listener that it connects to. `None`: the first that is suitable.
    pub listener: Option<String>,
    /// The CAs of that listener's certificates. `None`: `tls.ca_file`, or those of the system.
    pub ca_file: Option<PathBuf>,
    pub registry_url: Option<Box<str>>,
    pub registry_password_file: Option<PathBuf>,
    pub oidc_client_id: Option<Box<str>>,
    pub oidc_client_secret_file: Option<PathBuf>,
    pub oidc_scope: Option<Box<str>>,
    pub url: Option<Box<str>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    /// `None`: stderr.
    pub file: Option<PathBuf>,
    pub level: LogLevel,
    /// `None`: as all else that is logged.
    pub format: Option<LogFormat>,
}

impl Default for TlsConfig {
    fn default() -> TlsConfig {
        let (client_auth, principal_rules) = (ClientAuth::None, "DEFAULT".into());
        TlsConfig {
            certificate: None,
            key: None,
            ca_file: None,
            client_auth,
            principal_rules,
            key_alias: None,
            keystore_password: None,
            key_password: None,
            truststore_password: None,
        }
    }
}

impl Default for SaslConfig {
    fn default() -> SaslConfig {
        let [sha512, sha256] =
            [ScramMechanism::Sha512, ScramMechanism::Sha256].map(Mechanism::Scram);
        let mechanisms = vec![sha512, sha256, Mechanism::Plain];
        SaslConfig { mechanisms, session_lifetime: Duration::ZERO }
    }
}

impl Default for OAuthConfig {
    fn default() -> OAuthConfig {
        let subject_claim = "sub".into();
        OAuthConfig {
            jwks: None,
            ca_file: None,
            issuer: None,
            audience: None,
            allow_missing_audience: false,
            subject_claim,
            groups_claim: None,
            allow_missing_groups: false,
            allow_unverified_email: false,
            required_claims: None,
        }
    }
}
