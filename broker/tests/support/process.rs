//! Runs a program to its end, with a timeout.

use std::io::{Read, Write};
use std::process::{Command, Output, Stdio};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Bound on one run of a program. It catches one that waits forever, nothing else.
pub(crate) const RUN_TIMEOUT: Duration = Duration::from_secs(240);

/// Runs a command to its end with the given input; one that takes too long is killed.
pub(crate) fn run(mut command: Command, input: &[u8], timeout: Duration) -> Output {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let mut stdin = child.stdin.take().expect("a pipe to the client");
    let input = input.to_vec();
    // A client that ends early need not have read everything.
    let writer = thread::spawn(move || drop(stdin.write_all(&input)));
    let stdout = collect(child.stdout.take().expect("a pipe from the client"));
    let stderr = collect(child.stderr.take().expect("a pipe from the client"));
    let deadline = Instant::now() + timeout;
    let status = loop {
        if let Some(status) = child.try_wait().expect("the client can be waited for") {
            break status;
        }
        if Instant::now() > deadline {
            child.kill().expect("the client can be killed");
            child.wait().expect("the client can be waited for");
            let stderr = stderr.join().unwrap_or_default();
            let text = String::from_utf8_lossy(&stderr);
            panic!("{command:?} did not end within {timeout:?}\n{text}");
        }
        thread::sleep(Duration::from_millis(5));
    };
    writer.join().expect("the writing thread");
    let stdout = stdout.join().expect("the reading thread");
    let stderr = stderr.join().expect("the reading thread");
    Output { status, stdout, stderr }
}

fn collect(mut pipe: impl Read + Send + 'static) -> JoinHandle<Vec<u8>> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        let _ = pipe.read_to_end(&mut bytes);
        bytes
    })
}
