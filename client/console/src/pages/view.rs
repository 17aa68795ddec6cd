//! The output of a command as the content of a page.

use maud::{Markup, html};
use serde_json::Value;
use synod_client::cli::CommandLine;

use crate::request::{Params, Request, link};
use crate::response::Problem;
use crate::ui::{self, Cell, Tone};

/// Most warnings that a page shows.
const WARNINGS: usize = 5;

pub(super) struct View {
    pub(super) json: Value,
    line: CommandLine,
    warnings: Vec<String>,
}

impl View {
    /// Runs a command that only reads. If it fails after printing a partial result, as when a
    /// broker is down, the error becomes a warning.
    pub(super) async fn load(request: &Request, line: CommandLine) -> Result<View, Problem> {
        let output = match request.execute(&line).await? {
            Ok(output) => output,
            Err(error) if error.output.text.is_empty() => return Err(error.into()),
            Err(mut error) => {
                error.output.warnings.insert(0, error.message);
                error.output
            }
        };
        Ok(View { json: output.json(), line, warnings: output.warnings })
    }

    /// What a command would do.
    pub(super) async fn dry_run(request: &Request, line: &CommandLine) -> Result<View, Problem> {
        View::load(request, line.clone().flag("dry-run")).await
    }

    pub(super) fn items(&self) -> &[Value] {
        self.json.as_array().map_or(&[], Vec::as_slice)
    }

    pub(super) fn warnings(&self) -> Markup {
        warnings(&self.warnings)
    }

    /// The command that prints the same in a terminal.
    pub(super) fn command(&self) -> Markup {
        equivalent(&self.line)
    }
}

pub(super) fn warnings(warnings: &[String]) -> Markup {
    html! {
        @for warning in warnings.iter().take(WARNINGS) {
            (ui::notice(Tone::Warning, ui::text(warning)))
        }
    }
}

pub(super) fn equivalent(line: &CommandLine) -> Markup {
    html! { .equivalent { span .muted { "In a terminal" } (ui::command(&line.to_string())) } }
}

/// Reads the fields of an object. A field that is absent or null is empty.
pub(super) trait Fields {
    fn text(&self, key: &str) -> &str;
    fn int(&self, key: &str) -> Option<i64>;
    fn is(&self, key: &str) -> bool;
    fn items(&self, key: &str) -> &[Value];

    fn text_cell(&self, key: &str) -> Cell {
        Cell::text(self.text(key))
    }

    fn number_cell(&self, key: &str) -> Cell {
        Cell::number(self.int(key))
    }

    /// An array of broker ids, separated by commas.
    fn ids(&self, key: &str) -> String {
        self.items(key).iter().map(Value::to_string).collect::<Vec<_>>().join(", ")
    }
}

impl Fields for Value {
    fn text(&self, key: &str) -> &str {
        self[key].as_str().unwrap_or_default()
    }

    fn int(&self, key: &str) -> Option<i64> {
        self[key].as_i64()
    }

    fn is(&self, key: &str) -> bool {
        self[key] == true
    }

    fn items(&self, key: &str) -> &[Value] {
        self[key].as_array().map_or(&[], Vec::as_slice)
    }
}

/// Adds each of these form fields that is filled in as the flag of the same name.
pub(super) fn with_options(line: CommandLine, form: &Params, names: &[&str]) -> CommandLine {
    let given = names.iter().filter_map(|name| Some((name, form.get(name)?)));
    given.fold(line, |line, (name, value)| line.option(name, value.trim()))
}

/// The value of a form field that must be one of `choices`.
pub(super) fn choice<'a>(
    form: &'a Params,
    name: &str,
    choices: &[(&str, &str)],
) -> Result<&'a str, Problem> {
    let value = form.required(name)?;
    let invalid = || Problem::bad_request(format!("'{value}' is not valid for '{name}'"));
    choices.iter().any(|it| it.0 == value).then_some(value).ok_or_else(invalid)
}

pub(super) fn topic_cell(name: &str) -> Cell {
    Cell::link(name, link("topic", &[("name", name)]))
}

/// Links to the first few of these topics.
pub(super) fn topic_links<'a>(names: impl Iterator<Item = &'a str>) -> Markup {
    const SHOWN: usize = 3;
    let names = std::collections::BTreeSet::from_iter(names);
    html! {
        @for (index, name) in names.iter().take(SHOWN).enumerate() {
            @if index > 0 { ", " }
            a href=(link("topic", &[("name", name)])) { (ui::text(name)) }
        }
        @if names.len() > SHOWN { span .muted { " and " (names.len() - SHOWN) " more" } }
    }
}

pub(super) fn count(number: Option<i64>) -> Markup {
    html! { (number.map_or("–".into(), ui::format::count)) }
}

pub(super) fn duration(ms: Option<i64>) -> Markup {
    html! { (ms.map_or("–".into(), ui::format::duration)) }
}

pub(super) fn duration_cell(ms: Option<i64>) -> Cell {
    Cell::formatted(ms, ui::format::duration)
}

pub(super) fn milliseconds(seconds: Option<f64>) -> Option<i64> {
    seconds.map(|seconds| (seconds * 1000.0) as i64)
}

pub(super) fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}
