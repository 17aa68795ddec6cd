//! A store that is too large to be kept in memory alone.

use std::fs;
use std::path::PathBuf;

use super::gateway::{Gateway, number};
use super::{start, transcript, until};
use crate::security::site::Site;
use crate::support::broker::Broker;

const TRANSACTIONS: usize = 100;
const KEYS: usize = 100 * TRANSACTIONS;

fn value(key: usize) -> String {
    format!("{key:0800}")
}

fn tables(broker: &Broker) -> Vec<PathBuf> {
    let list = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
    let files =
        list(broker.data_dir().join("partitions")).flat_map(|it| list(it.join("checkpoint")));
    files.filter(|file| file.extension().is_some_and(|it| it == "table")).collect()
}

fn assert_whole(gateway: &Gateway) {
    let read = gateway.insist("kv/range", "{key:'k/',range_end:'k0'}");
    assert_eq!(number(&read["count"]), KEYS as i64);
    assert!((0..KEYS).all(|key| read["kvs"][key]["value"] == value(key)));
}

#[test]
fn keys_outlast_a_kill_and_a_corrupt_checkpoint_and_reading_all_holds_up_nobody() {
    let (mut broker, gateway) = start(&[]);
    for first in (0..KEYS).step_by(KEYS / TRANSACTIONS) {
        let put = |key| format!("{{request_put:{{key:'k/{key:05}',value:'{}'}}}}", value(key));
        let puts: Vec<_> = (first..first + KEYS / TRANSACTIONS).map(put).collect();
        gateway.call("kv/txn", &format!("{{success:[{}]}}", puts.join(",")));
    }
    until("a checkpoint", || tables(&broker).pop());
    let mut unread = gateway.send("kv/range", "{key:'\\0',range_end:'\\0'}");
    assert_eq!(unread.status(), 200);
    gateway.call("kv/put", "{key:'other'}");
    assert_eq!(number(&unread.next()["count"]), KEYS as i64);

    broker.kill();
    broker.restart();
    assert_whole(&Gateway::ready(broker.kv()));
    assert!(!broker.stderr().contains("checkpoint"), "{}", broker.stderr());

    broker.kill();
    let table = tables(&broker).into_iter().min().expect("a table");
    let mut bytes = fs::read(&table).expect("a table");
    bytes[100] ^= 1;
    fs::write(&table, bytes).expect("it is written");
    broker.restart();
    assert_whole(&Gateway::ready(broker.kv()));
    assert!(
        broker.stderr().contains("the checkpoint is corrupt; replaying"),
        "{}",
        broker.stderr()
    );
}

#[test]
#[ignore = "interop: needs etcdctl"]
fn a_range_above_64_mib_is_streamed_and_other_large_responses_are_logged() {
    let (broker, gateway) = start(&[]);
    let script = r#"
        unset ETCDCTL_COMMAND_TIMEOUT; etcdctl() { command etcdctl --command-timeout 90s "$@"; }
        head -c 1000000 /dev/zero | tr '\0' v >value
        for key in $(seq 10 79); do etcdctl put k/$key <value; done
        etcdctl get --prefix k/ --limit 69 --print-value-only | uniq -c | cut -c1-11   # 69 vvv
        fails etcdctl get --prefix k/ --order DESCEND   # request fewer keys at a time"#;
    transcript(&Site::new(), &broker, script);
    assert!(broker.stderr().contains("request fewer keys at a time"), "{}", broker.stderr());

    let mut unread = gateway.send("kv/range", "{key:'k/',range_end:'k0'}");
    assert_eq!(unread.status(), 200);
    gateway.call("kv/deleterange", "{key:'k/70',range_end:'k0'}");
    let read = unread.next();
    let keys = read["kvs"].as_array().expect("keys");
    assert_eq!((number(&read["count"]), keys.len(), read["more"].is_null()), (70, 70, true));
    let value = "v".repeat(1_000_000);
    assert!(
        keys.iter().zip(10..).all(|(it, n)| it["key"] == format!("k/{n}") && it["value"] == value)
    );
}
