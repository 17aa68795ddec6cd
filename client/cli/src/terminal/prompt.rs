//! Interactive terminal prompts.

use std::io::{self, BufRead, IsTerminal, Write};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::output::Failure;

/// Whether there is anybody to ask.
pub(crate) fn is_possible() -> bool {
    !super::embedded::is_active() && io::stdin().is_terminal()
}

/// Asks; anything but yes is no.
pub(crate) fn is_agreed(question: &str) -> Result<bool, Failure> {
    let mut stderr = io::stderr();
    write!(stderr, "{question} [y/N] ")?;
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

/// Asks the user unless the command line has `--yes`, or the caller has asked.
pub(crate) fn confirm(is_confirmed: bool, consequence: &str) -> Result<(), Failure> {
    if is_confirmed || super::embedded::is_active() {
        Ok(())
    } else if !is_possible() {
        Err(Failure::usage(format!("{consequence} Pass --yes to do that.")))
    } else if is_agreed(&format!("{consequence} Continue?"))? {
        Ok(())
    } else {
        Err(Failure::failed("nothing was changed"))
    }
}
