//! Programs on Apache Kafka's jars that run beside the test until they are killed.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use crate::interop::client::java;
use crate::interop::install;
use crate::interop::world::WAIT_TIMEOUT;

/// A program at work. Whatever becomes of the test, it does not outlive it.
#[derive(Debug)]
pub(crate) struct Program {
    child: Child,
    log: PathBuf,
    lines: Receiver<String>,
}

impl Program {
    /// Starts a class, or a source file, with its arguments. What it says and leaves behind goes to
    /// the directory.
    pub(crate) fn start(directory: &Path, args: &[&str]) -> Program {
        Program::start_on(&install::java_driver(), directory, args)
    }

    /// As [`Program::start`], with another class path.
    pub(crate) fn start_on(class_path: &str, directory: &Path, args: &[&str]) -> Program {
        fs::create_dir_all(directory).expect("a directory");
        let log = directory.join("log");
        let mut output = File::options().create(true).append(true).open(&log).expect("a log");
        let mut command = java(class_path);
        command.arg(format!("-Djava.io.tmpdir={}", directory.display())).args(args);
        command.stdin(Stdio::null()).stderr(output.try_clone().expect("the same log"));
        let child = command.stdout(Stdio::piped()).spawn();
        let mut child = child.unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let stdout = BufReader::new(child.stdout.take().expect("a pipe from the program"));
        let (hand_over, lines) = mpsc::channel();
        thread::spawn(move || {
            for line in stdout.lines().map_while(Result::ok) {
                writeln!(output, "{line}").expect("the log takes it");
                let _ = hand_over.send(line);
            }
        });
        Program { child, log, lines }
    }

    /// The next line that it prints.
    pub(crate) fn line(&self) -> String {
        self.lines.recv_timeout(WAIT_TIMEOUT).expect("it prints another line")
    }

    /// Waits for its end, and returns the unread lines.
    pub(crate) fn remaining_lines(&self, timeout: Duration) -> Vec<String> {
        let deadline = Instant::now() + timeout;
        let mut lines = Vec::new();
        while let Ok(line) = self.lines.recv_timeout(deadline - Instant::now()) {
            lines.push(line);
        }
        assert!(Instant::now() < deadline, "it did not end within {timeout:?}");
        lines
    }

    /// Ends it as `kill -9` does; it must not have ended before. Returns the lines that it had
    /// printed by then and nobody has read yet.
    pub(crate) fn kill(mut self) -> Vec<String> {
        let ended = self.child.try_wait().expect("it can be asked");
        assert!(ended.is_none(), "it ended by itself: {ended:?}");
        self.child.kill().expect("it can be killed");
        self.lines.iter().collect()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            eprintln!("{}", fs::read_to_string(&self.log).unwrap_or_default());
        }
    }
}
