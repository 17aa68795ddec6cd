//! HTTP requests to whichever brokers are running.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use serde_json::Value;
use synod_log::random::Random;

use crate::chaos::cluster::TestCluster;

/// Shorter than many pauses, so that requests are still in flight when their client goes on.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Clone, Copy)]
pub(super) enum Port {
    Kv,
    Sqs,
    /// Its methods are the beginnings of request lines.
    Registry,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Routes(Arc<RwLock<BTreeMap<u32, [String; 3]>>>);

impl Routes {
    pub(super) fn add(&self, cluster: &TestCluster, node: u32) {
        let addresses = [cluster.kv(node), cluster.sqs(node), cluster.registry(node)]
            .map(|it| it.expect("a ready broker").into());
        self.0.write().expect("no client panics").insert(node, addresses);
    }

    /// Call it before the broker ends: its ports are then free for other processes.
    pub(super) fn remove(&self, node: u32) {
        self.0.write().expect("no client panics").remove(&node);
    }

    pub(super) fn clear(&self) {
        self.0.write().expect("no client panics").clear();
    }

    /// Sends one request to a random broker. `None`: it has failed, or its outcome is unknown.
    pub(super) fn call(
        &self,
        port: Port,
        method: &str,
        request: &Value,
        random: &mut Random,
    ) -> Option<Value> {
        let mut stream = {
            let addresses = self.0.read().expect("no client panics");
            let index = random.below(addresses.len().max(1) as u64) as usize;
            TcpStream::connect(&addresses.values().nth(index)?[port as usize]).ok()?
        };
        stream.set_read_timeout(Some(TIMEOUT)).ok()?;
        let head = match port {
            Port::Kv => format!("POST /v3/kv/{method} HTTP/1.0"),
            Port::Sqs => format!("POST / HTTP/1.0\r\nX-Amz-Target: AmazonSQS.{method}"),
            Port::Registry => format!("{method} HTTP/1.0\r\nContent-Type: application/json"),
        };
        let (body, mut response) = (request.to_string(), String::new());
        let request = format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).ok()?;
        stream.read_to_string(&mut response).ok()?;
        let is_rejected = matches!(port, Port::Registry) && response.starts_with("HTTP/1.0 4");
        assert!(!is_rejected, "{method}: {response}");
        let (_, body) = response.split_once("\r\n\r\n").filter(|it| it.0.contains(" 200 OK"))?;
        serde_json::from_str(body).ok()
    }
}
