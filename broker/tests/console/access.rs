//! Access control and resource limits of the console.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use super::http::Http;
use super::scene::eventually;
use crate::support::broker::Broker;
use crate::support::cli::{feed, printed};
use crate::support::guarded::{password, prepare};

const TOPICS: &str = "/api/v1/topics";
const CREATE: &str = "/console/topic-create";

fn form(http: &Http) -> Http {
    http.with("content-type", "application/x-www-form-urlencoded")
}

/// Sends a request with exactly these headers, and returns the connection and the status line.
fn send(broker: &Broker, head: &str) -> (BufReader<TcpStream>, String) {
    let mut stream = TcpStream::connect(broker.http()).expect("the HTTP port is open");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    stream.write_all(format!("{head}\r\n\r\n").as_bytes()).expect("the request is sent");
    let (mut stream, mut status) = (BufReader::new(stream), String::new());
    stream.read_line(&mut status).expect("a status line");
    (stream, status)
}

fn has_console_thread(broker: &Broker) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", broker.id())).expect("its threads");
    let mut names = threads.flatten().flat_map(|it| fs::read_to_string(it.path().join("comm")));
    names.any(|name| name == "console\n")
}

#[test]
fn other_sites_and_bad_requests_are_rejected_and_the_thread_starts_on_first_use() {
    let broker = Broker::start_with(&["--set=console.hosts=mq.example, other.example"]);
    let http = Http::new(broker.http());
    assert_eq!(http.get("/metrics").status, 200);
    assert!(!has_console_thread(&broker));
    let page = http.get("/console/");
    assert!(page.status == 200 && has_console_thread(&broker), "{page:?}");
    assert!(broker.stderr().contains(&format!("http://{}/console/", broker.http())));
    let policy = page.header("content-security-policy").expect("a policy");
    assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");

    for (host, status) in [("evil.example", "403"), ("other.example:80", "200")] {
        for path in ["/console/topics", TOPICS] {
            let (_, line) = send(&broker, &format!("GET {path} HTTP/1.1\r\nhost: {host}"));
            assert!(line.contains(status), "{host}{path}: {line}");
        }
    }
    for (name, value) in [("origin", "http://evil.example"), ("sec-fetch-site", "same-site")] {
        let foreign = form(&http).with(name, value);
        assert_eq!(foreign.send("POST", CREATE, "name=forged").status, 403);
        assert_eq!(foreign.send("POST", TOPICS, r#"{"name":"forged"}"#).status, 403);
    }
    assert_eq!(http.get(&format!("{CREATE}?name=forged")).status, 405);
    assert_eq!(form(&http).send("POST", CREATE, "name=%ff").status, 400);
    assert!(!printed(&broker, &["topic", "list"]).contains("forged"));
    let huge =
        format!("POST {TOPICS} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {}", 1_u64 << 40);
    assert!(send(&broker, &huge).1.contains("413"));
    assert_eq!(http.get("/console/?page=99999999999999999999999&brokers_sort=-%00").status, 200);
}

#[test]
fn streams_of_the_console_and_probes_do_not_evict_each_other() {
    let broker = Broker::start();
    let stream = || send(&broker, "GET /console/topics?live_updates=1 HTTP/1.1\r\nhost: localhost");
    let (mut probe, _) = send(&broker, "GET /healthz HTTP/1.1\r\nhost: localhost");
    let mut streams: Vec<_> = (0..130).map(|_| stream()).collect();
    assert!(streams.iter().all(|(_, status)| status.contains("200")));
    streams[0].0.read_to_end(&mut Vec::new()).expect("the oldest stream is closed");
    probe.get_mut().write_all(b"GET /readyz HTTP/1.0\r\n\r\n").expect("the probe is still open");
    assert!(probe.lines().map_while(Result::ok).any(|line| line == "ready"));

    let (newest, _) = streams.pop().expect("a stream");
    drop(streams);
    let _probes: Vec<_> =
        (0..40).map(|_| send(&broker, "GET /healthz HTTP/1.1\r\nhost: x")).collect();
    printed(&broker, &["topic", "create", "appears-live"]);
    assert!(newest.lines().map_while(Result::ok).any(|line| line.contains("appears-live")));
}

#[test]
fn a_metrics_token_gives_no_access_to_data_and_read_only_rejects_changes() {
    let directory = tempfile::tempdir().expect("a directory");
    let tokens = directory.path().join("tokens");
    fs::write(&tokens, "scraper").expect("a file");
    let token_file = format!("--set=http.token_file={}", tokens.display());
    let broker = Broker::start_with(&[&token_file]);
    let scraper = Http::new(broker.http()).with("authorization", "Bearer scraper");
    assert_eq!(scraper.get("/metrics").status, 200);
    for path in ["/console/", TOPICS] {
        let reply = scraper.get(path);
        assert!(reply.status == 403 && reply.body.contains("console.allow_anonymous"), "{reply:?}");
    }
    assert_eq!(scraper.get(TOPICS).json()["error"]["status"], 403);
    assert!(!has_console_thread(&broker));

    let explicit = ["--set=console.allow_anonymous=true", "--set=console.read_only=true"];
    let broker = Broker::start_with(&[&token_file, explicit[0], explicit[1]]);
    let http = Http::new(broker.http());
    let page = http.get("/console/topics");
    assert!(page.status == 200 && !page.body.contains("method=\"post\""), "{page:?}");
    assert_eq!(form(&http).send("POST", CREATE, "name=new").status, 403);
    assert_eq!(http.send("POST", TOPICS, r#"{"name":"new"}"#).status, 403);
    assert_eq!(http.get("/metrics").status, 401);
}

#[test]
fn a_listener_with_tls_and_scram_makes_users_log_in() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path();
    fs::write(path.join("password"), password("admin")).expect("a file");
    prepare(path, "user create admin --data-dir data --new-password-file password");
    prepare(path, "cert tls --nodes 1");
    let files = [("certificate", "node-1.pem"), ("key", "node-1.key"), ("ca_file", "ca.pem")];
    let files = files.map(|(key, file)| format!("--set=tls.{key}={}/tls/{file}", path.display()));
    let listener = [
        "--set=listener.login.address=127.0.0.1:0",
        "--set=listener.login.protocol=SASL_SSL",
        "--set=sasl.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512",
    ];
    let args: Vec<&str> = files.iter().map(String::as_str).chain(listener).collect();
    let broker = Broker::start_in_with(&path.join("data"), &args);
    let http = Http::new(broker.http());

    let denied = http.get(TOPICS);
    assert!(denied.status == 401 && denied.header("www-authenticate").is_some(), "{denied:?}");
    for (user, password) in [("admin", "wrong"), ("admin", ""), ("", ""), ("unknown", "\0")] {
        assert_eq!(http.as_user(user, password).get(TOPICS).status, 401, "{user}:{password}");
    }
    assert_eq!(http.as_user("admin", &password("admin")).get(TOPICS).status, 200);
    assert_eq!(http.get("/console/acls?q=a").header("location"), Some("login?next=acls%3Fq%3Da"));
    assert_eq!(form(&http).send("POST", CREATE, "name=new").header("location"), Some("login"));

    let fields = format!("user=admin&password={}&next=//evil.example", password("admin"));
    let login = form(&http).send("POST", "/console/login", &fields);
    assert_eq!(login.header("location"), Some("./"));
    let (cookie, flags) =
        login.header("set-cookie").and_then(|it| it.split_once(';')).expect("a cookie");
    assert!(flags.contains("HttpOnly; SameSite=Lax"), "{flags}");
    let browser = http.with("cookie", &format!("other=é; {cookie}"));
    assert_eq!(browser.get(TOPICS).status, 200);
    assert_eq!(http.with("cookie", &format!("{cookie}x")).get(TOPICS).status, 401);
    browser.send("POST", "/console/logout", "");
    assert_eq!(browser.get(TOPICS).status, 401);
    assert!(!printed(&broker, &["topic", "list"]).contains("new"));
}

#[test]
fn live_tails_get_no_record_after_a_logout_a_new_password_or_the_users_deletion() {
    let broker = Broker::start_with(&[
        "--set=listener.login.address=127.0.0.1:0",
        "--set=listener.login.protocol=SASL_PLAINTEXT",
    ]);
    let http = Http::new(broker.http());
    printed(&broker, &["topic", "create", "t"]);
    let api_tail = "/api/v1/topics/t/records?follow=true";
    feed(&broker, &["user", "create", "stays"], b"old");
    let mut unaffected = http.as_user("stays", "old").open(api_tail);
    for user in ["leaves", "changes", "deleted"] {
        feed(&broker, &["user", "create", user], b"old");
        let login =
            form(&http).send("POST", "/console/login", &format!("user={user}&password=old"));
        let cookie = login.header("set-cookie").and_then(|it| it.split(';').next());
        let browser = http.with("cookie", cookie.expect("a cookie"));
        let api = if user == "leaves" { browser.clone() } else { http.as_user(user, "old") };
        let mut tails = [
            browser.open("/console/topic?name=t&follow=true&stream=true"),
            api.open(api_tail),
            api.with("accept", "text/event-stream").open(api_tail),
        ];
        tails[0].line_with("Waiting for new records");
        let idle = browser.open("/console/users?live_updates=1");
        let [before, after] = ["before", "after"].map(|it| format!("{it}-{user}"));
        feed(&broker, &["produce", "t"], before.as_bytes());
        tails.iter_mut().for_each(|tail| drop(tail.line_with(&before)));
        match user {
            "leaves" => browser.send("POST", "/console/logout", "").body,
            "changes" => feed(&broker, &["user", "create", user, "--yes"], b"new"),
            _ => feed(&broker, &["user", "delete", user, "--yes"], b""),
        };
        feed(&broker, &["produce", "t"], after.as_bytes());
        unaffected.line_with(&after);
        for rest in tails.into_iter().chain([idle]).map(|it| it.rest()) {
            assert!(rest.contains("authenticate again") && !rest.contains(&after), "{rest}");
        }
        assert_eq!([browser.get(TOPICS).status, api.get(TOPICS).status], [401, 401]);
    }
}

#[test]
fn the_timeline_shows_a_reassignment_and_a_group_rebalance_with_their_causes() {
    let args = [
        "--shards=1",
        "--set=groups.offsets_partitions=1",
        "--set=groups.initial_rebalance_delay=0ms",
    ];
    let broker = Broker::start_with(&args);
    printed(&broker, &["topic", "create", "moved", "--partitions=1", "--replicas=1"]);
    let _second =
        Broker::start_with(&[&args[..], &["--join", broker.peer(), "--node-id=2"]].concat());
    let http = Http::new(broker.http());
    let shows = |texts: &[&str]| {
        let page = http.get("/console/").body;
        page.split("<li ").any(|event| texts.iter().all(|text| event.contains(text)))
    };
    eventually(|| shows(&["Broker 2 joined"]));
    let _ = crate::support::cli::run(&broker, &["consume", "moved", "--group=<b>", "--exit"]);
    eventually(|| shows(&["Group rebalance", "a member joined", "pause ", "&lt;b&gt;"]));
    printed(
        &broker,
        &["consume", "moved", "--group=modern", "--group-protocol=consumer", "--exit"],
    );
    eventually(|| shows(&["Group rebalance", "a member joined", "modern"]));
    eventually(|| shows(&["Group rebalance", "a member left", "modern"]));
    let _ = crate::support::cli::run(&broker, &["cluster", "drain", "1"]);
    eventually(|| shows(&["Reassignment finished", "broker 1 is drained", "pause ", "moved-0"]));
}
