//! Standard output, failures and exit codes.

use std::any::Any;
use std::cell::RefCell;
use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::{Arc, LazyLock};

use serde::Serialize;
use synod_client::Error;
use synod_client::admin::CreatedTopic;
use synod_client::security::LastDenial;
use synod_wire::security::Escaped;

tokio::task_local! {
    static CAPTURED: RefCell<Captured>;
}

/// That of the clients of this process. Those of an embedded command have their own.
pub(crate) static LAST_DENIAL: LazyLock<LastDenial> = LazyLock::new(LastDenial::default);

/// What a command would have written to standard output and standard error.
#[derive(Debug, Default)]
pub(crate) struct Captured {
    pub(crate) output: String,
    pub(crate) errors: Vec<String>,
    pub(crate) report: Option<Report>,
    pub(crate) needs_confirmation: bool,
}

/// The typed result of a command.
pub(crate) type Report = Arc<dyn Any + Send + Sync>;

/// Passes a command's result to the caller of [`capture`], if there is one.
pub(crate) fn publish(report: impl Any + Send + Sync) {
    let _ = CAPTURED.try_with(|it| it.borrow_mut().report = Some(Arc::new(report)));
}

/// The failure with which a command passes its question to the caller of [`capture`].
pub(super) fn request_confirmation(consequence: &str) -> Failure {
    let _ = CAPTURED.try_with(|it| it.borrow_mut().needs_confirmation = true);
    Failure::failed(consequence)
}

/// Runs a command and returns its output instead of printing it.
pub(crate) async fn capture<T>(command: impl Future<Output = T>) -> (T, Captured) {
    let run = async { (command.await, CAPTURED.with(RefCell::take)) };
    CAPTURED.scope(RefCell::default(), run).await
}

/// Why a command ends early.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The operation failed: exit code 1.
    Failed(String),
    /// The command line makes no sense: exit code 2.
    Usage(String),
    /// Whoever read our output has gone: end quietly, as every filter does.
    OutputClosed,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Config(reason) => Self::Usage(reason.into()),
            other => Self::Failed(other.to_string()),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::OutputClosed,
            _ => Self::Failed(format!("cannot write the output: {error}")),
        }
    }
}

impl Failure {
    pub(crate) fn reason(self) -> String {
        match self {
            Self::Usage(it) | Self::Failed(it) => it,
            _ => "the output was closed".into(),
        }
    }

    pub(crate) fn usage(reason: impl Display) -> Self {
        Self::Usage(reason.to_string())
    }

    pub(crate) fn failed(reason: impl Display) -> Self {
        Self::Failed(reason.to_string())
    }
}

/// Reports a failure on one line and gives the exit code.
pub(crate) fn conclude(result: Result<(), Failure>) -> ExitCode {
    match result {
        Ok(()) | Err(Failure::OutputClosed) => ExitCode::SUCCESS,
        Err(Failure::Failed(reason)) => {
            complain(&reason);
            ExitCode::from(1)
        }
        Err(Failure::Usage(reason)) => {
            complain(&reason);
            ExitCode::from(2)
        }
    }
}

/// Fails with the last of these reasons, having complained about the others; none is success.
pub(crate) fn all_well<T: Display>(reasons: impl IntoIterator<Item = T>) -> Result<(), Failure> {
    let mut reasons: Vec<_> = reasons.into_iter().map(|reason| reason.to_string()).collect();
    let Some(last) = reasons.pop() else { return Ok(()) };
    reasons.iter().for_each(|reason| complain(reason));
    Err(Failure::Failed(last))
}

/// A value in a table, or the sign for none.
pub(crate) fn shown<T: ToString>(value: Option<T>) -> String {
    value.map_or_else(|| "-".into(), |value| value.to_string())
}

/// One line on standard error. If that is closed too, there is nobody to tell.
pub(crate) fn complain(reason: &str) {
    if CAPTURED.try_with(|it| it.borrow_mut().errors.push(reason.into())).is_ok() {
        return;
    }
    let reason = LAST_DENIAL.explain(reason);
    let _ = writeln!(io::stderr(), "synod: {}", Escaped(&reason.replace(['\n', '\r'], " ")));
}

/// Passes on what the broker finds unwise about a topic that it created.
pub(crate) fn warn(created: &CreatedTopic) {
    if let Some(warning) = &created.warning {
        complain(&format!("topic {}: {warning}", created.name));
    }
}

/// Prints a value as JSON, readable for people.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    print(&escaped_json(&(serde_json::to_string_pretty(value).map_err(io::Error::from)? + "\n")))
}

/// The same JSON value, without the control characters that JSON allows in its strings.
pub fn escaped_json(json: &str) -> String {
    let mut text = String::with_capacity(json.len());
    for c in json.chars() {
        match c != '\n' && Escaped::is_needed(c) {
            true => text.push_str(&format!("\\u{:04x}", u32::from(c))),
            false => text.push(c),
        }
    }
    text
}

/// Prints rows in aligned columns under a heading. Cells are escaped: clients choose many of them.
pub(crate) fn print_table<const N: usize>(
    heading: [&str; N],
    rows: &[[String; N]],
) -> Result<(), Failure> {
    let escaped = |row: &[String; N]| row.each_ref().map(|cell| Escaped(cell).to_string());
    let rows: &Vec<_> = &rows.iter().map(escaped).collect();
    let mut widths = heading.map(|title| title.chars().count());
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.chars().count());
        }
    }
    let mut text = String::new();
    for row in std::iter::once(&heading.map(str::to_owned)).chain(rows) {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
        text.push('\n');
    }
    print(&text)
}

/// Prints text as it is.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    if CAPTURED.try_with(|it| it.borrow_mut().output.push_str(text)).is_ok() {
        return Ok(());
    }
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()?;
    Ok(())
}
