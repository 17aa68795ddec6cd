//! An overview of the HTTP API, made from its OpenAPI description.

use maud::html;

use crate::api::openapi::DOCUMENT;
use crate::request::Request;
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Page, Table, Tone};

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let mut rows = Vec::new();
    for (path, methods) in DOCUMENT["paths"].as_object().into_iter().flatten() {
        for method in ["GET", "PUT", "POST", "PATCH", "DELETE"] {
            let Some(operation) = methods.get(method.to_lowercase()) else { continue };
            let tone = match method {
                "GET" => Tone::Good,
                "DELETE" => Tone::Bad,
                _ => Tone::Warning,
            };
            let command = operation["x-synod-command"].as_str().unwrap_or_default();
            rows.push(vec![
                Cell::markup(ui::badge(tone, method)).sorted_as(method),
                Cell::markup(html! { code { (path) } }).sorted_as(path),
                Cell::text(operation["summary"].as_str().unwrap_or_default()),
                Cell::markup(html! { span .muted.mono { (command) } }).sorted_as(command),
            ]);
        }
    }
    let table = Table::new(&request, &["Method", "Path below /api/v1", "Purpose", "Command"]);
    let curl = match request.client_config().sasl.map(|it| it.user_and_password().is_some()) {
        Some(true) => "curl -u USER",
        Some(false) => "curl --oauth2-bearer $TOKEN",
        None => "curl",
    };
    let body = html! {
        (ui::card("Examples", html! {
            p .muted { "Set SYNOD to the part of this page's address before /console." }
            (ui::command(&format!("{curl} -X PUT $SYNOD/api/v1/topics/orders -d '{{\"partitions\": 3}}'")))
            (ui::command(&format!(
                "{curl} $SYNOD/api/v1/topics/orders/records -H 'Content-Type: application/x-ndjson' \
                 -d '{{\"key\": \"a\", \"value\": \"hello\"}}'"
            )))
            (ui::command(&format!("{curl} $SYNOD/api/v1/topics/orders/records")))
        }))
        (table.filter("Filter endpoints"))
        (table.rows(rows))
    };
    let tools = html! { a .button href="../api/v1/openapi.json" { "OpenAPI description" } };
    Ok(Page::new("api", "HTTP API", body).tools(tools).into())
}
