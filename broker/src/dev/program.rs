//! Runs the commands of `synod` for the supervisor.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Stdio;

use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::process::Command;

use super::DevError;

#[derive(Clone, Debug)]
pub(super) struct Program {
    pub(super) binary: PathBuf,
    /// That of the brokers, which ends with the cluster.
    pub(super) process_group: i32,
}

impl Program {
    /// Returns whether the command has printed anything. It gets none of the user's settings.
    pub(super) async fn run(
        &self,
        brokers: &str,
        words: &[impl AsRef<OsStr>],
        input: &str,
    ) -> Result<bool, DevError> {
        let mut command = Command::new(&self.binary);
        command.args(words).env_clear().process_group(self.process_group).kill_on_drop(true);
        command.envs(
            std::env::vars_os().filter(|(name, _)| !name.as_encoded_bytes().starts_with(b"SYNOD_")),
        );
        command.env("SYNOD_BROKERS", brokers).env("SYNOD_PROFILES", "/dev/null");
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(mut stdin) = child.stdin.take() {
            stdin.write_all(input.as_bytes()).await?;
        }
        let stdout = child.stdout.take();
        let printed = async {
            let Some(mut stdout) = stdout else { return Ok(0) };
            copy(&mut stdout, &mut sink()).await
        };
        let (size, output) = tokio::try_join!(printed, child.wait_with_output())?;
        if output.status.success() {
            return Ok(size > 0);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        let errors = Vec::from_iter(errors.lines().map(|line| line.trim_start_matches("synod: ")));
        Err(DevError::Failed(errors.join("; ")))
    }
}
