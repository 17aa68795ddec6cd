//! Compare-and-set on one key of the KV store, by several clients and through any broker.
//!
//! The checker sees the key as a log in which version n is offset n - 1. Each swap also creates a
//! key below `log/`, so that the whole log can be read at the end.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, RwLock};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value as Json, json};
use synod_client::history::{Guarantee, History, Outcome, Reader, Sender, Value};
use synod_log::random::Random;

use super::pace_ms;
use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::interop::corpus::base64;

const CLIENT_COUNT: u64 = 3;

/// Shorter than many pauses, so that requests are still in flight when their client goes on.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
struct Shared {
    addresses: RwLock<BTreeMap<u32, String>>,
    /// The highest version in any response so far.
    version: AtomicI64,
    is_stopped: AtomicBool,
}

#[derive(Debug)]
pub(super) struct Register {
    shared: Arc<Shared>,
    history: History,
    clients: Vec<JoinHandle<(Sender, Reader)>>,
}

impl Register {
    pub(super) fn start(cluster: &TestCluster, seed: u64) -> Register {
        let (shared, history) = (Arc::default(), History::new(["register"]));
        let mut register = Register { shared, history, clients: Vec::new() };
        cluster.nodes().for_each(|node| register.route(node, cluster.kv(node)));
        for index in 0..CLIENT_COUNT {
            let (history, shared) = (&mut register.history, register.shared.clone());
            let (mut sender, mut reader) = (history.sender(Guarantee::Exact), history.reader());
            let mut random = Random::new(seed ^ (index + 1) << 32);
            register.clients.push(thread::spawn(move || {
                while !shared.is_stopped.load(Ordering::Relaxed) {
                    shared.swap(&mut sender, &mut reader, &mut random);
                    thread::sleep(Duration::from_millis(random.below(8 * pace_ms())));
                }
                (sender, reader)
            }));
        }
        register
    }

    /// Sets a broker's address. Withdraw it before the broker ends: its port is then free for
    /// other processes.
    pub(super) fn route(&self, node: u32, address: Option<&str>) {
        let mut addresses = self.shared.addresses.write().expect("no client panics");
        match address {
            Some(address) => addresses.insert(node, address.to_owned()),
            None => addresses.remove(&node),
        };
    }

    pub(super) fn version(&self) -> i64 {
        self.shared.version.load(Ordering::SeqCst)
    }

    /// Stops the clients and fails the test on any anomaly. Returns the number of swaps.
    pub(super) fn judge(mut self) -> u64 {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        let mut history = std::mem::replace(&mut self.history, History::new(["register"]));
        for client in self.clients.drain(..) {
            let (sender, reader) = client.join().expect("no client panics");
            history.add_sender(sender);
            history.add_reader(reader);
        }
        let all = json!({
            "key": base64(b"log/"), "range_end": base64(b"log0"),
            "sort_target": "CREATE", "sort_order": "ASCEND",
        });
        let (started, mut random) = (Instant::now(), Random::new(0));
        let log = loop {
            assert!(started.elapsed() < WAIT_TIMEOUT, "the KV store cannot be read");
            if let Some(log) = self.shared.call("range", &all, &mut random) {
                break log;
            }
        };
        let log = log["kvs"].as_array().expect("keys");
        assert!(log.len() as i64 >= self.version(), "{} of {} swaps", log.len(), self.version());
        let mut reader = history.reader();
        (0..).zip(log).for_each(|(offset, entry)| reader.read(0, offset, value(entry)));
        history.add_reader(reader);
        let report = history.check();
        println!("register: {report}");
        assert!(report.is_clean(), "register: {report}");
        report.written
    }
}

impl Drop for Register {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        self.shared.addresses.write().expect("no client panics").clear();
    }
}

impl Shared {
    /// Reads the register through one broker, then tries to swap it through another.
    fn swap(&self, sender: &mut Sender, reader: &mut Reader, random: &mut Random) -> Option<()> {
        let key = base64(b"register");
        let (range, floor) = (json!({ "key": key }), self.version.load(Ordering::SeqCst));
        let version = self.observe(reader, &self.call("range", &range, random)?, floor);
        let value = sender.invoke(0);
        let put =
            |key| json!({ "request_put": { "key": key, "value": base64(&value.to_bytes(0)) } });
        let swap = json!({
            "compare": [{ "key": key, "target": "VERSION", "result": "EQUAL", "version": version }],
            "success": [put(key.clone()), put(base64(format!("log/{value}").as_bytes()))],
            "failure": [{ "request_range": range }],
        });
        let response = self.call("txn", &swap, random)?;
        if response["succeeded"] == true {
            sender.settle(value, Outcome::Written { offset: Some(version) });
            self.version.fetch_max(version + 1, Ordering::SeqCst);
        } else {
            sender.settle(value, Outcome::Refused);
            self.observe(reader, &response["responses"][0]["response_range"], version + 1);
        }
        Some(())
    }

    /// Notes a read, and returns its version. One below `floor` is stale: a step back.
    fn observe(&self, reader: &mut Reader, range: &Json, floor: i64) -> i64 {
        let entry = &range["kvs"][0];
        let version = entry["version"].as_str().map_or(0, |it| it.parse().expect("a number"));
        if version.max(floor) > 0 {
            reader.starts_at(0, version.max(floor) - 1);
            reader.read(0, version - 1, value(entry));
        }
        self.version.fetch_max(version, Ordering::SeqCst);
        version
    }

    /// Sends one request to the JSON gateway of a random broker. `None`: the outcome is unknown.
    fn call(&self, method: &str, request: &Json, random: &mut Random) -> Option<Json> {
        let mut stream = {
            let addresses = self.addresses.read().expect("no client panics");
            let index = random.below(addresses.len().max(1) as u64) as usize;
            TcpStream::connect(addresses.values().nth(index)?).ok()?
        };
        stream.set_read_timeout(Some(TIMEOUT)).ok()?;
        let (body, mut response) = (request.to_string(), String::new());
        let head = format!("POST /v3/kv/{method} HTTP/1.0\r\nContent-Length: {}", body.len());
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).ok()?;
        stream.read_to_string(&mut response).ok()?;
        let response: Json = serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?;
        response.get("header").is_some().then_some(response)
    }
}

fn value(entry: &Json) -> Option<Value> {
    Value::from_bytes(&BASE64_STANDARD.decode(entry["value"].as_str()?).ok()?)
}
