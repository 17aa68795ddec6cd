//! The routes of the REST API, their errors and their limits.

use serde_json::{Value, json};

use super::{order, start};
use crate::support::metrics::{sample, scrape};

#[test]
fn unused_registry_responds_and_creates_no_topic() {
    let (broker, registry, cli) = start(&[]);
    assert_eq!(registry.get("/subjects"), json!([]));
    assert_eq!(registry.get("/config"), json!({"compatibilityLevel": "BACKWARD"}));
    assert_eq!(registry.get("/schemas/ids/1")["error_code"], 40403);
    assert_eq!(
        registry.call("POST /subjects/a/versions", &json!({"schema": "{"}))["error_code"],
        42201
    );
    assert_eq!(sample(&scrape(&broker), r#"synod_memory_used_bytes{budget="schemas"}"#), Some(0.0));
    cli.fails("topic describe __synod_schemas", "__synod_schemas");
    registry.register("a", &order(&[]));
    cli.run("topic describe __synod_schemas");
    cli.fails("topic delete __synod_schemas --yes", "AUTHORIZATION");
}

#[test]
fn routes_respond_as_serializers_and_consoles_expect() {
    let (mut broker, registry, _) = start(&[]);
    let [first, second] = [order(&[]), order(&["n"])];
    assert_eq!(
        [&first, &second, &first].map(|text| registry.register("a/b-value", text)),
        [1, 2, 1]
    );
    let references = json!([{"name": "shop.Order", "subject": "a/b-value", "version": 1}]);
    let union =
        json!({"schema": r#"["null", "shop.Order"]"#, "references": references, "metadata": null});
    let created = registry.call("POST /subjects/u/versions?normalize=False", &union);
    let by_guid =
        registry.get(&format!("/schemas/guids/{}", created["guid"].as_str().expect("a GUID")));
    assert_eq!((&by_guid["id"], &by_guid["references"]), (&json!(3), &references));
    let subject = "/subjects/a%2Fb-value";
    let inlined = json!({"schema": format!(r#"["null",{first}]"#)});
    let incompatible = json!({"schema": r#""int""#});
    let with_id = json!({"schema": "\"long\"", "id": 70, "version": 5});
    let level = |level: &str| json!({"compatibility": level});
    let none = Value::Null;
    for (line, body, pointer, expected) in [
        ("GET /subjects".into(), &none, "", json!(["a/b-value", "u"])),
        ("GET /subjects?subjectPrefix=:*:&offset=1&limit=-1".into(), &none, "", json!(["u"])),
        (format!("GET {subject}/versions"), &none, "", json!([1, 2])),
        (format!("GET {subject}/versions/-1"), &none, "/schema", json!(second)),
        (format!("GET {subject}/versions/1/schema"), &none, "/name", json!("Order")),
        (format!("GET {subject}/versions/1/referencedby"), &none, "", json!([3])),
        (
            "GET /schemas/ids/2/versions".into(),
            &none,
            "",
            json!([{"subject": "a/b-value", "version": 2}]),
        ),
        ("GET /schemas/ids/3/subjects".into(), &none, "", json!(["u"])),
        ("GET /schemas?latestOnly=true".into(), &none, "/0/version", json!(2)),
        ("POST /subjects/u".into(), &inlined, "/id", json!(3)),
        (
            format!("POST /compatibility{subject}/versions/latest"),
            &incompatible,
            "",
            json!({"is_compatible": false}),
        ),
        (format!("POST {subject}/versions"), &incompatible, "/error_code", json!(40901)),
        (format!("POST {subject}"), &incompatible, "/error_code", json!(40403)),
        ("GET /associations/resources/-/t".into(), &none, "/error_code", json!(404)),
        ("GET /subjects/x/versions/1".into(), &none, "/error_code", json!(40401)),
        (format!("GET {subject}/versions/3"), &none, "/error_code", json!(40402)),
        (format!("GET {subject}/versions/0"), &none, "/error_code", json!(42202)),
        ("POST /subjects/:.other:s/versions".into(), &incompatible, "/error_code", json!(42208)),
        ("GET /config/u".into(), &none, "/error_code", json!(40408)),
        ("GET /mode/u".into(), &none, "/error_code", json!(40409)),
        ("PUT /config/u".into(), &level("SIDEWAYS"), "/error_code", json!(42203)),
        ("PUT /config/u".into(), &json!({"alias": "v"}), "/error_code", json!(42203)),
        ("PUT /config/u".into(), &level("NONE"), "", level("NONE")),
        ("PUT /mode/new".into(), &json!({"mode": "IMPORT"}), "/mode", json!("IMPORT")),
        ("POST /subjects/new/versions".into(), &with_id, "/version", json!(5)),
        ("POST /subjects/u/versions".into(), &with_id, "/error_code", json!(42205)),
        (format!("DELETE {subject}/versions/1"), &none, "/error_code", json!(42206)),
        (format!("DELETE {subject}/versions/latest"), &none, "", json!(2)),
        (format!("GET {subject}/versions?deleted=true"), &none, "", json!([1, 2])),
    ] {
        let response = registry.call(&line, body);
        assert_eq!(response.pointer(pointer), Some(&expected), "{line}: {response}");
    }
    broker.kill();
    broker.restart();
    let registry = super::Registry::at(broker.registry());
    assert_eq!(registry.get("/schemas/ids/2")["schema"], second);
    assert_eq!(registry.get("/config/u"), json!({"compatibilityLevel": "NONE"}));
    assert_eq!(registry.get("/subjects/new/versions/latest")["id"], 70);
}

#[test]
fn largest_schema_is_stored_and_bad_requests_get_their_reasons() {
    let (_broker, registry, _) = start(&[]);
    let with_doc =
        |size| format!(r#"{{"type":"fixed","name":"F","doc":"{}","size":1}}"#, "x".repeat(size));
    let largest = with_doc((1 << 20) - with_doc(0).len());
    let id = registry.register("large", &largest);
    assert!(registry.get(&format!("/schemas/ids/{id}"))["schema"] == largest);
    for (body, code, reason) in [
        (json!({"schema": with_doc(1 << 20)}), 42209, "1 MiB"),
        (json!({"schema": "x".repeat(8 << 20)}), 400, "7 MiB"),
        (json!({"schema": "[".repeat(500_000)}), 42201, "nested"),
        (json!({"schema": {"type": "int"}}), 42201, "must be a string"),
        (json!({"schema": "{}", "schemaType": "XML"}), 42201, "AVRO, PROTOBUF, JSON"),
        (
            json!({"schema": r#"{"$ref": "other.json"}"#, "schemaType": "JSON"}),
            42201,
            "no file or URL",
        ),
        (
            json!({"schema": "message M {\n  optional Other o = 1;\n}", "schemaType": "PROTOBUF"}),
            42201,
            "line 2",
        ),
        (json!([]), 400, "Invalid request body"),
    ] {
        let response = registry.call("POST /subjects/bad/versions", &body);
        let message = response["message"].as_str().unwrap_or_default();
        assert!(response["error_code"] == code && message.contains(reason), "{reason}: {response}");
    }
    let from_a_page = registry.0.with("origin", "https://page.test");
    assert_eq!(from_a_page.send("DELETE", "/subjects/large", "").status, 403);
    assert_eq!(registry.get("/subjects"), json!(["large"]));
}
