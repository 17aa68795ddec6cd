//! Records of other implementations, and corrupt ones.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use prost_reflect::prost::encoding::encode_varint;
use serde_json::Value;

use crate::*;

/// A schema with one reference, and a record that another implementation wrote with it.
fn sample(schema_type: &str) -> (Schema, Vec<u8>) {
    let samples: Value = serde_json::from_str(include_str!("../samples.json")).unwrap();
    let text = |name: &str| samples[schema_type.to_lowercase()][name].as_str().unwrap();
    let reference = Source { name: "item.proto".into(), text: text("reference").into() };
    let schema = Schema::parse(schema_type, text("schema"), &[reference]).unwrap();
    (schema, BASE64.decode(text("record")).unwrap())
}

fn avro(schema: &str, data: &[u8]) -> Result<String, String> {
    Schema::parse("AVRO", schema, &[])?.decode(data)
}

#[test]
fn only_a_zero_byte_and_a_positive_id_are_framing() {
    assert_eq!(split(&[0, 0, 0, 1, 2, 9]), Some((258, &[9][..])));
    for bytes in [&[0, 0, 0, 1][..], &[1, 0, 0, 0, 1], &[0, 0, 0, 0, 0, 0, 0, 7]] {
        assert_eq!(split(bytes), None);
    }
}

#[test]
fn avro_from_fastavro_keeps_its_field_order_and_all_digits() {
    let (schema, record) = sample("AVRO");
    let expected = concat!(
        r#"{"id":-9223372036854775808,"paid":true,"weight":0.1,"ratio":"NaN","state":"PAID","#,
        r#""hash":"/wA=","at":1700000000000,"#,
        r#""prices":[{"amount":-0.0500},{"amount":12345678901234567890123.4567}],"#,
        r#""tags":{"a":null,"é\"":"x:"},"next":null}"#,
    );
    assert_eq!(schema.decode(&record).unwrap(), expected);
}

#[test]
fn protobuf_from_python_resolves_nested_imported_and_built_in_types() {
    let (schema, record) = sample("PROTOBUF");
    let expected = concat!(
        r#"{"id":18446744073709551615,"items":[{"sku":"a\"b"}],"states":{"1":"NEW","2":"PAID"},"#,
        r#""at":"2023-11-14T22:13:20Z","day":{"year":2026,"month":0,"day":0},"weight":0.1,"zero":0}"#,
    );
    assert_eq!(schema.decode(&record).unwrap(), expected);
    assert_eq!(schema.decode(&[0, 10, 0]).unwrap(), r#"{"next":{}}"#);
    assert!(schema.decode(&[2, 4]).unwrap_err().contains("message type"));
}

#[test]
fn avro_blocks_may_have_a_size_and_plain_bytes_have_no_length() {
    let array = r#"{"type": "array", "items": "int"}"#;
    assert_eq!(avro(array, &[3, 4, 2, 4, 2, 6, 0]).unwrap(), "[1,2,3]");
    assert_eq!(avro(r#""bytes""#, b"abc").unwrap(), r#""YWJj""#);
}

#[test]
fn avro_names_and_documentation_need_not_follow_the_specification() {
    for name in ["shop-db.public.orders.Value", "org.Event$.größe", "1", ".a", "a..b"] {
        let inner =
            serde_json::json!({"type": "enum", "name": name, "symbols": ["ü-1"], "doc": null});
        let fields =
            serde_json::json!([{"name": "é $", "type": inner}, {"name": "b", "type": name}]);
        let schema = format!(r#"{{"type": "record", "name": "R", "fields": {fields}}}"#);
        assert_eq!(avro(&schema, &[0, 0]).unwrap(), r#"{"é $":"ü-1","b":"ü-1"}"#);
    }
    for name in ["", ".", "a.", "é."] {
        let result = avro(&format!(r#"{{"type": "fixed", "name": "{name}", "size": 0}}"#), &[]);
        assert!(result.is_err() || result.unwrap() == r#""""#);
    }
}

#[test]
fn corrupt_records_give_an_error_or_valid_json() {
    for (schema, record) in ["AVRO", "PROTOBUF"].map(sample) {
        for (at, byte) in (0..record.len()).flat_map(|at| [0, 1, 0x7f, 0xff].map(|it| (at, it))) {
            let mut changed = record.clone();
            changed[at] = byte;
            for json in [&changed[..], &record[..at]].iter().flat_map(|it| schema.decode(it)) {
                assert!(serde_json::from_str::<Value>(&json).is_ok(), "{json}");
            }
        }
    }
    assert!(avro(r#""int""#, &[2, 2]).unwrap_err().contains("1 bytes follow"));
}

#[test]
fn endless_arrays_and_deep_nesting_are_errors() {
    let nulls = r#"{"type": "array", "items": "null"}"#;
    let error = avro(nulls, &[0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f]).unwrap_err();
    assert!(error.contains("the data ends"), "{error}");
    let error = avro(nulls, &[0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f, 0]).unwrap_err();
    assert!(error.contains("exceeds 65536 bytes"), "{error}");
    let endless = r#"{"type": "record", "name": "A", "fields": [{"name": "a", "type": "A"}]}"#;
    let thread = std::thread::Builder::new().stack_size(2 << 20);
    let decode = move || {
        let deep = r#"{"type": "array", "items": "#.repeat(120) + "\"int\"" + &"}".repeat(120);
        assert!(avro(&deep, &[2; 120]).is_err());
        avro(endless, &[]).unwrap_err()
    };
    let error = thread.spawn(decode).unwrap().join().unwrap();
    assert!(error.contains("nested more than"), "{error}");
    let mut nested = Vec::new();
    for _ in 0..1000 {
        let mut outer = vec![10];
        encode_varint(nested.len() as u64, &mut outer);
        nested.splice(..0, outer);
    }
    nested.insert(0, 0);
    assert!(sample("PROTOBUF").0.decode(&nested).unwrap_err().contains("nested more than"));
}

#[test]
fn invalid_schemas_are_errors() {
    for (schema_type, text, reason) in [
        ("AVRO", "{", "EOF"),
        ("AVRO", r#"{"type": "array"}"#, r#"has no "items""#),
        ("AVRO", r#"{"type": "record", "name": "A"}"#, "fields"),
        ("AVRO", r#"[["null"]]"#, "union"),
        ("PROTOBUF", "message {", "line 1:9"),
        ("XML", "", "unknown schema type"),
    ] {
        let error = Schema::parse(schema_type, text, &[]).unwrap_err();
        assert!(error.contains(reason), "{text}: {error}");
    }
}

#[test]
fn integer_that_looks_like_a_schema_id_is_not_taken_for_json() {
    let key = 20_000_000u64.to_be_bytes();
    let (id, data) = split(&key).unwrap();
    assert_eq!(id, 1);
    assert!(Schema::parse("JSON", "{}", &[]).unwrap().decode(data).is_err());
    let of_objects = Schema::parse("JSON", r#"{"type": "object"}"#, &[]).unwrap();
    assert_eq!(of_objects.decode(b"123").unwrap_err(), r#"the value is not of type "object""#);
}

#[test]
fn header_wins_over_a_prefix_and_holds_the_message_indexes() {
    let header = [&[1][..], &[7; 16], &[0]].concat();
    let found = split_with_header(Some(&header), &[0, 0, 0, 0, 1]).unwrap();
    assert_eq!(found, (SchemaKey::Guid(Guid([7; 16])), [&[0][..], &[0, 0, 0, 0, 1]]));
    assert_eq!(split_with_header(Some(&[1, 2]), &[0, 0, 0, 0, 1]), None);
    assert_eq!(Guid([7; 16]).to_string().parse(), Ok(Guid([7; 16])));
}

#[test]
fn decoded_json_encodes_to_the_same_values() {
    for (format, message) in [("AVRO", None), ("PROTOBUF", Some("Outer.Order"))] {
        let (schema, record) = sample(format);
        let json = schema.decode(&record).unwrap();
        assert_eq!(schema.decode(&schema.encode(&json, message).unwrap()).unwrap(), json);
    }
}

#[test]
fn encoding_fills_in_defaults_and_names_what_does_not_fit() {
    let text = r#"{"type": "record", "name": "R", "fields": [{"name": "id", "type": "int"},
        {"name": "tags", "type": ["null", {"type": "array", "items": "long"}], "default": null}]}"#;
    let schema = Schema::parse("AVRO", text, &[]).unwrap();
    assert_eq!(schema.encode(r#"{"id": 1}"#, None).unwrap(), [2, 0]);
    assert_eq!(
        schema.encode(r#"{"id": 1, "tags": {"array": [3]}}"#, None).unwrap(),
        [2, 2, 2, 6, 0]
    );
    for (json, reason) in [
        ("{}", "$.id: the field is missing, and has no default"),
        (r#"{"id": 1.5}"#, r#"$.id: expected "int", found 1.5"#),
        (r#"{"id": 1, "tag": 2}"#, "$.tag: the schema has no such field"),
        (r#"{"id": 1, "tags": [1, "2"]}"#, r#"$.tags[1]: expected "long", found a string"#),
    ] {
        assert_eq!(schema.encode(json, None).unwrap_err(), reason);
    }
}

#[test]
fn protobuf_data_must_have_the_wire_types_and_the_required_fields() {
    let text =
        "message M { required int32 id = 1; repeated M inner = 2; optional string name = 3; }";
    let schema = Schema::parse("PROTOBUF", text, &[]).unwrap();
    assert_eq!(schema.check(&[0, 8, 1, 0x20, 5]), Ok(()), "an unknown field passes");
    for (data, reason) in [
        (&[0, 8, 1, 18, 0][..], "$.inner.id: the required field is missing"),
        (&[0, 8, 1, 24, 1], "$.name: expected the wire type LengthDelimited, found Varint"),
        (&[0, 8, 1, 26, 1, 0xff], "$.name: a string is not UTF-8"),
        (&[0, 8, 1, 26, 9], "$.name: the data is truncated, or is not Protobuf"),
    ] {
        assert_eq!(schema.check(data).unwrap_err(), reason);
    }
}
