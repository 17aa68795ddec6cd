//! Builds rustls configurations from certificate and key files.
//!
//! Session resumption is off, so each connection is validated against the current CAs and time.

use std::collections::BTreeMap;
use std::mem;
use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::UnixTime;
use rustls::server::NoServerSessionStorage;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, ConfigBuilder, ServerConfig, WantsVerifier};
use synod_cluster::config::{ClientAuth, TlsConfig};
use synod_security::key_choice::Suitability;
use synod_security::{certified_key, keystore, pem, provider};
use webpki::KeyUsage;

use super::certificate;
use super::trust::Trust;
use super::watched::{Content, Watched, Watcher};
use crate::clock::unix_time_ms;

/// This broker's certificate with its key, and whom it trusts.
pub(super) struct Identity {
    pub(super) own: Arc<CertifiedKey>,
    pub(super) trust: Arc<Trust>,
    /// Whether these are the files that the broker starts with.
    pub(super) is_first: bool,
}

/// Keeps what `make` makes of the files up to date.
pub(super) fn watch<T: Send + Sync + 'static>(
    config: &TlsConfig,
    watcher: &mut Watcher,
    make: impl Fn(&Identity) -> Result<T, String> + Send + 'static,
) -> Result<Watched<T>, String> {
    watch_preferring(config, watcher, |_| true, make)
}

/// As [`watch`], with a preference among the keys of a store.
pub(super) fn watch_preferring<T: Send + Sync + 'static>(
    config: &TlsConfig,
    watcher: &mut Watcher,
    is_preferred: impl Fn(&CertifiedKey) -> bool + Send + 'static,
    make: impl Fn(&Identity) -> Result<T, String> + Send + 'static,
) -> Result<Watched<T>, String> {
    let client_auth = config.client_auth;
    let chain = config.certificate.as_deref().ok_or("tls.certificate is not set")?;
    let key = config.key.as_deref().unwrap_or(chain);
    let authority = config.ca_file.as_deref().filter(|_| client_auth != ClientAuth::None);
    let paths: Vec<&Path> = [chain, key].into_iter().chain(authority).collect();
    let (mut is_first, config) = (true, config.clone());
    watcher.watch(&paths, move |files| {
        let trusted =
            |file: &[u8]| keystore::authorities(file, &password(&config.truststore_password)?);
        let own = own_key(&files[0], &files[1], &config, &is_preferred)?;
        let read = files[0].parse(|_| certificate::read(&own.cert[0]))?;
        let trust =
            files.get(2).map(|file| file.parse(|it| Trust::parse(&trusted(it)?, client_auth)));
        let trust = Arc::new(trust.transpose()?.unwrap_or_else(|| Trust::empty(client_auth)));
        let identity = Identity { own: Arc::new(own), trust, is_first: mem::take(&mut is_first) };
        identity.reject_renewal(files[0].parse(|_| read.check_date(unix_time_ms() / 1000)))?;
        identity.reject_renewal(files[0].parse(|_| identity.check_server_usage()))?;
        Ok((files[0].parse(|_| make(&identity))?, Some(read.not_after)))
    })
}

fn password(setting: &Option<Box<str>>) -> Result<String, String> {
    keystore::password(setting.as_deref())
}

fn own_key(
    chain_file: &Content,
    key_file: &Content,
    config: &TlsConfig,
    is_preferred: impl Fn(&CertifiedKey) -> bool,
) -> Result<CertifiedKey, String> {
    let of_store = password(&config.keystore_password)?;
    let of_key = password(&config.key_password)?;
    if chain_file == key_file && key_file.parse(|it| Ok(keystore::is_store(it)))? {
        return key_file.parse(|store| {
            let keys = keystore::keys(store, &of_store, &of_key)?;
            choose_key(keys, config.key_alias.as_deref(), is_preferred)
        });
    }
    let open = |file: &[u8]| keystore::identity(file, &of_store, &of_key);
    let chain = chain_file.parse(|bytes| pem::certificates(&open(bytes)?))?;
    key_file.parse(|bytes| certified_key(chain, pem::private_key(&open(bytes)?)?))
}

fn choose_key(
    mut keys: BTreeMap<String, CertifiedKey>,
    wanted_alias: Option<&str>,
    is_preferred: impl Fn(&CertifiedKey) -> bool,
) -> Result<CertifiedKey, String> {
    let aliases = Vec::from_iter(keys.keys().cloned());
    keys.retain(|alias, _| wanted_alias.is_none_or(|it| it.eq_ignore_ascii_case(alias)));
    let best = keys
        .into_iter()
        .min_by_key(|(_, key)| (!is_preferred(key), Suitability::of(key, KeyUsage::server_auth())));
    let (alias, key) =
        best.ok_or_else(|| format!("tls.key_alias is none of the usable keys {aliases:?}"))?;
    if aliases.len() > 1 {
        tracing::info!("using the key {alias:?} of a key store with {aliases:?}");
    }
    Ok(key)
}

/// The beginning of the settings of a side that dials.
pub(super) fn dialing() -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, String> {
    let builder = ClientConfig::builder_with_provider(provider());
    builder.with_safe_default_protocol_versions().map_err(|it| it.to_string())
}

impl Identity {
    /// For a fault that others may not see: their clocks and CAs may differ from this machine's.
    /// New files with it are rejected. At startup there are no better ones, so it is only logged.
    pub(super) fn reject_renewal(&self, check: Result<(), String>) -> Result<(), String> {
        match check {
            Err(error) if self.is_first => tracing::error!("{error}"),
            check => check?,
        }
        Ok(())
    }

    /// Checks this broker's certificate as it would check that of another.
    pub(super) fn verify_own(&self, usage: KeyUsage) -> Result<(), rustls::Error> {
        self.trust.verify(self.own.end_entity_cert()?, &self.own.cert[1..], usage, UnixTime::now())
    }

    fn check_server_usage(&self) -> Result<(), String> {
        match self.verify_own(KeyUsage::server_auth()) {
            Err(rustls::Error::InvalidCertificate(CertificateError::InvalidPurpose)) => Err(
                "clients will reject this certificate; issue it with the extended key usage serverAuth".into(),
            ),
            _ => Ok(()),
        }
    }

    pub(super) fn server(&self) -> Result<ServerConfig, String> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|it| it.to_string())?
            .with_client_cert_verifier(self.trust.clone())
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(self.own.clone())));
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    pub(super) fn client(
        &self,
        verifier: Arc<dyn ServerCertVerifier>,
    ) -> Result<ClientConfig, String> {
        let own = Arc::new(SingleCertAndKey::from(self.own.clone()));
        let builder = dialing()?.dangerous().with_custom_certificate_verifier(verifier);
        let mut config = builder.with_client_cert_resolver(own);
        config.resumption = Resumption::disabled();
        Ok(config)
    }
}
