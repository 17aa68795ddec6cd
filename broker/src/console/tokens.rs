//! The console's settings for bearer tokens and single sign-on.

use std::path::Path;
use std::sync::Arc;

use synod_client::ClientConfig;
use synod_client::security::Tls;
use synod_cluster::config::{Config, OAuthConfig};
use synod_console::{Provider, Tokens};
use synod_security::encoding::read_secret;
use synod_security::keystore;

pub(super) fn settings(
    config: &Config,
    oauth: &OAuthConfig,
    client: ClientConfig,
    advertised: Vec<String>,
) -> Result<Tokens, String> {
    let provider = config.console.oidc_client_id.as_ref().map(|id| provider(config, oauth, id));
    let oauth = oauth.clone();
    let groups_matter = config.acl.enabled && oauth.groups_claim.is_some();
    let has_groups = {
        let oauth = oauth.clone();
        move |claims: &_| synod_server::has_groups(claims, &oauth)
    };
    Ok(Tokens {
        client,
        advertised,
        user_of: Arc::new(move |claims| synod_server::token_user(claims, &oauth)),
        has_groups: if groups_matter { Some(Arc::new(has_groups)) } else { None },
        provider: provider.transpose()?.map(Arc::new),
    })
}

fn provider(config: &Config, oauth: &OAuthConfig, client_id: &str) -> Result<Provider, String> {
    let own = &config.console;
    let url =
        if config.http_has_tls() { "https://{host}/console" } else { "http://{host}/console" };
    let tls = trusting(oauth.ca_file.as_deref(), None).map(|it| it.rustls_config());
    Ok(Provider {
        issuer: oauth.issuer.as_deref().unwrap_or_default().into(),
        client_id: client_id.into(),
        client_secret: own.oidc_client_secret_file.as_deref().map(read_secret).transpose()?,
        scope: own.oidc_scope.as_deref().unwrap_or("openid profile email").into(),
        console_url: own.url.as_deref().unwrap_or(url).into(),
        http: synod_http::Client::new(tls).with_environment_proxies(),
        metadata: Default::default(),
    })
}

/// TLS with these CAs, or else the system's.
pub(super) fn trusting(path: Option<&Path>, password: Option<&str>) -> Result<Tls, String> {
    let Some(path) = path else { return Tls::with_system_cas().map_err(|it| it.to_string()) };
    let file = std::fs::read(path).map_err(|it| format!("cannot read {}: {it}", path.display()))?;
    Tls::with_ca(&keystore::authorities(&file, &keystore::password(password)?)?)
        .map_err(|it| it.to_string())
}
