//! Authentication between brokers.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use synod_broker::local_cluster::brokers::{Brokers, Setup};

use super::client_certificates::OPENSSL;
use super::site::{Site, metric, says, until};
use crate::support::broker::Broker;

#[tokio::test]
async fn a_broker_is_who_its_certificate_says() {
    let site = Site::new();
    site.run("synod cert other --nodes 2");
    let setup = |name, settings| Setup {
        binary: env!("CARGO_BIN_EXE_synod").into(),
        directory: site.path(name),
        broker_count: 2,
        args: site.args("{node}", settings).into_iter().map(Into::into).collect(),
    };
    // How node 2 of another cluster greets node 1. A broker that believes it answers.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut open = Brokers::prepare(setup("open", "")).unwrap();
    open.links().lead_to(1, listener.local_addr().unwrap());
    open.start(2).unwrap();
    let (mut socket, mut hello) = (listener.accept().unwrap().0, Vec::new());
    while synod_server::dialer_of(&hello) != synod_server::Dialer::Node(2) {
        let mut byte = [0];
        socket.read_exact(&mut byte).unwrap();
        hello.extend(byte);
    }
    drop(open);
    let broker = site.start("peers.tls=require");
    let greet = |name| is_answered(site.dial(broker.peer(), name), &hello);
    assert!(!greet(Some("tls/node-3")));
    until("the reason", async || broker.stderr().contains("broker 2 needs a certificate")).await;
    assert_eq!([Some("tls/alice"), Some("other/node-2"), None].map(greet), [false; 3]);
    assert!(!is_answered(TcpStream::connect(broker.peer()).unwrap(), &hello), "without TLS");
    assert!(greet(Some("tls/node-2")));
    // Nor does a dialer take node 1 for node 2.
    let mut misled = Brokers::prepare(setup("misled", "peers.tls=require")).unwrap();
    misled.links().lead_to(2, broker.peer().parse().unwrap());
    misled.start(1).unwrap();
    until("the refusal", async || misled.log_tail(1).contains("not valid for name")).await;
}

#[test]
fn a_broker_that_authenticates_clients_admits_brokers_only_by_mtls_or_a_setting() {
    let site = Site::new();
    let secured = "listeners=SASL_PLAINTEXT://127.0.0.1:0 acl.enabled=true";
    let join = |name: &str, args: &[String]| {
        Broker::start_in_with(
            &site.path(name),
            &args.iter().map(String::as_str).collect::<Vec<_>>(),
        )
    };
    let first = site.start(&format!("{secured} peers.tls=accept"));
    site.run(&format!(
        "synod serve --join {} --data-dir plain --{{,peer-,http-}}listen=127.0.0.1:0 &> log &
         trap 'kill $!' EXIT
         timeout 60 sh -c 'until grep -q -e mTLS -e admitted log; do sleep 0.05; done'
         grep 'admits new brokers only by mTLS.*peers.allow_unauthenticated_join' log",
        first.peer()
    ));
    assert!(first.stderr().contains("asked to join without mTLS"), "{}", first.stderr());
    join("second", &site.args("2", &format!("peers.tls=dial node_id=2 join=1@{}", first.peer())));

    let site = Site::new();
    let first = site.start(&format!("{secured} peers.allow_unauthenticated_join=true"));
    assert!(first.stderr().contains("bypass authentication and ACLs"), "{}", first.stderr());
    join("allowed", &[format!("--join={}", first.peer())]);
}

#[tokio::test]
#[ignore = "interop: needs openssl"]
async fn a_certificate_that_peers_would_reject_is_not_put_in_force() {
    let site = Site::new();
    site.run(&format!(
        r"{OPENSSL}synod cert other; name=subjectAltName=DNS:node-1.synod.internal
          for it in server client wildcard; do cp tls/node-1.key $it.key; done
          issue server ca $name'\nextendedKeyUsage=serverAuth'; issue client ca $name'\n'$client
          issue wildcard ca 'subjectAltName=DNS:*.synod.internal'
          for it in server client wildcard other/node-1 tls/node-1; do cat $it.{{pem,key}} > $it.both; done"
    ));
    for (file, words) in [("server", "clientAuth"), ("wildcard", "without a wildcard")] {
        let settings = format!("peers.tls=require peers.certificate=~{file}.both");
        let refusal = site.try_start(&settings).expect_err(file);
        assert!(refusal.stderr.contains(words), "{}", refusal.stderr);
    }
    site.run("cp tls/node-1.both own.pem");
    let broker = site.start("peers.tls=require peers.certificate=~own.pem");
    for (file, words) in [
        ("server", "extended key usage clientAuth"),
        ("client", "extended key usage serverAuth"),
        ("other/node-1", "add its CA to the CA file"),
    ] {
        site.run(&format!("cp {file}.both new.pem; mv new.pem own.pem"));
        says(&broker, words).await;
    }
    until("the alarm", async || metric(&broker, "synod_security_files_refused") == 1).await;
    assert!(!broker.stderr().contains("after it changed"));
}

fn is_answered(mut stream: impl Read + Write, hello: &[u8]) -> bool {
    stream.write_all(hello).and_then(|()| stream.read_exact(&mut [0])).is_ok()
}
