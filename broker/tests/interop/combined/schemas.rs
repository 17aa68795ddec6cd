//! Registers one schema after the other, each at any broker, and reads ids back at any other.

use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::{Value, json};
use synod_log::random::Random;

use super::pace_ms;
use super::routes::{Port, Routes};
use crate::chaos::cluster::WAIT_TIMEOUT;

pub(super) struct Schemas {
    /// Dropping it stops the thread.
    running: Sender<()>,
    /// The number of schemas, each time that one more is verified.
    counts: Receiver<usize>,
    thread: JoinHandle<Option<()>>,
}

impl Schemas {
    pub(super) fn start(routes: &Routes, seed: u64) -> Schemas {
        let (running, stop) = mpsc::channel();
        let (verified, counts) = mpsc::channel();
        let routes = routes.clone();
        let thread = thread::spawn(move || run(&routes, Random::new(seed), &stop, &verified));
        Schemas { running, counts, thread }
    }

    /// Waits for one more registration, and returns their number.
    pub(super) fn judge(self) -> usize {
        self.counts.try_iter().for_each(drop);
        let count = self.counts.recv_timeout(WAIT_TIMEOUT);
        drop(self.running);
        self.thread.join().expect("no anomaly");
        count.expect("a registration after the faults")
    }
}

fn run(
    routes: &Routes,
    mut random: Random,
    stop: &Receiver<()>,
    verified: &Sender<usize>,
) -> Option<()> {
    let pace = Duration::from_millis(4 * pace_ms());
    let call = |line: &str, request: &Value, random: &mut Random| {
        while stop.recv_timeout(pace) == Err(RecvTimeoutError::Timeout) {
            if let Some(response) = routes.call(Port::Registry, line, request, random) {
                return Some(response);
            }
        }
        None
    };
    let mut texts = BTreeMap::new();
    loop {
        let text = format!(r#"{{"type":"fixed","name":"F","size":{}}}"#, texts.len() + 1);
        let line = format!("POST /subjects/s{}/versions", texts.len());
        let id = call(&line, &json!({"schema": text}), &mut random)?["id"].as_u64().expect("an id");
        assert_eq!(texts.insert(id, text), None, "the id {id} has two schemas");
        let older = *texts.keys().nth(random.below(texts.len() as u64) as usize)?;
        for id in [id, older] {
            let found = call(&format!("GET /schemas/ids/{id}"), &json!({}), &mut random)?;
            assert_eq!(found["schema"], texts[&id], "the id {id}");
        }
        verified.send(texts.len()).ok()?;
    }
}
