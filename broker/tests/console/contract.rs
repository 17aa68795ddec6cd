//! An API client that checks each request and response against the OpenAPI description.

use std::cell::RefCell;
use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::http::{Http, Reply};

pub(super) struct Api {
    http: Http,
    document: Value,
    /// The operations that have succeeded.
    covered: RefCell<BTreeSet<String>>,
}

impl Api {
    pub(super) fn new(http: Http) -> Api {
        let document = http.get("/api/v1/openapi.json").json();
        assert_eq!(document["openapi"], "3.1.0");
        Api { http, document, covered: RefCell::default() }
    }

    /// The body of a response that must have the status 200.
    #[track_caller]
    pub(super) fn ok(&self, request: &str) -> Value {
        let reply = self.call(request);
        assert_eq!(reply.status, 200, "{request}: {}", reply.body);
        reply.json()
    }

    /// Sends `METHOD TARGET` or `METHOD TARGET BODY`. The target is below `/api/v1`.
    #[track_caller]
    pub(super) fn call(&self, request: &str) -> Reply {
        let (method, rest) = request.split_once(' ').expect("a method");
        let (target, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (item, operation) = self.operation(method, path);
        let declared = [item, operation].map(|it| it["parameters"].as_array());
        let declared = || declared.iter().flatten().copied().flatten().map(|it| self.resolve(it));
        for name in query.split(['&']).filter_map(|pair| pair.split('=').next()) {
            assert!(
                name.is_empty() || declared().any(|it| it["name"] == name),
                "{request}: {name}"
            );
        }
        let mut http = self.http.clone();
        if !body.is_empty() {
            let content = &operation["requestBody"]["content"];
            let kind = if path.ends_with("/records") {
                "application/x-ndjson"
            } else {
                "application/json"
            };
            self.check_content(content, kind, body, request);
            http = http.with("content-type", kind);
        }
        let reply = http.send(method, &format!("/api/v1{target}"), body);
        let responses = &operation["responses"];
        let response = responses.get(reply.status.to_string()).unwrap_or(&responses["default"]);
        let kind = reply.header("content-type").expect("a content type");
        self.check_content(&self.resolve(response)["content"], kind, &reply.body, request);
        if reply.status == 200 {
            self.covered.borrow_mut().insert(operation["operationId"].to_string());
        }
        reply
    }

    /// The operations that have not succeeded yet.
    pub(super) fn uncovered(&self) -> Vec<String> {
        let paths = self.document["paths"].as_object().expect("paths").values();
        let operations = paths.flat_map(|item| item.as_object().expect("operations").values());
        let ids = operations.filter_map(|it| it.get("operationId")).map(Value::to_string);
        ids.filter(|id| !self.covered.borrow().contains(id)).collect()
    }

    /// The path item and the operation that describe a request.
    #[track_caller]
    fn operation(&self, method: &str, path: &str) -> (&Value, &Value) {
        let fits = |pattern: &str| {
            let mut pairs = pattern.split('/').zip(path.split('/'));
            pattern.split('/').count() == path.split('/').count()
                && pairs.all(|(expected, segment)| expected == segment || expected.starts_with('{'))
        };
        let items = self.document["paths"].as_object().expect("paths").iter();
        let mut fitting = items.filter(|(pattern, _)| fits(pattern)).map(|(_, item)| item);
        let found = fitting.find_map(|item| Some((item, item.get(method.to_lowercase())?)));
        found.unwrap_or_else(|| panic!("{method} {path} is not described"))
    }

    #[track_caller]
    fn check_content(&self, content: &Value, kind: &str, text: &str, request: &str) {
        let schema = &content[kind]["schema"];
        assert!(schema.is_object(), "{request}: {kind} is not described: {text}");
        for value in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
            let checked = self.check(schema, &value.expect("JSON"));
            checked.unwrap_or_else(|error| panic!("{request}: {error}\n{text}"));
        }
    }

    fn resolve<'a>(&'a self, value: &'a Value) -> &'a Value {
        let target = value["$ref"].as_str().map(|it| self.document.pointer(&it[1..]).expect(it));
        target.unwrap_or(value)
    }

    /// Validates the part of JSON Schema that the description uses. It is stricter in one way: a
    /// key that is not described is an error.
    fn check(&self, schema: &Value, value: &Value) -> Result<(), String> {
        let schema = self.resolve(schema);
        let mismatch = || Err(format!("{value} does not match {schema}"));
        if let Some(choices) = schema["anyOf"].as_array().or(schema["oneOf"].as_array()) {
            let is_valid = choices.iter().any(|choice| self.check(choice, value).is_ok());
            return if is_valid { Ok(()) } else { mismatch() };
        }
        let kinds = match &schema["type"] {
            Value::Null => return Ok(()),
            Value::Array(kinds) => kinds.clone(),
            kind => vec![kind.clone()],
        };
        let is_listed = schema["enum"].as_array().is_none_or(|all| all.contains(value));
        if !is_listed || !kinds_of(value).iter().any(|kind| kinds.contains(&json!(kind))) {
            return mismatch();
        }
        for item in value.as_array().into_iter().flatten() {
            self.check(&schema["items"], item)?;
        }
        let Some(fields) = value.as_object() else { return Ok(()) };
        let mut required = schema["required"].as_array().into_iter().flatten();
        if let Some(name) = required.find(|it| !fields.contains_key(it.as_str().expect("a key"))) {
            return Err(format!("{value} lacks {name}"));
        }
        fields.iter().try_for_each(|(name, field)| {
            let others = schema.get("additionalProperties").filter(|it| it.is_object());
            let schema = schema["properties"].get(name).or(others);
            self.check(schema.ok_or(format!("the key {name} is not described"))?, field)
        })
    }
}

fn kinds_of(value: &Value) -> &'static [&'static str] {
    match value {
        Value::Null => &["null"],
        Value::Bool(_) => &["boolean"],
        Value::Number(number) if number.is_f64() => &["number"],
        Value::Number(_) => &["integer", "number"],
        Value::String(_) => &["string"],
        Value::Array(_) => &["array"],
        Value::Object(_) => &["object"],
    }
}

#[test]
fn values_that_differ_from_their_schema_are_rejected() {
    let api = Api { http: Http::new(""), document: Value::Null, covered: RefCell::default() };
    let list =
        json!({"type": "array", "items": {"anyOf": [{"type": "integer"}, {"type": "null"}]}});
    let schema = json!({"type": "object", "properties": {"a": list}, "required": ["a"]});
    assert_eq!(api.check(&schema, &json!({"a": [1, null]})), Ok(()));
    for value in [json!({}), json!({"a": [1.5]}), json!({"a": [], "b": 1}), json!([])] {
        assert!(api.check(&schema, &value).is_err(), "{value}");
    }
}
