//! Canonical texts, and references.

use super::parsed;
use crate::Format::{Avro, Json, Protobuf};
use crate::{Schema, Source, Style};

const NORMALIZED: Style = Style { is_normalized: true, inlines_references: false };

fn source(name: &str, text: &str) -> Source {
    Source { name: name.into(), text: text.into() }
}

#[test]
fn avro_loses_white_space_comments_and_repeated_namespaces_but_keeps_its_properties() {
    let text = "\u{feff}/* Licence */\r\n{\"z\": 1, \"fields\": [{\"type\": {\"type\": \"string\"}, // note\r\n\
        \"name\": \"a\", \"doc\": \"// kept\"}, {\"name\": \"b\", \"type\": [\"null\", \"s.R\"]}], \
        \"name\": \"s.R\", \"a\": 1.50, \"type\": \"record\"}";
    let start = concat!(
        r#"{"type":"record","name":"R","namespace":"s","fields":[{"name":"a","type":"string","#,
        r#""doc":"// kept"},{"name":"b","type":["null","R"]}],"#
    );
    assert_eq!(parsed(Avro, text).print(Style::default()), format!(r#"{start}"z":1,"a":1.50}}"#));
    assert_eq!(parsed(Avro, text).print(NORMALIZED), format!(r#"{start}"a":1.50,"z":1}}"#));
}

#[test]
fn avro_reference_is_printed_as_a_name_or_inlined() {
    let money = r#"{"type":"fixed","name":"Money","namespace":"lib","size":8}"#;
    let text = r#"["null","lib.Money"]"#;
    assert_eq!(Schema::new(Avro, text, &[]).unwrap_err().missing.as_deref(), Some("lib.Money"));
    let schema = Schema::new(Avro, text, &[source("lib.Money", money)]).unwrap();
    assert_eq!(schema.print(Style::default()), text);
    let inlined = Style { inlines_references: true, ..Style::default() };
    assert_eq!(schema.print(inlined), format!(r#"["null",{money}]"#));
}

#[test]
fn avro_default_must_fit_its_field_only_in_a_new_schema() {
    let with = |field: &str| {
        parsed(
            Avro,
            &format!(r#"{{"type":"record","name":"R","fields":[{{"name":"a",{field}}}]}}"#),
        )
    };
    for field in [
        r#""type":["null","int"],"default":1"#,
        r#""type":"bytes","default":"\u00ff""#,
        r#""type":"float","default":1"#,
        r#""type":"double","default":"0.0""#,
    ] {
        assert_eq!(with(field).check_registrable(), Ok(()), "{field}");
    }
    for field in [
        r#""type":"int","default":"1""#,
        r#""type":"string","default":null"#,
        r#""type":"R","default":{}"#,
        r#""type":"double","default":"none""#,
        r#""type":["string","null"],"default":{"string":"x"}"#,
    ] {
        assert!(
            with(field).check_registrable().unwrap_err().contains(r#"the field "a" of "R""#),
            "{field}"
        );
    }
}

#[test]
fn new_avro_schema_has_names_that_java_accepts() {
    let with = |[name, field, symbol]: [&str; 3]| {
        let of = serde_json::json!({"type": "enum", "name": "E", "symbols": [symbol]});
        let fields = serde_json::json!([{"name": field, "type": of}]);
        let text = format!(r#"{{"type":"record","name":"{name}","fields":{fields}}}"#);
        parsed(Avro, &text).check_registrable()
    };
    assert_eq!(with(["shop-db.Größe", "_a1", "A"]), Ok(()));
    for names in [["order-id", "a", "A"], ["R", "order-id", "A"], ["R", "a", "1A"]] {
        assert!(with(names).unwrap_err().contains("only letters"), "{names:?}");
    }
}

#[test]
fn protobuf_that_confluent_accepts_prints_a_text_that_means_the_same() {
    let start = r#"syntax = "proto3"; package io.confluent.demo; import "confluent/meta.proto";"#;
    let documented = r#"[(.confluent.field_meta) = { doc:"a" }]"#;
    for (body, expected) in [
        (r#"string a = 1 [(.confluent.field_meta).doc = "a"];"#, documented),
        (r#"string a = 1 [(confluent.field_meta) = { doc: "a" }];"#, documented),
        (
            r#"int32 a = 1 [(.confluent.field_meta) = { rules: [{ expr: "this > 0" }] }];"#,
            "this > 0",
        ),
        (r#"option (owner).team = "sales";"#, r#"option (owner).team = "sales";"#),
        ("enum E { A = 0 [(range) = { min: -1.5 }, cost = -2]; }", "cost = -2]"),
        ("int32 id = 1; optional int32 ID = 2;", "  int32 id = 1;\n  optional int32 ID = 2;"),
        ("int32 user_id = 1; int32 userId = 2;", r#"user_id = 1 [json_name = "user_id"]"#),
    ] {
        let schema = parsed(Protobuf, &format!("{start} message M {{ {body} }}"));
        let printed = schema.print(Style::default());
        assert!(printed.contains(expected) && printed.contains("proto3"), "{printed}");
        assert_eq!(parsed(Protobuf, &printed).print(Style::default()), printed);
        let described = parsed(Protobuf, &schema.serialized().unwrap()).print(Style::default());
        assert!(described.contains("proto3"), "{described}");
    }
}

#[test]
fn protobuf_text_and_its_descriptor_print_the_same_and_keep_their_message_indexes() {
    let text = r#"syntax = "proto3"; package shop; import "confluent/meta.proto";
        option java_package = "a\"b";
        message Order { // A comment.
          message First {}
          map<string, Second> by_name = 2 [(confluent.field_meta) = { tags: "PII" }];
          message Second { optional int32 n = 1 [json_name = "count"]; }
          oneof kind { First first = 1; State state = 3; }
          reserved 9 to 11, 20; reserved "old";
        }
        enum State { NEW = 0; LOST = -1; }"#;
    let schema = parsed(Protobuf, text);
    let printed = schema.print(Style::default());
    assert_eq!(parsed(Protobuf, &schema.serialized().unwrap()).print(Style::default()), printed);
    assert!(
        printed
            .contains(r#"map<string, .shop.Order.Second> by_name = 2 [(confluent.field_meta) = {"#),
        "{printed}"
    );
    for printed in [printed, schema.print(NORMALIZED)] {
        let again = parsed(Protobuf, &printed);
        assert_eq!(
            again.record_name(&[4, 0, 4]).as_deref(),
            Some("shop.Order.Second"),
            "{printed}"
        );
        assert_eq!(again.print(NORMALIZED), schema.print(NORMALIZED));
    }
}

#[test]
fn protobuf_map_that_java_has_printed_as_a_message_is_a_map() {
    let text = r#"syntax = "proto3"; message M { repeated TagsEntry tags = 1;
        message TagsEntry { option map_entry = true; string key = 1; int32 value = 2; } }"#;
    let usual =
        parsed(Protobuf, r#"syntax = "proto3"; message M { map<string, int32> tags = 1; }"#);
    assert_eq!(parsed(Protobuf, text).print(Style::default()), usual.print(Style::default()));
}

#[test]
fn protobuf_import_is_a_reference_and_may_be_public() {
    let text = r#"import "a.proto"; message M { optional C c = 1; }"#;
    assert_eq!(Schema::new(Protobuf, text, &[]).unwrap_err().missing.as_deref(), Some("a.proto"));
    let chain = [
        source("c.proto", "message C {}"),
        source("b.proto", r#"import public "c.proto";"#),
        source("a.proto", r#"import public "b.proto";"#),
    ];
    let printed = Schema::new(Protobuf, text, &chain).unwrap().print(Style::default());
    assert_eq!(printed.matches("import").count(), 1, "{printed}");
    let cycle = [source("a.proto", r#"import "a.proto";"#)];
    assert!(Schema::new(Protobuf, text, &cycle).unwrap_err().message.contains("cyclic"));
    assert!(
        Schema::new(Protobuf, "edition = \"2023\";", &[]).unwrap_err().message.contains("editions")
    );
}

#[test]
fn json_schema_keeps_its_order_unless_it_is_normalized() {
    let schema = parsed(Json, r#"{ "type": "object", "properties": {"b": true, "a": true} }"#);
    assert_eq!(
        schema.print(Style::default()),
        r#"{"type":"object","properties":{"b":true,"a":true}}"#
    );
    assert_eq!(schema.print(NORMALIZED), r#"{"properties":{"a":true,"b":true},"type":"object"}"#);
}

#[test]
fn json_schema_refers_only_to_its_references() {
    for target in ["file:///etc/passwd", "http://127.0.0.1:1/a.json", "a.json"] {
        let text = format!(r#"{{"properties": {{"a": {{"$ref": "{target}#/$defs/n"}}}}}}"#);
        assert_eq!(Schema::new(Json, &text, &[]).unwrap_err().missing.as_deref(), Some(target));
        let other = source(
            target,
            r##"{"$defs": {"n": {"$ref": "#/$defs/m"}, "m": {"type": "integer"}}}"##,
        );
        let schema = Schema::new(Json, &text, &[other]).unwrap();
        assert_eq!(schema.check(br#"{"a": 1.0}"#), Ok(()));
        assert_eq!(
            schema.check(br#"{"a": "1"}"#).unwrap_err(),
            r#"$.a: the value is not of type "integer""#
        );
    }
}
