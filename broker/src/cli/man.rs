//! `synod man`

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

use clap::{Args, Command};
use clap_mangen::Man;

use super::output;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  synod man topic apply | man -l -
  synod man --directory /usr/local/share/man/man1")]
pub(super) struct ManArgs {
    /// Command to print the page for [default: the whole program]
    #[arg(value_name = "COMMAND")]
    command: Vec<String>,
    /// Write the pages of the command and all its subcommands into this directory
    #[arg(long, value_name = "DIR")]
    directory: Option<PathBuf>,
}

impl ManArgs {
    pub(super) fn run(self, mut program: Command) -> ExitCode {
        // Gives subcommands their full names.
        program.build();
        let mut command = &program;
        for name in &self.command {
            command = match command.find_subcommand(name) {
                Some(found) => found,
                None => {
                    let reason = format!("{} has no command {name:?}", command.get_name());
                    return output::refuse_all(&[reason]);
                }
            };
        }
        if let Some(directory) = &self.directory {
            return match fs::create_dir_all(directory).and_then(|()| write(command, directory)) {
                Ok(()) => ExitCode::SUCCESS,
                Err(error) => {
                    output::fail(format_args!("cannot write to {}: {error}", directory.display()))
                }
            };
        }
        let mut text = Vec::new();
        match page(command).render(&mut text) {
            Ok(()) => output::print(&text),
            Err(error) => output::fail(format_args!("cannot write the page: {error}")),
        }
    }
}

fn page(command: &Command) -> Man {
    let name = command.get_display_name().unwrap_or(command.get_name()).to_owned();
    let version = concat!("synod ", env!("CARGO_PKG_VERSION"));
    Man::new(command.clone().display_name(name)).source(version)
}

/// Writes the pages of a command and its subcommands, except for hidden ones and `help`.
fn write(command: &Command, directory: &Path) -> io::Result<()> {
    page(command).generate_to(directory)?;
    command
        .get_subcommands()
        .filter(|it| !it.is_hide_set() && it.get_name() != "help")
        .try_for_each(|it| write(it, directory))
}
