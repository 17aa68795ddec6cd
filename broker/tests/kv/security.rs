//! The KV port of a secured cluster, and Kafka clients' access to the store's log.

use std::io::Read;
use std::net::TcpStream;
use std::thread;

use kafka_protocol::messages::WriteTxnMarkersRequest;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};

use super::gateway::Gateway;
use super::{shell, start, transcript, until};
use crate::security::site::{PASSWORD, Site, raise_file_limit};
use crate::support::batch::Batch;
use crate::support::broker::Broker;
use crate::support::cli::refused;
use crate::support::wire::{Connection, fetch_request, produce_request, topic_name};

const LOG: &str = "__synod_kv";

/// The tests administer through the listener in plain text.
const RULES: &str = "kv_listen=127.0.0.1:0 acl.enabled=true acl.super_users=User:ANONYMOUS";

#[test]
fn port_inherits_the_protocol_of_the_listeners() {
    let site = Site::new();
    let broker = site.start("kv_listen=127.0.0.1:0 listeners=SASL_SSL://127.0.0.1:0");
    let get = format!("synod kv get a --endpoints https://{} --tls-ca tls/ca.pem", broker.kv());
    assert!(site.run(&format!("! {get} 2>&1")).contains("requires a user and a password"));
}

#[test]
#[ignore = "interop: needs etcdctl"]
fn users_log_in_over_tls_and_rules_bind_them() {
    let site = Site::new();
    let broker = site.start(&format!("{RULES} kv.protocol=SASL_SSL"));
    let script = r#"
        export ETCDCTL_ENDPOINTS=https://$ETCDCTL_ENDPOINTS ETCDCTL_CACERT=tls/ca.pem
        own="--endpoints $ETCDCTL_ENDPOINTS --tls-authority tls/ca.pem"
        bob="--user bob:$(cat password)"
        synod user create bob --new-password-file password
        fails etcdctl get a   # Error: etcdserver: user name is empty
        fails synod kv get a $own   # requires a user and a password; pass --user
        fails etcdctl get a --user bob:wrong   # invalid user ID or password
        fails etcdctl get a $bob   # Error: etcdserver: permission denied
        synod acl allow bob -o read --topic __synod_kv
        etcdctl get a $bob
        fails etcdctl put a 1 $bob   # Error: etcdserver: permission denied
        synod acl allow bob -o write --topic __synod_kv
        etcdctl put a secret $bob   # OK
        synod kv get a $own --user bob --password-file password   # secret
        fails synod kv quota a 1 $own --user bob --password-file password   # permission denied"#;
    transcript(&site, &broker, script);
}

#[test]
fn a_certificate_names_its_client() {
    let site = Site::new();
    let broker = site.start(&format!("{RULES} kv.protocol=SSL tls.client_auth=required"));
    let script = r#"
        own="--endpoints $ETCDCTL_ENDPOINTS --tls-authority tls/ca.pem"
        alice="--tls-certificate tls/alice.pem --tls-key tls/alice.key"
        fails synod kv put a 1 $own $alice   # permission denied
        synod acl allow CN=alice -o all --topic __synod_kv
        fails synod kv put a 1 $own --timeout 1
        synod kv put a 1 $own $alice   # revision 2"#;
    transcript(&site, &broker, script);
}

#[test]
fn ssl_port_requires_a_certificate_if_a_listener_does() {
    let mutual = "listeners=SSL://127.0.0.1:0 listener.ssl.tls.client_auth=required";
    let settings = format!("kv_listen=127.0.0.1:0 kv.protocol=SSL {mutual}");
    let put = "synod kv put a 1 --endpoints $ETCDCTL_ENDPOINTS --tls-authority tls/ca.pem";
    let site = Site::new();
    let broker =
        site.start(&format!("{settings} tls.ca_file= listener.ssl.tls.ca_file=~tls/ca.pem"));
    let script = format!(
        "{put} --tls-certificate tls/alice.pem --tls-key tls/alice.key   # revision 2
        fails {put} --timeout 1"
    );
    transcript(&site, &broker, &script);
    drop(broker);
    let broker = site.start(&format!("{settings} kv.client_auth=none"));
    transcript(&site, &broker, &format!("{put}   # revision 3"));
}

#[test]
fn each_method_needs_its_right_and_a_token_ends_with_its_password() {
    let site = Site::new();
    let broker = site.start(&format!("{RULES} kv.protocol=SASL_PLAINTEXT"));
    let script = "for user in bob eve; do synod user create $user --new-password-file password; done
        synod acl allow bob -o read --topic __synod_kv; synod acl allow eve -o all --topic __synod_kv";
    shell(&site, &broker, script);
    let anonymous = Gateway::ready(broker.kv());
    let [bob, eve] = ["bob", "eve"].map(|user| log_in(&anonymous, user));
    let reads = "kv/range watch lease/timetolive lease/leases election/leader election/observe \
        cluster/member/list maintenance/status synod/quota synod/snapshot";
    let writes = "kv/put kv/deleterange kv/txn kv/compaction lease/grant lease/revoke lease/keepalive \
        lock/lock lock/unlock election/campaign election/proclaim election/resign synod/restore";
    for path in reads.split(' ').chain(writes.split(' ')) {
        assert_eq!(anonymous.refusal(path, "{}"), "etcdserver: user name is empty");
    }
    let hidden = "{failure:[{request_txn:{failure:[{request_put:{key:'a'}}]}}]}";
    for path in writes.split(' ') {
        assert_eq!(bob.refusal(path, hidden), "etcdserver: permission denied");
    }
    // Bob's signature under the name of Eve.
    let forged = Gateway { headers: bob.headers.replace("Ym9i.", "ZXZl."), ..bob.clone() };
    let invalid = "etcdserver: invalid auth token";
    assert_eq!(forged.refusal("kv/range", "{key:'a'}"), invalid);
    let mut watch = bob.send("watch", "{create_request:{key:'a'}}");
    assert_eq!(watch.next()["created"], true);
    shell(
        &site,
        &broker,
        "synod user delete bob; synod user create bob --new-password-file password",
    );
    eve.call("kv/put", "{key:'a'}");
    assert_eq!(watch.next()["error"]["message"], invalid);
}

#[test]
fn an_unauthenticated_connection_has_little_memory_and_is_evicted_first() {
    let site = Site::new();
    let settings = "kv.protocol=SASL_PLAINTEXT limits.authentication_timeout=1h";
    let broker = site.start(&format!("kv_listen=127.0.0.1:0 {settings}"));
    shell(&site, &broker, "synod user create bob --new-password-file password");
    let (anonymous, large) = (Gateway::ready(broker.kv()), "x".repeat(1 << 20));
    let refusal = anonymous.refusal("auth/authenticate", &format!("{{name:\"{large}\"}}"));
    assert_eq!(refusal, "etcdserver: too many requests");

    raise_file_limit();
    let connect = |_| TcpStream::connect(broker.kv()).expect("a connection");
    let silent: Vec<TcpStream> = (0..1025).map(connect).collect();
    (&silent[0]).read_to_end(&mut Vec::new()).expect("the oldest was closed");
    log_in(&anonymous, "bob").call("kv/put", &format!("{{key:'a',value:'{large}'}}"));
}

#[test]
fn a_token_ends_with_the_session() {
    let site = Site::new();
    let broker =
        site.start("kv_listen=127.0.0.1:0 kv.protocol=SASL_PLAINTEXT sasl.session_lifetime=1s");
    shell(&site, &broker, "synod user create bob --new-password-file password");
    let bob = log_in(&Gateway::ready(broker.kv()), "bob");
    let refusal = until("its end", || bob.try_call("kv/range", "{key:'a'}").err());
    assert_eq!(refusal, "etcdserver: invalid auth token");
}

#[test]
#[ignore = "interop: needs etcdctl"]
fn open_streams_and_lock_waits_outlive_their_token_but_not_the_password() {
    let site = Site::new();
    let broker =
        site.start("kv_listen=127.0.0.1:0 kv.protocol=SASL_PLAINTEXT sasl.session_lifetime=2s");
    shell(&site, &broker, "synod user create bob --new-password-file password");
    let anonymous = Gateway::ready(broker.kv());
    let call = |path, body| until(path, || log_in(&anonymous, "bob").try_call(path, body).ok());
    // Returns the stream behind its first message, and the client whose token has opened it.
    let open = |path, body| {
        until(path, || {
            let bob = log_in(&anonymous, "bob");
            let mut stream = bob.send(path, body);
            (stream.status() == 200 && stream.next()["error"].is_null()).then_some((stream, bob))
        })
    };
    call("lease/grant", "{TTL:600,ID:1}");
    call("lock/lock", "{name:'l',lease:1}");
    let (mut observer, _) = open("election/observe", "{name:'l'}");
    let script = r#"
        timeout 90 etcdctl --user bob:$(cat password) lock l -- echo granted >etcdctl.out &
        synod lock l --wait 90 --user bob --password-file password --mechanism PLAIN \
            --endpoints $ETCDCTL_ENDPOINTS -- echo granted >synod.out
        wait $!; cat etcdctl.out synod.out"#;
    thread::scope(|scope| {
        let waiters = scope.spawn(|| shell(&site, &broker, script));
        let queue = || call("kv/range", "{key:'l/',range_end:'l0'}")["count"].take();
        until("two waiters", || (queue() == "3" || waiters.is_finished()).then_some(()));
        let (mut watch, bob) = open("watch", "{create_request:{key:'a'}}");
        until("the last token to expire", || bob.try_call("kv/range", "{key:'a'}").err());

        call("kv/put", "{key:'a',value:'1'}");
        assert_eq!(watch.events(1)[0]["kv"]["value"], "1");
        call("lock/unlock", "{key:'l/1'}");
        assert!(observer.next()["kv"]["key"].is_string());
        assert_eq!(waiters.join().expect("both get the lock"), "granted\ngranted\n");

        let renew = "synod user delete bob; synod user create bob --new-password-file password";
        shell(&site, &broker, renew);
        call("kv/put", "{key:'a'}");
        assert_eq!(watch.next()["error"]["message"], "etcdserver: invalid auth token");
    });
}

#[test]
fn the_log_is_closed_to_clients_of_kafka() {
    const INVALID_TOPIC: i16 = 17;
    const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
    assert_eq!(refused(&Broker::start(), &["topic", "create", LOG]).0, 1);
    let (broker, gateway) = start(&[]);
    gateway.call("kv/put", "{key:'a',value:'1'}");
    let mut kafka = Connection::open(broker.kafka());
    let fetched = kafka.call(12, &fetch_request(LOG, 0, 0, 0));
    assert_eq!(fetched.responses[0].partitions[0].error_code, TOPIC_AUTHORIZATION_FAILED);
    let produced = kafka.call(9, &produce_request(LOG, 0, -1, Batch::of(&["x"]).encode()));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, INVALID_TOPIC);
    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name(LOG))
        .with_partition_indexes(vec![0]);
    let marker = WritableTxnMarker::default().with_topics(vec![topic]);
    let marked = kafka.call(1, &WriteTxnMarkersRequest::default().with_markers(vec![marker]));
    assert_eq!(marked.markers[0].topics[0].partitions[0].error_code, TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(refused(&broker, &["topic", "delete", LOG]).0, 1);
    assert_eq!(refused(&broker, &["topic", "alter", LOG, "--set", "delete.retention.ms=0"]).0, 1);
    assert_eq!(gateway.call("kv/put", "{key:'a',prev_kv:true}")["prev_kv"]["value"], "1");
}

#[test]
#[ignore = "interop: needs kcat"]
fn a_pattern_subscriber_is_not_assigned_the_log() {
    let script = r#"
        synod topic create t; echo record | synod produce t
        kcat -b $SYNOD_BROKERS -G g -X auto.offset.reset=earliest -c 1 '^(t|.*kv)$' 2>log   # record
        grep -c assigned log   # 1
        fails grep __synod_kv log
        kcat -b $SYNOD_BROKERS -L -t __synod_kv   # topic "__synod_kv" with 1 partitions:
        synod topic list --internal | grep -o __synod_kv   # __synod_kv"#;
    transcript(&Site::new(), &start(&[]).0, script);
}

fn log_in(gateway: &Gateway, user: &str) -> Gateway {
    let answer =
        gateway.call("auth/authenticate", &format!("{{name:\"{user}\",password:\"{PASSWORD}\"}}"));
    let token = answer["token"].as_str().expect("a token");
    Gateway { headers: format!("Authorization: {token}\r\n"), ..gateway.clone() }
}
