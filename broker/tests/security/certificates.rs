//! Certificate validation, and reloading of the broker's own certificate.

use std::net::TcpStream;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, CertifiedIssuer, DnType, KeyPair, date_time_ymd};
use synod_client::wire::messages::metadata::MetadataRequest;

use super::site::{Site, connect, http_get, metric, says, until};

type Authority = CertifiedIssuer<'static, KeyPair>;

/// Writes `NAME.pem` and `NAME.key`, good for an hour that began so many minutes ago.
fn issue(site: &Site, name: &str, age_minutes: i32, by: Option<&Authority>) {
    let now = date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().expect("a clock");
    let age = Duration::from_secs(60) * age_minutes.unsigned_abs();
    let mut params = CertificateParams::new(["127.0.0.1".into()]).expect("an address");
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = if age_minutes < 0 { now + age } else { now - age };
    params.not_after = params.not_before + Duration::from_secs(3600);
    let key = KeyPair::generate().expect("a key");
    let made = by.map_or_else(|| params.self_signed(&key), |by| params.signed_by(&key, by));
    site.write(&format!("{name}.pem"), &made.expect("a certificate").pem());
    site.write(&format!("{name}.key"), &key.serialize_pem());
}

#[tokio::test]
async fn a_client_needs_a_current_certificate_of_an_authority_that_is_still_trusted() {
    let site = Site::new();
    let second = Authority::self_signed(Default::default(), KeyPair::generate().unwrap()).unwrap();
    site.write("trusted.pem", &(site.read("tls/ca.pem") + &second.pem()));
    for (name, age) in [("Bob", 1), ("expired", 120), ("future", -60), ("no-rule", 1)] {
        issue(&site, name, age, Some(&second));
    }
    issue(&site, "selfmade", 1, None);
    let broker = site.start(
        r"listeners=SSL://127.0.0.1:0,MAY://127.0.0.1:0 tls.ca_file=~trusted.pem audit.level=debug
          listener.may.protocol=SSL listener.may.tls.client_auth=requested
          tls.client_auth=required tls.principal_rules=RULE:CN=(\w+)/$1/L",
    );
    let enter = async |listener, name| {
        let address = broker.listener(listener);
        connect(address, &site.client(address, "tls", name)).await
    };
    for (name, reason) in [
        (None, "no certificates"),
        (Some("expired"), "certificate expired"),
        (Some("future"), "not valid yet"),
        (Some("selfmade"), "UnknownIssuer"),
        (Some("no-rule"), "tls.principal_rules"),
    ] {
        enter("SSL", name).await.expect_err(reason);
        says(&broker, reason).await;
        assert_eq!(enter("MAY", name).await.is_ok(), name.is_none(), "{name:?}");
    }
    says(&broker, r#"principal="User:ANONYMOUS""#).await;
    enter("SSL", Some("Bob")).await.unwrap();
    says(&broker, r#"principal="User:bob""#).await;
    site.run("cp tls/ca.pem trusted.pem");
    until("Bob is refused", async || enter("SSL", Some("Bob")).await.is_err()).await;
    enter("SSL", Some("tls/alice")).await.unwrap();
}

#[tokio::test]
async fn a_new_certificate_cuts_no_connection_and_a_bad_one_changes_nothing() {
    let site = Site::new();
    site.run("synod cert next; cat tls/node-1.{pem,key} > own.pem");
    issue(&site, "old", 120, None);
    let broker = site.start("listeners=SSL://127.0.0.1:0 tls.certificate=~own.pem tls.key=");
    let address = broker.listener("SSL");
    let enter = async |trusting| connect(address, &site.client(address, trusting, None)).await;
    let has_refused = async |count| {
        until("the alarm", async || metric(&broker, "synod_security_files_refused") == count).await;
    };
    let open = enter("tls").await.unwrap();
    assert!(metric(&broker, "synod_certificate_expiry_timestamp_seconds") > 0);
    for (change, reason) in [
        ("cat next/node-1.pem tls/node-1.key > own.pem", "does not match the certificate"),
        ("cat old.{pem,key} > own.pem", "has expired"),
        ("rm own.pem", "No such file"),
    ] {
        site.run(change);
        says(&broker, reason).await;
        has_refused(1).await;
        enter("tls").await.expect(reason);
    }
    site.run("cat next/node-1.{key,pem} > new.pem; ln -s new.pem own.pem");
    has_refused(0).await;
    enter("next").await.unwrap();
    enter("tls").await.unwrap_err();
    open.send(&MetadataRequest::default()).await.unwrap();
}

#[test]
fn a_start_with_files_that_cannot_be_used_names_them_and_leaves_nothing() {
    let site = Site::new();
    for (settings, words) in [
        ("listeners=SSL://127.0.0.1:0 tls.key=~absent", "absent: No such file"),
        ("listeners=SSL://127.0.0.1:0 tls.certificate=/dev/zero", "larger than 4 MiB"),
        ("http.tls=true tls.key=~tls/alice.key", "alice.key: this key does not match"),
        ("http.token_file=/dev/null", "expected one token"),
        ("peers.tls=require node_id=2", "for the name node-2.synod.internal"),
        ("tls.principal_rules=RULE:(/x/", "tls.principal_rules"),
        ("audit.file=~absent/audit", "audit.file"),
    ] {
        let refusal = site.try_start(settings).expect_err(settings);
        assert!(refusal.stderr.contains(words), "{settings}: {}", refusal.stderr);
        assert_eq!((refusal.status.code(), site.path("data").exists()), (Some(2), false));
    }
}

#[tokio::test]
async fn the_http_port_asks_for_tls_and_a_token() {
    let site = Site::new();
    site.write("tokens", "\u{feff}one\r\n\r\ntwo \r\n");
    let broker = site.start("http.tls=true http.token_file=~tokens");
    let status =
        |path, token| http_get(site.dial(broker.http(), None), path, token)[9..12].to_owned();
    for path in ["/", "/metrics"] {
        assert_eq!(
            ["one", "two", "on", ""].map(|it| status(path, it)),
            ["200", "200", "401", "401"]
        );
    }
    let plain = |path| http_get(TcpStream::connect(broker.http()).unwrap(), path, "one");
    for probe in ["/healthz", "/readyz"] {
        assert_eq!([&status(probe, ""), &plain(probe)[9..12]], ["200", "200"]);
    }
    assert!(!http_get(site.dial(broker.http(), None), "/readyz", "").ends_with("ready\n"));
    assert!(http_get(site.dial(broker.http(), None), "/readyz", "one").ends_with("ready\n"));
    for path in ["/", "/metrics", "/console/", "/api/v1/topics"] {
        assert!(plain(path).ends_with("use https\n"), "{path}");
    }
    site.write("tokens", "three");
    until("the new token", async || status("/", "three") == "200").await;
    assert_eq!(status("/", "one"), "401");
}
