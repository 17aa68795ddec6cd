//! Runs administrative commands inside another program, such as the web console.

mod catalog;
mod error;
mod output;

use std::fmt::{self, Display};
use std::time::Duration;

use synod_client::admin::Admin;
use synod_wire::security::Escaped;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use crate::terminal::embedded::{self, Embedding};
use crate::terminal::output::{Captured, Report, capture};
pub use catalog::{CommandHelp, Effect, Parameter};
pub use error::{CommandError, ErrorKind};
pub use output::CommandOutput;

/// Longest time that a command may run.
const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Limits the commands that run at once, each on a thread, even after their callers have gone.
static THREADS: Semaphore = Semaphore::const_new(64);

/// An administrative `synod` command with its flags and arguments. It displays as a line for a
/// shell.
///
/// All parts may come from an untrusted user. A value never becomes a flag, and [`run`](Self::run)
/// rejects commands and flags that would use a file, a profile, another address or a terminal.
///
/// ```
/// use synod_cli::CommandLine;
///
/// let command = CommandLine::new("topic create").arg("orders").option("partitions", 3);
/// assert_eq!(command.to_string(), "synod topic create orders --partitions 3");
/// ```
#[derive(Clone)]
pub struct CommandLine {
    name: String,
    args: Vec<String>,
    flags: Vec<(String, Option<String>)>,
    input: String,
    is_unconfirmed: bool,
    plan: Option<Report>,
    is_plain: bool,
}

impl CommandLine {
    /// `name` is the words after `synod`, such as `cluster config set`.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.into(),
            args: Vec::new(),
            flags: Vec::new(),
            input: String::new(),
            is_unconfirmed: false,
            plan: None,
            is_plain: false,
        }
    }

    /// Adds a positional argument.
    #[must_use]
    pub fn arg(mut self, value: impl Display) -> Self {
        self.args.push(value.to_string());
        self
    }

    /// Adds a flag without a value, by its long name without the dashes.
    #[must_use]
    pub fn flag(mut self, name: &str) -> Self {
        self.flags.push((name.into(), None));
        self
    }

    /// Adds a flag with a value.
    #[must_use]
    pub fn option(mut self, name: &str, value: impl Display) -> Self {
        self.flags.push((name.into(), Some(value.to_string())));
        self
    }

    /// Sets the standard input, such as a new password. It is never displayed.
    #[must_use]
    pub fn input(mut self, text: &str) -> Self {
        self.input = text.into();
        self
    }

    /// Makes the command stop where it would ask on a terminal, with
    /// [`CommandError::needs_confirmation`].
    #[must_use]
    pub fn unconfirmed(mut self) -> Self {
        self.is_unconfirmed = true;
        self
    }

    /// Makes the command apply the plan with which an unconfirmed run has stopped. It then fails if
    /// that plan no longer holds.
    #[must_use]
    pub fn confirming(mut self, stopped: &CommandError) -> Self {
        self.plan.clone_from(&stopped.output.report);
        self
    }

    /// Makes the command print its result for people, and not as JSON.
    #[must_use]
    pub fn plain(mut self) -> Self {
        self.is_plain = true;
        self
    }

    /// Whether an [unconfirmed](Self::unconfirmed) run always stops, and reports its plan.
    pub fn has_plan(&self) -> bool {
        catalog::PLANNED.contains(&self.name.as_str())
    }

    /// The words after `synod` that select the command.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// What running the command does to the cluster.
    pub fn effect(&self) -> Effect {
        let has = |flag: &str| self.flags.iter().any(|(name, _)| name == flag);
        match self.name.as_str() {
            _ if has("dry-run") => Effect::Read,
            "group config" if !has("set") && !has("unset") => Effect::Read,
            "kv quota" if self.args.is_empty() => Effect::Read,
            "cluster maintenance" if has("end") => Effect::Change,
            name => catalog::effect(name).unwrap_or(Effect::Destructive),
        }
    }

    /// Runs the command on `admin`'s connection, for at most a minute. Dropping the
    /// future cancels a command that only reads; any other runs to its end.
    ///
    /// # Errors
    /// The command line is invalid or not allowed, or the command fails.
    pub async fn run(&self, admin: &Admin) -> Result<CommandOutput, CommandError> {
        let (command, admin, runtime) = (self.clone(), admin.clone(), Handle::current());
        let permit = THREADS.acquire().await;
        let (_waiting, dropped) = oneshot::channel::<()>();
        // Formatting a large result must not block the thread of the caller.
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = dropped, if command.effect() == Effect::Read => Ok(CommandOutput::default()),
                    result = command.run_here(admin) => result,
                }
            })
        });
        task.await.unwrap_or_else(|error| Err(CommandError::new(ErrorKind::Failed, error)))
    }

    async fn run_here(&self, admin: Admin) -> Result<CommandOutput, CommandError> {
        let last_denial = admin.cluster().config().last_denial.clone();
        let run = embedded::scope(
            Embedding {
                admin,
                input: self.input.clone(),
                is_unconfirmed: self.is_unconfirmed,
                plan: self.plan.clone(),
            },
            catalog::parse(self)?,
        );
        let (result, Captured { output, errors, report, needs_confirmation }) =
            capture(timeout(TIME_LIMIT, run)).await;
        let output = CommandOutput { text: output, warnings: errors, report };
        let error = match result {
            Ok(Ok(())) => return Ok(output),
            Ok(Err(failure)) => CommandError::of_failure(failure),
            Err(_) => {
                let (name, seconds) = (&self.name, TIME_LIMIT.as_secs());
                let note = if self.effect() == Effect::Read { "" } else { "; its changes remain" };
                let message = format!("synod {name} did not finish within {seconds} seconds{note}");
                CommandError::new(ErrorKind::Unavailable, message)
            }
        };
        let message = last_denial.explain(&error.message);
        Err(CommandError { message, output, needs_confirmation, ..error })
    }
}

impl Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let args: String = self.args.iter().map(|it| format!(" {}", quoted(it))).collect();
        let flags = self.flags.iter().map(|(name, value)| match value {
            None => format!(" --{}", quoted(name)),
            // The value of --wait is optional, so it requires the equals sign.
            Some(value) if value.starts_with('-') || name == "wait" => {
                format!(" --{}={}", quoted(name), quoted(value))
            }
            Some(value) => format!(" --{} {}", quoted(name), quoted(value)),
        });
        let flags: String = flags.collect();
        let name = self.name.split(' ').map(quoted).collect::<Vec<_>>().join(" ");
        match self.args.iter().any(|it| it.starts_with('-')) {
            true => write!(f, "synod {name}{flags} --{args}"),
            false => write!(f, "synod {name}{args}{flags}"),
        }
    }
}

impl fmt::Debug for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Display::fmt(self, f)
    }
}

/// One word for a shell. Control characters are written as escapes, so that it is safe to paste.
fn quoted(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.,:/=@+%".contains(c);
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(Escaped::is_needed) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let escaped = word.chars().map(|c| match Escaped::is_needed(c) || "'\\".contains(c) {
        true => c.to_string().bytes().map(|byte| format!("\\x{byte:02x}")).collect(),
        false => c.to_string(),
    });
    format!("$'{}'", escaped.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_arguments_round_trip_through_a_shell() {
        for word in ["a b", "it's", "$(id)`id`;*", "", "a\nb'\\\u{1b}[0mf", "\u{202e}é", "~", "=a"]
        {
            let script = format!("printf %s {}", quoted(word));
            let output = std::process::Command::new("bash").args(["-c", &script]).output().unwrap();
            assert_eq!(output.stdout, word.as_bytes(), "{script}");
            assert!(!script.contains(Escaped::is_needed), "{script}");
        }
    }

    #[test]
    fn values_that_look_like_flags_are_displayed_as_values_and_the_input_is_hidden() {
        let command = CommandLine::new("group reset").arg("--help").option("shift", -1);
        assert_eq!(command.input("secret").to_string(), "synod group reset --shift=-1 -- --help");
    }

    #[test]
    fn only_queries_and_dry_runs_count_as_reads() {
        let effect = |name, flag| CommandLine::new(name).arg("a").flag(flag).effect();
        assert_eq!(effect("group reset", "dry-run"), Effect::Read);
        assert_eq!(effect("group reset", "to-latest"), Effect::Destructive);
        assert_eq!(effect("group config", "set"), Effect::Change);
        assert_eq!(CommandLine::new("group config").arg("a").effect(), Effect::Read);
        assert_eq!(CommandLine::new("kv quota").arg("a").arg(1).effect(), Effect::Change);
        assert_eq!(CommandLine::new("unknown").effect(), Effect::Destructive);
    }
}
