//! The cluster's settings, and the table of settings that topics and brokers have too.

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_client::admin::{BrokerSetting, ConfigSource};

use super::view::equivalent;
use crate::action::Action;
use crate::request::{Request, encoded};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone, format};

/// The start of the link that changes go to, and the source of the values that they set.
type Editor<'a> = Option<(&'a str, ConfigSource)>;

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let admin = request.admin().await?;
    let mut found = Err(Problem::new(503, "no broker is known"));
    for broker in admin.cluster().metadata().brokers() {
        if found.is_err() {
            found = admin
                .broker_settings(broker.id)
                .await
                .map(|it| (broker.id, it))
                .map_err(Into::into);
        }
    }
    let (id, mut settings) = found?;
    // That broker's own value must not hide the cluster's.
    for own in admin.cluster_config().await? {
        if let Some(setting) = settings.iter_mut().find(|it| it.entry.name == own.name) {
            setting.entry = own;
        }
    }
    let body = html! {
        p .muted {
            "A change applies to all brokers at once. Values without a button come from the "
            "configuration of broker " (id) ", and need a restart."
        }
        (table(&request, settings, Some(("settings?", ConfigSource::DynamicDefault))))
        (equivalent(&request, &CommandLine::new("cluster config get").flag("all")))
    };
    Ok(Page::new("settings", "Cluster settings", body).into())
}

pub(crate) async fn change(request: Request) -> Result<Response, Problem> {
    let command = |verb: &str, text| CommandLine::new(&format!("cluster config {verb}")).arg(text);
    change_with(&request, &command, "settings".into()).await
}

/// `command` takes `set` or `unset`, and its argument.
pub(super) async fn change_with(
    request: &Request,
    command: &dyn Fn(&str, String) -> CommandLine,
    next: String,
) -> Result<Response, Problem> {
    let params = request.params();
    let setting = params.required("setting")?.trim();
    let value = params.get("value").unwrap_or_default().trim();
    let (title, command) = match params.flag("reset") {
        true => ("Reset setting", command("unset", setting.into())),
        false => ("Change setting", command("set", format!("{setting}={value}"))),
    };
    let mut action = Action::new(title, command.clone());
    if is_retention(setting) {
        let estimates = request.run(&command.flag("dry-run")).await?.warnings;
        action = action.preview(html! { @for line in &estimates { p { strong { (line) } } } });
        action = action.destructive("Records that the new setting does not retain are deleted.");
    }
    action.run(request, next).await
}

pub(super) fn table(request: &Request, mut all: Vec<BrokerSetting>, editor: Editor<'_>) -> Html {
    all.sort_by_cached_key(|it| {
        let (name, is_own) = (&it.entry.name, editor.is_some_and(|own| own.1 == it.entry.source));
        (!is_own, it.is_ignored(), it.entry.is_read_only, !is_retention(name), name.clone())
    });
    let table = Table::new(request, &["Setting", "Value", "Source", "Description", "#"]);
    html! {
        (table.filter("Filter settings"))
        .settings { (table.rows(all.iter().map(|it| row(request, it, editor)).collect())) }
    }
}

fn row(request: &Request, setting: &BrokerSetting, editor: Editor<'_>) -> Vec<Cell> {
    let (entry, description) = (&setting.entry, &setting.description);
    let (value, id) = (entry.value.as_deref().unwrap_or_default(), format!("edit-{}", entry.name));
    let editor = editor.filter(|_| !entry.is_read_only && !request.settings().read_only);
    let buttons = html! {
        @if let Some((link, own)) = editor {
            @let target = format!("{link}setting={}", encoded(&entry.name));
            @if entry.source == own {
                (ui::button(request, format!("{target}&reset=true"), "Reset", Tone::Neutral)) " "
            }
            button .button type="button" popovertarget=(id) { "Edit" }
            .dialog id=(id) popover {
                h2 { (ui::text(&entry.name)) }
                p .muted { (description) }
                (ui::form(request, &target, "Save", value_field(value)))
            }
        }
    };
    let shown = html! {
        @if value.is_empty() { span .muted { "not set" } } @else { span .mono { (ui::text(value)) } }
        @if let Some(amount) = amount(&entry.name, value) { " " span .muted { "(" (amount) ")" } }
    };
    let explained = html! {
        @if setting.is_ignored() { (ui::badge(Tone::Warning, "Ignored")) }
        small .muted { (description.trim_start_matches("Ignored.")) }
    };
    vec![
        Cell::text(&entry.name),
        Cell::markup(shown).sorted_as(value),
        match entry.source {
            ConfigSource::Topic => Cell::badge(Tone::Good, "Topic"),
            ConfigSource::DynamicDefault => Cell::badge(Tone::Good, "Cluster"),
            ConfigSource::DynamicBroker | ConfigSource::StaticBroker => {
                Cell::badge(Tone::Neutral, "Broker")
            }
            _ => Cell::badge(Tone::Neutral, "Default"),
        },
        Cell::markup(explained).sorted_as(description),
        Cell::markup(buttons),
    ]
}

fn is_retention(setting: &str) -> bool {
    let setting = setting.trim_start_matches("log.");
    setting.starts_with("retention.") || setting == "cleanup.policy"
}

pub(super) fn value_field(value: &str) -> Html {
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
