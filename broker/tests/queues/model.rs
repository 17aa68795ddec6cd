//! Random operations of all interfaces on the same queues, compared with a model after each one.
//! `TEST_LIVE_SEED` chooses them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use synod_log::random::Random;

use super::{Site, start, until};
use crate::console::http::Http;
use crate::console::pages::Browser;
use crate::support::broker::Broker;
use crate::support::random::seeded_random;

const NAMES: [&str; 3] = ["mail", "mail_delayed", "pay.fifo"];
const STEP_COUNT: u32 = 150;

#[derive(Clone, Debug, Default)]
struct Queue {
    lock_seconds: u64,
    tags: BTreeMap<String, String>,
    is_of_sqs: bool,
    is_paused: bool,
    /// In the order of their sends.
    jobs: Vec<String>,
    /// In the order of their deaths.
    dead: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Deletion {
    KeepsTopics,
    KeepsConfigs,
    WithTopics,
}

struct Model {
    broker: Broker,
    site: Site,
    random: Random,
    live: BTreeMap<&'static str, Queue>,
    deleted: BTreeMap<&'static str, (Queue, Deletion)>,
    /// A job fails at most once, so that it stays below every delivery limit.
    failed: BTreeSet<String>,
}

#[test]
fn all_interfaces_agree_and_each_job_is_finished_once() {
    let ((broker, site), (live, deleted, failed)) = (start(), Default::default());
    let mut model = Model { broker, site, random: seeded_random(), live, deleted, failed };
    for step in 0..STEP_COUNT {
        let (name, choice) = (model.random.pick(&NAMES), model.random.below(100));
        println!("step {step}: {name}, choice {choice}");
        match choice {
            0..5 => model.restart(),
            _ if !model.live.contains_key(name) && choice < 40 => model.undelete(name),
            _ if !model.live.contains_key(name) => model.create(name),
            5..38 => model.send(name, &step.to_string()),
            38..42 => model.cancel(name),
            42..45 => model.redrive(name),
            45..70 => model.work(name),
            70..75 => model.alter(name),
            75..80 => model.control(name),
            80..85 => model.create(name),
            85..87 => model.purge(name),
            _ => model.delete(name),
        }
        model.check(name);
    }
    for (name, queue) in &model.live {
        model.site.cli.run(&format!("queue resume {name}"));
        model.site.cli.run(&format!("queue alter {name} --max-in-flight unlimited"));
        assert_eq!(
            BTreeSet::from_iter(model.site.drain(name)),
            BTreeSet::from_iter(queue.jobs.clone())
        );
    }
}

impl Model {
    fn queue(&mut self, name: &str) -> &mut Queue {
        self.live.get_mut(name).expect("a queue")
    }

    #[track_caller]
    fn api(&self, method: &str, path: &str, body: &str) -> Value {
        let (status, output) = self.site.api(method, path, body);
        assert_eq!(status, 200, "{method} {path}: {output}");
        output
    }

    fn restart(&mut self) {
        self.broker.kill();
        self.broker.restart();
        self.site = Site::of(&self.broker);
    }

    fn create(&mut self, name: &'static str) {
        let (seconds, way) = (self.random.range(600, 700), self.random.below(5));
        let is_sqs = way > 2 && !self.live.contains_key(name);
        match way {
            _ if is_sqs => {
                self.site.create(name, json!({"VisibilityTimeout": seconds.to_string()}))
            }
            0 => drop(self.site.apply(&format!("[queue.'{name}']\nlock-duration = '{seconds}s'"))),
            1 => drop(self.api("PUT", &format!("/{name}?lock_duration={seconds}s"), "")),
            _ => {
                drop(self.site.cli.run(&format!("queue create {name} --lock-duration {seconds}s")))
            }
        }
        let new = match self.deleted.remove(name) {
            Some((old, Deletion::KeepsConfigs)) if !is_sqs => old,
            Some((old, Deletion::KeepsTopics)) if !is_sqs => {
                Queue { jobs: old.jobs, ..Queue::default() }
            }
            _ => Queue { is_of_sqs: is_sqs, ..Queue::default() },
        };
        self.live.entry(name).or_insert(new).lock_seconds = seconds;
    }

    fn alter(&mut self, name: &str) {
        let seconds = self.random.range(600, 700);
        match self.random.below(5) {
            0 => drop(self.site.cli.run(&format!("queue alter {name} --lock-duration {seconds}s"))),
            1 => drop(self.site.cli.run(&format!(
                "group config {name} --set share.record.lock.duration.ms={seconds}s"
            ))),
            2 => drop(self.api("PATCH", &format!("/{name}?lock_duration={seconds}s"), "")),
            3 => {
                let attributes = json!({"VisibilityTimeout": seconds.to_string()});
                self.site.sqs("SetQueueAttributes", name, json!({"Attributes": attributes}));
            }
            _ => {
                self.site.sqs("TagQueue", name, json!({"Tags": {seconds.to_string(): "x"}}));
                return drop(self.queue(name).tags.insert(seconds.to_string(), "x".into()));
            }
        }
        self.queue(name).lock_seconds = seconds;
    }

    /// Pauses, resumes or limits the queue. One job at a time is all that this test takes.
    fn control(&mut self, name: &str) {
        let is_paused = self.random.chance(50);
        let verb = if is_paused { "pause" } else { "resume" };
        match self.random.below(3) {
            0 => return drop(self.api("PATCH", &format!("/{name}?max_in_flight=1"), "")),
            1 => drop(self.api("POST", &format!("/{name}/{verb}"), "")),
            _ => drop(self.site.cli.run(&format!("queue {verb} {name}"))),
        }
        self.queue(name).is_paused = is_paused;
    }

    fn send(&mut self, name: &str, job: &str) {
        match self.random.below(3) {
            0 => drop(self.site.cli.run(&format!("queue send {name} {job} --key key"))),
            1 => drop(self.api("POST", &format!("/{name}/send?key=key"), job)),
            _ => self.site.send(name, &[job]),
        }
        self.queue(name).jobs.push(job.into());
    }

    /// Takes a job by one protocol, and ends it by another.
    fn work(&mut self, name: &str) {
        if self.queue(name).jobs.is_empty() || self.queue(name).is_paused {
            return assert_eq!(self.site.drain(name), [""; 0]);
        }
        let (job, receipt) = match self.random.below(3) {
            0 => (self.site.cli.run(&format!("queue work {name} --count 1 -- cat")), Value::Null),
            1 => self.site.take(name),
            _ => {
                let job =
                    self.api("POST", &format!("/{name}/receive?wait=20s"), "")["jobs"][0].take();
                (job["value"].as_str().expect("a job").to_owned(), job["receipt"].clone())
            }
        };
        let place = self.queue(name).jobs.iter().position(|it| *it == job);
        let place = place.unwrap_or_else(|| panic!("job {job} was finished or dropped before"));
        assert!(place == 0 || !name.ends_with(".fifo"), "job {job} has overtaken another");
        if !receipt.is_null() {
            match self.random.below(5) {
                0 => self.restart(),
                1 => drop(self.site.cli.fails(&format!("group delete {name}"), "NON_EMPTY_GROUP")),
                _ => {}
            }
            match self.random.below(4) {
                // A queue of SQS has no dead-letter topic of its own.
                3 if !self.queue(name).is_of_sqs => self.reject(name, job, &receipt),
                0 if self.failed.insert(job) => return self.site.release(name, &receipt),
                1 => self.site.finish(name, &receipt),
                _ => drop(self.api(
                    "POST",
                    &format!("/{name}/acknowledge"),
                    &json!({"receipt": receipt}).to_string(),
                )),
            }
        }
        self.queue(name).jobs.remove(place);
    }

    fn reject(&mut self, name: &str, job: String, receipt: &Value) {
        self.api("POST", &format!("/{name}/reject"), &json!({"receipt": receipt}).to_string());
        until(|| self.site.describe(name)["archiving"] == 0);
        self.queue(name).dead.push(job);
    }

    fn cancel(&mut self, name: &str) {
        let listed = self.api("GET", &format!("/{name}/jobs?count=100"), "");
        let listed = listed.as_array().expect("a list");
        assert_eq!(listed.len(), self.queue(name).jobs.len());
        let place = self.random.below(listed.len() as u64 + 1);
        let Some(job) = listed.get(place as usize) else { return };
        let id = job["id"].as_str().expect("an id");
        match self.random.chance(50) {
            true => drop(self.site.cli.run(&format!("queue cancel {name} {id}"))),
            false => drop(self.api("POST", &format!("/{name}/jobs/{id}/cancel"), "")),
        }
        self.queue(name).jobs.retain(|other| job["value"] != *other);
    }

    fn redrive(&mut self, name: &str) {
        let letters = std::mem::take(&mut self.queue(name).dead);
        if !letters.is_empty() {
            assert_eq!(self.api("POST", &format!("/{name}/redrive"), "")["moved"], letters.len());
            self.queue(name).jobs.extend(letters);
        }
    }

    fn purge(&mut self, name: &str) {
        match self.random.chance(50) {
            true => drop(self.site.cli.run(&format!("queue purge {name} --yes"))),
            false => drop(self.site.sqs("PurgeQueue", name, json!({}))),
        }
        self.queue(name).jobs.clear();
    }

    fn delete(&mut self, name: &'static str) {
        use Deletion::{KeepsConfigs, KeepsTopics, WithTopics};
        // The model does not follow dead letters that no queue owns.
        self.redrive(name);
        let deletion =
            self.random.pick(&[KeepsTopics, KeepsTopics, KeepsConfigs, WithTopics, WithTopics]);
        match (deletion, self.random.chance(50)) {
            (KeepsTopics, true) => drop(self.site.cli.run(&format!("queue delete {name}"))),
            (KeepsTopics, false) => drop(self.api("DELETE", &format!("/{name}"), "")),
            (KeepsConfigs, _) => drop(self.site.cli.run(&format!("group delete {name}"))),
            (WithTopics, true) => {
                drop(self.site.cli.run(&format!("queue delete {name} --with-topics")))
            }
            (WithTopics, false) => drop(self.site.sqs("DeleteQueue", name, json!({}))),
        }
        self.deleted.insert(name, (self.live.remove(name).expect("a queue"), deletion));
    }

    fn undelete(&mut self, name: &'static str) {
        match self.deleted.remove(name) {
            Some((queue, _)) => {
                self.site.cli.run(&format!("queue undelete {name}"));
                self.live.insert(name, queue);
            }
            None => {
                drop(self.site.cli.fails(&format!("queue undelete {name}"), "No deleted queue"))
            }
        }
    }

    fn check(&self, name: &str) {
        let names = Vec::from_iter(self.live.keys().copied());
        assert_eq!(self.site.listed("queue list", "group"), names.join(" "));
        let urls = self.site.sqs("ListQueues", "", json!({}))["QueueUrls"].take();
        let listed =
            urls.as_array().into_iter().flatten().filter_map(|it| it.as_str()?.rsplit('/').next());
        assert_eq!(Vec::from_iter(listed.filter(|it| !it.starts_with("dlq."))), names);
        let Some(queue) = self.live.get(name) else {
            self.site.sqs_fails("GetQueueUrl", name, json!({}), "QueueDoesNotExist");
            return assert_eq!(self.site.api("POST", &format!("/{name}/send"), "x").0, 404);
        };
        let described = self.api("GET", &format!("/{name}"), "")[0].take();
        assert_eq!(described["lag"], queue.jobs.len(), "{described}");
        assert_eq!(self.site.waiting_count(name), queue.jobs.len());
        assert_eq!(described["dead"], queue.dead.len(), "{described}");
        let stats = format!("Waiting {} ", queue.jobs.len());
        Browser(Http::new(&self.site.http)).open(&format!("queue?id={name}")).has(&[&stats]);
        let configs = &described["configs"];
        assert_eq!(
            configs["share.record.lock.duration.ms"],
            (1000 * queue.lock_seconds).to_string()
        );
        assert_eq!(self.site.attributes(name)["VisibilityTimeout"], queue.lock_seconds.to_string());
        assert_eq!(described["paused"], queue.is_paused);
        assert_eq!(described["tags"], json!(queue.tags));
        assert_eq!(configs["share.ordering"] == "key", name.ends_with(".fifo"));
        assert!(!queue.is_of_sqs || configs["share.delivery.count.limit"] == "32767", "{configs}");
    }
}
