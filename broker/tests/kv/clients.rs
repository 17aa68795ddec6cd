//! etcd's own command line, and with it Go's clientv3, over gRPC. `suites/run` has other clients.

use super::{start, transcript};
use crate::security::site::Site;

#[test]
#[ignore = "interop: needs etcdctl"]
fn etcdctl_works_and_shares_its_locks_with_ours() {
    let script = r#"
        etcdctl put a/1 one; etcdctl put a/2 two   # OK
        etcdctl get --prefix a/ --order DESCEND | xargs   # a/2 two a/1 one
        printf 'value("a/1") = "one"\n\nput a/1 uno\ndel a/2\n\n\n' | etcdctl txn   # SUCCESS
        etcdctl get a/2 --rev 3   # two
        mkfifo events; etcdctl watch --prefix a/ --rev 4 --prev-kv > events &
        head -n 9 events | xargs   # PUT a/1 one a/1 uno DELETE a/2 two a/2
        etcdctl compact 4
        fails etcdctl get a --rev 3   # Error: etcdserver: mvcc: required revision has been compacted
        head -c 1600000 /dev/zero | fails etcdctl put a   # Error: etcdserver: request is too large
        lease=$(etcdctl lease grant 600 | cut -d' ' -f2); etcdctl put b 1 --lease $lease
        etcdctl lease keep-alive --once $lease   # keepalived with TTL(600)
        etcdctl lease timetolive --keys $lease   # attached keys([b])
        etcdctl lease list   # found 1 leases
        etcdctl lease revoke $lease; etcdctl del --prefix '' | xargs echo left   # left 1
        fails etcdctl lock l -- synod lock l --wait 0.2 -- true   # held by another client
        mkfifo leaders; etcdctl elect --listen e > leaders &
        synod lock e --value ours -- head -n 2 leaders   # ours
        etcdctl member list | cut -d, -f1-3   # 1, started, node-1
        etcdctl endpoint status | cut -d, -f2,3,5   # 1, 3.6.17, true
        etcdctl endpoint health; etcdctl alarm list; etcdctl defrag
        fails etcdctl user list   # this part of etcd's API is not served"#;
    transcript(&Site::new(), &start(&[]).0, script);
}
