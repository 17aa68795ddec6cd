//! One queue through all its interfaces: the command line, HTTP, SQS, `apply` and Kafka's API.

mod dead_letters;
mod defaults;
mod definitions;
mod deletion;
mod jobs;
mod lag;
mod limits;
mod model;
mod moves;
mod retention;
mod settings;
mod space;
mod upgrade;

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};
use synod_broker::local_cluster::brokers::Brokers;

use crate::mirror::Cli;
use crate::support::broker::Broker;
use crate::support::cli;
use crate::support::requests::until_ok;

const ARGS: [&str; 3] = [
    "--sqs-listen=127.0.0.1:0",
    "--set=groups.offsets_partitions=2",
    "--set=transactions.state_partitions=1",
];

/// The addresses of one broker.
#[derive(Clone)]
struct Site {
    cli: Cli,
    http: String,
    sqs: String,
}

fn start() -> (Broker, Site) {
    let broker = Broker::start_with(&ARGS);
    let site = Site::of(&broker);
    (broker, site)
}

/// The status and the JSON of a response.
fn request(address: &str, line: &str, headers: &str, body: &str) -> io::Result<(u16, Value)> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(120)))?;
    let head =
        format!("{line} HTTP/1.0\r\nhost: {address}\r\n{headers}content-length: {}", body.len());
    stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes())?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let (head, body) = text.split_once("\r\n\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a status");
    Ok((status, serde_json::from_str(body)?))
}

fn arn(queue: &str) -> String {
    format!("arn:aws:sqs:us-east-1:000000000000:{queue}")
}

fn redrive_policy(target: &str, count: u32) -> Value {
    let policy = json!({"deadLetterTargetArn": arn(target), "maxReceiveCount": count});
    json!({"RedrivePolicy": policy.to_string()})
}

#[track_caller]
fn until(mut condition: impl FnMut() -> bool) {
    until_ok(|| i16::from(!condition()));
}

impl Site {
    fn of(broker: &Broker) -> Site {
        Site {
            cli: Cli(broker.kafka().into()),
            http: broker.http().into(),
            sqs: broker.sqs().into(),
        }
    }

    fn of_node(brokers: &Brokers, node: u32) -> Site {
        let [http, sqs] =
            [brokers.http(node), brokers.sqs(node)].map(|it| it.expect("ready").to_owned());
        Site { cli: Cli(brokers.kafka(node).to_string()), http, sqs }
    }

    fn api(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        request(&self.http, &format!("{method} /api/v1/queues{path}"), "", body)
            .expect("a response")
    }

    /// An error has its type and its message.
    fn try_sqs(&self, operation: &str, queue: &str, mut input: Value) -> Result<Value, String> {
        input["QueueUrl"] = format!("http://{}/000000000000/{queue}", self.sqs).into();
        input["QueueName"] = queue.into();
        let target = format!("x-amz-target: AmazonSQS.{operation}\r\n");
        match request(&self.sqs, "POST /", &target, &input.to_string()) {
            Ok((200, output)) => Ok(output),
            Ok((_, error)) => Err(error.to_string()),
            Err(error) => Err(error.to_string()),
        }
    }

    #[track_caller]
    fn sqs(&self, operation: &str, queue: &str, input: Value) -> Value {
        match self.try_sqs(operation, queue, input) {
            Ok(output) => output,
            Err(error) => panic!("{operation} {queue}: {error}"),
        }
    }

    #[track_caller]
    fn sqs_fails(&self, operation: &str, queue: &str, input: Value, reason: &str) {
        let result = self.try_sqs(operation, queue, input);
        assert!(
            result.as_ref().is_err_and(|it| it.contains(reason)),
            "{operation} {queue}: {result:?}"
        );
    }

    #[track_caller]
    fn create(&self, queue: &str, mut attributes: Value) {
        if queue.ends_with(".fifo") {
            attributes["FifoQueue"] = "true".into();
        }
        self.sqs("CreateQueue", queue, json!({"Attributes": attributes}));
    }

    #[track_caller]
    fn send(&self, queue: &str, bodies: &[&str]) {
        for body in bodies {
            let mut input = json!({"MessageBody": body});
            if queue.ends_with(".fifo") {
                input["MessageGroupId"] = "key".into();
                input["MessageDeduplicationId"] = (*body).into();
            }
            self.sqs("SendMessage", queue, input);
        }
    }

    /// Waits for one message, and returns its body and its receipt.
    #[track_caller]
    fn take(&self, queue: &str) -> (String, Value) {
        let output = self.sqs(
            "ReceiveMessage",
            queue,
            json!({"WaitTimeSeconds": 20, "VisibilityTimeout": 3600}),
        );
        let message = &output["Messages"][0];
        (message["Body"].as_str().expect("a message").into(), message["ReceiptHandle"].clone())
    }

    #[track_caller]
    fn finish(&self, queue: &str, receipt: &Value) {
        self.sqs("DeleteMessage", queue, json!({"ReceiptHandle": receipt}));
    }

    #[track_caller]
    fn release(&self, queue: &str, receipt: &Value) {
        self.sqs(
            "ChangeMessageVisibility",
            queue,
            json!({"ReceiptHandle": receipt, "VisibilityTimeout": 0}),
        );
    }

    /// Finishes the messages that are available now, and returns their bodies in their order.
    #[track_caller]
    fn drain(&self, queue: &str) -> Vec<String> {
        let mut bodies = Vec::new();
        while let Some(message) = self.sqs("ReceiveMessage", queue, json!({}))["Messages"].get(0) {
            self.finish(queue, &message["ReceiptHandle"]);
            bodies.push(message["Body"].as_str().expect("a body").to_owned());
        }
        bodies
    }

    #[track_caller]
    fn attributes(&self, queue: &str) -> Value {
        self.sqs("GetQueueAttributes", queue, json!({"AttributeNames": ["All"]}))["Attributes"]
            .take()
    }

    #[track_caller]
    fn waiting_count(&self, queue: &str) -> usize {
        let count = self.attributes(queue)["ApproximateNumberOfMessages"].take();
        count.as_str().and_then(|it| it.parse().ok()).expect("a number")
    }

    #[track_caller]
    fn describe(&self, queue: &str) -> Value {
        cli::json(&self.cli.run(&format!("queue describe {queue} --json")))[0].take()
    }

    /// The values of one field in a command's list, with spaces between them.
    #[track_caller]
    fn listed(&self, line: &str, field: &str) -> String {
        let all = cli::json(&self.cli.run(&format!("{line} --json")));
        Vec::from_iter(all.as_array().expect("a list").iter().filter_map(|it| it[field].as_str()))
            .join(" ")
    }

    #[track_caller]
    fn apply(&self, file: &str) -> String {
        self.cli.feed("apply - --yes", file)
    }
}
