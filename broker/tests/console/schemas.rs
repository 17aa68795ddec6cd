//! Decoding through a schema registry, in `synod consume`, the API and the pages.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::http::{Http, encoded};
use super::pages::Browser;
use super::records::produce;
use super::scene::{ARGS, synod};
use super::topics::results;
use crate::interop::install;
use crate::security::site::Site;
use crate::support::broker::Broker;
use crate::support::cli::{json, refused, run};

const SAMPLES: &str = include_str!("../../../client/shared/schemas/src/samples.json");

/// The response of a registry in which schema 1 is Avro, 2 is Protobuf and 3 is JSON Schema.
fn respond(path: &str) -> Option<Value> {
    let samples = json(SAMPLES);
    let (avro, protobuf) = (&samples["avro"], &samples["protobuf"]);
    let refer = |subject| json!([{"name": "item.proto", "subject": subject, "version": 4}]);
    Some(match path.strip_prefix("/prefix/")? {
        "schemas/ids/1" => json!({"schema": avro["schema"], "references": refer("a/b")}),
        "subjects/a%2Fb/versions/4?deleted=true" => json!({"schema": avro["reference"]}),
        "schemas/ids/2" => json!({"schemaType": "PROTOBUF", "schema": "syntax = \"proto3\";"}),
        "schemas/ids/2?format=serialized" => {
            json!({"schemaType": "PROTOBUF", "schema": protobuf["schema"], "references": refer("c")})
        }
        "subjects/c/versions/4?deleted=true&format=serialized" => {
            json!({"schema": protobuf["reference"]})
        }
        "schemas/ids/3" => json!({"schemaType": "JSON", "schema": "{}"}),
        _ => return None,
    })
}

/// Starts a registry for the user `me` with the password `secret`, and returns its address.
fn start_registry() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let (status, body) = match head.first().and_then(|it| respond(it.split(' ').nth(1)?)) {
                _ if !head.contains(&"authorization: Basic bWU6c2VjcmV0".into()) => {
                    (401, json!({}))
                }
                Some(body) => (200, body),
                None if head[0].contains("/ids/7 ") => (403, json!({})),
                None => (404, json!({"error_code": 40403})),
            };
            // The client may have gone.
            let _ = write!(stream, "HTTP/1.0 {status} Status\r\n\r\n{body}");
        }
    });
    address
}

fn framed(schema_id: u8, data: &[u8]) -> Value {
    json!({"base64": BASE64_STANDARD.encode([&[0, 0, 0, 0, schema_id], data].concat())})
}

#[test]
fn framed_records_are_decoded_through_a_registry() {
    let address = start_registry();
    let url = format!("http://me:secret@{address}/prefix");
    let setting = format!("--set=console.registry_url={url}");
    let broker = Broker::start_with(&[&ARGS[..], &[&setting]].concat());
    let browser = Browser(Http::new(broker.http()));
    let sample = |format: &str| {
        BASE64_STANDARD.decode(json(SAMPLES)[format]["record"].as_str().expect("a record"))
    };
    let [avro, protobuf] = ["avro", "protobuf"].map(|it| sample(it).expect("base64"));
    let values = [framed(1, &avro), framed(2, &protobuf), framed(9, b"\xff"), framed(1, b"\xff")];
    let lines = values.iter().map(|value| json!({"key": framed(3, b"[1]"), "value": value}));
    produce(&browser.0, "typed", lines);

    let output = run(&broker, &["consume", "typed", "-e", "--json", "--schema-registry", &url]);
    let (printed, warnings) = (String::from_utf8_lossy(&output.stdout), output.stderr);
    let records: Vec<_> = printed.lines().map(json).collect();
    let decoded = |index: usize| json(records[index]["value"].as_str().expect("decoded"));
    assert_eq!((&decoded(0)["id"], &decoded(1)["id"]), (&json!(i64::MIN), &json!(u64::MAX)));
    assert_eq!((&records[2]["value"], &records[3]["value"]), (&values[2], &values[3]));
    assert!(records.iter().all(|record| record["key"] == "[1]"));
    let warning = "synod: typed-0, offset 2: cannot decode with schema 9: not found in the registry; \
                   such data is printed unchanged\n";
    assert_eq!(String::from_utf8_lossy(&warnings), warning);
    assert_eq!(browser.0.get("/api/v1/topics/typed/records?decode=true").body, printed);

    let search = format!("name=typed&path={}", encoded("$.prices[*].amount < 0"));
    results(&browser, &format!("topic?{search}")).has(&["Avro", "1 found in 4 of 4"]);
    assert_eq!(json(&browser.open(&format!("topic-export?{search}")).0)["value"], values[0]);
    let page = |offset| browser.open(&format!("record?name=typed&partition=0&offset={offset}"));
    page(1).has(&["JSON Schema, schema 3", "Protobuf, schema 2", "18446744073709551615"]);
    page(3).has(&["cannot decode with schema 1", "00 00 00 00 01 ff"]);

    let denied = format!("http://me:wrong@{address}/prefix");
    let (code, error) =
        refused(&broker, &["consume", "typed", "-g", "g", "--schema-registry", &denied]);
    assert!(code == 1 && error.contains("status 401") && !error.contains("wrong"), "{error}");
    let group = synod(&broker, &["group", "describe", "g"]);
    assert!(group[0]["partitions"][0]["committed_offset"].as_i64() <= Some(0), "{group}");
    assert_eq!(refused(&broker, &["consume", "typed", "--schema-registry", "host:8081"]).0, 2);
}

#[test]
fn registry_password_is_read_from_a_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "\u{feff}secret\r\n  \r\n").expect("it is written");
    let (url, path) = (format!("http://me@{}/prefix", start_registry()), file.path().display());
    let broker = Broker::start_with(&[
        &format!("--set=console.registry_url={url}"),
        &format!("--set=console.registry_password_file={path}"),
    ]);
    let http = Http::new(broker.http());
    produce(&http, "typed", [json!({"value": framed(3, b"[1]")})]);
    assert_eq!(http.get("/api/v1/topics/typed/records?decode=true").json()["value"], "[1]");
    let flag = format!("--schema-registry-password-file={path}");
    let consume = ["consume", "typed", "-e", "--schema-registry", &url, &flag];
    assert_eq!(run(&broker, &consume).stdout, b"[1]\n");
    std::fs::write(&file, "me\nsecret\n").expect("it is written");
    assert!(refused(&broker, &consume).1.contains("expected a single line"));
}

#[test]
fn denied_schema_does_not_affect_other_topics() {
    let setting =
        format!("--set=console.registry_url=http://me:secret@{}/prefix", start_registry());
    let broker = Broker::start_with(&[&setting]);
    let http = Http::new(broker.http());
    for (topic, id, expected) in [("denied", 7, "status 403"), ("other", 3, r#""value":"[12]""#)] {
        produce(&http, topic, [json!({"value": framed(id, b"[12]")})]);
        let reply = http.get(&format!("/api/v1/topics/{topic}/records?value_decoder=schema"));
        assert!(reply.body.contains(expected), "{reply:?}");
    }
}

#[test]
#[ignore = "interop: needs confluent-kafka's serializers"]
fn records_of_confluent_serializers_are_decoded() {
    let (site, broker, packages) =
        (Site::new(), Broker::start(), install::python("serializers.txt"));
    site.write("check.py", include_str!("serializers.py"));
    site.run(&format!("PYTHONPATH='{}' python3 check.py {}", packages.display(), broker.kafka()));
}
