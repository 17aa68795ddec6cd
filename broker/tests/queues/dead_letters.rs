//! Dead letters are listed, redriven and discarded by the same filters.

use serde_json::{Value, json};

use super::{Site, start, until};
use crate::support::cli;

impl Site {
    fn dead(&self, filter: &str) -> Value {
        cli::json(&self.cli.run(&format!("queue dead mail --json{filter}")))
    }

    /// Sends a job with this key and value, and rejects it.
    fn kill_job(&self, key: &str, error: &str) {
        let count = self.dead("")["count"].as_u64().expect("a count");
        self.cli.run(&format!("queue send mail {key} --key {key}"));
        let job = self.api("POST", "/mail/receive?wait=60s", "").1["jobs"][0].take();
        let body = json!({"receipt": job["receipt"], "error": error}).to_string();
        assert_eq!(self.api("POST", "/mail/reject", &body).0, 200);
        until(|| self.dead("")["count"] == count + 1);
    }

    fn dead_keys(&self, filter: &str) -> String {
        let letters = self.dead(filter)["letters"].take();
        let letters = letters.as_array().expect("a list").iter();
        String::from_iter(letters.filter_map(|letter| letter["record"]["key"].as_str()))
    }
}

#[test]
fn each_filter_takes_the_letters_that_it_lists_and_no_others() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    site.kill_job("a", "Traceback:\n  in send\nTimeoutError: no response");
    site.kill_job("b", "no such user");
    site.kill_job("c", "timeout");
    site.kill_job("d", "no such user");
    let last_ms = site.dead("")["letters"][0]["record"]["timestamp"].take();
    assert!(site.cli.run("queue dead mail").contains("Traceback: … TimeoutError: no response"));
    for (filter, keys) in [
        ("", "dcba"),
        (" --count 1", "d"),
        (" --reason TIMEOUT", "ca"),
        (" --reason timeout --key a", "a"),
        (&format!(" --since @{last_ms}"), "d"),
        (&format!(" --until @{last_ms}"), "cba"),
        (" --until -1h", ""),
    ] {
        assert_eq!(site.dead_keys(filter), keys, "{filter}");
    }

    assert!(site.cli.run("queue discard mail --key d --dry-run").contains("would discard 1 "));
    assert!(site.cli.run("queue redrive mail --reason timeout").contains("moved 2 "));
    assert!(site.cli.run("queue redrive mail --reason timeout").contains("moved 0 "));
    assert_eq!((site.drain("mail").concat(), site.dead_keys("")), ("ac".into(), "db".into()));
    site.kill_job("e", "timeout");
    assert_eq!(site.api("POST", "/mail/discard", r#"{"key": "d"}"#).1["discarded"], 1);
    assert_eq!(site.dead_keys(""), "eb");
    site.cli.run("queue redrive mail");
    assert_eq!((site.drain("mail").concat(), site.dead_keys("")), ("be".into(), "".into()));
}

#[test]
fn filter_takes_every_second_of_thousands_of_letters_exactly_once() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    let lines = String::from_iter((0..4000).map(|job| format!("{}:{job}\n", job % 2)));
    let origin = "-H __dlq.errors.group=mail -H __dlq.errors.topic=mail \
                  -H __dlq.errors.partition=0 -H __dlq.errors.offset=0";
    site.cli.feed(&format!("produce dlq.mail -K : {origin}"), &lines);
    assert!(site.cli.run("queue redrive mail --key 1").contains("moved 2000 "));
    assert_eq!([site.dead(" --key 1"), site.dead("")].map(|it| it["count"].clone()), [0, 2000]);
    assert!(site.cli.run("queue discard mail --all").contains("discarded 2000 "));
    assert_eq!(site.cli.run("consume mail --exit").lines().count(), 2000);
    assert_eq!(site.cli.run("consume dlq.mail --exit"), "");
}

#[test]
fn discard_needs_exactly_one_choice_and_a_filter_must_be_valid() {
    let (_broker, site) = start();
    site.cli.run("queue create mail");
    site.kill_job("a", "failed");
    for choice in ["", " 0 --key a", " --all --key b"] {
        site.cli.fails(&format!("queue discard mail{choice}"), "in one way");
    }
    assert_eq!(site.api("POST", "/mail/discard", r#"{"reason": ""}"#).0, 400);
    site.cli.fails("queue dead mail --since yesterday", "not a valid time");
    site.cli.fails("queue dead mial", "queue mial does not exist");
    assert_eq!(site.dead_keys(""), "a");
}
