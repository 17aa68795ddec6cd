//! Serves the administrative endpoints: turns a request into a command line, and runs it.

use serde_json::{Map, Value, json};
use synod_cli::{CommandError, CommandLine, CommandOutput, Parameter, text_of_file};

use super::endpoints::{ENDPOINTS, Endpoint, field_name};
use crate::request::{Params, Request};
use crate::response::{Problem, Response};
use crate::routes::matches;

/// Most bytes of a body. The largest value of the KV store fits.
const BODY_SIZE: usize = 4 << 20;

/// Most values of all parameters together.
const VALUES: usize = 4096;

/// Most characters of the `Synod-Warning` header.
const WARNING_LENGTH: usize = 2000;

pub(crate) async fn handle(request: Request) -> Result<Response, Problem> {
    let (endpoint, path) = find(request.method(), request.path())?;
    let line = command_line(endpoint, &path, request.query(), request.body())?;
    Ok(match request.execute(&line).await? {
        Ok(output) => success(output),
        // This command fails when it finds a problem, although its output is complete.
        Err(error) if endpoint.command == "cluster health" && !error.output.text.is_empty() => {
            success(error.output)
        }
        Err(error) => failure(error),
    })
}

fn find(method: &str, path: &str) -> Result<(&'static Endpoint, Params), Problem> {
    let method = if method == "HEAD" { "GET" } else { method };
    let below = path.strip_prefix("/api/v1").unwrap_or(path);
    let mut allowed = Vec::new();
    for endpoint in ENDPOINTS {
        match matches(endpoint.path, below) {
            Some(params) if endpoint.method == method => return Ok((endpoint, params)),
            Some(_) => allowed.push(endpoint.method),
            None => {}
        }
    }
    Err(match allowed.is_empty() {
        true => {
            Problem::not_found(format!("there is no endpoint {path}; see /api/v1/openapi.json"))
        }
        false => Problem::new(405, format!("{path} takes {}", allowed.join(", "))),
    })
}

fn command_line(
    endpoint: &Endpoint,
    path: &Params,
    query: &Params,
    body: &[u8],
) -> Result<CommandLine, Problem> {
    let mut line = path.iter().fold(CommandLine::new(endpoint.command), |line, it| line.arg(it.1));
    let mut body = parse_body(body)?;
    if endpoint.takes_password() {
        let password = body.remove("password").unwrap_or_default();
        let missing = || Problem::bad_request("the body needs the string 'password'");
        line = line.input(password.as_str().ok_or_else(missing)?);
    }
    let mut fields: Vec<_> = query.iter().map(|it| (it.0.to_owned(), it.1.to_owned())).collect();
    for (name, value) in body {
        fields.extend(texts(&name, value)?.into_iter().map(|text| (name.clone(), text)));
    }
    if fields.len() > VALUES {
        return Err(Problem::bad_request(format!("the request has more than {VALUES} values")));
    }
    let (_, parameters) = endpoint.help();
    let names: Vec<String> = parameters.iter().map(field_name).collect();
    if let Some((unknown, _)) = fields.iter().find(|(name, _)| !names.contains(name)) {
        let known = if names.is_empty() { "none".into() } else { names.join(", ") };
        let message = format!("unknown parameter '{unknown}'; this endpoint takes: {known}");
        return Err(Problem::bad_request(message));
    }
    for (parameter, name) in parameters.iter().zip(&names) {
        let values = fields.iter().filter(|it| it.0 == *name).map(|it| it.1.as_str());
        line = add(line, parameter, &values.collect::<Vec<_>>())?;
    }
    Ok(line)
}

fn parse_body(body: &[u8]) -> Result<Map<String, Value>, Problem> {
    if body.len() > BODY_SIZE {
        return Err(Problem::new(413, format!("the body exceeds {BODY_SIZE} bytes")));
    }
    let body =
        text_of_file(body).map_err(|error| Problem::bad_request(format!("the body: {error}")))?;
    if body.trim().is_empty() {
        return Ok(Map::new());
    }
    serde_json::from_str(&body)
        .map_err(|error| Problem::bad_request(format!("the body is not a JSON object: {error}")))
}

/// The values of a field: one for a scalar, the items of an array, or an object's `NAME=VALUE`s.
fn texts(name: &str, value: Value) -> Result<Vec<String>, Problem> {
    let scalar = |value: Value| match value {
        Value::String(text) => Ok(text),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(Problem::bad_request(format!("'{name}' must contain only strings and numbers"))),
    };
    match value {
        Value::Null => Ok(Vec::new()),
        // Without values, a command such as `topic trim` would act on everything.
        Value::Array(items) if items.is_empty() => {
            Err(Problem::bad_request(format!("'{name}' is empty; omit it to use the default")))
        }
        Value::Array(items) => items.into_iter().map(scalar).collect(),
        Value::Object(pairs) => {
            pairs.into_iter().map(|(key, value)| Ok(format!("{key}={}", scalar(value)?))).collect()
        }
        value => Ok(vec![scalar(value)?]),
    }
}

fn add(line: CommandLine, parameter: &Parameter, values: &[&str]) -> Result<CommandLine, Problem> {
    let invalid = |what| Err(Problem::bad_request(format!("'{}' {what}", field_name(parameter))));
    match values {
        [] if parameter.is_required => invalid("is required"),
        [] => Ok(line),
        [_, _, ..] if !parameter.is_repeatable => invalid("takes only one value"),
        ["" | "true"] if parameter.is_switch => Ok(line.flag(&parameter.name)),
        ["false"] if parameter.is_switch => Ok(line),
        _ if parameter.is_switch => invalid("must be true or false"),
        _ if parameter.is_positional => Ok(values.iter().fold(line, CommandLine::arg)),
        _ => Ok(values.iter().fold(line, |line, value| line.option(&parameter.name, value))),
    }
}

fn success(output: CommandOutput) -> Response {
    let printable = |c: char| if c.is_ascii_graphic() { c } else { ' ' };
    let warnings = output.warnings.join("; ");
    let warnings: String = warnings.chars().take(WARNING_LENGTH).map(printable).collect();
    let response = Response::json_text(output.text);
    if warnings.is_empty() { response } else { response.header("synod-warning", warnings) }
}

fn failure(error: CommandError) -> Response {
    let problem = Problem::from(error.clone());
    let mut body = problem.to_json();
    body["error"]["code"] = json!(error.code_name());
    body["error"]["warnings"] = json!(error.output.warnings);
    body["error"]["result"] = error.output.json();
    Response::json(&body).status(problem.status)
}

#[cfg(test)]
mod tests {
    use synod_cli::Effect;

    use super::*;

    fn translate(method: &str, target: &str, body: &str) -> Result<String, String> {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let (endpoint, path) = find(method, path).map_err(|it| it.message)?;
        let query = Params::parse(query.as_bytes()).expect("a query");
        let line = command_line(endpoint, &path, &query, body.as_bytes());
        line.map(|it| it.to_string()).map_err(|it| it.message)
    }

    #[test]
    fn path_query_and_body_become_one_command_line() {
        let body = r#"{"config": {"retention.ms": "7d", "a": 1}, "partitions": null}"#;
        assert_eq!(
            translate("PUT", "/topics/t?if_not_exists", body).unwrap(),
            "synod topic create t --config a=1 --config retention.ms=7d --if-not-exists"
        );
        assert_eq!(
            translate("PUT", "/keys", r#"{"value": "--help", "key": ""}"#).unwrap(),
            "synod kv put -- '' --help"
        );
    }

    #[test]
    fn invalid_parameters_are_rejected_by_name() {
        for (method, target, body, message) in [
            ("PUT", "/keys", r#"{"value": "v"}"#, "'key' is required"),
            ("PUT", "/keys", r#"{"key": ["a", "b"]}"#, "'key' takes only one value"),
            ("PUT", "/keys", r#"{"key": [["a"]]}"#, "'key' must contain only"),
            ("POST", "/topics/t/trim", r#"{"partition": []}"#, "'partition' is empty"),
            ("PUT", "/keys", "[]", "the body is not a JSON object"),
            ("POST", "/groups/g/reset?dry_run=yes", "", "'dry_run' must be true or false"),
            ("POST", "/groups/g/reset?dry-run", "", "unknown parameter 'dry-run'"),
            ("DELETE", "/topics/.*?regex", "", "unknown parameter 'regex'"),
            ("DELETE", "/topics/a?topics=b", "", "unknown parameter 'topics'"),
            ("GET", "/topics?brokers=a:1", "", "unknown parameter 'brokers'"),
            ("PUT", "/users/a?password=b", "", "the body needs the string 'password'"),
        ] {
            let error = translate(method, target, body).unwrap_err();
            assert!(error.starts_with(message), "{target}: {error}");
        }
    }

    #[test]
    fn no_parameter_makes_a_get_request_change_the_cluster() {
        for endpoint in ENDPOINTS.iter().filter(|it| it.method == "GET") {
            let line = CommandLine::new(endpoint.command).arg("name");
            let line = endpoint.help().1.iter().fold(line, |line, it| line.flag(&it.name));
            assert_eq!(line.effect(), Effect::Read, "{line}");
        }
    }
}
