//! etcd's health endpoints, and the first startup of a cluster.

use std::net::TcpStream;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};

use super::gateway::Gateway;
use super::{LISTEN, Three, until};
use crate::security::site::{Site, http_get};
use crate::support::broker::Broker;

/// The status and the body.
fn fetch(gateway: &Gateway, path: &str) -> String {
    let response = http_get(TcpStream::connect(&gateway.address).expect("a connection"), path, "");
    let (head, body) = response.split_once("\r\n\r\n").expect("a response");
    format!("{} {body}", &head[9..12])
}

/// The first message of a call to gRPC's health service, or its status code.
#[tokio::main(flavor = "current_thread")]
async fn grpc_health(gateway: &Gateway, method: &str, request: &[u8]) -> Result<Vec<u8>, String> {
    let socket = tokio::net::TcpStream::connect(&gateway.address).await.expect("a connection");
    let handshake =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(socket));
    let (mut sender, connection) = handshake.await.expect("HTTP/2");
    tokio::spawn(connection);
    let body = Bytes::from([&[0, 0, 0, 0, request.len() as u8], request].concat());
    let url = format!("http://{}/grpc.health.v1.Health/{method}", gateway.address);
    let request = hyper::Request::post(url).header("content-type", "application/grpc");
    let response = sender.send_request(request.body(Full::new(body)).expect("a request")).await;
    let mut response = response.expect("a response");
    if let Some(status) = response.headers().get("grpc-status") {
        return Err(status.to_str().expect("a number").into());
    }
    let frame = response.frame().await.expect("a frame").expect("no error");
    Ok(frame.into_data().expect("a message")[5..].to_vec())
}

fn assert_live(gateway: &Gateway) {
    for path in ["/livez", "/livez/serializable_read", "/readyz?exclude=linearizable_read"] {
        assert_eq!(fetch(gateway, path), "200 ok\n", "{path}");
    }
    let health = fetch(gateway, "/health?exclude=NOSPACE&serializable=true");
    assert_eq!(health, r#"200 {"health":"true","reason":""}"#);
    for method in ["Check", "Watch"] {
        assert_eq!(grpc_health(gateway, method, b""), Ok(vec![8, 1]), "{method}");
    }
}

#[test]
fn probes_need_no_authentication() {
    let site = Site::new();
    let broker = site.start("kv_listen=127.0.0.1:0 kv.protocol=SASL_PLAINTEXT");
    let gateway = Gateway::ready(broker.kv());
    assert_live(&gateway);
    assert_eq!(fetch(&gateway, "/readyz"), "200 ok\n");
    let verbose = fetch(&gateway, "/readyz/linearizable_read?verbose");
    assert_eq!(verbose, "200 [+]linearizable_read ok\nok\n");
    for path in ["/livez/linearizable_read", "/readyz/", "/readyzz"] {
        assert!(fetch(&gateway, path).starts_with("404"), "{path}");
    }
    assert_eq!(grpc_health(&gateway, "Check", b"\x0a\x01x"), Err("5".into()));
    assert_eq!(grpc_health(&gateway, "Watch", b"\x0a\x01x"), Ok(vec![8, 3]));
}

#[test]
fn a_broker_without_a_majority_is_live_but_not_ready() {
    let mut three = Three::start();
    let gateway = three.gateway(1);
    three.brokers.kill_many([2, 3]);
    let readiness = fetch(&gateway, "/readyz");
    assert!(readiness.starts_with("503 "), "{readiness}");
    assert!(readiness.contains("[-]linearizable_read failed: etcdserver: "), "{readiness}");
    assert_live(&gateway);
}

#[test]
fn waiting_for_brokers_to_create_the_store_is_not_a_warning() {
    let broker = Broker::start_with(&[LISTEN, "--set=groups.offsets_replication_factor=3"]);
    let line = until("a line about the store", || {
        let is_of_store = |line: &&str| line.contains("__synod_kv") || line.contains("KV store");
        broker.stderr().lines().find(is_of_store).map(String::from)
    });
    assert!(line.contains("INFO") && line.contains("waiting for more brokers"), "{line}");
}
