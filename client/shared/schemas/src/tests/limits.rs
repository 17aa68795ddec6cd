//! Huge, deep, cyclic and malformed schemas end with an error, on a thread's usual stack.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::Any;

use super::parsed;
use crate::Format::{Avro, Json, Protobuf};
use crate::api::Policy;
use crate::{Rule, Schema, Style};

fn nested(open: &str, core: &str, close: &str, depth: usize) -> String {
    open.repeat(depth) + core + &close.repeat(depth)
}

/// Definitions of which each uses the next in the way of `body`. The last is `last`.
fn definitions(count: usize, body: &str, last: &str) -> String {
    let one = |index: usize| {
        let next = format!(r##"{{"$ref":"#/$defs/{}"}}"##, index + 1);
        format!(r#""{index}":{},"#, body.replace("NEXT", &next))
    };
    let all: String = (0..count).map(one).collect();
    format!(r##"{{"$ref":"#/$defs/0","$defs":{{{all}"{count}":{last}}}}}"##)
}

#[test]
fn schema_that_is_too_large_or_too_deep_is_rejected() {
    for (format, text, reason) in [
        (Avro, " ".repeat((1 << 20) + 1), "the limit is 1 MiB"),
        (Avro, "[".repeat(100_000), "nested more than 127"),
        (Json, nested(r#"{"not":"#, "true", "}", 128), "nested more than 127"),
        (Json, r##"{"allOf":[{"$ref":"#"}]}"##.into(), "cyclic"),
        (Json, r#"{"type":"text"}"#.into(), r#""type" must be"#),
        (Protobuf, nested("message M {", "", "}", 10_000), "nest"),
    ] {
        let error = Schema::new(format, &text, &[]).unwrap_err().message;
        assert!(error.contains(reason), "{format}: {error}");
    }
}

#[test]
fn deeply_nested_protobuf_options_are_rejected() {
    let start = r#"import "google/protobuf/descriptor.proto"; message N { optional N n = 1; }
        extend google.protobuf.FileOptions { optional N o = 5000; }"#;
    for option in [
        format!("(o) = {}", nested("{ n ", "{}", "}", 50_000)),
        format!("(o){} = {{}}", ".n".repeat(50_000)),
    ] {
        assert!(Schema::new(Protobuf, &format!("{start} option {option};"), &[]).is_err());
    }
}

#[test]
fn deepest_schemas_can_be_printed_and_compared() {
    for (format, open, close, depth, cores) in [
        (Avro, r#"{"type":"array","items":"#, "}", 127, [r#""int""#, r#""null""#]),
        (Json, r#"{"items":"#, "}", 90, [r#"{"type":"string"}"#, r#"{"type":"array"}"#]),
    ] {
        let [reader, writer] = cores.map(|core| parsed(format, &nested(open, core, close, depth)));
        assert_eq!(reader.print(Style::default()), nested(open, cores[0], close, depth));
        assert_eq!(reader.incompatibilities(&writer, Policy::Strict)[0].rule, Rule::TypeChanged);
    }
}

#[test]
fn json_schema_with_exponential_references_is_checked_or_ends_at_the_limit() {
    for keyword in ["allOf", "anyOf", "oneOf"] {
        let body = format!(r#"{{"{keyword}":[{{"items":NEXT}},{{"items":NEXT,"minItems":1}}]}}"#);
        let schema = parsed(Json, &definitions(60, &body, r#"{"type":"string"}"#));
        let [text, number] = [r#""a""#, "1"].map(|core| nested("[", core, "]", 60));
        assert_eq!(schema.check(text.as_bytes()).is_ok(), keyword != "oneOf", "{keyword}");
        assert!(schema.check(number.as_bytes()).is_err(), "{keyword}");
    }
    let wide = format!(r#"{{"allOf":[{}]}}"#, ["NEXT"; 100].join(","));
    for last in ["true", r#"{"minimum":0}"#] {
        let error = parsed(Json, &definitions(14, &wide, last)).check(b"1").unwrap_err();
        assert!(error.contains("steps"), "{error}");
    }
}

#[test]
fn record_may_be_less_deep_if_each_value_has_a_long_chain_of_references() {
    let last = r##"{"type":"array","items":{"$ref":"#/$defs/0"}}"##;
    for (count, depth) in [(1, 127), (15, 16)] {
        let schema = parsed(Json, &definitions(count, r#"{"anyOf":[NEXT,{"type":"null"}]}"#, last));
        let check = |core, depth| schema.check(nested("[", core, "]", depth).as_bytes());
        assert_eq!(check("null", depth), Ok(()));
        assert!(check("1", depth).unwrap_err().contains("is not valid"));
        assert!(check("null", depth + 1).is_err());
    }
}

#[test]
fn json_schema_with_very_long_chains_of_references_ends_at_the_limit() {
    let long = parsed(Json, &definitions(5000, "NEXT", "true"));
    assert!(long.check_registrable().unwrap_err().contains("a chain of more than 32"));
    assert!(long.check(b"1").unwrap_err().contains("cannot be checked"));
    let [reader, writer] = ["false", "true"]
        .map(|last| parsed(Json, &definitions(1000, r#"{"anyOf":[{"items":NEXT}]}"#, last)));
    assert_eq!(reader.incompatibilities(&writer, Policy::Strict)[0].rule, Rule::TooComplex);
}

#[test]
fn avro_types_that_take_no_bytes_take_no_time() {
    let mut types = vec![r#"{"type":"record","name":"T0","fields":[]}"#.to_owned()];
    for index in 1..80 {
        let fields =
            ["a", "b"].map(|name| format!(r#"{{"name":"{name}","type":"T{}"}}"#, index - 1));
        types.push(format!(
            r#"{{"type":"record","name":"T{index}","fields":[{}]}}"#,
            fields.join(",")
        ));
    }
    let schema = parsed(Avro, &format!("[{}]", types.join(",")));
    assert_eq!(schema.check(&[158, 1]), Ok(()));
    assert!(schema.decode(&[158, 1]).unwrap_err().contains("exceeds"));
    assert_eq!(schema.incompatibilities(&schema, Policy::Strict), []);
}

#[test]
fn steps_of_an_avro_check_grow_with_the_nesting_of_each_value() {
    let wrap = |inner, depth| {
        format!(r#"{{"type":"record","name":"R{depth}","fields":[{{"name":"a","type":{inner}}}]}}"#)
    };
    let data = [&[200, 1][..], &[0; 100], &[0]].concat();
    for (depth, suffices) in [(1, true), (40, false)] {
        let items = (0..depth).fold(r#""int""#.to_owned(), wrap);
        let schema = parsed(Avro, &format!(r#"{{"type":"array","items":{items}}}"#));
        assert_eq!(schema.check_within(&data, &mut 1000), suffices.then_some(Ok(())));
        assert_eq!(schema.check(&data), Ok(()));
    }
}

#[test]
fn any_within_any_ends_at_the_limit_of_nesting() {
    let text =
        r#"import "google/protobuf/any.proto"; message M { optional google.protobuf.Any a = 1; }"#;
    let pack = |value, _| Any { type_url: "t/google.protobuf.Any".into(), value }.encode_to_vec();
    let any: Vec<u8> = (0..5000).fold(Vec::new(), pack);
    let data = [vec![0], any.encode_to_vec()].concat();
    assert!(parsed(Protobuf, text).decode(&data).unwrap_err().contains("nested more than"));
}

#[test]
fn corrupt_descriptor_is_an_error_or_a_schema_that_works() {
    let text = r#"syntax = "proto3";
        message M { map<string, E> m = 1; oneof o { M n = 2; } enum E { A = 0; } }"#;
    let original = parsed(Protobuf, text);
    let bytes = BASE64_STANDARD.decode(original.serialized().unwrap()).unwrap();
    for (at, byte) in
        (0..bytes.len()).flat_map(|at| (0..20).chain([0x7f]).map(move |byte| (at, byte)))
    {
        let mut changed = bytes.clone();
        changed[at] = byte;
        if let Ok(schema) = Schema::new(Protobuf, &BASE64_STANDARD.encode(changed), &[]) {
            assert!(schema.print(Style::default()).starts_with("syntax"));
            schema.incompatibilities(&original, Policy::Strict);
            let _ = schema.decode(&[0, 10, 2, 16, 0, 18, 0]);
        }
    }
}
