//! A shell in new network, mount and PID namespaces. It cannot reach any other server, so it may
//! use fixed ports, and all its processes end with it.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

const TIMEOUT_SECONDS: &str = "240";

/// A command that runs the script, and kills it after a timeout. The only variable is `PATH`, which
/// includes `synod`.
pub(crate) fn bash(script: &str) -> Command {
    let mut command = Command::new("timeout");
    command.args(["--signal=KILL", TIMEOUT_SECONDS, "unshare"]);
    if !rustix::process::geteuid().is_root() {
        command.arg("--map-root-user");
    }
    command.args(["--net", "--mount", "--pid", "--kill-child", "--mount-proc"]);
    command.args(["bash", "-c", script]).env_clear().env("PATH", path_with(&[]));
    command
}

/// The test's `PATH`, after the directory of `synod` and these.
pub(crate) fn path_with(directories: &[PathBuf]) -> OsString {
    let synod = Path::new(env!("CARGO_BIN_EXE_synod")).parent().expect("a directory");
    let inherited = env::var_os("PATH").unwrap_or_default();
    let all = [synod.to_owned()].into_iter().chain(directories.to_vec());
    env::join_paths(all.chain(env::split_paths(&inherited))).expect("paths without colons")
}
