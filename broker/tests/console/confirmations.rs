//! The cluster changes between a preview and its confirmation, which is then submitted twice.

use std::thread;

use synod_client::admin::Admin;
use synod_wire::ErrorCode;

use super::http::Http;
use super::pages::{Browser, Page};
use super::scene::{ARGS, eventually, join, open_transaction, synod};
use crate::client::transactions::record;
use crate::client::{block_on, cluster};
use crate::mirror::Cli;
use crate::support::broker::Broker;

fn start() -> (Broker, Browser, Cli) {
    let broker = Broker::start_with(&ARGS);
    let browser = Browser(Http::new(broker.http()));
    let cli = Cli(broker.kafka().into());
    (broker, browser, cli)
}

impl Browser {
    #[track_caller]
    fn preview(&self, link: &str, action: &str, fields: &[(&str, &str)]) -> Page {
        Page::of(self.post(&self.open(link), action, fields))
    }

    /// Confirms twice at once, and once more afterwards.
    #[track_caller]
    fn double_click(&self, preview: &Page) -> Page {
        thread::scope(|scope| {
            scope.spawn(|| self.submit(preview, "confirm?", &[]));
            self.submit(preview, "confirm?", &[]);
        });
        self.submit(preview, "confirm?", &[])
    }

    #[track_caller]
    fn conflicts(&self, preview: &Page, reason: &str) {
        let reply = self.post(preview, "confirm?", &[]);
        assert!(reply.status == 409 && reply.body.contains(reason), "{reply:?}");
    }
}

#[test]
fn reset_stores_the_offsets_of_its_preview_once() {
    let (_broker, browser, cli) = start();
    cli.produce("orders", 0..10);
    cli.run("group reset billing --topic orders --to-offset 6");
    let preview = |fields| browser.preview("group?id=billing", "group-reset", fields);

    let latest = preview(&[("target", "to-latest")]);
    cli.produce("orders", 10..510);
    browser.double_click(latest.has(&["skips 4 records"]));
    assert_eq!(cli.offsets("billing"), [10]);

    let shift = &[("target", "shift"), ("value", "-3")];
    browser.double_click(&preview(shift));
    assert_eq!(cli.offsets("billing"), [7]);

    let stale = preview(shift);
    cli.run("group reset billing --to-offset 100");
    browser.conflicts(&stale, "the offset in orders-0 has changed");
    assert_eq!(cli.offsets("billing"), [100]);

    let ambiguous = [("target", "to-earliest"), ("value", "-1h")];
    let page = browser.open("group?id=billing");
    assert_eq!(browser.post(&page, "group-reset", &ambiguous).status, 400);
    assert_eq!(browser.0.send("POST", "/console/confirm?id=guess", "").status, 409);
}

#[test]
fn redrive_moves_the_letters_of_its_preview_and_no_later_ones() {
    let (_broker, browser, cli) = start();
    cli.run("queue create mail");
    let origin = "-H __dlq.errors.group=mail -H __dlq.errors.topic=mail \
                  -H __dlq.errors.partition=0 -H __dlq.errors.offset=0";
    let preview = || browser.preview("dead-letters?id=mail", "queue-redrive", &[]);
    cli.produce(&format!("dlq.mail {origin}"), 0..2);
    let first = preview();
    cli.produce(&format!("dlq.mail {origin}"), 2..7);
    browser.double_click(first.has(&["returns 2 dead letters"])).has(&["moved 2 dead letters"]);
    assert_eq!(cli.records("mail").len(), 2);

    let second = preview();
    cli.run("queue discard mail 3");
    browser.conflicts(second.has(&["returns 5 dead letters"]), "nothing was changed");
    assert_eq!(cli.records("mail").len(), 2);
}

#[test]
fn abort_spares_the_transaction_after_the_one_that_it_showed() {
    let (broker, browser, cli) = start();
    cli.run("topic create orders");
    block_on(async {
        let mut producer = crate::client::transactions::producer(&broker, "shop").await;
        let first = producer.begin().await.unwrap();
        first.send(record("orders", 0, "first")).await.unwrap();
        first.flush().await;
        let preview = browser.preview("transactions", "transaction-abort", &[]);
        let admin = Admin::new(cluster(&broker).await);
        let started_ms = admin.transaction("shop").await.unwrap().started_ms.unwrap();
        first.commit().await.unwrap();
        let second = producer.begin().await.unwrap();
        second.send(record("orders", 0, "second")).await.unwrap();
        second.flush().await;
        browser.conflicts(&preview, "the transaction has ended");
        let late = admin.abort_transaction_started_at("shop", started_ms).await;
        assert_eq!(late.unwrap_err().code(), Some(ErrorCode::INVALID_TXN_STATE));
        second.commit().await.unwrap();

        let _open = open_transaction(&broker, "shop", "orders").await;
        browser.double_click(&browser.preview("transactions", "transaction-abort", &[]));
    });
    eventually(|| cli.run("consume orders --exit") == "first\nsecond\n");
}

#[test]
fn purge_drops_the_jobs_of_its_preview_and_no_later_ones() {
    let (_broker, browser, cli) = start();
    cli.run("queue create mail --partitions 2");
    cli.produce("mail", 0..4);
    cli.run("queue send mail early --delay 1h");
    let preview = browser.preview("queue?id=mail", "queue-purge", &[]);
    cli.run("queue alter mail --partitions 3");
    cli.produce("mail", 4..13);
    cli.run("queue send mail late --delay 1h");
    let purged = browser.double_click(preview.has(&["drops 4 jobs and 1 delayed job of"]));
    purged.has(&["dropped 4 jobs and 1 delayed jobs"]);
    assert!(cli.run("queue purge mail").contains("dropped 9 jobs and 1 delayed jobs"));

    cli.run("topic create plain");
    cli.run("queue create other --topic plain");
    let preview = browser.preview("queue?id=other", "queue-purge", &[]);
    cli.run("topic delete plain");
    cli.run("topic create plain");
    cli.produce("plain", 0..2);
    browser.conflicts(&preview, "topics have changed");
    assert!(cli.run("queue purge other").contains("dropped 2 jobs"));
}

#[test]
fn deletion_spares_a_newer_topic_with_the_name_that_it_showed() {
    let (broker, browser, cli) = start();
    cli.run("topic create orders");
    let preview = || browser.preview("topic-settings?name=orders", "topic-delete", &[]);
    let stale = preview();
    let admin = async || Admin::new(cluster(&broker).await);
    let old_id = block_on(async { admin().await.topic("orders").await }).unwrap().id;
    cli.run("topic delete orders");
    cli.produce("orders", 0..3);
    browser.conflicts(&stale, "created again");
    let late = block_on(async { admin().await.delete_topic_with_id("orders", old_id).await });
    assert_eq!(late.unwrap_err().code(), Some(ErrorCode::UNKNOWN_TOPIC_ID));
    assert_eq!(cli.records("orders").len(), 3);
    browser.double_click(&preview()).has(&["No topics"]);
}

#[test]
fn drain_fails_if_the_broker_has_got_replicas_that_its_preview_lacked() {
    let (broker, browser, cli) = start();
    let _second = join(&broker);
    let drain = "broker-operate?operation=drain&amp;broker=2";
    let stale = browser.preview("brokers", drain, &[]);
    cli.run("topic create orders");
    cli.run("topic reassign orders --to 2 --wait=60");
    browser.conflicts(stale.has(&["reassigns 0 partitions"]), "further replicas");
    assert_eq!(synod(&broker, &["cluster", "brokers"])[1]["drained"], false);
    let preview = browser.preview("brokers", drain, &[]);
    browser.double_click(preview.has(&["reassigns 1 partition,"]));
    eventually(|| synod(&broker, &["cluster", "brokers"])[1]["replicas"] == 0);
}

#[test]
fn any_pending_record_is_cancelled_and_one_that_is_gone_is_reported() {
    let (_broker, browser, cli) = start();
    cli.run("topic create orders");
    cli.run("topic create later -c schedule.target=orders");
    cli.feed("produce later --delay 1h", "oldest\n");
    cli.feed("produce later --delay 2h --schedule-id named", "named\n");
    cli.produce("later --delay 3h", 0..3000);
    browser.open("schedule?name=later&id=named").has(&["named – named"]);
    let preview = browser.preview("schedule?name=later", "schedule-cancel", &[]);
    assert!(!browser.double_click(preview.has(&["topic cancel later 0:0"])).shows("oldest"));

    let preview = browser.preview("record?name=later&partition=0&offset=1", "schedule-cancel", &[]);
    cli.feed("produce later --delay 1ms --schedule-id named", "now\n");
    cli.until("consume orders --exit", "now");
    browser.conflicts(&preview, "has no pending record at offset 1");
    eventually(|| browser.open("schedule?name=later").shows("Pending 3,000"));
}

#[test]
fn forms_neither_change_nor_revive_what_they_did_not_show() {
    let (broker, browser, cli) = start();
    cli.run("queue create mail --max-deliveries 7");
    let fields = [("id", "mail"), ("max-deliveries", "2")];
    assert_eq!(browser.post(&browser.open("queues"), "queue-create", &fields).status, 409);

    cli.run("topic create orders");
    let page = browser.open("topic?name=orders");
    cli.run("topic delete orders");
    assert_eq!(browser.post(&page, "topic-produce", &[("value", "a")]).status, 404);
    assert!(!synod(&broker, &["topic", "list"]).to_string().contains("orders"));
}

#[test]
fn job_is_found_by_its_id_and_cancelled_on_its_page() {
    let (broker, browser, cli) = start();
    cli.run("queue create mail");
    let [waiting, delayed] = [&["a"][..], &["b", "--delay=1h"]].map(|job| {
        let sent = synod(&broker, &[&["queue", "send", "mail"], job].concat());
        format!("queue-job?id=mail&job={}", sent["id"].as_str().unwrap())
    });
    browser.open(&delayed).has(&["state delayed"]);
    browser.double_click(&browser.preview(&waiting, "job-cancel", &[])).has(&["cancelled job"]);
    browser.double_click(&browser.preview(&delayed, "job-run", &[]));
    assert_eq!(cli.run("queue work mail --count 1 -- cat"), "b");
    assert_eq!(cli.records("mail").len(), 2);
    browser.open(&waiting).has(&["state finished"]);
}
