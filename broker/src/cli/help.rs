//! The help, which lists the flags for connecting to a cluster once instead of for every command.

use clap::{Arg, Args, Command};
use synod_cli::{Access, Connect};

const POINTER: &str = "For -b, --user, --tls and the other connection flags, see synod --help.";

/// The program as its help shows it. Parsing, completion and man pages keep every flag.
pub(super) fn condensed(program: Command) -> Command {
    let shared = Access::augment_args(Connect::augment_args(Command::new("shared")));
    let shared = Vec::from_iter(shared.get_arguments().cloned());
    program.mut_subcommands(|command| hide(command, &shared)).args(shared)
}

fn hide(command: Command, shared: &[Arg]) -> Command {
    // These flags are what a profile stores.
    if command.get_name() == "profile" {
        return command;
    }
    let is_same = |a: &Arg, b: &Arg| a.get_id() == b.get_id() && a.get_help() == b.get_help();
    let has_all = shared.iter().all(|flag| command.get_arguments().any(|arg| is_same(arg, flag)));
    let command = command.mut_subcommands(|inner| hide(inner, shared));
    if !has_all {
        return command;
    }
    let after = match command.get_after_help() {
        Some(notes) => format!("{POINTER}\n\n{notes}"),
        None => POINTER.into(),
    };
    command.after_help(after).mut_args(|arg| {
        let is_hidden = arg.is_hide_set() || shared.iter().any(|flag| is_same(&arg, flag));
        arg.hide(is_hidden)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_flags_are_listed_by_the_program_and_by_profiles_only() {
        for (line, lists_them) in
            [("synod", true), ("synod profile set", true), ("synod topic create", false)]
        {
            let words = line.split(' ').chain(["--help"]);
            let help = condensed(crate::cli::command()).try_get_matches_from(words).unwrap_err();
            let help = help.render().to_string();
            assert_eq!(help.contains("--tls-ca"), lists_them, "{help}");
            assert_eq!(help.contains(POINTER), !lists_them, "{help}");
        }
    }
}
