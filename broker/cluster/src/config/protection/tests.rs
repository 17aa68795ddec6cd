use synod_wire::security::Mechanism;
use synod_wire::security::Protocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};

use super::*;

const CLOSED: Protection = Protection { tls: true, authentication: true };

/// A broker with every kind of port on this host, and a listener for each protocol.
fn broker(host: &str, protocols: &[Protocol]) -> Config {
    let address: HostPort = format!("{host}:0").parse().unwrap();
    let mut config = Config {
        listen: address.clone(),
        peer_listen: address.clone(),
        http_listen: address.clone(),
        kv_listen: Some(address.clone()),
        sqs_listen: Some(address.clone()),
        registry_listen: Some(address),
        ..Config::default()
    };
    config.listeners =
        protocols.iter().map(|it| config.as_listener(&it.to_string(), *it)).collect();
    config
}

/// The names that the error asks for in `open_ports`.
fn rejected(config: &Config, cluster: Protection) -> String {
    let error = config.check_ports(cluster).err().unwrap_or_default();
    error.rsplit('"').nth(1).unwrap_or_default().into()
}

fn rejected_alone(config: &Config) -> String {
    rejected(config, Protection::default())
}

#[test]
fn broker_without_security_and_ports_on_loopback_pass() {
    assert_eq!(rejected_alone(&broker("0.0.0.0", &[])), "");
    let local = broker("127.0.0.1", &[Plaintext, SaslSsl]);
    assert_eq!(rejected(&local, CLOSED), "");
    assert!(
        !local.http_has_tls() && !local.http_needs_token() && local.permitted_gaps().is_empty()
    );
}

#[test]
fn every_port_but_the_peer_port_inherits_the_protection() {
    for protocol in [Ssl, SaslPlaintext, SaslSsl] {
        let mut config = broker("0.0.0.0", &[protocol]);
        for (mode, expected) in
            [(PeerTls::Off, PEER), (PeerTls::Dial, PEER), (PeerTls::Require, "")]
        {
            config.peers.tls = mode;
            assert_eq!(rejected_alone(&config), expected, "{protocol}");
        }
        assert_eq!(config.http_has_tls(), protocol.has_tls());
        assert_eq!(config.http_needs_token(), protocol.has_sasl());
        assert_eq!(config.kv_listener().unwrap().protocol, protocol);
    }
}

#[test]
fn setting_that_weakens_a_port_needs_the_name_of_that_port() {
    type Change = fn(&mut Config);
    let cases: [(Change, &str); 8] = [
        (|it| it.listeners.push(it.as_listener("OLD", Plaintext)), "OLD"),
        (|it| it.listeners.push(it.as_listener("ANY", Ssl)), "ANY"),
        (|it| it.http.tls = Some(false), "http"),
        (|it| it.console.allow_anonymous = true, "http,sqs"),
        (|it| it.kv.protocol = Some(SaslPlaintext), "kv"),
        (|it| it.sqs.tls = Some(false), "sqs"),
        (|it| it.registry.tls = Some(false), "registry"),
        (|it| it.registry.allow_anonymous = true, "registry"),
    ];
    for (change, expected) in cases {
        let mut config = broker("0.0.0.0", &[SaslSsl]);
        config.peers.tls = PeerTls::Require;
        change(&mut config);
        assert_eq!(rejected_alone(&config), expected);
        config.open_ports = Some("other".into());
        assert_eq!(rejected_alone(&config), format!("other,{expected}"));
        config.open_ports = Some(expected.to_lowercase().into());
        assert_eq!(rejected_alone(&config), "");
        assert_eq!(config.permitted_gaps().len(), expected.split(',').count());
    }
}

#[test]
fn open_port_inherits_nothing() {
    let config = Config { open_ports: Some("http, sqs".into()), ..broker("0.0.0.0", &[SaslSsl]) };
    assert!(!config.http_has_tls() && !config.http_needs_token());
    assert_eq!(config.sqs_listener().unwrap().protocol, Plaintext);
}

#[test]
fn broker_that_is_weaker_than_its_cluster_is_rejected() {
    let mut config = Config { listen: "0.0.0.0:1".parse().unwrap(), ..Config::default() };
    assert_eq!(rejected(&config, CLOSED), "PLAINTEXT");
    config.join = "192.0.2.1:9192".parse().ok();
    assert_eq!(rejected(&config, CLOSED), "PLAINTEXT,peer");
}

#[test]
fn oauth_listener_is_rejected_unless_claims_or_acls_restrict_it() {
    for (required, has_acls, allows_without_acls, expected) in [
        ("", false, false, "SASL_SSL"),
        ("", true, true, "SASL_SSL"),
        ("", true, false, ""),
        ("roles=kafka", false, false, ""),
    ] {
        let mut config = broker("127.0.0.1", &[SaslSsl]);
        config.listeners[0].sasl.mechanisms = vec![Mechanism::OAuthBearer];
        config.listeners[0].oauth.required_claims = required.parse().ok();
        config.acl.enabled = has_acls;
        config.acl.allow_if_no_acl_found = allows_without_acls;
        assert_eq!(rejected_alone(&config), expected);
    }
}

#[test]
fn only_loopback_may_serve_keys_without_tls() {
    for url in
        ["http://localhost/k", "http://127.0.0.1:80", "http://[::1]?a", "https://a", "a.json"]
    {
        assert!(!is_remote_without_tls(url), "{url}");
    }
    for url in ["http://id.test/k", "HTTP://192.0.2.1:80", "http://localhost:1@id.test", "http://"]
    {
        assert!(is_remote_without_tls(url), "{url}");
    }
}
