//! Queues of the previous release, with jobs in every state, through a rolling upgrade under load.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use synod_broker::local_cluster::brokers::{Brokers, Setup};

use super::{ARGS, Site, redrive_policy, until};
use crate::interop::life::build_previous;

const TIMEOUT: Duration = Duration::from_secs(60);
const QUEUES: [&str; 3] = ["jobs", "mail", "pay.fifo"];

/// A client that sends, receives and deletes through all brokers in turn.
#[derive(Default)]
struct Load {
    sites: Mutex<Vec<Site>>,
    finished_count: AtomicUsize,
    is_stopped: AtomicBool,
}

impl Load {
    /// Returns the confirmed messages that it has not received.
    fn run(&self) -> BTreeSet<String> {
        let (mut owed, mut finished) = (BTreeSet::new(), BTreeSet::new());
        for number in (0..).take_while(|_| !self.is_stopped.load(Relaxed)) {
            let site = self.sites.lock().expect("no panic")[number % 3].clone();
            if site
                .try_sqs("SendMessage", "load", json!({"MessageBody": number.to_string()}))
                .is_ok()
            {
                owed.insert(number.to_string());
            }
            let received = site.try_sqs("ReceiveMessage", "load", json!({})).unwrap_or_default();
            let message = &received["Messages"][0];
            let Some(body) = message["Body"].as_str() else { continue };
            assert!(!finished.contains(body), "message {body} was deleted before");
            owed.remove(body);
            if site
                .try_sqs(
                    "DeleteMessage",
                    "load",
                    json!({"ReceiptHandle": message["ReceiptHandle"]}),
                )
                .is_ok()
            {
                finished.insert(body.to_owned());
                self.finished_count.fetch_add(1, Relaxed);
            }
        }
        owed
    }

    /// Waits until it has made progress with the brokers as they are now.
    fn follow(&self, brokers: &Brokers) {
        *self.sites.lock().expect("no panic") =
            brokers.nodes().map(|it| Site::of_node(brokers, it)).collect();
        let goal = self.finished_count.load(Relaxed) + 30;
        until(|| self.finished_count.load(Relaxed) >= goal);
    }
}

/// Returns the receipt of each queue's running job.
fn fill(site: &Site) -> [Value; 3] {
    site.cli.run("queue create jobs --max-deliveries 3");
    for (queue, dead) in [("mail", "dead"), ("pay.fifo", "dead.fifo")] {
        site.create(dead, json!({}));
        site.create(queue, redrive_policy(dead, 3));
    }
    QUEUES.map(|queue| {
        let post = |path: &str, body: &str| {
            let (status, output) = site.api("POST", &format!("/{queue}/{path}"), body);
            assert_eq!(status, 200, "{output}");
            output
        };
        let receipts = ["running", "finished", "dead", "retrying"].map(|job| {
            post(&format!("send?key={job}"), job);
            post("receive?wait=20s&lock=1h", "")["jobs"][0]["receipt"].take()
        });
        for (operation, receipt) in
            ["acknowledge", "reject", "release?delay=1h"].iter().zip(&receipts[1..])
        {
            post(operation, &json!({"receipt": receipt}).to_string());
        }
        post("send?key=waiting", "waiting");
        post("send?delay=1h", "delayed");
        receipts[0].clone()
    })
}

/// What an application does when it starts and ends.
fn use_temporary_queue(site: &Site, name: &str) {
    site.create("mail", redrive_policy("dead", 3));
    site.create(name, redrive_policy("dead", 1));
    site.sqs("TagQueue", name, json!({"Tags": {"a": "b"}}));
    site.sqs("SendMessage", name, json!({"MessageBody": "x", "DelaySeconds": 1}));
    assert_eq!(site.take(name).0, "x");
    site.sqs("DeleteQueue", name, json!({}));
    assert!(!site.listed("topic list", "name").contains(name));
}

#[test]
#[ignore = "manual: builds the previous version, which takes minutes"]
fn jobs_in_every_state_survive_a_rolling_upgrade() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let args = ARGS.iter().map(Into::into).collect();
    let setup = Setup {
        binary: build_previous(),
        directory: directory.path().into(),
        broker_count: 3,
        args,
    };
    let mut brokers = Brokers::prepare(setup).expect("free ports");
    brokers.start_all(TIMEOUT).expect("they start");
    let site = Site::of_node(&brokers, 1);
    let running = fill(&site);
    site.create("load", json!({"VisibilityTimeout": "2"}));
    let load = Load { sites: Mutex::new(vec![site; 3]), ..Load::default() };
    let mut owed = thread::scope(|scope| {
        let client = scope.spawn(|| load.run());
        // A failure must not leave the client running.
        let upgrade = scope.spawn(|| {
            load.follow(&brokers);
            brokers.set_binary(env!("CARGO_BIN_EXE_synod").as_ref());
            for node in 1..=3 {
                assert!(brokers.stop(node, TIMEOUT).is_some_and(|it| it.success()));
                brokers
                    .start(node)
                    .and_then(|()| brokers.wait_ready(node, TIMEOUT))
                    .expect("it starts");
                let site = Site::of_node(&brokers, node);
                site.cli.run("cluster health --wait=60");
                load.follow(&brokers);
                use_temporary_queue(&site, &format!("temporary{node}"));
            }
            let site = Site::of_node(&brokers, 1);
            site.cli.run("cluster upgrade --yes");
            until(|| {
                site.listed("queue list", "kind") == "standard fifo jobs standard standard fifo"
            });
            load.follow(&brokers);
        });
        let result = upgrade.join();
        load.is_stopped.store(true, Relaxed);
        result.and(client.join()).expect("no failure")
    });
    let site = Site::of_node(&brokers, 2);
    until(|| {
        site.drain("load").iter().for_each(|body| _ = owed.remove(body));
        owed.is_empty()
    });
    for ((queue, dead), receipt) in
        QUEUES.into_iter().zip(["dlq.jobs", "dead", "dead.fifo"]).zip(running)
    {
        let described = site.describe(queue);
        assert_eq!(
            ["waiting", "in_flight", "retrying", "dead", "delayed"].map(|it| &described[it]),
            [1; 5]
        );
        site.release(queue, &receipt);
        assert_eq!(
            BTreeSet::from_iter(site.drain(queue)),
            ["running".into(), "waiting".into()].into()
        );
        assert_eq!(site.drain(dead), ["dead"]);
        site.sqs("DeleteQueue", queue, json!({}));
    }
    let left = site.listed("topic list", "name");
    assert_eq!(left, "dead dead.fifo dlq.jobs load", "the queues still own their jobs' topics");
}
