//! The schema registry and schema validation on live brokers.

mod api;
mod clients;
mod commands;
pub(crate) mod faults;
mod oracles;
mod parameters;
mod security;
mod transfer;
mod validation;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use crate::console::http::{Http, encoded};
use crate::mirror::Cli;
use crate::support::broker::Broker;

pub(crate) const ARGS: [&str; 3] = [
    "--registry-listen=127.0.0.1:0",
    "--set=groups.offsets_partitions=1",
    "--set=groups.initial_rebalance_delay=0ms",
];

/// Options of `topic create` with which values must fit their schemas.
pub(crate) const VALIDATED: &str =
    "-c confluent.value.schema.validation=true -c schema.validation.level=payload";

/// The REST API of one broker.
pub(crate) struct Registry(pub(crate) Http);

impl Registry {
    pub(crate) fn at(address: &str) -> Registry {
        Registry(Http::new(address))
    }

    /// The body of the response, whatever its status.
    #[track_caller]
    pub(crate) fn call(&self, line: &str, body: &Value) -> Value {
        let (method, target) = line.split_once(' ').expect("a method and a target");
        let reply = self.0.send(
            method,
            target,
            &if body.is_null() { String::new() } else { body.to_string() },
        );
        let body = reply.json();
        let code = body.get("error_code").map_or("200".into(), Value::to_string);
        assert!(code.starts_with(&reply.status.to_string()), "{line}: {reply:?}");
        body
    }

    #[track_caller]
    pub(crate) fn get(&self, target: &str) -> Value {
        self.call(&format!("GET {target}"), &Value::Null)
    }

    /// Returns the id of an Avro schema.
    #[track_caller]
    pub(crate) fn register(&self, subject: &str, schema: &str) -> u32 {
        let line = format!("POST /subjects/{}/versions", encoded(subject));
        let response = self.call(&line, &json!({"schema": schema}));
        response["id"].as_u64().unwrap_or_else(|| panic!("{response}")) as u32
    }
}

fn start(more: &[&str]) -> (Broker, Registry, Cli) {
    let broker = Broker::start_with(&[&ARGS, more].concat());
    let (registry, cli) = (Registry::at(broker.registry()), Cli(broker.kafka().into()));
    (broker, registry, cli)
}

/// An Avro record with an `id`, and these further fields that have defaults.
pub(crate) fn order(optional: &[&str]) -> String {
    let fields =
        optional.iter().map(|name| format!(r#",{{"name":"{name}","type":"int","default":0}}"#));
    let fields: String = fields.collect();
    let id = r#"{"name":"id","type":"int"}"#;
    format!(r#"{{"type":"record","name":"Order","namespace":"shop","fields":[{id}{fields}]}}"#)
}

/// Bytes as `produce --json` reads them.
fn bytes(bytes: &[u8]) -> Value {
    json!({"base64": BASE64_STANDARD.encode(bytes)})
}

fn framed(id: u32, data: &[u8]) -> Value {
    bytes(&synod_schemas::frame(id, data))
}

#[track_caller]
fn until(condition: impl Fn() -> bool) {
    crate::support::requests::until_ok(|| i16::from(!condition()));
}
