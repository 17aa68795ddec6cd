//! `synod kv snapshot save` and `restore` on live brokers.

use std::process::Stdio;

use serde_json::Value;

use super::gateway::{Gateway, number};
use super::{Three, shell, start, transcript, until};
use crate::security::site::Site;
use crate::support::cli::command_at;

fn all_keys(gateway: &Gateway) -> Value {
    gateway.insist("kv/range", "{key:'\\0',range_end:'\\0'}")["kvs"].take()
}

#[test]
#[ignore = "interop: needs etcdctl"]
fn a_new_cluster_gets_the_keys_leases_and_quotas_and_higher_revisions() {
    let site = Site::new();
    let ((source, old), (mut target, _)) = (start(&[]), start(&[]));
    old.call("lease/grant", "{TTL:600,ID:7}");
    // The put of `c` is the largest request that the store accepts.
    let script = r#"
        synod kv put b 1; synod kv put a 2 --lease 7; synod kv put b 3; synod kv quota b 1MiB
        head -c 1572857 /dev/zero | tr '\0' v | etcdctl put c
        synod kv snapshot save backup   # saved 3 keys and 1 leases at revision 5
        fails etcdctl snapshot save other   # use synod kv snapshot save
        stat -c %a backup*   # 600"#;
    transcript(&site, &source, script);
    let expected = all_keys(&old);
    let [.., last] = [(); 10].map(|()| old.call("kv/put", "{key:'later'}"));
    let script = r#"
        synod kv snapshot restore backup --json   # "keys": 3,
        synod lease describe 7 --json   # "ttl": 600
        synod kv quota   # b       258 B  1.0 MiB"#;
    transcript(&site, &target, script);
    target.kill();
    target.restart();
    let new = Gateway::ready(target.kv());
    assert!(all_keys(&new) == expected);
    let next = new.call("kv/put", "{key:'later'}");
    assert!(number(&next["header"]["revision"]) > number(&last["header"]["revision"]));
}

#[test]
fn bad_files_are_rejected_and_leave_the_store_unchanged() {
    let script = r#"
        synod kv put key saved; synod kv snapshot save good; synod kv put key present
        restore() { fails synod kv snapshot restore --replace "$1"; }
        : >empty; head -c -1 good >short; sed s/saved/savee/ good >flipped
        restore empty   # empty: not a file that this release of `synod kv snapshot save` writes
        restore tls/ca.pem   # ca.pem: not a file that this release of `synod kv snapshot save` writes
        restore short   # short: the snapshot is truncated; use another copy
        restore flipped   # flipped: the snapshot is corrupt; use another copy
        restore missing   # missing: No such file or directory (os error 2)
        mkfifo pipe; restore pipe   # pipe: not a regular file
        fails synod kv snapshot save pipe   # pipe: not a regular file
        fails synod kv snapshot save none/file   # none/file: No such file or directory (os error 2)
        fails synod kv snapshot restore good   # pass --replace to discard them
        synod kv get key   # present"#;
    transcript(&Site::new(), &start(&[]).0, script);
}

#[test]
fn a_restore_ends_watches_and_does_not_revive_fencing_tokens() {
    let (site, (mut broker, gateway)) = (Site::new(), start(&[]));
    gateway.call("lease/grant", "{TTL:600,ID:255}");
    // Tokens 2 and 3 of a lock that fences a topic, and 4 of another lock.
    gateway.call("kv/put", "{key:'l/z'}");
    gateway.call("kv/put", "{key:'l/a'}");
    gateway.call("lock/lock", "{name:'other',lease:255}");
    let script = "synod topic create t --config fence.lock=l; synod kv snapshot save backup
        synod kv delete --prefix l/; echo newer | synod lock l -- synod produce t";
    shell(&site, &broker, script);
    let mut watch = gateway.send("watch", "{create_request:{key:'any'}}");
    let before = number(&watch.next()["header"]["revision"]);
    shell(&site, &broker, "synod kv snapshot restore backup --replace");
    assert!(number(&watch.next()["compact_revision"]) > before);

    // The partition's leader forgets the highest token that it has seen.
    broker.kill();
    broker.restart();
    let keys = all_keys(&Gateway::ready(broker.kv()));
    let [second, first, other] = [0, 1, 2].map(|it| number(&keys[it]["create_revision"]));
    assert!(before < first && first < second && second < other, "{keys}");
    let script = format!(
        "as() {{ echo $2 | SYNOD_CLIENT_ID=fence-$1 synod produce t; }}
        fails as 2 stale; as {first} holder
        synod consume t -o beginning -e | xargs   # newer holder"
    );
    transcript(&site, &broker, &script);
}

#[test]
fn save_and_restore_continue_through_a_failover() {
    let (mut three, directory) = (Three::start(), tempfile::tempdir().expect("a directory"));
    let (leader, other) = three.roles();
    let gateway = three.gateway(other);
    for key in 0..20 {
        gateway.insist("kv/put", &format!("{{key:'{key}',value:'{}'}}", "v".repeat(600_000)));
    }
    let expected = all_keys(&gateway);
    // Kills the leader, to which the command is connected, as soon as the command has begun.
    let run = |three: &mut Three, leader, args: &[&str], has_begun: &dyn Fn() -> bool| {
        let nodes = [leader, leader % 3 + 1].map(|node| three.gateway(node).address);
        let mut command = command_at(&three.brokers.bootstrap().join(","), &["kv", "snapshot"]);
        command.args(args).args(["--timeout=90", "--endpoints", &nodes.join(",")]);
        let mut child =
            command.current_dir(&directory).stdout(Stdio::null()).spawn().expect("it runs");
        until("its beginning", || {
            (has_begun() || child.try_wait().expect("a child").is_some()).then_some(())
        });
        three.brokers.kill(leader);
        assert!(child.wait().expect("a child").success());
        three.brokers.start_all(super::WAIT_TIMEOUT).expect("it starts again");
    };
    let files = || std::fs::read_dir(&directory).expect("a directory").flatten();
    let is_written = || files().any(|it| it.metadata().is_ok_and(|it| it.len() > 1000));
    run(&mut three, leader, &["save", "backup"], &is_written);

    let (leader, other) = three.roles();
    let gateway = three.gateway(other);
    gateway.insist("kv/deleterange", "{key:'1',range_end:'2'}");
    let is_closed = || gateway.try_call("kv/range", "{key:'none'}").is_err();
    run(&mut three, leader, &["restore", "backup", "--replace"], &is_closed);
    assert!(all_keys(&three.gateway(leader)) == expected);
}
