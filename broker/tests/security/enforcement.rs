//! ACL enforcement as a setting of the cluster.

use super::cli::{closed, fails};
use super::site::{Site, until};
use crate::support::broker::Broker;
use crate::support::cli::{feed, printed, run};

const ENFORCING: &str = "--set=acl.super_users=User:ANONYMOUS";
const JOINABLE: &str = "--set=peers.allow_unauthenticated_join=true";

fn enforces(broker: &Broker) -> bool {
    !String::from_utf8_lossy(&run(broker, &["acl", "list"]).stderr).contains("SECURITY_DISABLED")
}

#[test]
fn super_users_alone_enforce_acls_and_contradict_a_disabled_setting() {
    let site = Site::new();
    site.run("for name in admin bob; do synod user create $name --data-dir data <password; done");
    let refusal = site.try_start("acl.enabled=false acl.super_users=User:admin").unwrap_err();
    assert!(refusal.stderr.contains("acl.enabled = \"false\": expected true"), "{refusal:?}");
    let broker = site.start("listeners=SASL_PLAINTEXT://127.0.0.1:0 acl.super_users=User:admin");
    let command = "synod user create admin --user bob --password-file password <password -b";
    fails(
        &site,
        &format!("{command} {}", broker.listener("SASL_PLAINTEXT")),
        1,
        "lacks the permission Alter",
    );
}

#[tokio::test]
async fn enforcement_starts_with_the_first_broker_and_ends_with_the_last() {
    let site = Site::new();
    let first = Broker::start_with(&[JOINABLE, "--set=acl.enabled=false"]);
    let peer = first.peer().to_owned();
    let start_second = |setting| {
        Broker::start_in_with(&site.path("2"), &["--node-id=2", "--join", &peer, JOINABLE, setting])
    };
    assert!(!enforces(&first));
    let mut second = start_second(ENFORCING);
    until("the first broker enforces", async || enforces(&first)).await;
    // It has inherited the super user too.
    printed(&first, &["acl", "list"]);

    second.terminate();
    let mut second = start_second("--set=rack=without-acl-settings");
    assert!(enforces(&first) && enforces(&second));
    second.terminate();
    let second = start_second("--set=acl.enabled=false");
    until("no broker enforces", async || !enforces(&first) && !enforces(&second)).await;
}

#[test]
fn removed_settings_keep_the_enforcement_and_a_super_user_gets_back_in() {
    let site = Site::new();
    let start = |args| Broker::start_in_with(&site.path("data"), args);
    let mut broker = start(&[ENFORCING]);
    feed(&broker, &["produce", "payroll"], b"secret\n");
    broker.terminate();
    let mut broker = start(&[]);
    assert!(broker.stderr().contains("if you are locked out, set acl.super_users"));
    assert!(!run(&broker, &["consume", "payroll", "--exit"]).status.success());
    broker.terminate();
    assert_eq!(printed(&start(&[ENFORCING]), &["consume", "payroll", "--exit"]), "secret\n");
}

#[test]
fn failover_is_rejected_while_copied_acls_have_no_effect() {
    let site = Site::new();
    let source = Broker::start_with(&[ENFORCING]);
    printed(&source, &["acl", "deny", "eve", "--cluster", "--operation=alter"]);
    feed(&source, &["produce", "payroll"], b"secret\n");
    let mut target = Broker::start_in_with(&site.path("data"), &[ENFORCING]);
    let mirror = |target: &Broker, words| format!("synod mirror {words} -b {}", target.kafka());
    site.run(&format!("{} --source {}", mirror(&target, "create old"), source.kafka()));
    site.run(&mirror(&target, "status old --wait"));
    drop(source);
    target.terminate();
    let target = Broker::start_in_with(&site.path("data"), &["--set=acl.enabled=false"]);
    fails(&site, &mirror(&target, "failover old --yes"), 1, "does not enforce the ACLs");
    site.run(&mirror(&target, "alter old --skip-acls"));
    site.run(&mirror(&target, "failover old --yes"));
}

#[test]
fn backup_has_no_secret_and_its_access_keys_need_the_key_file() {
    let store = "object_store.url=file://~store kv_listen=127.0.0.1:0";
    let (site, mut broker) = closed(store);
    site.run("for name in key wrong; do head -c 32 /dev/urandom | base64 >$name; done");
    let key = site.run("synod kv put a b >/dev/null; synod access-key create mailer");
    let id = &key[key.find("SYND").expect("an id")..][..20];
    assert!(site.run("synod backup create bare --wait 2>&1").contains("leaves out 1 access key"));
    broker.terminate();

    let listener = format!("listeners=SASL_SSL://127.0.0.1:0 {store}");
    let admin = |broker: &Broker, command: &str| {
        site.run(&format!(
            "synod {command} --profile admin -b {} 2>&1",
            broker.listener("SASL_SSL")
        ))
    };
    let mut broker =
        site.start(&format!("{listener} acl.super_users=User:admin backup.key_file=~key"));
    assert!(!admin(&broker, "backup create sealed --wait").contains("leaves out"));
    broker.terminate();
    site.run("! grep -rE 'secret|SYND' store");

    let restore = |settings: &str| {
        site.run("rm -r data");
        site.try_start(&format!("{listener} object_store.access=read-only {settings}"))
    };
    let refusal = restore("backup.restore=sealed backup.key_file=~wrong").unwrap_err();
    assert!(refusal.stderr.contains("lacks the key that sealed"), "{refusal:?}");
    for (settings, note) in [
        ("backup.restore=sealed backup.key_file=~key", None),
        ("backup.restore=sealed", Some("1 access key(s) of the SQS API are not restored")),
        ("backup.restore=bare backup.key_file=~key", Some("leaves out 1 access key")),
    ] {
        let broker = restore(settings).expect(settings);
        assert_eq!(admin(&broker, "access-key list").contains(id), note.is_none());
        let log = broker.stderr();
        assert!(note.map_or(!log.contains("access key"), |note| log.contains(note)), "{log}");
        // The KV store's tokens need the new secret.
        assert_eq!(admin(&broker, "kv get a").trim(), "b");
    }
}
