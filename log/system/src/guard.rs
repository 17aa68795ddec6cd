//! Ends the commands that a process runs when that process ends, even by SIGKILL.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};

/// Each line of its input replaces the list of commands, and the input ends when their parent does.
///
/// A command that reads the terminal cannot have a process group of its own, so descendants are
/// also found by their parents. Each is stopped first, or it could fork or orphan its children
/// during the search. A `/proc` of another namespace would name the wrong processes.
const SCRIPT: &str = r#"trap '' HUP INT QUIT TERM
new=; all=
while read -r line; do new=$line; done
parents() {
    if [ ! -e /proc/self/stat ]; then
        ps -A -o pid= -o ppid=
    elif [ "$self" = $$ ]; then
        for file in /proc/[0-9]*/stat; do
            read -r stat < "$file" && set -- ${stat##*") "} && echo "${stat%% *} $2"
        done
    fi
}
children() {
    while read -r child parent; do
        case "$all " in
            *" $child "*) ;;
            *" $parent "*) printf '%s ' "$child" ;;
        esac
    done
}
read -r self rest < /proc/self/stat
while [ -n "$new" ]; do
    for id in $new; do kill -s STOP -- "-$id"; kill -s STOP "$id"; all="$all $id"; done
    new=$(parents | children)
done
for id in $all; do kill -s KILL -- "-$id"; kill -s KILL "$id"; done"#;

/// A shell that kills commands, with their descendants and their process groups, when this process
/// ends or drops the guard. The default guard does nothing.
#[derive(Debug, Default)]
pub struct CommandGuard(Option<Child>);

impl CommandGuard {
    /// Starts the shell. Process 1 needs none: the kernel kills all others when it ends.
    ///
    /// # Errors
    /// `/bin/sh` cannot be run.
    pub fn start() -> io::Result<CommandGuard> {
        if std::process::id() == 1 {
            return Ok(CommandGuard(None));
        }
        let mut shell = Command::new("/bin/sh");
        // In a group of its own, it survives a signal to the group of this process.
        shell.args(["-c", SCRIPT, "synod-command-guard"]).process_group(0);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        Ok(CommandGuard(Some(shell.spawn()?)))
    }

    /// Replaces the process ids of the commands. Call it when one ends too: ids are reused.
    pub fn watch(&self, commands: impl IntoIterator<Item = u32>) {
        if let Some(mut input) = self.0.as_ref().and_then(|shell| shell.stdin.as_ref()) {
            let line = Vec::from_iter(commands.into_iter().map(|id| id.to_string())).join(" ");
            // The commands go on even if the shell was killed.
            let _ = input.write_all((line + "\n").as_bytes());
        }
    }
}

impl Drop for CommandGuard {
    fn drop(&mut self) {
        // Waiting closes its input first.
        let _ = self.0.as_mut().map(Child::wait);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Read};

    use super::*;

    /// Starts a script, and waits for its first line.
    fn start(script: &str, has_own_group: bool) -> Child {
        let mut command = Command::new("sh");
        command.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        if has_own_group {
            command.process_group(0);
        }
        let mut child = command.spawn().unwrap();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
        child
    }

    /// Returns when every process that shares the script's output has ended.
    fn remaining_output(mut child: Child) -> String {
        let mut output = String::new();
        child.stdout.take().unwrap().read_to_string(&mut output).unwrap();
        child.wait().unwrap();
        output
    }

    #[test]
    fn descendants_and_orphans_in_the_process_group_are_killed() {
        let work = "echo started; sleep 60; echo survived";
        for (script, has_own_group) in [
            (format!("( ({work}); echo survived ); echo survived"), false),
            (format!("( (sleep 60; echo survived) & ); {work}"), true),
        ] {
            let guard = CommandGuard::start().unwrap();
            let child = start(&script, has_own_group);
            guard.watch([child.id()]);
            drop(guard);
            assert_eq!(remaining_output(child), "", "{script}");
        }
    }

    #[test]
    fn command_that_is_no_longer_watched_is_left_alone() {
        let guard = CommandGuard::start().unwrap();
        let mut child = start("echo started; read -r line; echo survived", true);
        guard.watch([child.id()]);
        guard.watch([]);
        drop(guard);
        drop(child.stdin.take());
        assert_eq!(remaining_output(child), "survived\n");
    }
}
