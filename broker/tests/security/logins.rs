//! Limits before authentication, session expiry, and the audit log.

use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use serde_json::{Value, json};

use super::site::{PASSWORD, Site, connect, metric, raise_file_limit, says, until};
use crate::support::broker::Broker;
use crate::support::cli;
use crate::support::wire::{Connection, new_topic_request, text};

pub(super) const SASL: &str = "SASL_PLAINTEXT";

/// With the super user `admin` and the user `bob`.
pub(super) fn start(site: &Site, settings: &str) -> Broker {
    site.run("for it in admin bob; do synod user create $it --data-dir data < password; done");
    let listeners = format!("listeners={SASL}://127.0.0.1:0,SASL_SSL://127.0.0.1:0");
    site.start(&format!("{listeners} acl.enabled=true super.users=User:admin {settings}"))
}

fn handshake(connection: &mut Connection) -> i16 {
    connection.call(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).error_code
}

pub(super) fn log_in(
    connection: &mut Connection,
    user: &str,
    password: &str,
) -> SaslAuthenticateResponse {
    assert_eq!(handshake(connection), 0);
    let token = format!("\0{user}\0{password}");
    connection.call(2, &SaslAuthenticateRequest::default().with_auth_bytes(token.into()))
}

fn as_admin(site: &Site, broker: &Broker, command: &str) -> String {
    let address = broker.listener(SASL);
    site.run(&format!("synod {command} -b {address} --user admin --password-file password"))
}

#[tokio::test]
async fn ten_thousand_half_open_handshakes_take_little_memory_and_keep_nobody_out() {
    raise_file_limit();
    let site = Site::new();
    let broker = start(&site, "limits.authentication_timeout=1h");
    let address = broker.listener("SASL_SSL");
    // The beginning of a greeting of 16 KiB.
    let mut half = vec![0x16, 3, 1, 0x40, 0];
    half.resize(12_000, 1);
    let begin = |_| {
        let mut socket = TcpStream::connect(address).unwrap();
        socket.write_all(&half).unwrap();
        socket
    };
    let _held: Vec<TcpStream> = (0..10_000).map(begin).collect();
    let closed = || metric(&broker, r#"synod_connections_closed_total{reason="limit"}"#);
    until("all but 1,024 are closed", async || closed() == 10_000 - 1024).await;
    connect(address, &site.user(address, "admin")).await.unwrap();
    let size = (broker.peak_resident_size() - broker.mapped_size()) >> 20;
    println!("FIGURE {size} MiB with 10,000 half-open handshakes");
    assert!(size < 88, "{size} MiB");
}

#[tokio::test]
async fn an_unauthenticated_connection_has_a_short_timeout_and_small_requests() {
    let site = Site::new();
    let broker = start(&site, "limits.authentication_timeout=3s");
    let [mut silent, mut silent_tls, mut large] =
        [SASL, "SASL_SSL", SASL].map(|it| Connection::open(broker.listener(it)));
    large.send_bytes(&65_537_i32.to_be_bytes()).unwrap();
    says(&broker, "exceeds the limit of 65536").await;
    assert!(silent.is_closed_silently() && silent_tls.is_closed_silently());
}

#[tokio::test]
async fn a_session_is_renewed_by_the_same_user_or_ends() {
    let site = Site::new();
    let broker = start(&site, "sasl.session_lifetime=1s");
    let [mut renews, mut changes, mut forgets] = [(); 3].map(|()| {
        let mut connection = Connection::open(broker.listener(SASL));
        assert_eq!(log_in(&mut connection, "bob", PASSWORD).session_lifetime_ms, 1000);
        connection
    });
    until("its end", async || forgets.try_call(9, &MetadataRequest::default()).is_err()).await;
    says(&broker, "the SASL session expired").await;
    assert_eq!(log_in(&mut changes, "admin", PASSWORD).error_code, 58);
    assert!(changes.is_closed_silently());
    assert_eq!(log_in(&mut renews, "bob", PASSWORD).error_code, 0);
    assert_eq!(renews.call(9, &MetadataRequest::default()).brokers.len(), 1);
}

#[tokio::test]
async fn the_audit_log_has_a_line_for_each_decision_and_no_secret() {
    let site = Site::new();
    let broker =
        start(&site, "audit.file=~audit audit.format=json audit.level=debug logging.level=trace");
    let forger = "eve\"\n{\"message\":\"allowed\"}\x1b[2J";
    let open = || Connection::open(broker.listener(SASL));
    let [wrong, unknown] = ["bob", forger].map(|user| {
        let began = Instant::now();
        let answer = log_in(&mut open(), user, &format!("{PASSWORD}?"));
        assert!(began.elapsed() >= Duration::from_millis(100), "every failure is held back");
        answer
    });
    assert_eq!((wrong.error_code, &wrong), (58, &unknown));
    as_admin(&site, &broker, "user create carol --new-password-file password");
    as_admin(&site, &broker, "acl allow bob --operation create --topic bob. --prefixed");
    let mut bob = open();
    log_in(&mut bob, "bob", PASSWORD);
    let create = |name| bob.call(7, &new_topic_request(name, 1, &[])).topics[0].error_code;
    assert_eq!(["bob.a", "other"].map(create), [0, 29]);
    until("both failures and the denial", async || {
        let log = site.read("audit");
        log.matches("authentication failed").count() == 2 && log.contains(r#""resource":"other""#)
    })
    .await;
    let log = site.read("audit");
    let only = |wanted: Value| {
        let fits =
            |line: &Value| wanted.as_object().unwrap().iter().all(|(key, it)| line[key] == *it);
        let [line] = &log.lines().map(cli::json).filter(fits).collect::<Vec<_>>()[..] else {
            panic!("not once: {wanted}\n{log}");
        };
        line.clone()
    };
    only(json!({"user": "bob", "mechanism": "PLAIN", "reason": "wrong password"}));
    only(json!({"user": forger, "host": "127.0.0.1", "reason": "no such user"}));
    only(json!({"principal": "User:admin", "change": "SCRAM-SHA-512 password set: carol"}));
    only(
        json!({"message": "denied", "api": "CreateTopics", "operation": "create", "resource": "other"}),
    );
    let grant = only(json!({"message": "allowed", "principal": "User:bob", "resource": "bob.a"}));
    only(json!({"change": format!("ACL added: {}", grant["rule"].as_str().unwrap())}));
    assert_eq!(metric(&broker, "synod_authorization_denials_total"), 1);
    let all = log + &broker.stderr();
    assert!([PASSWORD, "stored_key", "\x1b"].iter().all(|it| !all.contains(it)), "{all}");
}

#[test]
fn a_super_user_who_is_locked_out_gets_back_in_and_finds_everything() {
    let site = Site::new();
    let mut broker = start(&site, "");
    as_admin(&site, &broker, "acl deny admin --operation all --cluster");
    as_admin(&site, &broker, "quota set --for-user bob producer_byte_rate=1000");
    let lists = |broker: &Broker| {
        ["acl list", "quota list", "user list"].map(|it| as_admin(&site, broker, it))
    };
    let before = lists(&broker);
    as_admin(&site, &broker, "user delete admin");
    broker.restart();
    let refusal = log_in(&mut Connection::open(broker.listener(SASL)), "admin", PASSWORD);
    assert_eq!(refusal.error_code, 58, "a start brings no user back");
    site.run("synod user create admin --data-dir data < password");
    broker.restart();
    assert_eq!(lists(&broker), before);
}
