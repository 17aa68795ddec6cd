//! The process that cleans up after a supervisor, however that ends.
//!
//! It leads the process group of the brokers. When its input ends, it kills that group and deletes
//! the cluster's directory. The brokers could not do that themselves, because they may be paused or
//! dead. It is a shell, which takes a tenth of the memory of another `synod`.

use std::env;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use super::DevError;
use crate::local_cluster::scratch;

/// SIGKILL would end the shell too, and a broker has no handler for SIGUSR1. A dying broker may
/// still create a file, so a failed deletion is repeated.
const SCRIPT: &str = r#"trap '' HUP INT TERM USR1; read -r line; kill -s USR1 0; kill -s CONT 0
for attempt in 1 2 3 4 5; do rm -rf -- "$1" && break; sleep 1; done"#;

/// Dropping it waits for the cleanup.
#[derive(Debug)]
pub(super) struct Guard {
    process: Child,
    scratch: tempfile::TempDir,
}

impl Guard {
    pub(super) fn start() -> Result<Guard, DevError> {
        let scratch = scratch::directory("dev").map_err(|error| {
            let parent = env::temp_dir();
            let parent = parent.display();
            DevError::Failed(format!("cannot create a directory in {parent}: {error}; set TMPDIR"))
        })?;
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", SCRIPT, "synod-dev-guard"]).arg(scratch.path()).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        match shell.spawn() {
            Ok(process) => Ok(Guard { process, scratch }),
            Err(error) => Err(DevError::Failed(format!("cannot run /bin/sh: {error}"))),
        }
    }

    pub(super) fn directory(&self) -> &Path {
        self.scratch.path()
    }

    /// The process group that the brokers must join.
    pub(super) fn group(&self) -> i32 {
        self.process.id().cast_signed()
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.process.wait();
    }
}
