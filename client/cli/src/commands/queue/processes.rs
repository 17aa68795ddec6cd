//! Keeps track of the running jobs, so that none outlives its worker and none leaves a zombie.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::Write;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{WaitOptions, getpid, wait};
use tokio::signal::unix::{SignalKind, signal};

use crate::terminal::output::complain;

/// Each line of its input lists the process groups of the running jobs. The input ends when the
/// worker does, even after SIGKILL.
const GUARD: &str = "trap '' HUP INT TERM; last=; while read -r line; do last=$line; done; \
                     for group in $last; do kill -s KILL -- -$group; done";

pub(super) struct Processes {
    jobs: RefCell<BTreeMap<u32, Option<ExitStatus>>>,
    /// Process 1 needs none: the kernel kills all others when it ends.
    guard: Option<Child>,
}

impl Processes {
    pub(super) fn new() -> Processes {
        let start = || {
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", GUARD]).process_group(0);
            shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
        };
        let guard = (!getpid().is_init()).then(start).transpose().unwrap_or_else(|error| {
            complain(&format!(
                "warning: cannot run /bin/sh, so jobs would outlive a killed worker: {error}"
            ));
            None
        });
        Processes { jobs: RefCell::default(), guard }
    }

    pub(super) fn set_running(&self, id: u32, is_running: bool) {
        let mut jobs = self.jobs.borrow_mut();
        if is_running {
            jobs.insert(id, None)
        } else {
            jobs.remove(&id)
        };
        if let Some(mut input) = self.guard.as_ref().and_then(|it| it.stdin.as_ref()) {
            let line = Vec::from_iter(jobs.keys().map(u32::to_string)).join(" ") + "\n";
            // The jobs go on even if the guard was killed.
            let _ = input.write_all(line.as_bytes());
        }
    }

    /// How a job has ended, if it was reaped together with the orphans.
    pub(super) fn reaped_status(&self, id: u32) -> Option<ExitStatus> {
        *self.jobs.borrow().get(&id)?
    }

    /// As process 1, waits for the processes that jobs have left behind. Never returns. It takes
    /// any child, because `/proc` may be missing or belong to another namespace.
    pub(super) async fn reap_orphans(&self) -> std::convert::Infallible {
        if getpid().is_init()
            && let Ok(mut ended) = signal(SignalKind::child())
        {
            while ended.recv().await.is_some() {
                while let Ok(Some((child, status))) = wait(WaitOptions::NOHANG) {
                    let id = child.as_raw_nonzero().get().cast_unsigned();
                    if let Some(job) = self.jobs.borrow_mut().get_mut(&id) {
                        *job = Some(ExitStatus::from_raw(status.as_raw()));
                    }
                }
            }
        }
        std::future::pending().await
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        // Waiting closes its input first.
        let _ = self.guard.as_mut().map(Child::wait);
    }
}
