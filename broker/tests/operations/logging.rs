//! A broker whose stdout and stderr are not read.

use std::io::{BufRead, BufReader, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command};

use kafka_protocol::messages::DeleteTopicsRequest;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::chaos::scrape::until;
use crate::support::wire::{Connection, READ_TIMEOUT, create_topic, topic_name};

/// Writes empty lines until a write would block.
fn fill(mut socket: &UnixStream) {
    socket.set_nonblocking(true).expect("a socket");
    while socket.write(b"\n").is_ok() {}
    socket.set_nonblocking(false).expect("a socket");
}

struct UnreadBroker {
    child: Child,
    stderr: BufReader<UnixStream>,
    _stdout: UnixStream,
    _directory: TempDir,
}

impl UnreadBroker {
    /// Starts a broker, blocks its output, has it serve requests that it logs, and sends SIGTERM.
    fn serve_and_terminate() -> UnreadBroker {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let (stdout, stdout_writer) = UnixStream::pair().expect("sockets");
        let (stderr, stderr_writer) = UnixStream::pair().expect("sockets");
        stderr.set_read_timeout(Some(READ_TIMEOUT)).expect("a socket");
        fill(&stdout_writer);
        let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
        command.env_clear().args(["serve", "--data-dir"]).arg(directory.path());
        for listener in ["--listen", "--peer-listen", "--http-listen"] {
            command.args([listener, "127.0.0.1:0"]);
        }
        command.stdout(OwnedFd::from(stdout_writer));
        command.stderr(OwnedFd::from(stderr_writer.try_clone().expect("a descriptor")));
        let mut broker = UnreadBroker {
            child: command.spawn().expect("a broker"),
            stderr: BufReader::new(stderr),
            _stdout: stdout,
            _directory: directory,
        };
        let ready = broker.read_until("synod ready");
        let address = ready.split(' ').find_map(|word| word.strip_prefix("kafka="));
        fill(&stderr_writer);
        let mut connection = Connection::open(address.expect("an address"));
        create_topic(&mut connection, "orders", 4, &[]);
        let deletion = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]);
        let response = connection.call(5, &deletion.with_timeout_ms(60_000));
        assert_eq!(response.responses[0].error_code, 0);
        kill_process(Pid::from_child(&broker.child), Signal::TERM).expect("a running broker");
        broker
    }

    fn read_until(&mut self, text: &str) -> String {
        let mut lines = (&mut self.stderr).lines().map_while(Result::ok);
        lines.find(|line| line.contains(text)).expect(text)
    }
}

impl Drop for UnreadBroker {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[tokio::test]
async fn broker_with_blocked_output_serves_clients_and_exits() {
    let mut broker = UnreadBroker::serve_and_terminate();
    until("the exit", || broker.child.try_wait().expect("a child").is_some()).await;
    assert!(broker.child.wait().expect("a status").success());
}

#[test]
fn late_reader_gets_the_queued_lines_and_the_last_one() {
    let mut broker = UnreadBroker::serve_and_terminate();
    broker.read_until("topic deletion");
    broker.read_until("broker stopped");
}
