//! Properties: a printed schema parses to the same schema, and a decoded record encodes to the same
//! value.

use prost_reflect::prost::Message;
use prost_reflect::prost::encoding::encode_varint;
use prost_reflect::prost_types::Any;
use serde_json::{Value, json};
use synod_log::random::Random;

use super::parsed;
use crate::Format::{Avro, Protobuf};
use crate::{Format, Schema, Style};

const SEED: u64 = 97;

/// They look like values of other types, or like the name of a branch.
const TEXTS: [&str; 7] = ["", "A", "NaN", "QUJD", "int", "string", "é\"\n"];

fn assert_reprints(format: Format, text: &str) -> Schema {
    let schema = parsed(format, text);
    let normalized = Style { is_normalized: true, ..Style::default() };
    for style in [Style::default(), normalized] {
        let again = parsed(format, &schema.print(style));
        assert_eq!(again.print(style), schema.print(style), "{text}");
        assert_eq!(again.print(normalized), schema.print(normalized), "{text}");
    }
    schema
}

fn avro_type(random: &mut Random, depth: u32) -> Value {
    let name = format!("N{}", random.next());
    match random.below(if depth < 3 { 16 } else { 10 }) {
        0..7 => {
            json!(random.pick(&["null", "boolean", "int", "long", "float", "double", "string"]))
        }
        7 => json!("bytes"),
        8 => json!({"type": "enum", "name": name, "symbols": ["A", "NaN"]}),
        9 => json!({"type": "fixed", "name": name, "size": 3, "logicalType": "decimal",
            "precision": 7, "scale": random.below(2)}),
        10 => json!({"type": "array", "items": avro_type(random, depth + 1)}),
        11 => json!({"type": "map", "values": avro_type(random, depth + 1)}),
        12 | 13 => {
            let names = &["int", "a"][random.index(3)..];
            let field = |name| json!({"name": name, "type": avro_type(random, depth + 1)});
            json!({"type": "record", "name": name, "fields": Vec::from_iter(names.iter().map(field))})
        }
        _ => avro_union(random, depth),
    }
}

fn avro_union(random: &mut Random, depth: u32) -> Value {
    let label = |of: &Value| of.get("name").or(of.get("type")).unwrap_or(of).to_string();
    let mut branches = vec![json!(random.pick(&["null", "float", "string"]))];
    for of in (0..5).map(|_| avro_type(random, depth + 1)) {
        if !of.is_array() && branches.iter().all(|known| label(known) != label(&of)) {
            branches.push(of);
        }
    }
    let first = random.index(branches.len());
    branches.rotate_left(first);
    branches.into()
}

fn write_long(number: i64, data: &mut Vec<u8>) {
    encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), data);
}

fn write_text(text: &str, data: &mut Vec<u8>) {
    write_long(text.len() as i64, data);
    data.extend(text.bytes());
}

fn double(random: &mut Random) -> f64 {
    let any = Some(f64::from_bits(random.next())).filter(|it| it.is_finite()).unwrap_or(0.1);
    random.pick(&[any, any, 1.0, 0.1, f64::from(0.1f32), f64::MAX, f64::NAN, f64::INFINITY])
}

fn float(random: &mut Random) -> f32 {
    let any = Some(f32::from_bits(random.next() as u32)).filter(|it| it.is_finite()).unwrap_or(0.1);
    random.pick(&[any, any, 1.0, 0.1, f32::MAX, f32::NAN])
}

fn avro_data(of: &Value, random: &mut Random, data: &mut Vec<u8>) {
    if let Some(branches) = of.as_array() {
        let index = random.index(branches.len());
        write_long(index as i64, data);
        return avro_data(&branches[index], random, data);
    }
    match of.get("type").unwrap_or(of).as_str().unwrap() {
        "null" => {}
        "boolean" => data.push(random.below(2) as u8),
        "int" => write_long(random.pick(&[1, 16_777_217, i32::MIN.into()]), data),
        "long" => write_long(random.next().cast_signed() >> random.below(64), data),
        "float" => data.extend(float(random).to_le_bytes()),
        "double" => data.extend(double(random).to_le_bytes()),
        "string" | "bytes" => write_text(random.pick(&TEXTS), data),
        "enum" => write_long(random.below(2).cast_signed(), data),
        "fixed" => data.extend(&random.next().to_le_bytes()[..3]),
        "record" => {
            let fields = of["fields"].as_array().unwrap();
            fields.iter().for_each(|field| avro_data(&field["type"], random, data));
        }
        kind => {
            if random.chance(80) {
                write_long(1, data);
                if kind == "map" {
                    write_text(random.pick(&TEXTS), data);
                }
                avro_data(of.get("items").unwrap_or(&of["values"]), random, data);
            }
            write_long(0, data);
        }
    }
}

#[test]
fn avro_schemas_reprint_and_their_records_encode_to_the_same_bytes() {
    for seed in 0..300 {
        let mut random = Random::of(SEED, seed);
        let of = avro_union(&mut random, 0);
        let schema = assert_reprints(Avro, &of.to_string());
        for _ in 0..20 {
            let mut data = Vec::new();
            avro_data(&of, &mut random, &mut data);
            let json = schema.decode(&data).unwrap();
            assert_eq!(schema.encode(&json, None), Ok(data), "seed {seed}: {json} of {of}");
        }
    }
}

#[test]
fn avro_union_names_its_branch_only_where_the_value_does_not_tell() {
    let event = |name, field| {
        let fields = json!([{"name": field, "type": "int"}]);
        json!({"type": "record", "name": name, "fields": fields})
    };
    let events = json!([event("Made", "id"), event("Paid", "cents"), event("Gone", "id")]);
    let schema = parsed(Avro, &events.to_string());
    let shown = [0, 2, 4].map(|branch| schema.decode(&[branch, 2]).unwrap());
    assert_eq!(shown, [r#"{"id":1}"#, r#"{"cents":1}"#, r#"{"Gone":{"id":1}}"#]);
}

#[test]
fn avro_number_takes_a_type_that_keeps_it_and_never_becomes_infinite() {
    let either = parsed(Avro, r#"["float","double","long"]"#);
    for (json, branch) in [("0.5", 0), ("0.1234567890123", 2), ("1e39", 2), ("9007199254740993", 4)]
    {
        assert_eq!(either.encode(json, None).unwrap()[0], branch, "{json}");
    }
    assert!(parsed(Avro, r#""float""#).encode("1e39", None).is_err());
    assert!(either.encode("1e999", None).is_err());
}

fn delimited(number: u8, data: &[u8]) -> Vec<u8> {
    let mut field = vec![number << 3 | 2];
    encode_varint(data.len() as u64, &mut field);
    [&field, data].concat()
}

/// A type, and the field with this number as Protobuf's own libraries write it.
fn protobuf_field(number: u8, random: &mut Random) -> (&'static str, Vec<u8>) {
    let text = random.pick(&TEXTS[1..]).as_bytes();
    let fixed = |wire_type: u8, bytes: &[u8]| [&[number << 3 | wire_type], bytes].concat();
    let mut varint = Vec::new();
    encode_varint(random.next() >> random.below(64), &mut varint);
    let entry = [delimited(1, text), delimited(2, &delimited(3, text))].concat();
    let any = |url: &str| Any { type_url: url.into(), value: vec![8, 5] }.encode_to_vec();
    let (name, inner) = match random.below(13) {
        0 => return ("double", fixed(1, &double(random).to_le_bytes())),
        1 => return ("float", fixed(5, &float(random).to_le_bytes())),
        2 => return (random.pick(&["int64", "uint64", "sint64"]), fixed(0, &varint)),
        3 => (random.pick(&["string", "bytes"]), text.into()),
        4 => ("google.protobuf.Struct", delimited(1, &entry)),
        5 => ("google.protobuf.Value", delimited(3, text)),
        6 => ("google.protobuf.StringValue", delimited(1, text)),
        7 => ("google.protobuf.Duration", vec![8, 5, 16, 7]),
        8 => ("google.protobuf.Timestamp", vec![8, 5, 16, 7]),
        9 => ("google.protobuf.FieldMask", delimited(1, b"a_b")),
        10 => ("google.protobuf.Any", any("type.googleapis.com/google.protobuf.Duration")),
        11 => ("google.protobuf.Any", any("type.googleapis.com/other.Unknown")),
        _ => ("google.protobuf.Any", Vec::new()),
    };
    (name, delimited(number, &inner))
}

#[test]
fn protobuf_schemas_reprint_and_their_records_encode_to_the_same_bytes() {
    let files = ["any", "duration", "field_mask", "struct", "timestamp", "wrappers"];
    let imports = files.map(|name| format!(r#"import "google/protobuf/{name}.proto";"#)).concat();
    for seed in 0..60 {
        let mut random = Random::of(SEED, seed);
        let mut declarations = Vec::new();
        let mut data = vec![0];
        for number in 1..16 {
            let (of, field) = protobuf_field(number, &mut random);
            let option = random.pick(&["", "", "[deprecated = true]", "[(own) = 1]"]);
            let declared = format!("{of} f_{number} = {number} {option};");
            declarations.push(match random.below(4) {
                0 => format!("oneof o_{number} {{ {declared} }}"),
                _ => format!("optional {declared}"),
            });
            data.extend(field);
        }
        declarations.rotate_left(random.index(15));
        let syntax = random.pick(&[2, 3]);
        let text = format!(
            r#"syntax = "proto{syntax}"; {imports} message M {{ {} }}"#,
            declarations.concat()
        );
        let schema = assert_reprints(Protobuf, &text);
        let json = schema.decode(&data).unwrap();
        assert_eq!(schema.encode(&json, None), Ok(data), "seed {seed}: {json}");
    }
}

#[test]
fn protobuf_extension_is_decoded_and_encoded() {
    let text = "message M { extensions 9 to 19; } extend M { optional int32 x = 9; }";
    let schema = parsed(Protobuf, text);
    assert_eq!(schema.decode(&[0, 0x48, 7]).unwrap(), r#"{"[x]":7}"#);
    assert_eq!(schema.encode(r#"{"[x]":7}"#, None).unwrap(), [0, 0x48, 7]);
}
