//! Compare-and-set on one key of the KV store, by several clients and through any broker.
//!
//! The checker sees the key as a log in which version n is offset n - 1. Each swap also creates a
//! key below `log/`, so that the whole log can be read at the end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value as Json, json};
use synod_client::history::{Guarantee, History, Outcome, Reader, Sender, Value};
use synod_log::random::Random;

use super::pace_ms;
use super::routes::{Port, Routes};
use crate::chaos::cluster::{TestCluster, WAIT_TIMEOUT};
use crate::interop::corpus::base64;

const CLIENT_COUNT: u64 = 3;

#[derive(Debug, Default)]
struct Shared {
    routes: Routes,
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
        cluster.nodes().for_each(|node| register.routes().add(cluster, node));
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

    pub(super) fn routes(&self) -> &Routes {
        &self.shared.routes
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
            if let Some(log) = self.shared.routes.call(Port::Kv, "range", &all, &mut random) {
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
        self.shared.routes.clear();
    }
}

impl Shared {
    /// Reads the register through one broker, then tries to swap it through another.
    fn swap(&self, sender: &mut Sender, reader: &mut Reader, random: &mut Random) -> Option<()> {
        let key = base64(b"register");
        let (range, floor) = (json!({ "key": key }), self.version.load(Ordering::SeqCst));
        let version =
            self.observe(reader, &self.routes.call(Port::Kv, "range", &range, random)?, floor);
        let value = sender.invoke(0);
        let put =
            |key| json!({ "request_put": { "key": key, "value": base64(&value.to_bytes(0)) } });
        let swap = json!({
            "compare": [{ "key": key, "target": "VERSION", "result": "EQUAL", "version": version }],
            "success": [put(key.clone()), put(base64(format!("log/{value}").as_bytes()))],
            "failure": [{ "request_range": range }],
        });
        let response = self.routes.call(Port::Kv, "txn", &swap, random)?;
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
}

fn value(entry: &Json) -> Option<Value> {
    Value::from_bytes(&BASE64_STANDARD.decode(entry["value"].as_str()?).ok()?)
}
