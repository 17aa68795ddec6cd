//! `synod completions`: prints the shell script, and responds to its completion requests.

use std::ffi::OsString;
use std::process::ExitCode;

use clap::CommandFactory;
use clap_complete::env::{CompleteEnv, Shells};

use super::{Cli, output};

/// Names the shell that asks.
const VARIABLE: &str = "_SYNOD_COMPLETE";

/// Prints the script that makes a shell ask this program.
pub(super) fn print(shell: clap_complete::Shell) -> ExitCode {
    let mut script = Vec::new();
    let name = shell.to_string();
    let written = match Shells::builtins().completer(&name) {
        Some(shell) => shell.write_registration(VARIABLE, "synod", "synod", "synod", &mut script),
        None => Err(std::io::Error::other("completions are not supported for this shell")),
    };
    match written {
        Ok(()) => output::print(&script),
        Err(error) => output::fail(format_args!("{name}: {error}")),
    }
}

/// Answers a shell, if it is one that asks.
pub(super) fn offer(args: &[OsString]) -> Option<ExitCode> {
    let asked = CompleteEnv::with_factory(Cli::command).var(VARIABLE);
    match asked.try_complete(args, std::env::current_dir().ok().as_deref()) {
        Ok(false) => None,
        Ok(true) => Some(ExitCode::SUCCESS),
        Err(error) => Some(output::fail(format_args!("{error}"))),
    }
}
