//! The output of a command as the content of a page.

use std::any::type_name;
use std::sync::Arc;

use maud::{Html, html};
use synod_cli::{CommandLine, CommandOutput};

use crate::request::{Params, Request, link};
use crate::response::Problem;
use crate::ui::{self, Cell, Tone};

/// Most warnings that a page shows.
const WARNINGS: usize = 5;

/// A command and its report, which has the type `T`.
pub(super) struct View<T> {
    pub(super) report: Arc<T>,
    line: CommandLine,
    warnings: Vec<String>,
}

impl<T: Send + Sync + 'static> View<T> {
    /// Runs a command that only reads. If it fails after printing a partial result, as when a
    /// broker is down, the error becomes a warning.
    pub(super) async fn load(request: &Request, line: CommandLine) -> Result<Self, Problem> {
        let output = match request.execute(&line).await? {
            Ok(output) => output,
            Err(error) if error.output.text.is_empty() => return Err(error.into()),
            Err(mut error) => {
                error.output.warnings.insert(0, error.message);
                error.output
            }
        };
        Ok(Self { report: report_of(&output)?, line, warnings: output.warnings })
    }

    pub(super) fn warnings(&self) -> Html {
        warnings(&self.warnings)
    }

    /// The command that prints the same in a terminal.
    pub(super) fn command(&self, request: &Request) -> Html {
        equivalent(request, &self.line)
    }
}

/// Fails if the command does not report a `T`, which is a bug of the page.
pub(super) fn report_of<T: Send + Sync + 'static>(
    output: &CommandOutput,
) -> Result<Arc<T>, Problem> {
    let missing = || Problem::new(500, format!("the command did not report {}", type_name::<T>()));
    output.report().ok_or_else(missing)
}

pub(super) fn warnings(warnings: &[String]) -> Html {
    html! {
        @for warning in warnings.iter().take(WARNINGS) {
            (ui::notice(Tone::Warning, ui::text(warning)))
        }
    }
}

pub(super) fn equivalent(request: &Request, line: &CommandLine) -> Html {
    html! { .equivalent { span .muted { "In a terminal" } (ui::command(&request.shown(line))) } }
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

/// Converts a number to the type that tables and statistics display.
pub(super) fn signed(number: impl TryInto<i64>) -> Option<i64> {
    number.try_into().ok()
}

pub(super) fn optional_cell(text: &Option<String>) -> Cell {
    Cell::text(text.as_deref().unwrap_or_default())
}

/// Broker ids, separated by commas.
pub(super) fn ids_cell(ids: &[i32]) -> Cell {
    Cell::text(ids.iter().map(i32::to_string).collect::<Vec<_>>().join(", "))
}

pub(super) fn topic_cell(name: &str) -> Cell {
    Cell::link(name, link("topic", &[("name", name)]))
}

/// Links to the first few of these topics.
pub(super) fn topic_links<'a>(names: impl Iterator<Item = &'a str>) -> Html {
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

pub(super) fn count(number: Option<i64>) -> Html {
    html! { (number.map_or("–".into(), ui::format::count)) }
}

pub(super) fn duration(ms: Option<i64>) -> Html {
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
