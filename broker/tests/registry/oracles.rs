//! Synod's verdicts and texts against those of Java's Avro, Python's `jsonschema` and `protoc`.
//!
//! The two schemas of a pair come from the same random numbers, of which a few are replaced.

use std::process::Command;
use std::time::Duration;

use serde_json::{Map, Value, json};
use synod_log::random::Random;
use synod_schemas::api::Policy;
use synod_schemas::{Format, Schema, Style};

use crate::interop::install;
use crate::security::site::Site;
use crate::support::process::run;

const SEED: u64 = 81;

/// Random choices, some of which differ from those of another with the same seed.
struct Choices {
    shared: Random,
    own: Random,
    names: Vec<String>,
}

impl Choices {
    fn pair(seed: u64, make: impl Fn(&mut Choices) -> Value) -> [Value; 2] {
        [1, 2].map(|side| {
            make(&mut Choices {
                shared: Random::of(SEED, seed),
                own: Random::of(seed, side),
                names: Vec::new(),
            })
        })
    }

    fn below(&mut self, limit: u64) -> u64 {
        let shared = self.shared.next() % limit;
        if self.own.chance(4) { self.own.below(limit) } else { shared }
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        from[self.below(from.len() as u64) as usize]
    }

    /// A part whose choices do not shift those after it.
    fn part(&mut self, make: impl FnOnce(&mut Choices) -> Value) -> Value {
        let inner = Random::new(self.shared.next());
        let outer = std::mem::replace(&mut self.shared, inner);
        let value = make(self);
        self.shared = outer;
        value
    }

    fn some(&mut self, from: &[&'static str]) -> Vec<&'static str> {
        from.iter().copied().filter(|_| self.below(3) > 0).collect()
    }
}

fn avro(choices: &mut Choices, depth: u32) -> Value {
    choices.part(|choices| {
        match if depth == 0 { 9 } else { choices.below(if depth < 4 { 11 } else { 5 }) } {
            0..=2 => {
                json!(choices.pick(&[
                    "int", "long", "float", "double", "string", "bytes", "boolean", "null"
                ]))
            }
            3 => json!({"logicalType": choices.pick(&["date", "time-millis"]), "type": "int"}),
            4 => {
                let index = choices.below(4) as usize;
                json!(choices.names.get(index).map_or("string", String::as_str))
            }
            5 => json!({"type": "array", "items": avro(choices, depth + 1)}),
            6 => json!({"type": "map", "values": avro(choices, depth + 1)}),
            7 => {
                let branches = choices
                    .some(&["null", "int", "long", "string", "bytes"])
                    .into_iter()
                    .map(Value::from);
                json!(Vec::from_iter(branches.chain([named_avro(choices, depth)])))
            }
            _ => named_avro(choices, depth),
        }
    })
}

fn named_avro(choices: &mut Choices, depth: u32) -> Value {
    let number = choices.shared.below(1 << 40);
    let name = format!(
        "{}.{}{number}",
        choices.pick(&["a", "a", "b.c"]),
        choices.pick(&["N", "N", "N", "M"])
    );
    choices.names.push(name.clone());
    let aliases =
        Vec::from_iter(choices.some(&["a.N", "M"]).iter().map(|start| format!("{start}{number}")));
    let mut named =
        json!({"name": name, "aliases": aliases, "doc": choices.pick(&["d", "e"]), "x": [1]});
    let (kind, key, content) = match if depth == 0 { 2 } else { choices.below(4) } {
        0 => ("fixed", "size", json!(choices.below(2) + 1)),
        1 => {
            if choices.below(3) == 0 {
                named["default"] = json!("A");
            }
            ("enum", "symbols", json!([vec!["A"], choices.some(&["B", "C", "D"])].concat()))
        }
        _ => {
            let fields = ["f", "g", "h"]
                .map(|name| choices.part(|choices| avro_field(choices, name, depth)));
            ("record", "fields", json!(Vec::from_iter(fields.into_iter().filter(Value::is_object))))
        }
    };
    named["type"] = json!(kind);
    named[key] = content;
    named
}

fn avro_field(choices: &mut Choices, name: &str, depth: u32) -> Value {
    if choices.below(4) == 0 {
        return Value::Null;
    }
    let aliases = match choices.below(24) {
        0 => &["f2"][..],
        1 => &["g"],
        _ => &[],
    };
    let name = format!("{name}{}", choices.pick(&["", "", "", "", "", "2"]));
    let mut field =
        json!({"name": name, "aliases": aliases, "order": choices.pick(&["ascending", "ignore"])});
    let has_default = choices.below(4) > 0;
    field["type"] = avro(choices, depth + 1);
    let default = match field["type"].as_str().or(field["type"][0].as_str()) {
        Some("null") => Some(Value::Null),
        Some("int" | "long") => Some(json!(1)),
        Some("string" | "bytes") => Some(json!("s")),
        _ => None,
    };
    if let Some(default) = default.filter(|_| has_default) {
        field["default"] = default;
    }
    field
}

fn parsed(format: Format, schema: &Value) -> Schema {
    Schema::new(format, &schema.to_string(), &[])
        .unwrap_or_else(|error| panic!("{schema}: {error}"))
}

fn lines_of(command: Command, input: &str) -> Vec<String> {
    let output = run(command, input.as_bytes(), Duration::from_secs(600));
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).lines().map(Into::into).collect()
}

#[test]
#[ignore = "interop: needs Java's Avro"]
fn avro_verdicts_and_texts_are_those_of_java() {
    let pairs = (0..).map(|seed| Choices::pair(seed, |choices| avro(choices, 0)));
    let pairs = Vec::from_iter(pairs.filter(|[reader, writer]| reader != writer).take(10_000));
    let mut java = Command::new("java");
    java.args(["-cp", &install::avro()]).arg(install::drivers().join("registry/AvroOracle.java"));
    let lines = lines_of(
        java,
        &pairs.iter().map(|[reader, writer]| format!("{reader}\t{writer}\n")).collect::<String>(),
    );
    assert_eq!(lines.len(), pairs.len());
    for ([reader, writer], line) in pairs.iter().zip(&lines) {
        let own = parsed(Format::Avro, reader);
        let can_read =
            own.incompatibilities(&parsed(Format::Avro, writer), Policy::Strict).is_empty();
        assert_eq!(
            format!("{can_read}\t{}", own.print(Style::default())),
            *line,
            "seed {SEED}, writer {writer}"
        );
    }
    let [compatible, others] = ["true", "false"]
        .map(|verdict| lines.iter().filter(|line| line.starts_with(verdict)).count());
    println!("{compatible} pairs are compatible and {others} are not");
    assert!(compatible > 2500 && others > 2500);
}

const NAMES: [&str; 3] = ["a", "b", "xa"];

fn json_value(random: &mut Random, depth: u32) -> Value {
    match random.below(if depth < 2 { 9 } else { 4 }) {
        0 => [Value::Null, json!(true), json!(1.5)][random.index(3)].clone(),
        1 | 2 => json!(random.below(5)),
        3 => json!(random.pick(&["", "a", "ab", "xab"])),
        4 | 5 => json!(Vec::from_iter((0..random.below(4)).map(|_| json_value(random, depth + 1)))),
        _ => {
            let names = Vec::from_iter(
                ["a", "b", "xa", "xb", "c"].into_iter().filter(|_| random.chance(35)),
            );
            Map::from_iter(
                names.into_iter().map(|name| (name.into(), json_value(random, depth + 1))),
            )
            .into()
        }
    }
}

/// `is_inside`: it applies to a property or an item, so it may refer to the root.
fn json_schema(choices: &mut Choices, depth: u32, is_inside: bool) -> Value {
    choices.part(|choices| match choices.below(14) {
        0 if depth > 0 => json!(choices.below(2) == 0),
        1 if is_inside => json!({"$ref": "#"}),
        _ => {
            let keywords = (0..3).map(|_| choices.part(|choices| json_keyword(choices, depth)));
            Map::from_iter(keywords.flat_map(|keyword| keyword.as_object().cloned()).flatten())
                .into()
        }
    })
}

fn json_keyword(choices: &mut Choices, depth: u32) -> Value {
    let inner = |choices: &mut Choices| json_schema(choices, depth + 1, true);
    let same = |choices: &mut Choices| json_schema(choices, depth + 1, false);
    let bounds = [
        "minimum",
        "maximum",
        "exclusiveMinimum",
        "minLength",
        "maxLength",
        "minItems",
        "maxItems",
        "maxProperties",
    ];
    match choices.below(if depth < 2 { 25 } else { 11 }) {
        0 | 1 => {
            json!({"type": ([vec!["object"], choices.some(&["null", "integer", "string", "array"])].concat())})
        }
        2 => {
            json!({"type": choices.pick(&["number", "integer", "string", "array", "object", "boolean"])})
        }
        3 | 4 => json!({choices.pick(&bounds): choices.below(4)}),
        5 => json!({"enum": ([vec!["a"], choices.some(&["", "ab"])].concat())}),
        6 => json!({"required": [choices.pick(&NAMES)]}),
        7 => json!({"pattern": choices.pick(&["^a", "b"]), "multipleOf": choices.pick(&[1, 2, 4])}),
        8 => json!({"uniqueItems": choices.below(2) == 0}),
        9 | 10 => Value::Null,
        11..=13 => {
            let named = NAMES.map(|name| (choices.below(3) > 0, name, inner(choices)));
            let named = named
                .into_iter()
                .filter(|named| named.0)
                .map(|(_, name, schema)| (name.into(), schema));
            json!({"properties": Map::from_iter(named), "additionalProperties": choices.below(2) == 0})
        }
        14 => json!({"patternProperties": {choices.pick(&["^x", "a"]): inner(choices)}}),
        15 => json!({"additionalProperties": inner(choices)}),
        16 => json!({"items": inner(choices)}),
        17 => json!({"prefixItems": [inner(choices)], "contains": inner(choices)}),
        18..=20 => {
            json!({choices.pick(&["allOf", "anyOf", "oneOf"]): [same(choices), same(choices)]})
        }
        21 => json!({"not": same(choices)}),
        22 => json!({"if": same(choices), "then": same(choices), "else": same(choices)}),
        23 => {
            json!({
                "dependentRequired": {"a": [choices.pick(&NAMES)]},
                "propertyNames": {"maxLength": choices.below(3)},
            })
        }
        _ => json!({choices.pick(&["unevaluatedProperties", "unevaluatedItems"]): inner(choices)}),
    }
}

fn json_pair(seed: u64) -> [Value; 2] {
    Choices::pair(seed, |choices| {
        let mut schema = json_schema(choices, 0, false);
        schema["$schema"] = json!("https://json-schema.org/draft/2020-12/schema");
        schema
    })
}

fn json_values(count: usize) -> Vec<Value> {
    let mut random = Random::new(SEED);
    (0..count).map(|_| json_value(&mut random, 0)).collect()
}

#[test]
#[ignore = "slow: only computes"]
fn json_reader_that_is_called_compatible_accepts_all_generated_data_of_its_writer() {
    let values = Vec::from_iter(json_values(300).iter().map(Value::to_string));
    let (mut pair_count, mut value_count) = (0, 0);
    for seed in 0..10_000 {
        let texts = json_pair(seed);
        let [reader, writer] = texts.each_ref().map(|schema| parsed(Format::Json, schema));
        if texts[0] == texts[1] || !reader.incompatibilities(&writer, Policy::Strict).is_empty() {
            continue;
        }
        pair_count += 1;
        for value in values.iter().filter(|value| writer.check(value.as_bytes()).is_ok()) {
            value_count += 1;
            assert_eq!(
                reader.check(value.as_bytes()),
                Ok(()),
                "seed {seed}: {value}, reader {}, writer {}",
                texts[0],
                texts[1]
            );
        }
    }
    println!("{pair_count} pairs that differ are compatible, with {value_count} values");
    assert!(pair_count > 1500 && value_count > 100_000);
}

#[test]
#[ignore = "interop: needs Python's jsonschema"]
fn json_validation_agrees_with_pythons() {
    let values = json_values(120);
    let schemas = Vec::from_iter((0..1000).map(|seed| json_pair(seed)[0].take()));
    let mut python = Command::new("python3");
    python
        .arg(install::drivers().join("registry/json_oracle.py"))
        .env("PYTHONPATH", install::python("serializers.txt"));
    let lines = lines_of(python, &json!({"schemas": schemas, "values": values}).to_string());
    assert_eq!(lines.len(), schemas.len());
    for (schema, verdicts) in schemas.iter().zip(lines) {
        let own = parsed(Format::Json, schema);
        for (value, verdict) in values.iter().zip(verdicts.chars()) {
            assert_eq!(
                own.check(value.to_string().as_bytes()).is_ok(),
                verdict == '1',
                "{value} in {schema}"
            );
        }
    }
}

#[test]
#[ignore = "interop: needs protoc"]
fn protoc_compiles_the_printed_texts_to_the_descriptors_of_the_originals() {
    let (site, (_broker, _, cli)) = (Site::new(), super::start(&[]));
    let packages = install::python("serializers.txt");
    let script = install::drivers().join("registry/protoc_oracle.py");
    let count = site.run(&format!(
        "PYTHONPATH='{}' python3 '{}' {}",
        packages.display(),
        script.display(),
        cli.0
    ));
    assert!(count.trim().parse::<u32>().expect("a count") > 50, "{count}");
}
