//! Passwords, and the confirmation of everything that cannot be undone.
//!
//! All confirmations end in [`confirm`], which asks on the terminal or passes the question to the
//! console. Its variants differ only in what they take for a script.

use std::io::{self, BufRead, IsTerminal, Write};

use clap::Args;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use synod_wire::security::Escaped;

use super::embedded;
use super::output::{Failure, request_confirmation};

/// Adds `--yes` to arguments that a command shares with harmless ones.
#[derive(Debug, Args)]
pub struct Confirmable<T: Args> {
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) args: T,
}

/// Whether there is anybody to ask.
pub(crate) fn is_possible() -> bool {
    !embedded::is_active() && io::stdin().is_terminal()
}

/// Asks; anything but yes is no.
fn is_agreed(question: &str) -> Result<bool, Failure> {
    let mut stderr = io::stderr();
    let lines = Vec::from_iter(question.lines().map(|it| Escaped(it).to_string()));
    let ending = if question.ends_with('?') { "" } else { " Continue?" };
    write!(stderr, "{}{ending} [y/N] ", lines.join("\n"))?;
    stderr.flush()?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

/// Asks for a password, which is not shown as it is typed.
pub(crate) fn secret(question: &str) -> Result<String, String> {
    let line =
        unseen(question).map_err(|error| format!("cannot prompt for a password: {error}"))?;
    match line.trim_end_matches(['\r', '\n']) {
        "" => Err("the password is empty".into()),
        password => Ok(password.to_owned()),
    }
}

fn unseen(question: &str) -> io::Result<String> {
    let stdin = io::stdin();
    let usual = tcgetattr(&stdin)?;
    let mut quiet = usual.clone();
    quiet.local_modes = (usual.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(&stdin, OptionalActions::Now, &quiet)?;
    let mut line = String::new();
    let read = write!(io::stderr(), "{question}: ").and_then(|()| stdin.read_line(&mut line));
    tcsetattr(&stdin, OptionalActions::Now, &usual)?;
    read.map(|_| line)
}

/// Whether a user would see a question: on a terminal, or in the console.
pub(crate) fn is_watched() -> bool {
    embedded::is_unconfirmed() || (is_possible() && io::stderr().is_terminal())
}

/// Asks a user who sees the question. A script proceeds without `--yes`.
///
/// `consequence` is one or more full sentences that say what cannot be undone.
pub(crate) fn confirm_on_terminal(is_confirmed: bool, consequence: &str) -> Result<(), Failure> {
    confirm(is_confirmed || !is_watched(), consequence)
}

/// As [`confirm_on_terminal`], but also asks if only the input is a terminal.
pub(crate) fn confirm_if_possible(is_confirmed: bool, consequence: &str) -> Result<(), Failure> {
    confirm(is_confirmed || !(is_watched() || is_possible()), consequence)
}

/// As [`confirm_if_possible`], but a script must pass `--yes`.
pub(crate) fn confirm(is_confirmed: bool, consequence: &str) -> Result<(), Failure> {
    if is_confirmed {
        Ok(())
    } else if embedded::is_unconfirmed() {
        Err(request_confirmation(consequence))
    } else if embedded::is_active() {
        Ok(())
    } else if !is_possible() {
        Err(Failure::usage(format!("{consequence} Pass --yes to do that.")))
    } else if is_agreed(consequence)? {
        Ok(())
    } else {
        Err(Failure::failed("nothing was changed"))
    }
}
