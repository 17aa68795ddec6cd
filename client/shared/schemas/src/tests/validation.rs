//! JSON Schema checks all that a schema says, or the schema is rejected.

use serde_json::json;

use super::parsed;
use crate::Format::Json;
use crate::{Schema, Source};

#[test]
fn patterns_and_large_numbers_are_checked_exactly() {
    for (schema, valid, invalid) in [
        (json!({"pattern": r"^[\w-.]+@[\w-.]+$"}), r#""a-b@c""#, r#""none""#),
        (json!({"pattern": r"^[^[\]]+$"}), r#""a""#, r#""a[0]""#),
        (json!({"pattern": "^[a-z]{1,2048}$"}), r#""a""#, r#""1""#),
        (json!({"pattern": r"^(a|b)\1$"}), r#""bb""#, r#""ab""#),
        (json!({"pattern": r"^(?!x)\p{L}+$"}), r#""é""#, r#""xa""#),
        (json!({"maximum": i64::MAX}), "9223372036854775807", "9223372036854775808"),
        (json!({"multipleOf": 2}), "9007199254740994", "9007199254740993"),
        (json!({"multipleOf": 0.01}), "19.99", "19.995"),
        (json!({"type": "integer"}), "9007199254740992.0", "9007199254740992.5"),
        (json!({"type": ["null", "integer"]}), "1e2", "1.00000000000000000001"),
        (
            json!({"format": "email", "contentMediaType": "application/json", "type": "string"}),
            r#""{""#,
            "1",
        ),
    ] {
        let own = parsed(Json, &schema.to_string());
        assert_eq!(own.check(valid.as_bytes()), Ok(()), "{schema}");
        assert!(own.check(invalid.as_bytes()).is_err(), "{schema}");
    }
}

#[test]
fn schema_that_cannot_be_checked_is_not_registered_and_passes_no_record() {
    let many = Vec::from_iter((0..1100).map(|index| json!({"pattern": format!("^{index}")})));
    for (schema, reason) in [
        (json!({"pattern": "^[a-z+$"}), r#"the pattern "^[a-z+$" is invalid"#),
        (json!({"pattern": r"^(\p{L}{1000}){1000}$"}), "too large"),
        (json!({"anyOf": many}), "too many patterns"),
        (json!({"required": ["a", "a"]}), "$.required: "),
    ] {
        let own = parsed(Json, &schema.to_string());
        for error in [own.check_registrable(), own.check(b"1")].map(Result::unwrap_err) {
            assert!(error.contains(reason), "{error}");
        }
        let readable = Schema::parse("JSON", &schema.to_string(), &[]).unwrap();
        assert_eq!(readable.decode(b"1").unwrap(), "1");
    }
}

#[test]
fn backtracking_ends_at_its_limit_and_the_record_does_not_pass() {
    let schema = parsed(Json, &json!({"pattern": r"^(a|aa)+\1b$"}).to_string());
    assert!(schema.check(json!("a".repeat(100) + "cb").to_string().as_bytes()).is_err());
}

#[test]
fn reference_is_found_by_its_name_under_any_id_and_unused_ones_need_not_exist() {
    let sources =
        [("lib/n.json", json!({"type": "integer"})), ("a b.json", json!({"$ref": "lib/n.json"}))]
            .map(|(name, schema)| Source { name: name.into(), text: schema.to_string() });
    for id in ["https://shop.test/v1/order.json", "order.json", "urn:order"] {
        let text = json!({"$id": id, "items": {"$ref": "lib/n.json"},
            "definitions": {"unused": {"$ref": "gone.json#/a"}}});
        let schema = Schema::new(Json, &text.to_string(), &sources).unwrap();
        assert_eq!(schema.check(b"[1]"), Ok(()), "{id}");
        assert!(schema.check(b"[null]").unwrap_err().starts_with("$[0]: "), "{id}");
    }
}

#[test]
fn message_names_the_deepest_failure_and_no_value() {
    let inner = json!({"properties": {"card": {"maxLength": 2}}, "type": "object"});
    let schema = json!({"properties": {"pay": {"oneOf": [{"type": "null"}, inner]}}});
    let error = parsed(Json, &schema.to_string()).check(br#"{"pay": {"card": "secret"}}"#);
    assert_eq!(error.unwrap_err(), "$.pay.card: the value is longer than 2 characters");
}
