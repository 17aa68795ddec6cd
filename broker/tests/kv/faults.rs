//! The KV store on three brokers, some of which are killed.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::mpsc;
use std::thread;

use super::commands::Running;
use super::gateway::{Gateway, number};
use super::{Three, WAIT_TIMEOUT, until};

const ALL: &str = "key:'n/',range_end:'n0'";

#[test]
fn writes_watches_leases_and_locks_outlast_the_leader() {
    let mut three = Three::start();
    let (leader, other) = three.roles();
    let gateway = three.gateway(other);
    let mut watch =
        gateway.send("watch", &format!("{{create_request:{{{ALL},start_revision:1}}}}"));
    let mut command = Command::new(env!("CARGO_BIN_EXE_synod"));
    command.env_clear().args(["kv", "watch", "--prefix", "n/", "--revision=1", "--endpoints"]);
    command.arg(format!("{},{}", three.gateway(leader).address, gateway.address));
    let command = Running::start(command);
    let [holder, waiter] =
        [(); 2].map(|()| number(&gateway.insist("lease/grant", "{TTL:600}")["ID"]));
    gateway.insist("lock/lock", &format!("{{name:'l',lease:{holder}}}"));
    let lock = format!("{{name:'l',lease:{waiter}}}");
    let waiting = thread::spawn({
        let gateway = gateway.clone();
        move || gateway.insist("lock/lock", &lock)
    });
    gateway.await_queue("l", 2);

    let (acks, acked) = mpsc::channel();
    let writer = thread::spawn({
        let gateway = gateway.clone();
        let put =
            move |key: &String| gateway.try_call("kv/put", &format!("{{key:'{key}'}}")).is_ok();
        move || (0..).map(|it| format!("n/{it}")).filter(put).try_for_each(|key| acks.send(key))
    });
    let more =
        || (0..20).map(|_| acked.recv_timeout(WAIT_TIMEOUT).expect("an ack")).collect::<Vec<_>>();
    let (mut keys, mut printed) = (more(), vec![command.line()]);
    three.brokers.kill(leader);
    keys.extend(acked.try_iter());
    keys.extend(more());
    drop(acked);
    assert!(writer.join().is_ok());

    let read = gateway.insist("kv/range", &format!("{{{ALL},sort_target:\"MOD\"}}"))["kvs"].take();
    let read = read.as_array().expect("keys");
    let there: BTreeSet<_> =
        read.iter().filter(|it| it["version"] == "1").map(|it| it["key"].as_str()).collect();
    assert!(keys.iter().all(|key| there.contains(&Some(key))), "{keys:?} in {there:?}");
    assert!(watch.events(read.len()).iter().map(|it| &it["kv"]).eq(read));
    printed.extend((1..read.len()).map(|_| command.line()));
    assert!(
        printed.iter().map(|it| it.split('\t').nth(2)).eq(read.iter().map(|it| it["key"].as_str()))
    );
    assert!(!waiting.is_finished());
    gateway.insist("lock/unlock", &format!("{{key:'l/{holder:x}'}}"));
    assert_eq!(waiting.join().expect("the lock")["key"], format!("l/{waiter:x}"));
}

#[test]
fn a_minority_says_so_and_all_is_there_after_all_were_killed() {
    let mut three = Three::start();
    let gateway = three.gateway(1);
    // More than one call between brokers carries.
    let value = "v".repeat(700_000);
    for key in 0..2 {
        gateway.insist("kv/put", &format!("{{key:'n/{key}',value:'{value}'}}"));
    }
    until("a short lease", || {
        let lease = number(&gateway.insist("lease/grant", "{TTL:3}")["ID"]);
        gateway.try_call("kv/put", &format!("{{key:'short/1',lease:{lease}}}")).ok()
    });
    let demanding = Gateway { headers: "Grpc-Metadata-hasleader: true\r\n".into(), ..gateway };
    let mut watch = until("a watch", || {
        let mut watch = demanding.send("watch", "{create_request:{key:'a'}}");
        (watch.next()["created"] == true).then_some(watch)
    });
    three.brokers.kill_many([2, 3]);
    assert_eq!(watch.next()["error"]["message"], "etcdserver: no leader");
    assert_eq!(demanding.send("kv/range", "{key:'a'}").status(), 503);
    assert_eq!(demanding.request("GET /health", "").status(), 503);

    three.brokers.kill_all();
    three.brokers.start_all(WAIT_TIMEOUT).expect("they start again");
    let gateway = three.gateway(three.roles().1);
    let read = gateway.insist("kv/range", &format!("{{{ALL}}}"));
    assert!((0..2).all(|key| read["kvs"][key]["value"] == value));
    gateway.await_queue("short", 0);
    let members = gateway.call("cluster/member/list", "{}");
    for node in 1..=3 {
        let url = format!("http://{}", three.gateway(node).address);
        assert_eq!(members["members"][node as usize - 1]["clientURLs"][0], url);
    }
}
