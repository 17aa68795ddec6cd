//! The keys of the KV store.

use maud::{Html, html};
use synod_cli::CommandLine;
use synod_cli::reports::{KeyEntry, KeyListing};

use super::view::{View, count, optional_cell, with_options};
use crate::action::Action;
use crate::request::{Request, link};
use crate::response::{Problem, Response};
use crate::ui::{self, Cell, Field, Page, Table, Tone};

/// Most keys that are listed for one prefix.
const LISTED_KEYS: i64 = 1000;

/// Most characters of a value that are shown or edited.
const SHOWN_CHARACTERS: usize = 64 << 10;

/// Longest value that is part of the displayed command. A longer one is its input.
const INLINE_BYTES: usize = 200;

/// The page for a list of keys or locks that cannot be loaded.
pub(super) fn unavailable(
    request: &Request,
    (section, title): (&'static str, &str),
    problem: Problem,
) -> Result<Response, Problem> {
    if problem.message.starts_with("the KV store is not enabled") {
        let advice = html! {
            p { "It has etcd's API, with leases, watches and locks. Start the brokers with:" }
            (ui::command("synod serve --kv-listen 127.0.0.1:2379"))
        };
        let body = ui::empty("The key-value store is not enabled", advice);
        return Ok(Page::new(section, title, body).into());
    } else if problem.status != 403 {
        return Err(problem);
    }
    // ACLs may allow a longer prefix.
    let body = html! { (prefix_form(request)) (ui::problem(&problem)) };
    Ok(Response::from(Page::new(section, title, body)).status(problem.status))
}

pub(super) fn prefix_form(request: &Request) -> Html {
    html! {
        form .filter role="search" {
            input type="search" name="prefix" value=[request.params().get("prefix")]
                placeholder="Prefix" aria-label="Prefix" spellcheck="false";
        }
    }
}

pub(crate) async fn list(request: Request) -> Result<Response, Problem> {
    let prefix = request.params().get("prefix").unwrap_or_default();
    let line = CommandLine::new("kv get").arg(prefix).flag("prefix").flag("keys-only");
    let view = match View::<KeyListing>::load(&request, line.option("limit", LISTED_KEYS)).await {
        Ok(view) => view,
        Err(problem) => return unavailable(&request, ("keys", "KV store"), problem),
    };
    let rows = view.report.keys.iter().map(|it| {
        let key = match it.key.as_deref() {
            Some(key) => Cell::link(key, link("key", &[("key", key)])),
            None => Cell::text(format!("Base64: {}", it.key_base64.as_deref().unwrap_or(""))),
        };
        let numbers = [it.version, it.create_revision, it.mod_revision].map(Cell::number);
        [key].into_iter().chain(numbers).chain([optional_cell(&it.lease)]).collect()
    });
    let empty = ui::empty(
        if prefix.is_empty() { "No keys" } else { "No keys with this prefix" },
        html! {
            p { "Write one here, with an etcd client, or so:" }
            (ui::example(&request, "synod kv put KEY VALUE"))
        },
    );
    let columns = ["Key", "#Version", "#Created at revision", "#Modified at revision", "Lease"];
    let total = Some(view.report.count);
    let body = html! {
        (prefix_form(&request))
        @if total > Some(LISTED_KEYS) {
            (ui::notice(Tone::Neutral, html! {
                "These are the first " (count(Some(LISTED_KEYS))) " of " (count(total))
                " keys. Enter a longer prefix to see the others."
            }))
        }
        (Table::new(&request, &columns).empty(empty).rows(rows.collect()))
        (view.command(&request))
    };
    let fields = html! {
        (Field::new("key", "Key").value(prefix).required().text())
        (Field::new("value", "Value").area())
        (ui::hidden("if-revision", "0"))
    };
    let form = ui::form(&request, link("key-put", &[]), "Create", fields);
    Ok(Page::new("keys", "KV store", body).tools(ui::dialog(&request, "Create key", form)).into())
}

pub(crate) async fn show(request: Request) -> Result<Response, Problem> {
    let key = request.params().required("key")?;
    let view = View::<KeyListing>::load(&request, CommandLine::new("kv get").arg(key)).await?;
    let entry = view.report.keys.first();
    let entry = entry.ok_or_else(|| Problem::not_found(format!("there is no key {key}")))?;
    let (title, value) = match entry.value.as_deref() {
        Some(text) => ("Value", text),
        None => ("Value in Base64", entry.value_base64.as_deref().unwrap_or_default()),
    };
    let shown: String = value.chars().take(SHOWN_CHARACTERS).collect();
    let body = html! {
        (ui::stats(&[
            ("Version", count(Some(entry.version))),
            ("Created at revision", count(Some(entry.create_revision))),
            ("Modified at revision", count(Some(entry.mod_revision))),
            ("Lease", html! { (entry.lease.as_deref().unwrap_or("None")) }),
        ]))
        (ui::card(title, html! {
            pre .code { (shown) }
            @if shown.len() < value.len() { p .muted { "The value is cut. The command prints all of it." } }
        }))
        (view.command(&request))
    };
    // A browser would change the carriage returns and NUL characters of a value in a form.
    let is_editable = entry.value.as_ref() == Some(&shown) && !shown.contains(['\r', '\0']);
    let tools = html! {
        @if is_editable { (ui::dialog(&request, "Edit", edit_form(&request, entry))) }
        (ui::button(&request, link("key-delete", &[("key", key)]), "Delete", Tone::Bad))
    };
    Ok(Page::new("keys", key, body).parent("KV store", "keys").tools(tools).into())
}

/// Saving fails if the key has changed since the page was loaded.
fn edit_form(request: &Request, entry: &KeyEntry) -> Html {
    let revision = entry.mod_revision.to_string();
    let [key, value, lease] =
        [&entry.key, &entry.value, &entry.lease].map(|it| it.as_deref().unwrap_or_default());
    let target = [("key", key), ("if-revision", &revision), ("lease", lease)];
    let value = Field::new("value", "Value").value(value).area();
    ui::form(request, link("key-put", &target), "Save", value)
}

pub(crate) async fn put(request: Request) -> Result<Response, Problem> {
    let (form, key) = (request.params(), request.params().required("key")?);
    let value = form.raw("value").unwrap_or_default().replace("\r\n", "\n");
    let line = CommandLine::new("kv put").arg(key);
    let line = if value.len() <= INLINE_BYTES { line.arg(value) } else { line.input(&value) };
    let action = Action::new("Write key", with_options(line, form, &["if-revision", "lease"]));
    action.run(&request, link("key", &[("key", key)])).await
}

pub(crate) async fn delete(request: Request) -> Result<Response, Problem> {
    let line = CommandLine::new("kv delete").arg(request.params().required("key")?);
    let action = Action::new("Delete key", line).destructive("The key and its value are deleted.");
    action.run(&request, link("keys", &[])).await
}
