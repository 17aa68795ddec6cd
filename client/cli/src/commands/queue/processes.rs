//! Keeps track of the running jobs, so that none outlives its worker and none leaves a zombie.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use rustix::process::{WaitOptions, getpid, wait};
use synod_system::CommandGuard;
use tokio::signal::unix::{SignalKind, signal};

use crate::terminal::stop::command_guard;

pub(super) struct Processes {
    jobs: RefCell<BTreeMap<u32, Option<ExitStatus>>>,
    guard: CommandGuard,
}

impl Processes {
    pub(super) fn new() -> Processes {
        Processes { jobs: RefCell::default(), guard: command_guard() }
    }

    pub(super) fn set_running(&self, id: u32, is_running: bool) {
        let mut jobs = self.jobs.borrow_mut();
        if is_running {
            jobs.insert(id, None)
        } else {
            jobs.remove(&id)
        };
        self.guard.watch(jobs.keys().copied());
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
