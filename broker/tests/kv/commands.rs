//! `synod kv`, `synod lease` and `synod lock`.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;

use rustix::process::{Pid, Signal, kill_process};

use super::{WAIT_TIMEOUT, start, transcript, until};
use crate::security::site::Site;
use crate::support::broker::Broker;
use crate::support::cli::{command, json, printed, refused};

/// A program that does not outlive its test.
pub(super) struct Running {
    child: Child,
    lines: mpsc::Receiver<String>,
}

impl Running {
    pub(super) fn start(mut command: Command) -> Running {
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it runs");
        let stdout = BufReader::new(child.stdout.take().expect("a pipe"));
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            stdout.lines().map_while(Result::ok).try_for_each(|it| sender.send(it))
        });
        Running { child, lines }
    }

    pub(super) fn line(&self) -> String {
        self.lines.recv_timeout(WAIT_TIMEOUT).expect("another line")
    }

    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it runs");
    }

    pub(super) fn exit_code(&mut self) -> Option<i32> {
        until("its end", || self.child.try_wait().expect("a child")).code()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn commands_tell_results_and_errors() {
    let script = r#"
        printf '\377\n' | synod kv put raw   # revision 2
        synod kv get raw | od -An -tx1   # ff 0a 0a
        synod kv get raw --json   # "value_base64": "/wo=",
        synod kv put raw -1; synod kv get raw --endpoints $ETCDCTL_ENDPOINTS   # -1
        synod kv watch raw --revision 3 -c 1 --json   # "type":"put","value":"-1","version":2}
        fails synod kv get none   # synod: there is no key none
        synod kv compact 3
        fails synod kv get raw --revision 2   # synod: required revision has been compacted
        fails synod kv watch raw --revision 2   # the history before revision 3 is compacted
        fails synod kv put endless < /dev/zero   # synod: request is too large
        head -c 1600000 /dev/zero | fails synod kv put large   # synod: request is too large
        synod kv quota r 64MB   # r       261 B  61.0 MiB
        synod kv quota r 1KiB   # r       261 B  1.0 KiB
        head -c 600 /dev/zero | fails synod kv put rich   # synod: database space exceeded
        synod kv delete --prefix ''   # deleted 1
        fails synod lease keep-alive ff   # synod: requested lease not found
        synod lock l -- sh -c 'exit 7' || echo "code $?"   # code 7
        fails synod lock l -- synod lock l --wait 0.1 -- true   # synod: lock l: held by another client
        fails synod lock l -- ./none   # No such file or directory (os error 2)
        synod lease list --json   # []
        lease=$(synod lease grant 10m); synod kv put leased 1 --lease $lease
        synod lease keep-alive $lease --once   # for 600 s
        synod lease describe $lease   # leased"#;
    transcript(&Site::new(), &start(&[]).0, script);
}

#[test]
fn a_command_ends_with_its_lock_and_a_lock_with_its_command() {
    let (broker, gateway) = start(&[]);
    let holder = || Running::start(command(&broker, &["lock", "l", "--json", "--", "cat"]));
    let mut first = holder();
    let lease = json(&first.line())["lease"].take();
    let mut second = holder();
    printed(&broker, &["lease", "revoke", lease.as_str().expect("an id")]);
    assert_eq!(first.exit_code(), Some(1));
    assert_eq!(first.lines.recv_timeout(WAIT_TIMEOUT), Err(mpsc::RecvTimeoutError::Disconnected));
    second.line();
    second.signal(Signal::TERM);
    assert_eq!(second.exit_code(), Some(128 + 15));
    assert!(gateway.call("lease/leases", "{}")["leases"].is_null());
}

#[test]
fn a_broker_without_the_port_has_no_store() {
    let broker = Broker::start();
    assert!(refused(&broker, &["kv", "get", "a"]).1.contains("--kv-listen"));
    assert!(!printed(&broker, &["topic", "list", "--internal"]).contains("kv"));
}

#[test]
fn what_a_command_has_started_ends_when_the_key_of_its_lock_is_deleted() {
    let (broker, _) = start(&[]);
    // The inner shell does not hear SIGTERM, and has the output open as long as it lives.
    let script = "sh -c 'trap \"\" TERM; echo working; exec sleep 600'; echo done";
    let mut holder = Running::start(command(&broker, &["lock", "l", "--", "sh", "-c", script]));
    assert_eq!(holder.line(), "working");
    printed(&broker, &["kv", "delete", "--prefix", "l/"]);
    assert_eq!(holder.exit_code(), Some(1));
    assert_eq!(holder.lines.recv_timeout(WAIT_TIMEOUT), Err(mpsc::RecvTimeoutError::Disconnected));
}

#[test]
fn command_and_its_children_end_when_the_lock_holder_is_killed() {
    let (broker, _) = start(&[]);
    let script = "sh -c 'trap \"\" HUP TERM; echo working; exec sleep 600'; echo done";
    let holder = Running::start(command(&broker, &["lock", "l", "--", "sh", "-c", script]));
    assert_eq!(holder.line(), "working");
    holder.signal(Signal::KILL);
    assert_eq!(holder.lines.recv_timeout(WAIT_TIMEOUT), Err(mpsc::RecvTimeoutError::Disconnected));
}

#[test]
fn background_process_of_a_finished_command_is_left_alone() {
    let (broker, _) = start(&[]);
    let script = "exec 3<&0; (read -r line <&3; echo survived) &";
    let mut holder = Running::start(command(&broker, &["lock", "l", "--", "sh", "-c", script]));
    assert_eq!(holder.exit_code(), Some(0));
    drop(holder.child.stdin.take());
    assert_eq!(holder.line(), "survived");
}
