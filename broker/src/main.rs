//! The `synod` command.

use std::process::ExitCode;

fn main() -> ExitCode {
    synod_log::merge_freed_memory_at_once();
    synod_broker::cli::run(std::env::args_os())
}
