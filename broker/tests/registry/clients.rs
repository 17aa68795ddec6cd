//! Other people's serializers write and read each other's records while the registry's leader dies.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::thread;

use serde_json::json;

use super::faults::{TIMEOUT, roles};
use super::{ARGS, Registry, VALIDATED};
use crate::interop::install;
use crate::mirror::Cli;
use crate::security::site::Site;
use crate::support::cluster::start_three;
use crate::support::process::run;

const CLIENTS: [&str; 4] = ["python", "confluent", "kafkajs", "go"];
const EXTENSIONS: [&str; 3] = ["avsc", "proto", "json"];
const ROUNDS: u32 = 4;

const FILES: [(&str, &str); 6] = [
    (
        "money.avsc",
        r#"{"type": "record", "name": "Money", "namespace": "shop",
            "fields": [{"name": "cents", "type": "int"}]}"#,
    ),
    (
        "order.avsc",
        r#"{"type": "record", "name": "Order", "namespace": "shop", "fields": [
            {"name": "id", "type": "int"}, {"name": "price", "type": "shop.Money"}]}"#,
    ),
    ("money.proto", r#"syntax = "proto3"; package shop; message Money { int32 cents = 1; }"#),
    (
        "order.proto",
        r#"syntax = "proto3"; package shop; import "money.proto"; message Other {}
           message Order { int32 id = 1; Money price = 2; }"#,
    ),
    (
        "money.json",
        r#"{"$id": "money.json", "type": "object", "properties": {"cents": {"type": "integer"}}}"#,
    ),
    (
        "order.json",
        r#"{"title": "Order", "type": "object", "properties": {"id": {"type": "integer"},
            "price": {"$ref": "money.json"}}}"#,
    ),
];

/// kafkajs' client has a framing of its own for Protobuf, without the message indexes.
fn has_own_framing(topic: &str) -> bool {
    topic.starts_with("kafkajs-proto")
}

fn driver(site: &Site, client: &str, action: &str, address: &str) -> Command {
    let source = install::drivers().join("registry");
    let mut command = match client {
        "go" => Command::new(install::go_program("registry-go", &source)),
        "python" => Command::new("python3"),
        _ => Command::new("node"),
    };
    match client {
        "go" => &mut command,
        "python" => command
            .arg(source.join("python.py"))
            .env("PYTHONPATH", install::python("serializers.txt")),
        _ => {
            let modules = install::npm("registry-node", &source).join("node_modules");
            command.arg(source.join("node.js")).arg(client).env("NODE_PATH", modules)
        }
    };
    command.args([action, &format!("http://{address}")]).current_dir(site.path(""));
    command
}

/// Writes one record, reports that, and then writes the others as soon as `go` returns.
fn write(mut command: Command, go: impl FnOnce()) -> Vec<String> {
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a driver");
    let mut input = child.stdin.take().expect("a pipe");
    let mut lines =
        BufReader::new(child.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    let mut jobs =
        (1..=ROUNDS).flat_map(|round| EXTENSIONS.map(|extension| format!("{extension} {round}\n")));
    // A driver that has failed is reported by its status.
    let _ = input.write_all(jobs.next().expect("a job").as_bytes());
    let first = lines.next();
    go();
    let _ = input.write_all(jobs.collect::<String>().as_bytes());
    drop(input);
    let written = Vec::from_iter(first.into_iter().chain(lines));
    assert!(child.wait().expect("an exit").success(), "{command:?}");
    written
}

#[test]
#[ignore = "interop: needs the serializers for Python, Node and Go"]
fn serializers_read_each_others_records_in_every_format_through_a_failover() {
    let site = Site::new();
    FILES.iter().for_each(|(name, text)| site.write(name, text));
    let packages = install::python("serializers.txt");
    let protoc = "python3 -m grpc_tools.protoc -I. --include_imports -oorder.bin order.proto";
    site.run(&format!("PYTHONPATH='{}' {protoc}", packages.display()));
    let (mut brokers, _directory) = start_three(&ARGS, TIMEOUT);
    Registry::at(brokers.registry(1).expect("ready")).register("first", r#""int""#);
    let (leader, others) = roles(&brokers);
    let [for_writers, for_readers] =
        others.map(|node| brokers.registry(node).expect("ready").to_owned());
    let commands = CLIENTS.map(|client| driver(&site, client, "write", &for_writers));
    let barrier = &std::sync::Barrier::new(CLIENTS.len() + 1);
    let written: Vec<String> = thread::scope(|scope| {
        let writers = commands.map(|command| scope.spawn(|| write(command, || _ = barrier.wait())));
        barrier.wait();
        brokers.kill(leader);
        writers.into_iter().flat_map(|writer| writer.join().expect("no failure")).collect()
    });
    assert_eq!(written.len(), CLIENTS.len() * EXTENSIONS.len() * ROUNDS as usize);
    let number = |line: &str| line.split([' ', '-']).nth(2).expect("a number").to_owned();
    for client in CLIENTS {
        let is_readable = |line: &&String| match client {
            "kafkajs" => !line.contains("-proto-") || has_own_framing(line),
            _ => !has_own_framing(line),
        };
        let lines = Vec::from_iter(written.iter().filter(is_readable));
        let input: String = lines.iter().map(|line| format!("{line}\n")).collect();
        let output = run(driver(&site, client, "read", &for_readers), input.as_bytes(), TIMEOUT);
        let expected: String = lines.iter().map(|line| format!("{} 7\n", number(line))).collect();
        assert_eq!(
            String::from_utf8_lossy(&output.stdout),
            expected,
            "{client}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    let cli = Cli(brokers.kafka(others[0]).to_string());
    for line in written.iter().filter(|line| number(line) == "2" && !has_own_framing(line)) {
        let (topic, record) = line.split_once(' ').expect("two words");
        cli.run(&format!("topic create {topic} --replication-factor 1 {VALIDATED}"));
        cli.feed(
            &format!("produce {topic} --json"),
            &json!({"value": {"base64": record}}).to_string(),
        );
        let decoded = crate::support::cli::json(&cli.run(&format!("consume {topic} -e --decode")));
        assert_eq!(decoded, json!({"id": 2, "price": {"cents": 7}}), "{topic}");
    }
}
