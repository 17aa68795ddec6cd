//! Each parameter of the REST API has its effect, or gets an error.

use serde_json::{Value, json};

use super::{order, start};

#[test]
fn lists_honor_their_parameters() {
    let (_broker, registry, _cli) = start(&[]);
    registry.register("live", &order(&[]));
    registry.register("live", &order(&["a"]));
    registry.register("gone", &order(&[]));
    registry.call("PUT /config/gone", &json!({"compatibility": "FULL"}));
    for path in ["live/versions/1", "gone"] {
        registry.call(&format!("DELETE /subjects/{path}"), &Value::Null);
    }
    for (target, pointer, expected) in [
        ("/subjects?deletedOnly=true", "", json!(["gone"])),
        ("/subjects?limit=0", "", json!(["live"])),
        ("/subjects/live/versions?deletedOnly=true", "", json!([1])),
        ("/subjects/live/versions?deletedAsNegative=true", "", json!([-1, 2])),
        ("/schemas/ids/1?fetchMaxId=true", "/maxId", json!(2)),
        ("/schemas/ids/2?subject=live", "/version", json!(2)),
        ("/schemas?resourceType=topic", "/error_code", json!(400)),
        ("/associations/resources/-/t?resourceType=topic", "/error_code", json!(404)),
        ("/config/gone", "/compatibilityLevel", json!("FULL")),
    ] {
        assert_eq!(registry.get(target).pointer(pointer), Some(&expected), "{target}");
    }
}

#[test]
fn changes_honor_their_members_or_fail() {
    let (_broker, registry, _cli) = start(&[]);
    registry.register("s", &order(&[]));
    let at = |fields, version| json!({"schema": order(fields), "version": version});
    let int = json!({"schema": r#""int""#});
    let post = "POST /subjects/s/versions";
    for (line, body, key, expected) in [
        (post, at(&["a"], 3), "error_code", json!(42201)),
        (post, at(&["a"], 2), "version", json!(2)),
        (post, at(&["b"], 2), "error_code", json!(42201)),
        (post, at(&[], -1), "version", json!(3)),
        (post, json!({"metadata": {"properties": {"owner": "a"}}}), "version", json!(4)),
        (post, int.clone(), "error_code", json!(40901)),
        ("POST /subjects/s/versions?force=true", int, "version", json!(5)),
        (
            "PUT /config/s",
            json!({"compatibility": "FULL", "normalize": true}),
            "normalize",
            json!(true),
        ),
        ("PUT /config/s", json!({"normalize": null}), "normalize", Value::Null),
        ("GET /config/s", Value::Null, "normalize", Value::Null),
        ("GET /config/s", Value::Null, "compatibilityLevel", json!("FULL")),
        ("PUT /mode", json!({"mode": "READONLY_OVERRIDE"}), "mode", json!("READONLY_OVERRIDE")),
        (post, at(&["c"], 6), "error_code", json!(42205)),
    ] {
        assert_eq!(registry.call(line, &body)[key], expected, "{line} {body}");
    }
    let refused = registry.call("PUT /config/s", &json!({"validateNewSchemas": false}));
    assert!(refused["message"].to_string().contains("always validated"), "{refused}");
}
