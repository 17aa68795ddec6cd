//! A FIFO queue of the SQS API, whose clients repeat each failed request at another broker.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde_json::{Value, json};
use synod_log::random::Random;

use super::pace_ms;
use super::progress::Progress;
use super::routes::{Port, Routes};

const NAME: &str = "orders.fifo";
const GROUPS: u64 = 10;

/// Message n has the group n mod [`GROUPS`].
pub(super) struct Fifo {
    sender: Running<u64>,
    receiver: Running<()>,
}

/// A thread that ends when its counter has no other owner.
struct Running<T>(Arc<AtomicU64>, JoinHandle<T>);

struct Client {
    routes: Routes,
    random: Random,
    count: Arc<AtomicU64>,
}

impl Fifo {
    pub(super) fn start(routes: &Routes, seed: u64) -> Fifo {
        Fifo {
            sender: spawn(routes, seed, Client::send),
            receiver: spawn(routes, !seed, Client::receive),
        }
    }

    /// Stops the sender, and waits until all its messages have arrived. Returns their number.
    pub(super) fn judge(self) -> u64 {
        let Fifo { sender, receiver } = self;
        drop(sender.0);
        let (sent, mut progress) = (sender.1.join().expect("no anomaly"), Progress::new(NAME));
        let received = || receiver.0.load(Ordering::Relaxed);
        while received() < sent.max(1) && !receiver.1.is_finished() {
            progress.check(received().cast_signed(), sent);
            thread::sleep(Duration::from_millis(50));
        }
        drop(receiver.0);
        receiver.1.join().expect("no anomaly");
        sent
    }
}

fn spawn<T: Send + 'static>(routes: &Routes, seed: u64, run: fn(Client) -> T) -> Running<T> {
    let client =
        Client { routes: routes.clone(), random: Random::new(seed), count: Arc::default() };
    Running(client.count.clone(), thread::spawn(move || run(client)))
}

impl Client {
    /// Repeats a request until it succeeds, or the client is stopped.
    fn call(&mut self, operation: &str, mut request: Value) -> Option<Value> {
        request["QueueUrl"] = format!("/0/{NAME}").into();
        while Arc::strong_count(&self.count) > 1 {
            thread::sleep(Duration::from_millis(2 * pace_ms()));
            if let Some(response) =
                self.routes.call(Port::Sqs, operation, &request, &mut self.random)
            {
                return Some(response);
            }
        }
        None
    }

    fn send(mut self) -> u64 {
        let attributes = json!({"FifoQueue": "true", "ContentBasedDeduplication": "true"});
        self.call("CreateQueue", json!({"QueueName": NAME, "Attributes": attributes}));
        let message = |n: u64| {
            let group = (n % GROUPS).to_string();
            json!({"MessageBody": n.to_string(), "MessageGroupId": group})
        };
        (0..).map_while(|number| self.call("SendMessage", message(number))).count() as u64
    }

    /// Counts the messages before the first one that has not arrived.
    fn receive(mut self) {
        let (mut seen, mut deleted) = (BTreeSet::new(), BTreeSet::new());
        let number =
            |text: &Value| text.as_str().and_then(|it| it.parse::<u64>().ok()).expect("a number");
        let request = json!({"MaxNumberOfMessages": 10, "VisibilityTimeout": 3});
        while let Some(response) = self.call("ReceiveMessage", request.clone()) {
            let Some(messages) = response["Messages"].as_array() else { continue };
            for n in messages.iter().map(|it| number(&it["Body"])) {
                assert!(!deleted.contains(&n), "{n} arrives after its deletion");
                let follows = n < GROUPS || seen.contains(&(n - GROUPS));
                assert!(follows && !seen.contains(&(n + GROUPS)), "{n} is out of order");
                seen.insert(n);
            }
            let entries = messages
                .iter()
                .map(|it| json!({"Id": it["Body"], "ReceiptHandle": it["ReceiptHandle"]}));
            let results =
                self.call("DeleteMessageBatch", json!({"Entries": Vec::from_iter(entries)}));
            let done = results.iter().filter_map(|it| it["Successful"].as_array()).flatten();
            deleted.extend(done.map(|it| number(&it["Id"])));
            self.count
                .store((0..).take_while(|n| seen.contains(n)).count() as u64, Ordering::Relaxed);
        }
    }
}
