//! A topic's settings, and changing one.

use maud::{Markup, html};
use synod_client::admin::{ConfigEntry, ConfigResource, ConfigSource};
use synod_client::cli::CommandLine;

use super::{topic_link, topic_page};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Table, Tone, format};

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.query().required("name")?;
    let admin = request.admin().await?;
    // Unlike the request for the settings, this one does not retry if the topic is unknown.
    admin.topic(name).await?;
    let mut entries = admin.describe_config(&ConfigResource::Topic(name.into())).await?;
    entries.sort_by_key(|it| {
        (it.source != ConfigSource::Topic, !is_retention(&it.name), it.name.clone())
    });
    let table = Table::new(&request, &["Setting", "Value", "Source", "#"]);
    let body = html! {
        (table.filter("Filter settings"))
        (table.rows(entries.iter().map(|entry| row(&request, name, entry)).collect()))
    };
    let fields = html! {
        (Field::new("setting", "Setting").placeholder("retention.ms").required().text())
        (value_field(""))
    };
    let form = ui::form(&request, topic_link("topic-settings", name), "Save", fields);
    let tools = html! {
        (ui::button(&request, topic_link("topic-delete", name), "Delete topic", Tone::Bad))
        (ui::dialog(&request, "Change a setting", form))
    };
    Ok(topic_page(name, "topic-settings", body).tools(tools).into())
}

fn row(request: &Request, name: &str, entry: &ConfigEntry) -> Vec<Cell> {
    let is_own = entry.source == ConfigSource::Topic;
    let value = entry.value.as_deref().unwrap_or_default();
    let target = link("topic-settings", &[("name", name), ("setting", &entry.name)]);
    let id = format!("edit-{}", entry.name);
    let buttons = html! {
        @if !entry.is_read_only && !request.settings().read_only {
            @if is_own { (ui::button(request, format!("{target}&reset=true"), "Reset", Tone::Neutral)) " " }
            button .button type="button" popovertarget=(id) { "Edit" }
            .dialog id=(id) popover {
                h2 { (ui::text(&entry.name)) }
                (ui::form(request, &target, "Save", value_field(value)))
            }
        }
    };
    let shown = html! {
        span .mono { (ui::text(value)) }
        @if let Some(amount) = amount(&entry.name, value) { " " span .muted { "(" (amount) ")" } }
    };
    vec![
        Cell::text(&entry.name),
        Cell::markup(shown).sorted_as(value),
        if is_own {
            Cell::badge(Tone::Good, "Topic")
        } else {
            Cell::badge(Tone::Neutral, "Default")
        },
        Cell::markup(buttons),
    ]
}

fn is_retention(setting: &str) -> bool {
    setting.starts_with("retention.") || setting == "cleanup.policy"
}

fn value_field(value: &str) -> Markup {
    let field = Field::new("value", "Value").value(value);
    field.hint("Times and sizes may have a unit, such as 7d or 10GiB.").text()
}

/// A time or a size in a unit that is easier to read.
fn amount(setting: &str, value: &str) -> Option<String> {
    match (value.parse().ok()?, setting.rsplit('.').next()?) {
        (-1 | i64::MAX, "ms" | "bytes") => Some("unlimited".into()),
        (number @ 1000.., "ms") => Some(format::duration(number)),
        (number @ 1024.., "bytes") => Some(format::bytes(number)),
        _ => None,
    }
}

pub(crate) async fn change(request: Request) -> Result<Response, Problem> {
    let params = request.params();
    let (name, setting) = (params.required("name")?, params.required("setting")?.trim());
    let command = CommandLine::new("topic alter").arg(name);
    let value = params.get("value").unwrap_or_default().trim();
    let (title, command) = match params.flag("reset") {
        true => ("Reset setting", command.option("unset", setting)),
        false => ("Change setting", command.option("set", format!("{setting}={value}"))),
    };
    let mut action = Action::new(title, command.clone());
    if is_retention(setting) && !Action::is_confirmed(&request) {
        let estimates = request.run(&command.flag("dry-run")).await?.warnings;
        action = action.preview(html! { @for line in &estimates { p { strong { (line) } } } });
        action = action.destructive("Records that the new setting does not retain are deleted.");
    }
    action.run(&request, topic_link("topic-settings", name)).await
}
