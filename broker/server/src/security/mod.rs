//! Authentication of clients and brokers: certificates, passwords and tokens.

pub(crate) mod audit;
mod callers;
mod certificate;
mod claims;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzz;
mod jwks;
mod jwt;
mod peers;
mod principal_rules;
mod sasl;
mod scram;
pub(crate) mod throttles;
mod tls;
pub(crate) mod tokens;
mod trust;
mod watched;

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::CertificateDer;
use synod_cluster::config::{ClientAuth, Config, ListenerConfig, TlsConfig};

pub use self::callers::sign_caller;
pub(crate) use self::callers::verify_caller;
pub use self::claims::{has_groups, token_user};
use self::jwks::Jwks;
pub(crate) use self::peers::{PeerSecurity, TLS_HANDSHAKE, dialer_in};
use self::principal_rules::PrincipalRules;
pub(crate) use self::sasl::{Exchange, Failure, Step, bearer, check_password, check_token};
pub(crate) use self::watched::read_file;
use self::watched::{Watched, Watcher};

/// The name of a client that has proved none.
pub(crate) const ANONYMOUS: &str = "ANONYMOUS";

/// All that the configuration says of security, with its files read.
#[derive(Debug)]
pub(crate) struct Security {
    pub(crate) listeners: Vec<Arc<Listener>>,
    /// The port for etcd's clients.
    pub(crate) kv: Option<Arc<Listener>>,
    pub(crate) sqs: Option<Arc<Listener>>,
    pub(crate) registry: Option<Arc<Listener>>,
    pub(crate) peers: PeerSecurity,
    pub(crate) http: HttpSecurity,
    pub(crate) watcher: Watcher,
}

impl Security {
    /// # Errors
    /// A file or a rule cannot be used.
    pub(crate) fn load(config: &Config) -> Result<Security, String> {
        let mut watcher = Watcher::default();
        let listeners = config.client_listeners().into_iter().map(|it| {
            let name = it.name.clone();
            Listener::load(it, &[], &mut watcher)
                .map_err(|error| format!("listener {name}: {error}"))
        });
        let listeners = listeners.collect::<Result<_, _>>()?;
        let kv =
            config.kv_listener().map(|it| Listener::load(it, &["h2", "http/1.1"], &mut watcher));
        let kv = kv.transpose().map_err(|error| format!("kv_listen: {error}"))?;
        let sqs = config.sqs_listener().map(|it| Listener::load(it, &["http/1.1"], &mut watcher));
        let sqs = sqs.transpose().map_err(|error| format!("sqs_listen: {error}"))?;
        let registry = config
            .registry_listener()
            .map(|port| Listener::load(port, &["http/1.1"], &mut watcher));
        let registry = registry.transpose().map_err(|error| format!("registry_listen: {error}"))?;
        let peers =
            PeerSecurity::load(config, &mut watcher).map_err(|it| format!("peers: {it}"))?;
        let http = HttpSecurity::load(config, &mut watcher).map_err(|it| format!("HTTP: {it}"))?;
        let acl = &config.acl;
        if acl.enabled && acl.super_users.is_empty() && !acl.allow_if_no_acl_found {
            tracing::warn!(
                "acl.super_users is empty: only principals with Alter on the cluster can change ACLs"
            );
        }
        Ok(Security { listeners, kv, sqs, registry, peers, http, watcher })
    }
}

/// A port for clients, with what checks them.
#[derive(Debug)]
pub(crate) struct Listener {
    pub(crate) config: ListenerConfig,
    tls: Option<Watched<ServerConfig>>,
    principal_rules: PrincipalRules,
    jwks: Option<Jwks>,
}

impl Listener {
    /// `alpn`: the protocols that TLS offers.
    fn load(
        config: ListenerConfig,
        alpn: &'static [&str],
        watcher: &mut Watcher,
    ) -> Result<Arc<Listener>, String> {
        let has_tls = config.protocol.has_tls();
        let server = |identity: &tls::Identity| {
            let mut server = identity.server()?;
            server.alpn_protocols = alpn.iter().map(|it| it.as_bytes().to_vec()).collect();
            Ok(server)
        };
        Ok(Arc::new(Listener {
            tls: has_tls.then(|| tls::watch(&config.tls, watcher, server)).transpose()?,
            principal_rules: config.tls.principal_rules.parse()?,
            jwks: config.has_oauth().then(|| Jwks::load(&config.oauth, watcher)).transpose()?,
            config,
        }))
    }

    pub(crate) fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.tls.as_ref().map(Watched::current)
    }

    /// Who a client is that does not log in.
    pub(crate) fn user_of(&self, shown: Option<&CertificateDer<'_>>) -> Result<String, Failure> {
        let Some(shown) = shown else { return Ok(ANONYMOUS.into()) };
        let subject = certificate::name(shown).map_err(|reason| Failure::new("", reason))?;
        let user = self.principal_rules.apply(&subject);
        user.ok_or_else(|| Failure::new(&subject, "no rule in tls.principal_rules matches"))
    }
}

/// What guards the HTTP port.
#[derive(Clone, Debug, Default)]
pub(crate) struct HttpSecurity {
    tls: Option<Watched<ServerConfig>>,
    needs_token: bool,
    tokens: Option<Watched<Vec<String>>>,
}

impl HttpSecurity {
    fn load(config: &Config, watcher: &mut Watcher) -> Result<HttpSecurity, String> {
        let files = TlsConfig { client_auth: ClientAuth::None, ..config.port_tls() };
        let tls = config.http_has_tls().then(|| tls::watch(&files, watcher, |it| it.server()));
        let tokens = config.http.token_file.as_ref().map(|it| watcher.watch_file(it, read_tokens));
        let needs_token = config.http_needs_token();
        if needs_token && tokens.is_none() {
            tracing::info!(
                "/metrics is closed, like the listeners; set http.token_file to scrape it"
            );
        }
        Ok(HttpSecurity { tls: tls.transpose()?, needs_token, tokens: tokens.transpose()? })
    }

    pub(crate) fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.tls.as_ref().map(Watched::current)
    }

    /// Whether a request with this `Authorization` is served.
    pub(crate) fn admits(&self, authorization: &str) -> bool {
        let Some(tokens) = &self.tokens else { return !self.needs_token };
        let Some(given) = sasl::bearer(authorization) else { return false };
        tokens.current().iter().any(|token| scram::is_same(token.as_bytes(), given.as_bytes()))
    }
}

fn read_tokens(text: &str) -> Result<Vec<String>, String> {
    let lines = text.split(['\r', '\n']).map(str::trim).filter(|it| !it.is_empty());
    let tokens: Vec<String> = lines.map(Into::into).collect();
    match !tokens.is_empty() && tokens.concat().bytes().all(|byte| byte.is_ascii_graphic()) {
        true => Ok(tokens),
        false => Err("expected one token per line, in ASCII without spaces".into()),
    }
}
