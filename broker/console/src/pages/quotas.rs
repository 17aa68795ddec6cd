//! Client quotas.

use std::collections::BTreeMap;

use maud::{Html, html};
use serde_json::json;
use synod_cli::CommandLine;
use synod_cli::reports::Quota;

use super::view::{View, choice};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone, format};

const QUOTAS: [(&str, &str); 5] = [
    ("producer_byte_rate", "Produced bytes per second"),
    ("consumer_byte_rate", "Consumed bytes per second"),
    ("request_percentage", "Request time, in percent of a thread"),
    ("controller_mutation_rate", "Created or deleted partitions per second"),
    ("connection_creation_rate", "New connections per second"),
];

/// The parts of an entity: the key in the output, the suffix of the flags, and the label.
const ENTITY: [(&str, &str, &str); 3] =
    [("user", "user", "User"), ("client-id", "client", "Client id"), ("ip", "ip", "IP address")];

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view = View::<Vec<Quota>>::load(&request, CommandLine::new("quota list")).await?;
    let empty = html! {
        p { "A quota throttles a user, a client id or an IP address on each broker. For example:" }
        (ui::example(&request, "synod quota set --for-user alice producer_byte_rate=10MB"))
    };
    let table = Table::new(&request, &["User", "Client id", "IP address", "Quota", "#Limit", ""])
        .empty(ui::empty("No quotas", empty));
    let body = html! {
        (table.filter("Filter quotas"))
        (table.rows(view.report.iter().map(|quota| row(&request, quota)).collect()))
        (view.command(&request))
    };
    let form = ui::form(&request, link("quota-set", &[]), "Set", fields());
    Ok(Page::new("quotas", "Quotas", body).tools(ui::dialog(&request, "Set quota", form)).into())
}

fn row(request: &Request, quota: &Quota) -> Vec<Cell> {
    let (entity, key) = (&quota.entity, &quota.key);
    let parts = ENTITY.map(|(part, ..)| match entity.parts().find(|it| it.0 == part) {
        Some((_, None)) => Cell::markup(ui::badge(Tone::Neutral, "Default")),
        Some((_, Some(name))) => Cell::text(name),
        None => Cell::text(""),
    });
    let value = quota.value;
    let limit = match key.ends_with("byte_rate") {
        true => format!("{}/s", format::bytes(value as i64)),
        false => value.to_string(),
    };
    let delete = link("quota-delete", &[("entity", &json!(entity).to_string()), ("key", key)]);
    let rest = [
        Cell::text(key),
        Cell::text(limit).sorted_by(value as i64),
        Cell::markup(html! { .actions { (ui::button(request, delete, "Delete", Tone::Bad)) } }),
    ];
    parts.into_iter().chain(rest).collect()
}

fn fields() -> Html {
    html! {
        p .muted { "Fill in a user, a client id, both, or an IP address. Enter * for the default." }
        @for (_, name, label) in ENTITY { (Field::new(name, label).text()) }
        (Field::new("key", "Quota").select(&QUOTAS))
        (Field::new("value", "Limit").hint("Such as 10MB or 50").required().text())
    }
}

/// Selects one part of an entity; `None` selects the default.
fn with_part(line: CommandLine, suffix: &str, name: Option<&str>) -> CommandLine {
    match name {
        Some(name) => line.option(&format!("for-{suffix}"), name),
        None => line.flag(&format!("each-{suffix}")),
    }
}

pub(crate) async fn set(request: Request) -> Result<Response, Problem> {
    let form = request.params();
    let quota = format!("{}={}", choice(form, "key", &QUOTAS)?, form.required("value")?);
    let mut line = CommandLine::new("quota set").arg(quota);
    for (_, suffix, _) in ENTITY {
        if let Some(name) = form.get(suffix) {
            line = with_part(line, suffix, Some(name).filter(|name| *name != "*"));
        }
    }
    Action::new("Set quota", line).run(&request, link("quotas", &[])).await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let form = request.params();
    let entity: BTreeMap<String, Option<String>> =
        serde_json::from_str(form.required("entity")?).unwrap_or_default();
    let mut line = CommandLine::new("quota delete").arg(form.required("key")?);
    for (part, suffix, _) in ENTITY {
        if let Some(name) = entity.get(part) {
            line = with_part(line, suffix, name.as_deref());
        }
    }
    let action = Action::new("Delete quota", line)
        .destructive("The clients are then limited only by a default quota, if there is one.");
    action.run(&request, link("quotas", &[])).await
}
