//! Runs a program to its end, with a timeout.

use std::io::{Read, Write};
use std::process::{Child, Command, Output, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Bound on one run of a program. It catches one that waits forever, nothing else.
pub(crate) const RUN_TIMEOUT: Duration = Duration::from_secs(240);

/// Runs a command to its end with the given input; one that takes too long is killed.
pub(crate) fn run(command: Command, input: &[u8], timeout: Duration) -> Output {
    Running::start(command, input).wait(timeout)
}

/// A program whose output is collected. Dropping it kills it, so a failed test leaves none behind.
#[derive(Debug)]
pub(crate) struct Running {
    command: Command,
    child: Child,
    outputs: Option<[JoinHandle<Vec<u8>>; 2]>,
}

impl Running {
    pub(crate) fn start(mut command: Command, input: &[u8]) -> Running {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let mut stdin = child.stdin.take().expect("a pipe to the client");
        let input = input.to_vec();
        // A client that ends early need not have read everything.
        thread::spawn(move || drop(stdin.write_all(&input)));
        let stdout = collect(child.stdout.take().expect("a pipe from the client"));
        let stderr = collect(child.stderr.take().expect("a pipe from the client"));
        Running { command, child, outputs: Some([stdout, stderr]) }
    }

    pub(crate) fn has_ended(&mut self) -> bool {
        self.child.try_wait().expect("the client can be waited for").is_some()
    }

    pub(crate) fn wait(mut self, timeout: Duration) -> Output {
        let [stdout, stderr] = self.outputs.take().expect("they are collected once");
        let deadline = Instant::now() + timeout;
        while !self.has_ended() {
            if Instant::now() > deadline {
                self.child.kill().expect("the client can be killed");
                let stderr = stderr.join().unwrap_or_default();
                let text = String::from_utf8_lossy(&stderr);
                panic!("{:?} did not end within {timeout:?}\n{text}", self.command);
            }
            thread::sleep(Duration::from_millis(5));
        }
        Output {
            status: self.child.wait().expect("it has ended"),
            stdout: stdout.join().expect("the reading thread"),
            stderr: stderr.join().expect("the reading thread"),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // It has usually ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn collect(mut pipe: impl Read + Send + 'static) -> JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let _ = pipe.read_to_end(&mut bytes);
        bytes
    })
}
