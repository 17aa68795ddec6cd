//! The rules of each format. The verdicts are also compared with Java's Avro and with Python's
//! `jsonschema`, in `broker/tests/registry/oracles.rs`.

use serde_json::{Map, Value, json};

use super::parsed;
use crate::Format::{self, Avro, Json, Protobuf};
use crate::api::Policy;
use crate::{Schema, Source};

/// The path and the rule of the first reason why `reader` cannot read `writer`, or nothing.
fn fault(format: Format, reader: &str, writer: &str, policy: Policy) -> String {
    let found = parsed(format, reader).incompatibilities(&parsed(format, writer), policy);
    found.first().map(|fault| format!("{} {}", fault.path, fault.rule.name())).unwrap_or_default()
}

#[test]
fn avro_fault_has_the_path_the_rule_and_a_remedy_for_its_direction() {
    let with = |fields: &str| {
        let inner = format!(r#"{{"type":"record","name":"Item","fields":[{fields}]}}"#);
        let items = format!(r#"["null",{{"type":"array","items":{inner}}}]"#);
        parsed(
            Avro,
            &format!(
                r#"{{"type":"record","name":"R","fields":[{{"name":"items","type":{items}}}]}}"#
            ),
        )
    };
    let found =
        with(r#"{"name":"sku","type":"string"}"#).incompatibilities(&with(""), Policy::Strict);
    assert_eq!(
        found[0].explain("version 1", true),
        "$.items[*].sku: the new schema has no default for this field, which version 1 lacks \
         (MISSING_DEFAULT); give the field a default"
    );
    assert!(
        found[0]
            .explain("version 1", false)
            .ends_with("first register a version that gives it a default")
    );
}

#[test]
fn protobuf_is_compared_by_field_number() {
    for (reader, writer, expected) in [
        ("optional int64 b = 1; optional bool c = 2;", "optional int32 a = 1;", ""),
        ("", "optional int32 a = 1;", ""),
        ("optional E a = 1; enum E { X = 0; }", "optional bool a = 1;", ""),
        ("repeated bytes a = 1;", "optional string a = 1;", ""),
        ("map<string, int64> b = 1;", "map<string, int32> a = 1;", ""),
        ("oneof o { int32 a = 1; int32 new = 2; }", "optional int32 a = 1;", ""),
        ("optional sint32 a = 1;", "optional int32 a = 1;", "M.a TYPE_CHANGED"),
        ("map<string, float> a = 1;", "map<string, int32> a = 1;", "M.AEntry.value TYPE_CHANGED"),
        ("optional N a = 1; message N {}", "optional M a = 1;", "M.a TYPE_CHANGED"),
        ("repeated int32 a = 1;", "optional int32 a = 1;", "M.a LABEL_CHANGED"),
        ("required int32 a = 1;", "", "M.a REQUIRED_FIELD_CHANGED"),
        ("", "required int32 a = 1;", "M.a REQUIRED_FIELD_CHANGED"),
        ("", "message N {}", "M.N MESSAGE_REMOVED"),
        (
            "oneof o { int32 a = 1; }",
            "oneof o { int32 a = 1; int32 b = 2; }",
            "M.b ONEOF_FIELD_REMOVED",
        ),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "optional int32 a = 1; optional int32 b = 2;",
            "M.o FIELD_MOVED_TO_ONEOF",
        ),
        (
            "oneof o { int32 a = 1; int32 b = 2; }",
            "oneof o { int32 a = 1; } optional int32 b = 2;",
            "M.o FIELD_MOVED_TO_ONEOF",
        ),
    ] {
        let [own, written] = [reader, writer].map(|body| format!("message M {{ {body} }}"));
        assert_eq!(
            fault(Protobuf, &own, &written, Policy::Strict),
            expected,
            "{reader} from {writer}"
        );
    }
    assert_eq!(fault(Protobuf, "package a;", "package b;", Policy::Strict), " PACKAGE_CHANGED");
}

#[test]
fn json_schema_may_only_loosen() {
    let tree = r##"{"properties":{"kids":{"items":{"$ref":"#"}},"n":{"type":"TYPE"}}}"##;
    let [of_integers, of_numbers] = ["integer", "number"].map(|name| tree.replace("TYPE", name));
    let variant = |tag| {
        format!(r#"{{"type":"object","required":["t"],"properties":{{"t":{{"const":{tag}}}}}}}"#)
    };
    let [one, two] = [variant(1), variant(2)];
    for (reader, writer, expected) in [
        (&*of_numbers, &*of_integers, ""),
        (&of_integers, &of_numbers, "$.kids[*].n TYPE_CHANGED"),
        (r#"{"maxLength":9}"#, r#"{"maxLength":5}"#, ""),
        (r#"{"maxLength":5}"#, r#"{"maxLength":9}"#, "$ VALUES_NARROWED"),
        (r#"{"type":"string"}"#, r#"{"enum":["a","b"]}"#, ""),
        (r#"{"enum":["a"]}"#, r#"{"enum":["a","b"]}"#, "$ VALUES_NARROWED"),
        (r#"{"oneOf":[{"type":"null"},{"type":"string"}]}"#, r#"{"type":["null","string"]}"#, ""),
        (&format!(r#"{{"oneOf":[{one},{two}]}}"#), &one, ""),
        (
            r#"{"oneOf":[{"type":"object"},{"required":["a"]}]}"#,
            r#"{"type":"object"}"#,
            "$ UNDECIDABLE",
        ),
        (r#"{"required":["a"]}"#, "{}", "$.a PROPERTY_REQUIRED"),
        (r#"{"required":["a"],"properties":{"a":{"default":1}}}"#, "{}", ""),
        (r#"{"properties":{"a":{"type":"string"}}}"#, r#"{"additionalProperties":false}"#, ""),
        (r#"{"additionalProperties":false}"#, "{}", "$.* VALUES_NARROWED"),
        (
            r#"{"if":{"minimum":1},"then":{"multipleOf":2}}"#,
            r#"{"if":{"minimum":1},"then":{"multipleOf":2},"maximum":9}"#,
            "",
        ),
        (r#"{"if":{"minimum":1},"then":{"multipleOf":2}}"#, "{}", "$ UNDECIDABLE"),
        (r#"{"pattern":"(?=a)"}"#, r#"{"const":"b"}"#, "$ VALUES_NARROWED"),
    ] {
        assert_eq!(fault(Json, reader, writer, Policy::Strict), expected, "{reader} from {writer}");
    }
}

#[test]
fn lenient_policy_lets_optional_properties_come_and_go_and_the_error_names_it() {
    let with = r#"{"properties":{"a":{"type":"string"}}}"#;
    let closed_with = r#"{"properties":{"a":{"type":"string"}},"additionalProperties":false}"#;
    for (reader, writer, rule) in [
        (with, "{}", "$.a PROPERTY_ADDED_TO_OPEN_OBJECT"),
        (
            r#"{"additionalProperties":false}"#,
            closed_with,
            "$.a PROPERTY_REMOVED_FROM_CLOSED_OBJECT",
        ),
    ] {
        assert_eq!(fault(Json, reader, writer, Policy::Strict), rule);
        assert_eq!(fault(Json, reader, writer, Policy::Lenient), "");
        let found = parsed(Json, reader).incompatibilities(&parsed(Json, writer), Policy::Strict);
        assert!(found[0].explain("version 1", true).contains("LENIENT"));
    }
    assert_eq!(
        fault(Json, &with.replace("string", "null"), with, Policy::Lenient),
        "$.a TYPE_CHANGED"
    );
}

#[test]
fn json_schema_that_only_allows_more_is_compatible_and_not_the_other_way() {
    let text = json!({"type": "string"});
    let closed = |keyword: &str, properties: Value| {
        let draft = "https://json-schema.org/draft/2020-12/schema";
        json!({"$schema": draft, "type": "object", "properties": properties, keyword: false})
    };
    let object = |properties| closed("additionalProperties", properties);
    let codes = |count: u32| json!({"enum": Vec::from_iter(0..count)});
    let titled =
        json!({"oneOf": Vec::from_iter((0..2000).map(|it| json!({"const": it, "title": "t"})))});
    let events = |first| json!({"oneOf": [object(first), object(json!({"b": text}))]});
    let containing = |count: u32| {
        let mut schema = object(json!({}));
        schema["type"] = json!("array");
        schema["contains"] = text.clone();
        schema["minContains"] = json!(count);
        schema
    };
    for [old, new] in [
        [json!({"a": codes(3000)}), json!({"a": codes(3000), "b": text})].map(object),
        [json!({"a": titled}), json!({"a": titled, "b": text})].map(object),
        [3000, 3001].map(codes),
        [json!({"a": text}), json!({"a": text, "b": text})]
            .map(|it| closed("unevaluatedProperties", it)),
        [2, 1].map(containing),
        ["number", "integer"].map(|name| json!({"not": {"type": name}})),
        [json!({"a": text}), json!({"a": text, "c": text})].map(events),
        [i64::MAX - 1, i64::MAX].map(|limit| json!({"maximum": limit})),
    ] {
        let [old, new] = [old, new].map(|schema| schema.to_string());
        assert_eq!(fault(Json, &new, &old, Policy::Strict), "", "{new:.200}");
        assert_ne!(fault(Json, &old, &new, Policy::Strict), "", "{new:.200}");
    }
}

#[test]
fn new_property_must_not_make_a_value_fit_two_branches() {
    let branch = |names: &[&str]| {
        let properties = Map::from_iter(names.iter().map(|name| ((*name).into(), json!(true))));
        json!({"type": "object", "properties": properties, "additionalProperties": false})
    };
    let [old, new] = [&["a"][..], &["a", "b"]]
        .map(|names| json!({"oneOf": [branch(names), branch(&["b"])]}).to_string());
    assert_eq!(fault(Json, &new, &old, Policy::Strict), "$ UNDECIDABLE");
}

#[test]
fn dynamic_reference_is_not_compared_as_its_static_target() {
    let [old, new] = ["number", "string"].map(|name| {
        let page = json!({"$id": "page", "items": {"$dynamicRef": "#row"},
            "$defs": {"any": {"$dynamicAnchor": "row"}}});
        let schema = json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "$ref": "page",
            "$defs": {"row": {"$dynamicAnchor": "row", "type": name}, "page": page}});
        schema.to_string()
    });
    assert_eq!(fault(Json, &old, &old, Policy::Strict), "");
    assert_eq!(fault(Json, &new, &old, Policy::Strict), "$[*] UNDECIDABLE");
}

#[test]
fn imported_message_may_move_to_another_package_if_its_fields_stay() {
    let order = |package: &str, of: &str| {
        let text = format!("package {package}; message Money {{ optional {of} cents = 1; }}");
        let own = format!(r#"import "m.proto"; message O {{ optional {package}.Money m = 1; }}"#);
        Schema::new(Protobuf, &own, &[Source { name: "m.proto".into(), text }]).unwrap()
    };
    let faults = |of| order("v2", of).incompatibilities(&order("v1", "int64"), Policy::Strict);
    assert_eq!([faults("int64").len(), faults("string").len()], [0, 1]);
}
