//! The pages of topics and records, used through their own links and forms.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::http::{Http, encoded};
use super::pages::{Browser, Page};
use super::records::produce;
use super::scene::{ARGS, synod};
use crate::support::broker::Broker;
use crate::support::cli::{feed, json, printed};

const HOSTILE: &str = "</textarea><img src=x>'\"";

/// The final result of a page of records, which is streamed if it takes long.
pub(super) fn results(browser: &Browser, link: &str) -> Page {
    let events = browser.open(&format!("{link}&stream=true")).0;
    assert!(events.ends_with("event: end\ndata: \n\n"), "{events}");
    Page(events.rsplit("event: replace").next().expect("an event").into())
}

/// The partition and offset of each row.
fn rows(page: &Page) -> Vec<(usize, usize)> {
    let place = |link: &str| {
        let (_, place) = link.split('"').next()?.split_once("partition=")?;
        let (partition, offset) = place.split_once("&amp;offset=")?;
        Some((partition.parse().ok()?, offset.split('&').next()?.parse().ok()?))
    };
    page.0.split("href=\"record?").skip(1).map(|link| place(link).expect("a place")).collect()
}

/// The rows of a page and of all pages that follow it.
fn all_rows(browser: &Browser, link: &str) -> Vec<(usize, usize)> {
    let (mut page, mut all) = (results(browser, link), Vec::new());
    for _ in 0..100 {
        all.extend(rows(&page));
        let Some((_, next)) = page.0.split_once("rel=\"next\"") else { return all };
        page = results(browser, &Page(next.into()).attribute("href", "topic?"));
    }
    panic!("{link} has no last page");
}

fn stored(broker: &Broker, topic: &str) -> Vec<Value> {
    let lines = printed(broker, &["consume", topic, "--exit", "--json"]);
    lines.lines().map(json).map(|it| json!([it["key"], it["value"], it["headers"]])).collect()
}

#[test]
fn topics_and_records_are_managed_in_the_console() {
    let broker = Broker::start_with(&ARGS);
    let browser = Browser(Http::new(broker.http()));
    topics_are_created_changed_and_deleted(&browser, &broker);
    pages_list_each_record_once(&browser, &broker);
    records_are_produced_shown_and_copied(&browser, &broker);
    binary_and_huge_records_are_shown_and_exported(&browser, &broker);
    a_tail_shows_new_matches(&browser);
    for (link, status) in [
        ("topic", 400),
        ("topic?name=missing", 404),
        ("topic-settings?name=missing", 404),
        ("topic-partitions?name=missing", 404),
        ("topic-export?name=missing", 404),
        ("record?name=notes&partition=0&offset=99", 404),
        ("record?name=notes&partition=0&offset=end", 400),
        ("record?name=notes&offset=0", 400),
        ("record?name=notes&partition=0&offset=0&download=all", 400),
    ] {
        assert_eq!(browser.0.get(&format!("/console/{link}")).status, status, "{link}");
    }
    let invalid = browser.0.get(&format!("/console/topic?name=notes&path={}", encoded(HOSTILE)));
    assert!(invalid.status == 400 && !invalid.body.contains("<img src=x"), "{invalid:?}");
    Page(invalid.body).has(&["not a valid JSON path", "More filters"]);
}

fn topics_are_created_changed_and_deleted(browser: &Browser, broker: &Broker) {
    let list = browser.open("topics");
    list.has(&["No topics yet"]);
    let fields = [("name", "first"), ("partitions", "2"), ("settings", "segment.ms=1h\r\n\r\n")];
    let page = browser.submit(&list, "topic-create", &fields);
    page.has(&["synod topic create first --partitions 2 --config segment.ms=1h"]);
    results(browser, "topic?name=first").has(&["No records yet", "synod produce first"]);
    for (name, status) in [("first", 409), ("--help me", 400)] {
        assert_eq!(browser.post(&list, "topic-create", &[("name", name)]).status, status);
    }
    let partitions = browser.open("topic-partitions?name=first");
    browser.confirm(&partitions, "topic-partitions", &[("total", "3")], "cannot be removed");
    browser.open("topics").has(&["first In sync 3 1"]);

    let settings = browser.open("topic-settings?name=first");
    settings.has(&["segment.ms 3600000 (1h) Topic"]);
    browser.submit(&settings, "topic-settings?name=first&amp;setting=segment.ms&amp;reset", &[]);
    produce(&browser.0, "first", [json!({"value": "a"})]);
    let emptying = [("setting", "retention.bytes"), ("value", "0")];
    let question = browser.post(&settings, "topic-settings", &emptying).body;
    assert!(
        question.contains("a retention of 0 B per partition deletes up to 1 of 1"),
        "{question}"
    );
    let retention = [("setting", "retention.ms"), ("value", "2d")];
    browser.confirm(&settings, "topic-settings", &retention, "does not retain");
    let expected = json!([{"name": "retention.ms", "value": "172800000", "default": false}]);
    assert_eq!(synod(broker, &["topic", "describe", "first"])[0]["configs"], expected);
    let invalid = [("setting", "segment.ms"), ("value", "soon")];
    assert_eq!(browser.post(&settings, "topic-settings", &invalid).status, 400);
    browser.confirm(&settings, "topic-delete", &[], "synod topic delete first").has(&["No topics"]);
    browser.submit(&browser.open("deleted-topics"), "topic-undelete", &[]);
    assert_eq!(synod(broker, &["topic", "describe", "first"])[0]["configs"], expected);
    synod(broker, &["topic", "delete", "first"]);
    synod(broker, &["topic", "create", "first"]);
    browser.confirm(&browser.open("deleted-topics"), "topic-undelete", &[], "A new topic has");
    synod(broker, &["topic", "delete", "first", "--purge"]);
    let deleted = browser.open("deleted-topics");
    browser.confirm(&deleted, "topic-purge", &[], "is erased").has(&["No deleted topics"]);
}

fn pages_list_each_record_once(browser: &Browser, broker: &Broker) {
    synod(
        broker,
        &["topic", "create", "ordered", "shuffled", "--partitions=5", "--config=retention.ms=-1"],
    );
    // Partition 0 has most records, and partition 4 has none.
    let partition = |number: usize| if number.is_multiple_of(4) { number / 4 % 4 } else { 0 };
    let mut ends = [0; 4];
    let places = (0..400).map(partition).map(|it| (it, (ends[it], ends[it] += 1).0));
    let places: Vec<_> = places.collect();
    for (topic, stride) in [("ordered", 1), ("shuffled", 173)] {
        let line = |number: usize| {
            let timestamp = 1_700_000_000_000 + number * stride % 400;
            let value = if number.is_multiple_of(3) { "needle" } else { "hay" };
            json!({"partition": partition(number), "timestamp": timestamp, "value": value})
        };
        produce(&browser.0, topic, (0..400).map(line));
    }
    let reversed = |rows: &[(usize, usize)]| Vec::from_iter(rows.iter().rev().copied());
    let needles: Vec<_> = places.iter().copied().step_by(3).collect();
    assert_eq!(all_rows(browser, "topic?name=ordered"), reversed(&places));
    assert_eq!(all_rows(browser, "topic?name=ordered&offset=beginning"), places);
    assert_eq!(all_rows(browser, "topic?name=ordered&contains=needle"), reversed(&needles));
    let during = "topic?name=ordered&offset=@1700000000100&until=@1700000000160";
    assert_eq!(all_rows(browser, during), places[100..160]);
    for query in ["", "&offset=0", "&max_bytes=1", "&offset=0&max_bytes=1"] {
        let found = all_rows(browser, &format!("topic?name=shuffled&regex=needle{query}"));
        assert_eq!(found.len(), needles.len(), "{query}");
        assert_eq!(BTreeSet::from_iter(found), BTreeSet::from_iter(needles.clone()), "{query}");
    }
    results(browser, "topic?name=ordered&key=no").has(&["No matching", "in 400 of 400 records"]);
    let limited = results(browser, "topic?name=ordered&key=no&max_bytes=1");
    limited.has(&["reached its limit", "Continue the search"]);
}

fn records_are_produced_shown_and_copied(browser: &Browser, broker: &Broker) {
    synod(broker, &["topic", "create", "notes", "copies"]);
    let value = format!("{{\"n\":123456789012345678901234567890.10,\r\n\"t\":{}}}", json!(HOSTILE));
    let headers = format!("<b>={HOSTILE}\r\nnull");
    let fields = [("key", HOSTILE), ("value", &value), ("headers", &headers)];
    let topic = browser.submit(&browser.open("topic?name=notes"), "topic-produce", &fields);
    topic.has(&["Produced record 0:0", "| synod produce notes --json"]);
    let headers = json!([{"name": "<b>", "value": HOSTILE}, {"name": "null", "value": null}]);
    let expected = json!([HOSTILE, value.replace('\r', ""), headers]);
    results(browser, "topic?name=notes").has(&["&lt;img src=x&gt;"]);
    let record = browser.open(&topic.attribute("href", "record?"));
    record.has(&[
        "{ &quot;n&quot;: 123456789012345678901234567890.10 ,",
        "&lt;b&gt;",
        "Edit a copy",
    ]);

    browser.submit(&record, "record-again", &[("target", "notes")]).has(&["record 0:1"]);
    browser.submit(&record, "record-again", &[("target", "copies")]);
    assert_eq!(browser.post(&record, "record-again", &[("target", "typo")]).status, 404);
    assert_eq!(browser.post(&topic, "topic-produce", &[("partition", "1")]).status, 404);
    browser.submit(&topic, "topic-produce", &[("key", "k"), ("value", "x"), ("tombstone", "true")]);
    assert_eq!(
        stored(broker, "notes"),
        [expected.clone(), expected.clone(), json!(["k", null, []])]
    );
    assert_eq!(stored(broker, "copies"), [expected]);
}

fn binary_and_huge_records_are_shown_and_exported(browser: &Browser, broker: &Broker) {
    synod(broker, &["topic", "create", "large", "imported", "--config", "max.message.bytes=8MiB"]);
    let huge = "<".repeat(4 << 20);
    produce(&browser.0, "large", [json!({"value": {"base64": "/wBB"}}), json!({"value": huge})]);
    let list = results(browser, "topic?name=large");
    assert!(list.has(&["hex ff 00 41", "4.0 MiB"]).0.len() < 10_000);
    let binary = browser.open("record?name=large&partition=0&offset=0");
    assert!(!binary.has(&["000000  ff 00 41", "..A"]).shows("Edit a copy"));
    let link = "record?name=large&partition=0&offset=1";
    assert!(browser.open(link).has(&["Only the start is shown"]).0.len() < 1 << 20);
    let download = browser.0.get(&format!("/console/{link}&download=value"));
    assert!(download.body == huge);
    let export = browser.0.get("/console/topic-export?name=large");
    for reply in [&download, &export] {
        assert_eq!(reply.header("content-type"), Some("application/octet-stream"));
        assert!(reply.header("content-disposition").is_some_and(|it| it.starts_with("attachment")));
    }
    feed(broker, &["produce", "imported", "--json"], export.body.as_bytes());
    assert!(stored(broker, "imported") == stored(broker, "large"));

    let filtered = browser.open("topic?name=ordered&contains=needle").attribute("href", "topic-ex");
    assert_eq!(browser.open(&filtered).0.lines().count(), 134);
    produce(&browser.0, "copies", vec![json!({"value": "x"}); 2000]);
    let cut = browser.0.get("/console/topic-export?name=copies&max_bytes=1").body;
    assert_eq!(json(cut.lines().last().expect("a line"))["error"]["status"], 413);
}

fn a_tail_shows_new_matches(browser: &Browser) {
    let page = browser.open("topic?name=notes&follow=true&contains=img");
    let mut tail = browser.0.open(&format!("/console/{}", page.attribute("data-stream", "topic?")));
    assert_eq!(tail.line_with("id: "), "id: 0:3");
    produce(&browser.0, "notes", [json!({"value": "other"}), json!({"value": HOSTILE})]);
    assert_eq!(tail.line_with("id: "), "id: 0:5");
    let update = Page(tail.line_with("<tr>"));
    assert_eq!(rows(update.has(&["&lt; img src=x&gt;"])), [(0, 4)]);
}
