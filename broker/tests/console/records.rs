//! Producing, reading, searching and tailing records through the HTTP API.

use serde_json::{Value, json};

use super::contract::Api;
use super::http::{Http, Reply, encoded};
use super::pages::Browser;
use super::scene::{ARGS, eventually, open_transaction, synod};
use super::topics::results;
use crate::client::block_on;
use crate::support::broker::Broker;
use crate::support::cli::{json, printed};

const RECORDS: &str = "/api/v1/topics/orders/records";

/// The time of the first record. Each further one is a second later.
const FIRST_SECOND: usize = 1_700_000_000;

pub(super) fn produce(http: &Http, topic: &str, lines: impl IntoIterator<Item = Value>) -> Reply {
    let body: String = lines.into_iter().map(|line| format!("{line}\n")).collect();
    let reply = post(http, &format!("/api/v1/topics/{topic}/records"), &body);
    assert_eq!(reply.status, 200, "{}", reply.body);
    reply
}

fn post(http: &Http, target: &str, body: &str) -> Reply {
    http.with("content-type", "application/x-ndjson").send("POST", target, body)
}

/// The numbers in the records' keys, sorted.
fn numbers(reply: &Reply) -> Vec<usize> {
    assert_eq!(reply.status, 200, "{}", reply.body);
    let number = |line| json(line)["key"].as_str().and_then(|key| key[1..].parse().ok());
    let mut numbers: Vec<_> = reply.body.lines().map(|it| number(it).expect("a key")).collect();
    numbers.sort_unstable();
    numbers
}

#[test]
fn records_are_produced_read_searched_and_tailed_over_http() {
    let broker = Broker::start_with(&ARGS);
    let http = Http::new(broker.http());
    synod(&broker, &["topic", "create", "orders", "--partitions=3", "--config=retention.ms=-1"]);
    let line = |number: usize| {
        json!({
            "partition": number % 3,
            "timestamp": (FIRST_SECOND + number) * 1000,
            "key": format!("k{number}"),
            "headers": [{"name": "tens", "value": (number / 10).to_string()}],
            "value": format!(r#"{{"id": {}, "text": "<{number}>"}}"#, (1_usize << 53) + number),
        })
    };
    let receipts = produce(&http, "orders", (0..3000).map(line)).body;
    let last = json(receipts.lines().nth(2999).expect("a receipt for each record"));
    assert_eq!((&last["partition"], &last["offset"]), (&json!(2), &json!(999)));
    filters_select_records(&Api::new(http.clone()));
    filters_of_the_cli_select_records(&broker);
    full_page_of_matches_is_not_the_total(&Browser(http.clone()));
    cursors_return_each_record_once(&http);
    lines_equal_those_of_the_cli(&http, &broker);
    bad_reads_are_rejected(&http);
    bad_writes_are_rejected(&http);
    tails_resume_and_end_with_their_client(&http, &broker);
    open_transactions_are_hidden(&http, &broker);
}

#[test]
fn reads_and_writes_notice_added_partitions_and_a_topic_that_was_created_again() {
    let broker = Broker::start_with(&ARGS);
    let http = Http::new(broker.http());
    let write = |numbers: std::ops::Range<usize>| {
        let lines = numbers.map(|it| json!({"key": format!("k{it}"), "value": ""}));
        let receipts = produce(&http, "orders", lines).body;
        receipts.lines().filter_map(|it| json(it)["partition"].as_u64()).max()
    };
    synod(&broker, &["topic", "create", "orders", "--partitions=1"]);
    assert_eq!((write(0..10), write(10..20)), (Some(0), Some(0)));
    synod(&broker, &["topic", "add-partitions", "orders", "--to", "2"]);
    assert_eq!(write(20..40), Some(1));
    assert_eq!(numbers(&http.get(RECORDS)), Vec::from_iter(0..40));

    synod(&broker, &["topic", "delete", "orders", "--yes"]);
    assert_eq!(http.get(RECORDS).status, 404);
    synod(&broker, &["topic", "create", "orders", "--partitions=2"]);
    assert_eq!(write(40..60), Some(1));
    assert_eq!(numbers(&http.get(RECORDS)), Vec::from_iter(40..60));
}

fn filters_select_records(api: &Api) {
    let time = |number| format!("@{}", FIRST_SECOND + number);
    for (query, expected) in [
        ("key=k17".to_owned(), vec![17]),
        ("header=tens%3D5&partition=0".into(), vec![51, 54, 57]),
        (format!("contains={}", encoded("<2999>")), vec![2999]),
        (format!("regex={}", encoded("<12[35]>")), vec![123, 125]),
        (format!("path={}", encoded("$.id == 9007199254740993")), vec![1]),
        ("contains=17&key=k18".into(), vec![]),
        ("offset=-1".into(), vec![2997, 2998, 2999]),
        ("offset=5&until=7&partition=1".into(), vec![16, 19]),
        (format!("offset={}&until={}", time(100), time(104)), vec![100, 101, 102, 103]),
        ("offset=7&until=5".into(), vec![]),
        ("offset=18446744073709551615".into(), vec![]),
        ("cursor=0:1000,1:999,2:5000,9:0".into(), vec![2998]),
    ] {
        let reply = api.call(&format!("GET /topics/orders/records?{query}"));
        assert_eq!(numbers(&reply), expected, "{query}");
        assert_eq!(reply.header("synod-complete"), Some("true"), "{query}");
    }
}

fn filters_of_the_cli_select_records(broker: &Broker) {
    for (flags, expected) in [
        (&["--key=k17"][..], "k17 "),
        (&["--header=tens=5", "--partition=0"], "k51 k54 k57 "),
        (&["--contains=<2999>"], "k2999 "),
        (&["--matches=<12[36]>", "--count=1"], "k123 "),
        (&["--path=$.id == 9007199254740993"], "k1 "),
        (&["--contains=17", "--key=k18"], ""),
    ] {
        let words = [&["consume", "orders", "--exit", "--format=%k "], flags].concat();
        assert_eq!(printed(broker, &words), expected, "{flags:?}");
    }
}

fn full_page_of_matches_is_not_the_total(browser: &Browser) {
    results(browser, "topic?name=orders&contains=7").has(&["More than 50 found"]);
    assert!(!results(browser, "topic?name=orders&key=k7").has(&["1 found"]).shows("More than"));
}

fn cursors_return_each_record_once(http: &Http) {
    let sevens = (0..3000).filter(|number| number % 10 == 7).collect();
    for (query, expected) in [
        ("count=701", Vec::from_iter(0..3000)),
        ("regex=7%24&count=70", sevens),
        ("key=k2999&max_bytes=1", vec![2999]),
    ] {
        let (mut found, mut replies) = (Vec::new(), vec![http.get(&format!("{RECORDS}?{query}"))]);
        while let Some(last) =
            replies.last().filter(|it| it.header("synod-complete") != Some("true"))
        {
            let cursor = last.header("synod-cursor").expect("a cursor");
            assert!(replies.len() < 100, "{query} makes no progress");
            replies.push(http.get(&format!("{RECORDS}?{query}&cursor={cursor}")));
        }
        found.extend(replies.iter().flat_map(numbers));
        found.sort_unstable();
        assert_eq!(found, expected, "{query}");
        assert!(replies.len() >= 3, "{query} ignored its limit");
    }
}

fn lines_equal_those_of_the_cli(http: &Http, broker: &Broker) {
    produce(http, "created", [json!({"value": "deleted with its topic"})]);
    synod(broker, &["topic", "delete", "created"]);
    let binary = json!({"key": {"base64": "/wA="}, "value": null, "headers": [{"name": "\n"}]});
    produce(http, "created", [binary, json!({"value": "é\r\n\u{2028}"})]);
    let plain = post(http, "/api/v1/topics/created/records?partition=0", "plain\r\n{\"a\": 1}");
    assert_eq!(plain.body.lines().count(), 2);
    let read = http.get("/api/v1/topics/created/records").body;
    assert_eq!(read, printed(broker, &["consume", "created", "--exit", "--json"]));
    let values: Vec<_> = read.lines().map(|line| json(line)["value"].take()).collect();
    assert_eq!(json!(values), json!([null, "é\r\n\u{2028}", "plain", "{\"a\": 1}"]));
    assert!(read.contains(r#""key":{"base64":"/wA="}"#), "{read}");
}

#[track_caller]
fn assert_error(reply: &Reply, status: u16, reason: &str) {
    let message = reply.json()["error"]["message"].to_string();
    assert!(reply.status == status && message.contains(reason), "{reply:?}");
}

fn bad_reads_are_rejected(http: &Http) {
    for (query, status, reason) in [
        ("contain=x", 400, "unknown parameter"),
        ("partition=3", 404, "only 0 to 2"),
        ("partition=x", 400, "partition"),
        ("offset=soon", 400, "not a valid position"),
        ("count=-1", 400, "count"),
        ("max_bytes=0", 400, "max_bytes"),
        ("cursor=0:-1", 400, "cursor"),
        ("regex=(a%7B100%7D)%7B100%7D", 400, "regular expression"),
        ("path=id", 400, "JSON path"),
        ("isolation=none", 400, "isolation"),
        ("follow=true&until=3", 400, "cannot be combined"),
    ] {
        assert_error(&http.get(&format!("{RECORDS}?{query}")), status, reason);
    }
    assert_error(&http.get("/api/v1/topics/missing/records"), 404, "missing");
}

fn bad_writes_are_rejected(http: &Http) {
    let good = r#"{"value": "good", "key": "k0", "partition": 0}"#;
    for (body, status, reason) in [
        (String::new(), 400, "no records"),
        (format!("{good}\n\n{{\"key\": 3}}"), 400, "line 3"),
        (format!("[{good}]"), 400, "one record per line"),
        (format!("{good}{}", "\n".repeat(100_001)), 400, "more than 100000 lines"),
        ("x".repeat(2 << 20), 413, "max.message.bytes"),
    ] {
        assert_error(&post(http, RECORDS, &body), status, reason);
    }
    assert_error(&http.send("POST", RECORDS, good), 415, "application/x-ndjson");
    assert_error(&post(http, "/api/v1/topics/a%20b/records", good), 400, "invalid");
    assert_eq!(http.get(&format!("{RECORDS}?offset=1000")).body, "");
    let partly = post(http, RECORDS, &format!("{good}\n{}", good.replace(": 0", ": 9")));
    assert_error(&partly, 404, "line 2");
    assert_error(&partly, 404, "records written: 1 of 2");
    assert_eq!(numbers(&http.get(&format!("{RECORDS}?offset=1000"))), [0]);
}

fn tails_resume_and_end_with_their_client(http: &Http, broker: &Broker) {
    let connection_ids = || -> Vec<Value> {
        let all = synod(broker, &["cluster", "connections"])["connections"].take();
        let all = all.as_array().expect("connections").iter();
        all.filter(|it| it["client_id"] != "synod-cli").map(|it| it["id"].clone()).collect()
    };
    let write = |value: &str| produce(http, "orders", [json!({"value": value, "partition": 1})]);
    let target = format!("{RECORDS}?follow=true&contains=new");
    let events = http.with("accept", "text/event-stream");
    write("new, but before the tail");
    let before = connection_ids();
    let (mut tail, mut lines) = (events.open(&target), http.open(&format!("{target}&count=2")));
    assert_eq!(tail.line_with("id: "), "id: 0:1001,1:1001,2:1000");
    write("other");
    write("new 1");
    assert_eq!(tail.line_with("id: "), "id: 0:1001,1:1003,2:1000");
    assert_eq!(json(&tail.line_with("data: ")[6..])["value"], "new 1");
    assert!(connection_ids().iter().any(|id| !before.contains(id)));
    drop(tail);
    write("new 2");
    assert_eq!([0, 1].map(|_| json(&lines.line_with("new"))["offset"].take()), [1002, 1003]);
    eventually(|| connection_ids().iter().all(|id| before.contains(id)));
    let mut resumed = events.with("last-event-id", "0:1001,1:1003,2:1000").open(&target);
    assert!(resumed.line_with("new").contains("new 2"));
}

fn open_transactions_are_hidden(http: &Http, broker: &Broker) {
    block_on(async {
        let _producer = open_transaction(broker, "open", "created").await;
        let read = |query| http.get(&format!("/api/v1/topics/created/records?offset=4{query}"));
        assert_eq!(read("").body, "");
        assert_eq!(json(&read("&isolation=read-uncommitted").body)["value"], "open");
    });
}

#[test]
fn bodies_are_stored_as_they_were_meant_or_rejected_with_the_cause() {
    const LINES: &str = "{\"value\":\"a\"}\r\n{\"value\":\"é\"}\r\n";
    const OBJECT: &str = r#"{"n":12345678901234567890.10,"base64":"aGk="}"#;
    let broker = Broker::start_with(&ARGS);
    let http = Http::new(broker.http()).with("content-type", "application/json");
    let utf16 = |text: &str| Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let cases: [(&str, Vec<u8>, Result<&str, &str>); 12] = [
        ("", utf16(&format!("\u{feff}{LINES}")), Ok("a|é")),
        ("", utf16(LINES), Err("without a byte order mark")),
        ("", format!("# a\n\n{LINES}").into(), Err("line 3: it is a record")),
        ("", "Orders\n{\n\"value\": 1\n}".into(), Err("line 2: it begins an object")),
        ("", format!("{{\"value\": {OBJECT}}}").into(), Ok(OBJECT)),
        ("", "\n{\n \"value\": [ \"aGk=\" ]\n}\n{\n \"value\": 3\n}".into(), Ok("[\"aGk=\"]|3")),
        ("", "{\n \"id\": 1\n}".into(), Err("format=value")),
        ("", "{\"id\":1}\n{\"value\":2}".into(), Ok("{\"id\":1}|{\"value\":2}")),
        ("lines", "#\n{\"value\":2}".into(), Ok("#|{\"value\":2}")),
        ("value", LINES.into(), Ok(LINES)),
        ("records", "a".into(), Err("line 1")),
        ("csv", "a".into(), Err("records, lines or value")),
    ];
    for (index, (format, body, expected)) in cases.into_iter().enumerate() {
        let target = format!("/api/v1/topics/t{index}/records");
        let (reply, stored) = (
            http.send_bytes("POST", &format!("{target}?format={format}"), &body),
            http.get(&target),
        );
        let values =
            stored.body.lines().map(|it| json(it)["value"].as_str().expect("text").to_owned());
        match expected {
            Ok(expected) => assert_eq!(Vec::from_iter(values).join("|"), expected, "{reply:?}"),
            Err(cause) => assert!(reply.body.contains(cause) && stored.status == 404, "{reply:?}"),
        }
    }
    let created = http.send("PUT", "/api/v1/topics/marked", "\u{feff}{\"partitions\": 2}");
    assert_eq!(created.status, 200, "{created:?}");
}
