//! The subjects of the schema registry, their versions, and the differences between those.

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::reports::{
    DescribedSchema, ListedSubject, SchemaDiff, SchemaSettings, SchemaVersion,
};

use super::view::{View, choice};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone};

const LEVELS: [(&str, &str); 7] = [
    ("BACKWARD", "Backward: a new schema reads data of the latest version"),
    ("BACKWARD_TRANSITIVE", "Backward, with all versions"),
    ("FORWARD", "Forward: the latest version reads data of a new schema"),
    ("FORWARD_TRANSITIVE", "Forward, with all versions"),
    ("FULL", "Full: backward and forward"),
    ("FULL_TRANSITIVE", "Full, with all versions"),
    ("NONE", "None: any schema is accepted"),
];

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let view =
        View::<Vec<ListedSubject>>::load(&request, CommandLine::new("schema list").flag("deleted"))
            .await?;
    let rows = view.report.iter().map(|listed| {
        vec![
            Cell::link(&listed.subject, link("schema", &[("name", &listed.subject)])),
            Cell::number(i64::from(listed.latest_version)),
            Cell::text(listed.latest_id.to_string()).sorted_by(listed.latest_id.into()),
            Cell::text(&listed.compatibility),
            state(listed.deleted),
        ]
    });
    let empty = html! {
        p {
            "A subject holds the versions of a topic's schema. "
            "Serializers register theirs when they first produce."
        }
        (ui::example(&request, "synod schema register orders-value order.avsc"))
    };
    let columns = ["Subject", "Latest version", "Id", "Compatibility", "State"];
    let table = Table::new(&request, &columns).empty(ui::empty("No schemas", empty));
    let body = html! {
        (table.filter("Filter subjects"))
        (table.rows(rows.collect()))
        (view.command(&request))
    };
    Ok(Page::new("schemas", "Schemas", body).into())
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let command = |verb: &str| CommandLine::new(&format!("schema {verb}")).arg(name);
    let versions = View::<Vec<SchemaVersion>>::load(&request, command("versions")).await?.report;
    let latest = versions.iter().rfind(|listed| !listed.deleted).or(versions.last());
    let number =
        request.params().number("version")?.or(latest.map(|listed| listed.version)).unwrap_or(1);
    let view = View::<DescribedSchema>::load(&request, command("show").arg(number)).await?;
    let settings = View::<SchemaSettings>::load(&request, command("config")).await;
    // A read-only console does not run that command.
    let level = settings.ok().map(|settings| settings.report.compatibility.clone());
    let previous = versions.iter().map(|listed| listed.version).rfind(|other| *other < number);
    let changes = match request.params().number("from")?.or(previous) {
        Some(from) => {
            let line = command("diff").option("from", from).option("to", number);
            changes(&View::<SchemaDiff>::load(&request, line).await?.report)
        }
        None => html! {},
    };
    let body = html! {
        (schema_card(&view.report, number))
        (changes)
        (ui::card("Versions", version_table(&request, name, &versions, number)))
        (view.command(&request))
    };
    let tools = html! {
        @if let Some(level) = level {
            @let field = Field::new("compatibility", "Compatibility level").value(&level).select(&LEVELS);
            @let form = ui::form(&request, link("schema-config", &[("name", name)]), "Change", field);
            (ui::badge(Tone::Neutral, &level))
            (ui::dialog(&request, "Change compatibility", form))
        }
        @if versions.iter().any(|listed| !listed.deleted) {
            (ui::button(&request, link("schema-delete", &[("name", name)]), "Delete subject", Tone::Bad))
        }
        @if versions.iter().any(|listed| listed.version == number && !listed.deleted) {
            @let target = link("schema-delete", &[("version", &number.to_string()), ("name", name)]);
            (ui::button(&request, target, &format!("Delete version {number}"), Tone::Bad))
        }
    };
    Ok(Page::new("schemas", name, body).parent("Schemas", "schemas").tools(tools).into())
}

fn schema_card(schema: &DescribedSchema, number: u32) -> Html {
    let references = html! {
        @for to in &schema.references {
            div { a href=(version_link(&to.subject, to.version.cast_unsigned())) { (ui::text(&to.name)) } }
        }
        @if schema.references.is_empty() { "none" }
    };
    let facts = [
        ("Format", html! { (schema.schema_type) }),
        ("Id", html! { (schema.id) }),
        ("GUID", html! { (schema.guid.as_deref().unwrap_or_default()) }),
        ("References", references),
    ];
    let text = lines(&synod_schemas::pretty(&schema.schema), |_| None);
    ui::card(&format!("Version {number}"), html! { (ui::facts(&facts)) (text) })
}

fn changes(SchemaDiff { from, diff, .. }: &SchemaDiff) -> Html {
    let tone = |line: &str| match line.chars().next() {
        Some('+') => Some("good"),
        Some('-') => Some("bad"),
        _ => None,
    };
    // The first two lines name the versions.
    let content = match diff.splitn(3, '\n').nth(2) {
        Some(hunks) => lines(hunks, tone),
        None => html! { p .muted { "The schemas are the same." } },
    };
    ui::card(&format!("Changes since {from}"), content)
}

fn lines(text: &str, class: impl Fn(&str) -> Option<&'static str>) -> Html {
    html! {
        pre .schema tabindex="0" {
            @for line in text.lines() {
                span class=[class(line)] { (ui::text(&line.replace('\t', "    "))) " " }
            }
        }
    }
}

fn version_table(request: &Request, name: &str, versions: &[SchemaVersion], shown: u32) -> Html {
    let rows = versions.iter().rev().map(|listed| {
        let compare = format!("{}&from={}", version_link(name, shown), listed.version);
        vec![
            Cell::link(listed.version.to_string(), version_link(name, listed.version))
                .sorted_by(listed.version.into()),
            Cell::text(listed.id.to_string()).sorted_by(listed.id.into()),
            state(listed.deleted),
            Cell::markup(html! {
                @if listed.version != shown { a href=(compare) { "Compare with version " (shown) } }
            }),
        ]
    });
    Table::new(request, &["Version", "Id", "State", ""]).rows(rows.collect())
}

fn version_link(subject: &str, number: u32) -> String {
    link("schema", &[("name", subject), ("version", &number.to_string())])
}

fn state(is_deleted: bool) -> Cell {
    if is_deleted { Cell::badge(Tone::Warning, "Deleted") } else { Cell::badge(Tone::Good, "Live") }
}

pub(crate) async fn configure(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let level = choice(request.params(), "compatibility", &LEVELS)?;
    let line = CommandLine::new("schema config").arg(name).option("compatibility", level);
    Action::new("Change compatibility", line).run(&request, link("schema", &[("name", name)])).await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let name = request.params().required("name")?;
    let line = CommandLine::new("schema delete").arg(name);
    let (action, next) = match request.params().number::<u32>("version")? {
        Some(number) => {
            (Action::new("Delete version", line.arg(number)), version_link(name, number))
        }
        None => (Action::new("Delete subject", line), link("schemas", &[])),
    };
    action.run(&request, next).await
}
