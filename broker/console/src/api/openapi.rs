//! The OpenAPI description of the API.
//!
//! The administrative operations come from the table of endpoints and the help of their commands.
//! `schemas.json` has their responses in a short notation. A type is `string`, `integer`, `number`,
//! `boolean`, `null`, `any`, the name of a schema, `[TYPE]` for an array, `{TYPE}` for a map, or
//! `TYPE|TYPE`. A key that ends with `?` may be absent.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};
use synod_cli::Parameter;

use super::endpoints::{ENDPOINTS, Endpoint, field_name};
use super::jobs;
use crate::request::Request;
use crate::response::{Problem, Response};

pub(crate) static DOCUMENT: LazyLock<Value> = LazyLock::new(document);

const DESCRIPTION: &str = "Produce and consume records, and administer a Synod cluster. Each \
    administrative operation runs the `synod` command that it names, with the caller's \
    permissions, and responds with the output of `--json`. Later versions may add keys.";

pub(crate) async fn serve(_: Request) -> Result<Response, Problem> {
    Ok(Response::json(&DOCUMENT))
}

fn document() -> Value {
    let parse = |text| serde_json::from_str::<Value>(text).unwrap_or_default();
    let mut records = parse(include_str!("records.openapi.json"));
    let (mut paths, mut schemas) = (records["paths"].take(), records["schemas"].take());
    for endpoint in ENDPOINTS {
        paths[endpoint.path][endpoint.method.to_lowercase()] = operation(endpoint);
    }
    for route in &jobs::ROUTES {
        paths[format!("/queues/{{queue}}/{}", route.name)]["post"] = job_operation(route);
    }
    for (name, fields) in parse(include_str!("schemas.json")).as_object().into_iter().flatten() {
        schemas[name] = object(fields);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Synod HTTP API",
            "version": env!("CARGO_PKG_VERSION"),
            "description": DESCRIPTION,
        },
        // Relative to this document, so that it is also right behind a proxy with a path prefix.
        "servers": [{"url": "../v1"}],
        "security": [{}, {"basic": []}, {"bearer": []}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "responses": {"Error": {"description": "The request failed.", "content": content("Error")}},
            "securitySchemes": {
                "basic": {"type": "http", "scheme": "basic"},
                "bearer": {"type": "http", "scheme": "bearer"},
            },
        },
    })
}

fn job_operation(route: &jobs::Route) -> Value {
    let queue =
        json!({"name": "queue", "in": "path", "required": true, "schema": schema("string")});
    let in_query = route.parameters.iter().map(|[name, kind, description]| {
        json!({"name": name, "in": "query", "description": description, "schema": schema(kind)})
    });
    let (description, body) = match route.name {
        "send" => (
            "Responds when the job is durable.",
            json!({"application/octet-stream": {}, "application/json": {"schema": {}}}),
        ),
        _ => {
            ("The parameters can also be the fields of a JSON object in the body.", content("any"))
        }
    };
    json!({
        "operationId": format!("job_{}", route.name),
        "tags": ["jobs"],
        "summary": route.summary,
        "description": description,
        "parameters": Vec::from_iter([queue].into_iter().chain(in_query)),
        "requestBody": {"content": body},
        "responses": {
            "200": {"description": "The change is durable.", "content": content(route.response)},
            "default": {"$ref": "#/components/responses/Error"},
        },
    })
}

fn operation(endpoint: &Endpoint) -> Value {
    let (about, parameters) = endpoint.help();
    let in_path = endpoint.path_parameters().map(
        |name| json!({"name": name, "in": "path", "required": true, "schema": schema("string")}),
    );
    let in_query = parameters.iter().filter(|_| !endpoint.has_body()).map(|it| {
        let kind = if it.is_repeatable { "[string]" } else { "string" };
        json!({
            "name": field_name(it),
            "in": "query",
            "description": it.help,
            "required": it.is_required,
            "schema": schema(if it.is_switch { "boolean" } else { kind }),
        })
    });
    let mut id = endpoint.command.replace([' ', '-'], "_");
    if id == "group_config" {
        id.push_str(if endpoint.has_body() { "_set" } else { "_get" });
    } else if endpoint.path == "/mirrors" {
        id = "mirror_list".into();
    }
    let mut operation = json!({
        "operationId": id,
        "tags": [endpoint.path.split('/').nth(1)],
        "summary": about,
        "description": format!("Runs `synod {} --json`.", endpoint.command),
        "x-synod-command": endpoint.command,
        "parameters": Value::from_iter(in_path.chain(in_query)),
        "responses": {
            "200": {
                "description": "The output of the command.",
                "headers": {"Synod-Warning": {
                    "description": "The warnings of the command, if it has any.",
                    "schema": schema("string"),
                }},
                "content": content(endpoint.response),
            },
            "default": {"$ref": "#/components/responses/Error"},
        },
    });
    if endpoint.has_body() {
        operation["requestBody"] = body(endpoint, &parameters);
    }
    operation
}

fn body(endpoint: &Endpoint, parameters: &[Parameter]) -> Value {
    let mut fields = Map::new();
    for it in parameters {
        let kind = match it.is_repeatable {
            true => "string|number|[string|number]|{string|number|boolean}",
            false if it.is_switch => "boolean",
            false => "string|number",
        };
        fields.insert(field_name(it) + if it.is_required { "" } else { "?" }, kind.into());
    }
    if endpoint.takes_password() {
        fields.insert("password".into(), "string".into());
    }
    let mut schema = object(&fields.into());
    schema["additionalProperties"] = false.into();
    for it in parameters {
        schema["properties"][field_name(it)]["description"] = it.help.as_str().into();
    }
    json!({
        "required": schema["required"] != json!([]),
        "content": {"application/json": {"schema": schema}},
    })
}

fn content(kind: &str) -> Value {
    json!({"application/json": {"schema": schema(kind)}})
}

fn object(fields: &Value) -> Value {
    let fields = || fields.as_object().into_iter().flatten();
    let properties = fields().map(|(name, kind)| {
        (name.trim_end_matches('?').to_owned(), kind.as_str().map_or_else(|| object(kind), schema))
    });
    json!({
        "type": "object",
        "properties": Map::from_iter(properties),
        "required": Vec::from_iter(fields().map(|it| it.0).filter(|name| !name.ends_with('?'))),
    })
}

fn schema(kind: &str) -> Value {
    let mut depth = 0;
    let is_separator = |c: char| {
        depth += i32::from("[{".contains(c)) - i32::from("]}".contains(c));
        c == '|' && depth == 0
    };
    let alternatives: Vec<_> = kind.split(is_separator).collect();
    let inner = || schema(&kind[1..kind.len() - 1]);
    match kind.chars().next() {
        _ if alternatives.len() > 1 => {
            json!({"anyOf": Value::from_iter(alternatives.into_iter().map(schema))})
        }
        Some('[') => json!({"type": "array", "items": inner()}),
        Some('{') => json!({"type": "object", "additionalProperties": inner()}),
        Some('A'..='Z') => json!({"$ref": format!("#/components/schemas/{kind}")}),
        _ if kind == "any" => json!({}),
        _ if kind == "integer" => json!({"type": kind, "format": "int64"}),
        _ => json!({"type": kind}),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_reference_resolves_and_every_schema_is_used() {
        let text = DOCUMENT.to_string();
        let targets = text.split("\"$ref\":\"#").skip(1).filter_map(|it| it.split('"').next());
        let targets: BTreeSet<_> = targets.collect();
        for target in &targets {
            assert!(DOCUMENT.pointer(target).is_some(), "{target}");
        }
        for name in DOCUMENT["components"]["schemas"].as_object().unwrap().keys() {
            assert!(targets.contains(&*format!("/components/schemas/{name}")), "{name}");
        }
    }

    #[test]
    fn every_operation_has_a_summary_and_its_own_id() {
        let mut ids = BTreeSet::new();
        for (path, methods) in DOCUMENT["paths"].as_object().unwrap() {
            for operation in methods.as_object().unwrap().values().filter(|it| it.is_object()) {
                assert!(operation["summary"].as_str().is_some_and(|it| !it.is_empty()), "{path}");
                assert!(ids.insert(operation["operationId"].as_str().expect(path)), "{path}");
            }
        }
    }
}
