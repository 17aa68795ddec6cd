//! `synod cluster connections`, and the commands that go on without a broker that is down.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};
use synod_wire::messages::api_versions::ApiVersionsRequest;
use synod_wire::{LENGTH_SIZE, encode_request};

use crate::support::broker::Broker;
use crate::support::cli::{command_at, json, printed, refused};
use crate::support::cluster::start_three;
use crate::support::requests::until_ok;
use crate::support::wire::Connection;

fn list(broker: &Broker, flags: &str) -> Vec<Value> {
    let command = format!("cluster connections --json {flags}");
    let listed = json(&printed(broker, &command.split_whitespace().collect::<Vec<_>>()));
    listed["connections"].as_array().expect("a list").clone()
}

/// A connection that has sent `count` requests, and the bytes that the broker received and sent.
fn client(broker: &Broker, id: &str, count: usize) -> (Connection, [usize; 2]) {
    let request = ApiVersionsRequest {
        client_software_name: "probe".into(),
        client_software_version: "1.2".into(),
        ..Default::default()
    };
    let bytes =
        encode_request(1, Some(&id.into()), 3, &request).expect("valid").segments().concat();
    let (mut connection, mut sent) = (Connection::open(broker.kafka()), 0);
    for _ in 0..count {
        connection.send_bytes(&bytes).expect("an open connection");
        sent += LENGTH_SIZE + connection.receive_frame().expect("a response").len();
    }
    (connection, [bytes.len() * count, sent])
}

#[test]
fn a_connection_is_listed_with_its_traffic_until_it_closes() {
    let broker = Broker::start();
    let quiet = client(&broker, "\x1b[2J\u{202e}\nquiet", 1);
    let (busy, [received, sent]) = client(&broker, &"é".repeat(1000), 40);
    let listed = list(&broker, "--software probe --sort requests --limit 1");
    let [it] = &listed[..] else { panic!("{listed:?}") };
    let expected = json!({
        "broker": 1, "listener": "PLAINTEXT", "tls": false, "principal": "User:ANONYMOUS",
        "client_id": "é".repeat(256), "software": "probe 1.2",
        "requests": 40, "received_bytes": received, "sent_bytes": sent,
    });
    for (key, value) in expected.as_object().expect("an object") {
        assert_eq!(&it[key], value, "{key}");
    }
    assert!(it["idle_ms"].as_u64() <= it["age_ms"].as_u64());
    for format in [&[][..], &["--json"]] {
        let args = [&["cluster", "connections", "--client-id", "quiet"], format].concat();
        let text = printed(&broker, &args);
        assert!(text.contains("quiet") && !text.contains(['\x1b', '\u{202e}', 'é']), "{text}");
        assert!(!text.contains("\nquiet"), "{text}");
    }
    for flags in ["--address 10.0.0.1", "--listener SSL", "--principal bob", "--idle 3600"] {
        assert_eq!(list(&broker, flags), Vec::<Value>::new(), "{flags}");
    }
    let all = "--address 127.0.0.1 --listener plaintext --principal ANONYMOUS --broker 1";
    assert_eq!(list(&broker, &format!("{all} --software probe")).len(), 2);
    assert_eq!(refused(&broker, &["cluster", "connections", "--broker", "2"]).0, 1);
    drop((quiet, busy));
    until_ok(|| list(&broker, "--software probe").len() as i16);
}

#[test]
fn a_list_of_several_pages_has_each_connection_once() {
    let broker = Broker::start();
    let open = |_| TcpStream::connect(broker.kafka()).expect("a connection");
    let sockets: Vec<_> = (0..260).map(open).collect();
    let address = |it: &TcpStream| it.local_addr().expect("an address").to_string();
    let expected: BTreeSet<_> = sockets.iter().map(address).collect();
    until_ok(|| {
        let listed = list(&broker, "");
        let addresses: BTreeSet<_> =
            listed.iter().map(|it| it["address"].as_str().expect("text").to_owned()).collect();
        assert_eq!(addresses.len(), listed.len());
        i16::from(!addresses.is_superset(&expected))
    });
}

#[test]
fn commands_over_all_brokers_skip_a_controller_that_was_killed() {
    let (mut brokers, directory) = start_three(&[], Duration::from_secs(60));
    let bootstrap = brokers.bootstrap().join(",");
    let synod = |command: &str| {
        let mut command = command_at(&bootstrap, &command.split(' ').collect::<Vec<_>>());
        let output = command.current_dir(&directory).output().expect("the binary runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        json(&String::from_utf8_lossy(&output.stdout))
    };
    synod("cluster health --wait -J");
    let controller = synod("cluster info -J")["controller"].take();
    brokers.kill(controller.as_u64().expect("an id") as u32);
    synod("cluster config set max.connections=900 --timeout 60 -J");
    for command in ["cluster connections -J", "cluster config get max.connections -J"] {
        let skipped = synod(command)["skipped"].take();
        assert_eq!((&skipped[0]["broker"], &skipped[1]), (&controller, &Value::Null), "{command}");
    }
    let listed = synod("cluster connections -J")["connections"].take();
    let ids = listed.as_array().expect("a list").iter().map(|it| it["broker"].as_u64());
    assert_eq!(ids.collect::<BTreeSet<_>>().len(), 2);
    let bundle = synod("debug bundle --timeout 2 -J");
    let missing = bundle["missing"].as_array().expect("a list").iter();
    let absent: Vec<_> =
        missing.filter(|it| it["partial"] == false).map(|it| &it["file"]).collect();
    assert!(absent.contains(&&json!(format!("metrics/broker-{controller}.txt"))), "{bundle}");
    for file in ["doctor", "cluster/health", "cluster/brokers", "cluster/connections"] {
        assert!(!absent.contains(&&json!(format!("{file}.json"))), "{bundle}");
    }
}
