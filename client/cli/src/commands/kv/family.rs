//! A child process and its descendants.
//!
//! Descendants are found by parent process id, because a separate process group could not read the
//! terminal.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use synod_system::CommandGuard;
use tokio::process::Child;
use tokio::time::sleep;

/// Between two looks whether they have ended.
const PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Family {
    /// Those that are known. One whose parent ends stays a member.
    members: Vec<i32>,
    guard: CommandGuard,
}

impl Family {
    pub(super) fn of(command: &Child, guard: CommandGuard) -> Family {
        guard.watch(command.id());
        Family { members: command.id().map(u32::cast_signed).into_iter().collect(), guard }
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        self.refresh();
        for member in self.members.iter().copied().filter_map(Pid::from_raw) {
            // It may have ended by itself.
            let _ = kill_process(member, signal);
        }
    }

    /// Waits for all that were signalled, and for what they start. The command itself has ended.
    pub(super) async fn ended(&mut self) {
        while self.refresh() {
            sleep(PAUSE).await;
        }
        self.guard.watch([]);
    }

    /// Returns whether any runs. If the processes cannot be listed, only the command is known.
    fn refresh(&mut self) -> bool {
        let Some(parents) = synod_system::parents() else { return false };
        self.members.retain(|member| parents.contains_key(member));
        while let Some((child, _)) = parents
            .iter()
            .find(|(child, parent)| self.members.contains(parent) && !self.members.contains(child))
        {
            self.members.push(*child);
        }
        self.guard.watch(self.members.iter().map(|id| id.cast_unsigned()));
        !self.members.is_empty()
    }
}
