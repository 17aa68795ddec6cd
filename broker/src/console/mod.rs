//! Connects the web console and the SQS API to a broker, and decides who may use them.

mod tokens;

use std::hash::{DefaultHasher, Hasher};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use synod_cli::records::Registry;
use synod_client::ClientConfig;
use synod_client::cluster::Topic;
use synod_client::security::Mechanism;
use synod_cluster::config::{ClientAuth, Config, ListenerConfig};
use synod_cluster::metadata::MetadataImage;
use synod_console::{Console, PasswordVersions, Settings};
use synod_server::gateway::Service;
use synod_server::http;
use synod_wire::jobs::JobsOf;
use synod_wire::security::Protocol;

/// How long a page waits for a broker that does not accept connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a page waits for a response, retries included.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The console of a broker whose Kafka listeners have these addresses, or why it is off.
pub(crate) fn make(
    config: &Config,
    addresses: &[SocketAddr],
    image: http::CurrentImage,
    jobs: JobsOf,
    is_cut_off: http::IsCutOff,
) -> Result<http::Console, String> {
    let mut settings = settings(config, addresses)?;
    let image = Arc::new(image);
    let sign_caller = {
        let image = image.clone();
        Arc::new(move |address| synod_server::sign_caller(image().security(), address))
    };
    let is_current = {
        let image = image.clone();
        Arc::new(move |topic: &Topic| is_current(&image(), topic))
    };
    settings.password_versions = PasswordVersions::new(move |user| {
        let mut hasher = DefaultHasher::new();
        if let Some(credentials) = image().security().users.get(user) {
            credentials.values().for_each(|it| hasher.write(&it.stored_key));
        }
        hasher.finish()
    });
    let settings =
        settings.with_jobs(jobs).with_signed_callers(sign_caller).with_topic_check(is_current);
    let console = Console::new(settings.with_majority_check(is_cut_off));
    Ok(Box::new(move |request, peer| {
        let console = console.clone();
        Box::pin(async move { console.respond(request, peer).await.map(BodyExt::boxed_unsync) })
    }))
}

fn is_current(image: &MetadataImage, cached: &Topic) -> bool {
    image.topic(&cached.name).is_some_and(|topic| {
        let leaders =
            topic.partitions.iter().map(|it| image.is_live(it.leader).then(|| it.leader.as_wire()));
        topic.id.bytes() == cached.id.0 && leaders.eq(cached.partitions.iter().map(|it| it.leader))
    })
}

/// The SQS API. It accepts any key only where the console needs no login, and would need none on
/// the SQS port either.
pub(crate) fn sqs(config: &Config) -> Service {
    let (mut config, listeners) = (config.clone(), config.client_listeners());
    config.console.enabled = true;
    config.console.allow_anonymous &=
        config.console.anonymous_clients.take().is_none() && !config.console.read_only;
    if let Some(exposed) = config.sqs_listen.clone().filter(|it| !it.is_loopback()) {
        config.http_listen = exposed;
    }
    let is_open =
        choose_listener(&config, &listeners).is_ok_and(|it| !listeners[it].protocol.has_sasl());
    Service { needs_login: !is_open, respond: synod_sqs::respond }
}

fn settings(config: &Config, addresses: &[SocketAddr]) -> Result<Settings, String> {
    let listeners = config.client_listeners();
    let index = choose_listener(config, &listeners)?;
    let (listener, own) = (&listeners[index], &config.console);
    let mut settings = Settings::new(client(config, listener, addresses[index])?);
    settings.mechanisms = password_mechanisms(listener);
    // PLAIN works for every user, but without TLS it reveals the password. A KV port without TLS
    // takes nothing else.
    let prefers_plain = listener.protocol.has_tls()
        || config.kv_listener().is_some_and(|it| it.protocol == Protocol::SaslPlaintext);
    settings.mechanisms.sort_by_key(|it| (*it == Mechanism::Plain) != prefers_plain);
    settings.advertised = advertised(&listeners, addresses, index);
    if listener.protocol.has_sasl()
        && let Some(it) = listeners.iter().position(|it| is_usable(config, it) && it.has_oauth())
    {
        let client = client(config, &listeners[it], addresses[it])?;
        settings.tokens = Some(tokens::settings(
            config,
            &listeners[it].oauth,
            client,
            advertised(&listeners, addresses, it),
        )?);
    }
    let client = |name: &str| name.trim().parse().ok().or_else(gateway);
    settings.anonymous_clients =
        own.anonymous_clients.as_ref().map(|it| it.split(',').filter_map(client).collect());
    let proxies = own.proxies.iter().flat_map(|list| list.split(','));
    settings.proxies = proxies.filter_map(|address| address.trim().parse().ok()).collect();
    settings.read_only = own.read_only;
    if let Some(url) = &own.registry_url {
        let url = Registry::url_with_password(url, own.registry_password_file.as_deref())
            .map_err(|error| format!("console.registry_password_file: {error}"))?;
        Registry::new(&url).map_err(|error| format!("console.registry_url: {error}"))?;
        settings.registry_url = Some(url);
    }
    let advertised = listeners.iter().map(|it| &it.advertise).chain([&config.peer_advertise]);
    let known = advertised.flatten().chain([&config.http_listen]).map(|it| it.host());
    let configured = own.hosts.iter().flat_map(|hosts| hosts.split(',')).map(str::trim);
    let of_url = own.url.as_ref().and_then(|it| it.split(['/', ':']).nth(3));
    settings.hosts = known.chain(configured).chain(of_url).map(Into::into).collect();
    Ok(settings)
}

/// The addresses of a listener, and of the others with its protocol.
fn advertised(listeners: &[ListenerConfig], addresses: &[SocketAddr], index: usize) -> Vec<String> {
    let similar =
        (0..listeners.len()).filter(|it| listeners[*it].protocol == listeners[index].protocol);
    let address = |it: usize| match (&listeners[it].advertise, addresses[it]) {
        (Some(name), _) => name.to_string(),
        (None, bound) if bound.ip().is_unspecified() => format!(":{}", bound.port()),
        (None, bound) => bound.to_string(),
    };
    [index].into_iter().chain(similar).map(address).collect()
}

fn is_usable(config: &Config, it: &ListenerConfig) -> bool {
    let needs_certificate = it.protocol.has_tls() && it.tls.client_auth == ClientAuth::Required;
    config.console.listener.as_ref().is_none_or(|name| name.eq_ignore_ascii_case(&it.name))
        && !needs_certificate
}

/// The listener that the console connects to. Users log in if, and only if, it has SASL.
fn choose_listener(config: &Config, listeners: &[ListenerConfig]) -> Result<usize, String> {
    let own = &config.console;
    if !own.enabled {
        return Err("console.enabled is false".into());
    }
    let is_usable = |it| is_usable(config, it);
    let login =
        listeners.iter().position(|it| is_usable(it) && !password_mechanisms(it).is_empty());
    let login = login.or(listeners.iter().position(|it| is_usable(it) && it.has_oauth()));
    let open = listeners.iter().position(|it| is_usable(it) && !it.protocol.has_sasl());
    match (login, open) {
        (_, Some(open)) if own.allow_anonymous => Ok(open),
        (Some(login), _) => Ok(login),
        (None, Some(open)) => match reason_for_login(config, listeners) {
            None => Ok(open),
            Some(reason) => Err(format!(
                "{reason}, so users must log in; add a SASL listener, or set \
                 console.allow_anonymous = true to give all clients of the HTTP port access to data"
            )),
        },
        (None, None) => {
            Err("no listener takes clients with a password, a token or no credentials; \
                             add a listener with SASL, and check console.listener"
                .into())
        }
    }
}

/// Why the HTTP port must not give anonymous clients access to data unless the operator says so.
fn reason_for_login(config: &Config, listeners: &[ListenerConfig]) -> Option<&'static str> {
    let authenticates = |it: &ListenerConfig| {
        it.protocol.has_sasl() || it.protocol.has_tls() && it.tls.client_auth != ClientAuth::None
    };
    if !config.http_listen.is_loopback() && config.console.anonymous_clients.is_none() {
        Some("http_listen is not a loopback address")
    } else if config.http.token_file.is_some() {
        Some("http.token_file is set")
    } else if listeners.iter().chain(&config.kv_listener()).any(authenticates) {
        Some("a listener authenticates its clients")
    } else {
        None
    }
}

/// Docker forwards a published port from this address.
fn gateway() -> Option<IpAddr> {
    let routes = std::fs::read_to_string("/proc/net/route").ok()?;
    let default =
        routes.lines().find_map(|it| it.split_once('\t')?.1.strip_prefix("00000000\t"))?;
    Some(u32::from_str_radix(default.get(..8)?, 16).ok()?.to_ne_bytes().into())
}

fn password_mechanisms(listener: &ListenerConfig) -> Vec<Mechanism> {
    let mut mechanisms = listener.sasl.mechanisms.clone();
    mechanisms.retain(|it| listener.protocol.has_sasl() && *it != Mechanism::OAuthBearer);
    mechanisms
}

fn client(
    config: &Config,
    listener: &ListenerConfig,
    mut address: SocketAddr,
) -> Result<ClientConfig, String> {
    match address.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => address.set_ip(Ipv4Addr::LOCALHOST.into()),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => address.set_ip(Ipv6Addr::LOCALHOST.into()),
        _ => {}
    }
    // A certificate is for the name that clients use.
    let name = listener.advertise.as_ref().filter(|_| listener.protocol.has_tls());
    let client = ClientConfig::new([name.map_or(address.to_string(), ToString::to_string)])
        .client_id("synod-console")
        .connect_timeout(CONNECT_TIMEOUT)
        .request_timeout(TIMEOUT)
        .operation_timeout(TIMEOUT);
    if !listener.protocol.has_tls() {
        return Ok(client);
    }
    let path = config.console.ca_file.as_deref().or(listener.tls.ca_file.as_deref());
    let tls = tokens::trusting(path, listener.tls.truststore_password.as_deref());
    Ok(client.tls(tls.map_err(|error| format!("{error}; set console.ca_file"))?))
}

#[cfg(test)]
mod tests {
    use synod_wire::security::Protocol::{Plaintext, SaslPlaintext, Ssl};

    use super::*;

    type Change = fn(&mut Config);

    /// Whether users must log in, or why the console is off.
    fn access(protocols: &[Protocol], change: Change) -> Result<bool, String> {
        let mut config = Config::default();
        change(&mut config);
        let listener = |it: &Protocol| config.as_listener(&format!("{it:?}"), *it);
        let listeners: Vec<_> = protocols.iter().map(listener).collect();
        let index = choose_listener(&config, &listeners)?;
        Ok(listeners[index].protocol.has_sasl())
    }

    #[test]
    fn anonymous_access_needs_loopback_and_no_authentication_anywhere() {
        assert_eq!(access(&[Plaintext], |_| {}), Ok(false));
        assert_eq!(access(&[Plaintext, SaslPlaintext], |_| {}), Ok(true));
        assert_eq!(
            access(&[Plaintext, SaslPlaintext], |it| it.sasl.mechanisms =
                vec![Mechanism::OAuthBearer]),
            Ok(true)
        );
        let cases: [(&[Protocol], Change); 5] = [
            (&[Plaintext], |it| it.http_listen = "0.0.0.0:1".parse().unwrap()),
            (&[Plaintext], |it| it.http.token_file = Some("tokens".into())),
            (&[Plaintext, Ssl], |it| it.tls.client_auth = ClientAuth::Required),
            (&[Plaintext, SaslPlaintext], |it| it.console.listener = Some("plaintext".into())),
            (&[Plaintext], |it| {
                it.kv_listen = Some("127.0.0.1:1".parse().unwrap());
                it.kv.protocol = Some(SaslPlaintext);
            }),
        ];
        for (protocols, change) in cases {
            let reason = access(protocols, change).unwrap_err();
            assert!(reason.contains("console.allow_anonymous"), "{reason}");
        }
    }

    #[test]
    fn sqs_needs_access_keys_unless_an_open_console_could_do_the_same() {
        let needs_keys = |address: &str, change: Change| {
            let mut config = Config { sqs_listen: address.parse().ok(), ..Config::default() };
            change(&mut config);
            sqs(&config).needs_login
        };
        assert!(!needs_keys("127.0.0.1:1", |_| {}));
        assert!(needs_keys("127.0.0.1:1", |it| it.http.token_file = Some("tokens".into())));
        assert!(needs_keys("0.0.0.0:1", |_| {}));
        assert!(needs_keys("0.0.0.0:1", |it| it.console.anonymous_clients = Some("::2".into())));
        assert!(!needs_keys("0.0.0.0:1", |it| it.console.allow_anonymous = true));
        assert!(needs_keys("0.0.0.0:1", |it| {
            (it.console.allow_anonymous, it.console.read_only) = (true, true);
        }));
    }

    #[test]
    fn explicit_setting_allows_anonymous_access_only_through_an_open_listener() {
        let allow = |it: &mut Config| {
            (it.http_listen, it.console.allow_anonymous) = ("0.0.0.0:1".parse().unwrap(), true);
        };
        assert_eq!(access(&[SaslPlaintext, Plaintext], allow), Ok(false));
        assert_eq!(access(&[SaslPlaintext], allow), Ok(true));
        assert!(access(&[Ssl], |it| it.tls.client_auth = ClientAuth::Required).is_err());
        assert!(access(&[Plaintext], |it| it.console.enabled = false).is_err());
    }
}
