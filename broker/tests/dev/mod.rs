//! `synod dev`. `interop::wrappers` tests the packages for Python, Node.js and Java.

mod access;
#[path = "../../../client/testing/rust/reminders.rs"]
mod example;
mod faults;
mod life;
mod regions;
mod requests;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use serde_json::Value;

use crate::mirror::Cli;
use crate::support::cli::{command_at, json};
use crate::support::requests::until_ok;

/// A cluster that is killed when it is dropped.
struct Dev {
    process: Child,
    /// Its line of JSON.
    about: Value,
    cli: Cli,
}

fn dev(flags: &[&str]) -> Command {
    let mut command = command_at("", &["dev"]);
    command.args(flags);
    command
}

impl Dev {
    fn start(flags: &[&str]) -> Dev {
        Dev::start_with(dev(flags).arg("--json"))
    }

    /// Its log is never read, which must not block it.
    fn start_with(command: &mut Command) -> Dev {
        let piped = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = piped.spawn().expect("a process");
        let mut line = String::new();
        BufReader::new(process.stdout.take().expect("a pipe")).read_line(&mut line).expect("text");
        if line.is_empty() {
            panic!("it has not started: {:?}", process.wait_with_output());
        }
        let about = json(&line);
        Dev { cli: Cli(about["brokers"].as_str().expect("addresses").into()), process, about }
    }

    fn text(&self, key: &str) -> &str {
        self.about[key].as_str().expect("a text")
    }

    /// The address of a broker for Kafka's clients.
    fn kafka(&self, broker: usize) -> &str {
        self.text("brokers").split(',').nth(broker - 1).expect("a broker")
    }

    #[track_caller]
    fn act(&self, action: &str) -> String {
        self.cli.run(&format!("dev {action} --url {}", self.text("control"))).trim().into()
    }

    #[track_caller]
    fn rejects(&self, action: &str, reason: &str) {
        self.cli.fails(&format!("dev {action} --url {}", self.text("control")), reason);
    }

    fn status(&self) -> Value {
        json(&self.act("status --json"))
    }

    /// Sends a request to the service with this key, and returns the whole response.
    fn http(&self, key: &str, line: &str, headers: &str, body: &str) -> String {
        let response = self.try_http(key, line, headers, body);
        assert!(!response.is_empty(), "no response to {line}");
        response
    }

    /// The response is empty if the connection ends without one.
    fn try_http(&self, key: &str, line: &str, headers: &str, body: &str) -> String {
        let address = self.text(key).trim_start_matches("http://");
        let mut stream = TcpStream::connect(address).expect("a connection");
        let size = body.len();
        let head = format!("{line} HTTP/1.0\r\nhost: {address}\r\n{headers}content-length: {size}");
        stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("a request");
        let mut response = String::new();
        let _ = stream.read_to_string(&mut response);
        response
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

#[track_caller]
fn until(mut condition: impl FnMut() -> bool) {
    until_ok(|| i16::from(!condition()));
}
