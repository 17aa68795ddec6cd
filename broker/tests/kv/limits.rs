//! Bad input, a full store, and clients that stop reading or disconnect.

use std::net::TcpStream;

use super::gateway::{Gateway, number};
use super::{start, until};
use crate::security::site::http_get;

#[test]
fn bad_requests_get_clear_errors() {
    let (_broker, gateway) = start(&[]);
    let puts = |count| {
        let puts: Vec<_> = (0..count).map(|it| format!("{{request_put:{{key:'{it}'}}}}")).collect();
        format!("{{success:[{}]}}", puts.join(","))
    };
    let nested = "{success:[{request_txn:".repeat(20) + "{}" + &"}]}".repeat(20);
    for (path, body, words) in [
        ("kv/txn", puts(129), "etcdserver: too many operations in txn request"),
        ("kv/txn", nested, "etcdserver: too many operations in txn request"),
        ("kv/txn", format!("{{a:{}}}", "[".repeat(10_000)), "recursion limit"),
        (
            "kv/put",
            format!("{{key:'{}'}}", "k".repeat(1536 << 10)),
            "etcdserver: request is too large",
        ),
        ("kv/put", "{key:".into(), "malformed"),
        ("kv/put", "[]".into(), "malformed"),
        ("kv/put", "{key:\"*\"}".into(), "not base64"),
        ("kv/range", "{key:'a',limit:1e99}".into(), "not a 64-bit integer"),
        ("kv/range", "{key:'a',sort_order:9}".into(), "not one of NONE ASCEND DESCEND"),
        ("auth/enable", String::new(), "not served"),
    ] {
        let refusal = gateway.refusal(path, &body);
        assert!(refusal.contains(words), "{path}: {refusal}");
    }
    assert_eq!(gateway.request("GET /v3/kv/range", "").status(), 405);
    let browser = Gateway { headers: "Origin: null\r\n".into(), ..gateway.clone() };
    assert_eq!(browser.refusal("kv/put", "{key:'a'}"), "etcdserver: permission denied");
    for far in [i64::MIN, i64::MAX] {
        let body = format!("{{create_request:{{key:'0',start_revision:{far},watch_id:{far}}}}}");
        assert_eq!(gateway.call("watch", &body)["created"], true);
        assert!(gateway.try_call("kv/compaction", &format!("{{revision:{far}}}")).is_err());
        gateway.call("kv/range", &format!("{{key:'a',limit:{far}}}"));
    }
    assert_eq!(number(&gateway.call("kv/txn", &puts(128))["header"]["revision"]), 2);
}

#[test]
fn a_full_store_takes_deletes_and_recovers_by_itself() {
    let (broker, gateway) = start(&["--set=kv.store_size=1KiB", "--set=kv.history_size=0"]);
    let put = |key| gateway.try_call("kv/put", &format!("{{key:'{key}'}}")).map(drop);
    let full = "etcdserver: mvcc: database space exceeded";
    assert_eq!([1, 2, 3, 4, 3].map(put), [Ok(()), Ok(()), Ok(()), Err(full.into()), Ok(())]);
    assert_eq!(gateway.refusal("lease/grant", "{TTL:60}"), full);
    gateway.call("kv/deleterange", "{key:'1'}");
    assert_eq!(put(4), Ok(()));
    let metrics = until("history to go", || {
        let metrics = http_get(TcpStream::connect(broker.http()).ok()?, "/metrics", "");
        let lines = ["synod_kv_revision 7\n", "synod_kv_history_bytes 0\n"];
        lines.iter().all(|line| metrics.contains(line)).then_some(metrics)
    });
    for line in ["synod_kv_used_bytes 771\n", "synod_kv_errors_total{method=\"Put\"} 1\n"] {
        assert!(metrics.contains(line), "{line}");
    }
    crate::support::cli::printed(&broker, &["kv", "quota", "2", "300"]);
    let lines = ["used_bytes{prefix=\"2\"} 257\n", "limit_bytes{prefix=\"2\"} 300\n"];
    until("the quota to show", || {
        let metrics = http_get(TcpStream::connect(broker.http()).ok()?, "/metrics", "");
        lines.iter().all(|line| metrics.contains(&format!("synod_kv_quota_{line}"))).then_some(())
    });
}

#[test]
fn a_watcher_that_does_not_read_holds_up_nobody_and_misses_nothing() {
    const COUNT: usize = 30;
    let (_broker, gateway) = start(&[]);
    let mut stalled = gateway.send("watch", "{create_request:{key:'large',start_revision:1}}");
    let mut lively = gateway.send("watch", "{create_request:{key:'small',start_revision:1}}");
    gateway.call("kv/put", &format!("{{key:'large',value:'{}'}}", "v".repeat(600_000)));
    for _ in 1..COUNT {
        gateway.call("kv/put", "{key:'large',ignore_value:true}");
        gateway.call("kv/put", "{key:'small'}");
        lively.events(1);
    }
    let versions = stalled.events(COUNT).into_iter().map(|it| number(&it["kv"]["version"]));
    assert!(versions.eq(1..=COUNT as i64));
}

#[test]
fn who_goes_away_or_loses_its_lease_leaves_the_queue() {
    let (_broker, gateway) = start(&[]);
    let mut observer = gateway.send("election/observe", "{name:'l'}");
    let [mut first, gone, mut expired, mut last] = [1, 2, 3, 4].map(|lease| {
        gateway.call("lease/grant", &format!("{{TTL:600,ID:{lease}}}"));
        let pending = gateway.send("lock/lock", &format!("{{name:'l',lease:{lease}}}"));
        gateway.await_queue("l", lease);
        pending
    });
    assert_eq!([&first.next()["key"], &observer.next()["kv"]["key"]], ["l/1"; 2]);
    drop(gone);
    gateway.call("lease/revoke", "{ID:3}");
    assert_eq!(expired.next()["message"], "mutex: session is expired");
    gateway.await_queue("l", 2);
    let unlocked = gateway.call("lock/unlock", "{key:'l/1'}");
    assert_eq!(last.next()["header"], unlocked["header"]);
    assert_eq!(observer.next()["kv"]["key"], "l/4");
}

#[test]
fn an_idle_watch_gets_progress_notifications_at_the_configured_interval() {
    let (_broker, gateway) = start(&["--set=kv.watch_progress_interval=100ms"]);
    let mut watch = gateway.send("watch", "{create_request:{key:'idle',progress_notify:true}}");
    assert_eq!(watch.next()["created"], true);
    let header = gateway.call("kv/put", "{key:'other'}")["header"].take();
    let progress = until("progress", || Some(watch.next()).filter(|it| it["header"] == header));
    assert!(progress["events"].is_null() && progress["canceled"].is_null(), "{progress}");
}
