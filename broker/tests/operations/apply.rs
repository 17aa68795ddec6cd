//! `synod apply`

use crate::kv::transcript;
use crate::security::site::Site;
use crate::support::broker::Broker;

const FILE: &str = r#"
[topic.a-later]
config.schedule.target = "orders"
[topic.orders]
partitions = 2
replicas = 1
config.retention.ms = "7d"
[topic."dlq.jobs"]
[queue.jobs]
max-deliveries = 3
config.share.retry.backoff.ms = "2s"
[queue."-odd 'name'"]
topic = ["orders"]
no-dead-letters = true
[[acl]]
allow = "Group:shop"
producer = true
topic = "orders"
[[acl]]
deny = "eve"
operation = ["alter-configs"]
cluster = true
[[quota]]
for-user = "alice"
each-client = true
producer_byte_rate = "10MB"
"#;

fn start(more: &str) -> Broker {
    let args = format!(
        "--kv-listen=127.0.0.1:0 --set=kv.protocol=PLAINTEXT --set=acl.enabled=true \
         --set=acl.super_users=User:ANONYMOUS --set=peers.allow_unauthenticated_join=true {more}"
    );
    Broker::start_with(&Vec::from_iter(args.split_whitespace()))
}

#[test]
fn schemas_are_registered_once_with_their_references_and_only_if_compatible() {
    let (site, broker) = (Site::new(), start(""));
    let record = |name: &str, field: &str| {
        format!(
            r#"{{"type": "record", "name": "{name}", "fields": [{{"name": "f", "type": "{field}"}}]}}"#
        )
    };
    site.write("Item.avsc", &record("Item", "int"));
    site.write("order.avsc", &record("Order", "Item"));
    site.write("changed.avsc", &record("Order", "string"));
    site.write("f", "[schema.'shop.orders-value']\nfile = 'order.avsc'\ncompatibility = 'full'\n");
    let script = r#"
        synod apply f --dry-run   # changes: 2
        mkdir other; (cd other; synod apply ../f --yes)   # applied
        synod apply f --dry-run   # changes: 0
        synod schema show Item | grep '"int"'
        (echo '[topic.new]'; sed s/order.avsc/changed.avsc/ f) > g
        fails synod apply g --yes   # compatible with shop.orders-value
        fails synod topic describe new
        sed 's/order.avsc/changed.avsc/; s/full/none/' f | synod apply - --yes   # applied
        synod schema show shop.orders-value | grep '"string"'
        sed s/order.avsc/absent.avsc/ f > g
        fails synod apply g --yes   # absent.avsc: No such file or directory (os error 2)
        sed "1s/'//g" f | fails synod apply - --yes   # put a subject with dots in quotes
    "#;
    transcript(&site, &broker, script.trim_end());
}

#[test]
fn file_is_applied_changed_pruned_and_exported_to_another_cluster() {
    let (site, broker) = (Site::new(), start(""));
    site.write("f", FILE);
    let script = r#"
        synod apply f --dry-run   # changes: 10
        sed 's/deliveries = 3/deliveries = 0/' f | fails synod apply - --yes
        sed 's/replicas = 1/replicas = 2/' f | fails synod apply - --yes
        synod apply --export --json   # {}
        synod apply f --yes   # applied
        synod apply f --dry-run --prune   # changes: 0
        synod apply --export > exported
        synod apply exported --dry-run --prune   # changes: 0"#;
    transcript(&site, &broker, script);
    transcript(
        &site,
        &start(""),
        "synod apply exported --yes; synod apply --export | diff - exported",
    );
    let _second = start(&format!("--join={} --node-id=2", broker.peer()));
    let script = r#"
        sed -i 's/replicas = 1/replicas = 2/; s/partitions = 2/partitions = 3/; /backoff/d' f
        sed -i s/eve/bob/';s/alice/ann/' f
        synod apply f --yes   # ~ replicas of topic orders 1 -> 2
        synod cluster reassignments --wait
        synod apply f --yes --prune   # changes: 2
        synod apply --export | fails grep 'eve\|alice\|backoff'
        synod apply f --dry-run --prune   # changes: 0
        bad() { printf "$1" | fails synod apply - --yes --prune; }
        bad ''   # the file declares nothing
        bad '[acl]'   # [[acl]] and [[quota]]
        bad '[[acl]]\ntopic="a"'   # acl 1: expected one principal, as allow = 'NAME' or deny = 'NAME'
        bad '[[acl]]\nallow="a"\nhost=[]'   # acl 1: host is empty
        bad '[queue.q]\nbrokers="a"' | grep 'queue.q: unknown key brokers'
        bad '[queue.q]\nbackoff="soon"'   # expected a duration such as 500ms, 30s or 5m"#;
    transcript(&site, &broker, script);
}

#[test]
fn replication_factor_is_read_and_changed_during_a_reassignment() {
    let site = Site::new();
    let broker = start("--set=auto_rebalance=false");
    let _second = start(&format!("--join={} --node-id=2", broker.peer()));
    // The throttle keeps the reassignment in progress.
    let script = r#"
        synod topic create t --partitions 1 --replication-factor 1
        synod topic reassign t --to 1 --wait
        synod topic alter t --set 'follower.replication.throttled.replicas=*'
        synod cluster config set follower.replication.throttled.rate=1 --broker 2
        seq -f %01000g 5000 | synod produce t --compression none
        synod topic reassign t --to 2
        synod apply --export > f
        grep '^replicas' f   # replicas = 1
        synod apply f --dry-run   # changes: 0
        synod topic apply --file f --dry-run
        sed -i 's/replicas = 1/replicas = 2/' f
        synod cluster reassignments | grep t-0
        synod apply f --yes   # ~ replicas of topic t 1 -> 2
        synod topic alter t --unset follower.replication.throttled.replicas
        synod cluster reassignments --wait
        synod apply --export | grep '^replicas'   # replicas = 2"#;
    transcript(&site, &broker, script);
}
