//! Where and how clients reach a cluster, and the files of production.

use std::fs;
use std::net::TcpListener;

use super::{Dev, dev};
use crate::support::process::{RUN_TIMEOUT, run};

const FILE: &str = "[topic.t]\nreplicas = 3\n[[acl]]\nallow = 'shop'\nproducer = true\ntopic = 't'";

#[test]
fn file_gets_the_brokers_that_it_needs_and_its_acls_do_not_stop_a_test_without_sasl() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, FILE).expect("a file");
    let dev = Dev::start(&["--apply", file.path().to_str().expect("text")]);
    assert_eq!(dev.text("brokers").split(',').count(), 3);
    assert!(dev.cli.run("acl list").contains("shop"));
    dev.cli.produce("t", 0..1);
}

#[test]
fn command_gets_a_super_user_and_the_ca_and_nobody_gets_in_without_them() {
    let script = r#"echo a | "$0" produce t && "$0" dev restart 1 && "$0" consume t --exit
        "$0" kv put k v > /dev/null && "$0" schema list > /dev/null && echo services
        unset SYNOD_CLIENT_USER SYNOD_CLIENT_PASSWORD; "$0" topic list --timeout 2 || echo denied"#;
    let words = ["--sasl", "--tls", "--", "sh", "-c", script, env!("CARGO_BIN_EXE_synod")];
    let output = run(dev(&words), b"", RUN_TIMEOUT);
    assert_eq!(String::from_utf8_lossy(&output.stdout), "a\nservices\ndenied\n", "{output:?}");
}

#[test]
fn clients_get_the_advertised_host_and_a_chosen_port_must_be_free() {
    let cluster = Dev::start(&["--listen=127.0.0.1", "--advertise=localhost"]);
    assert!(cluster.text("brokers").starts_with("localhost:"));
    assert!(cluster.cli.run("cluster brokers").contains(cluster.text("brokers")));
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("an address").port();
    for (flag, reason) in [
        (format!("--port={port}"), format!("kafka on 127.0.0.1: port {port}")),
        (format!("--port=sqs={port}"), format!("sqs on 127.0.0.1: port {port}")),
        ("--listen=0.0.0.0".into(), "name this machine with --advertise".into()),
    ] {
        let output = run(dev(&[&flag, "--", "true"]), b"", RUN_TIMEOUT);
        assert!(String::from_utf8_lossy(&output.stderr).contains(&reason), "{output:?}");
    }
}
