//! A permission reaches no further than its grant.

use synod_client::admin::Admin;
use synod_client::security::{Acl, Operation, PatternType, Permission, ResourceType};
use synod_client::wire::messages::metadata::MetadataRequest;
use synod_client::{Cluster, Error};

use super::cli::{closed, fails};
use super::site::{PASSWORD, Site, connect, until};
use crate::console::http::Http;
use crate::support::broker::Broker;
use crate::support::requests::until_ok;

fn with_bob(settings: &str) -> (Site, Broker) {
    let (site, broker) = closed(&format!("groups.offsets_partitions=1 {settings}"));
    site.run("synod user create bob < password");
    (site, broker)
}

fn as_bob(command: &str) -> String {
    let (name, rest) = command.split_once(" -- ").unwrap_or((command, ""));
    let separator = if rest.is_empty() { "" } else { "--" };
    format!("synod {name} --user bob --password-file password {separator} {rest}")
}

#[test]
fn kv_store_needs_an_acl_with_its_name_and_obeys_any_denial() {
    let (site, _broker) = with_bob("kv_listen=127.0.0.1:0");
    site.run(
        "synod kv put password sesame; synod acl allow bob --cluster -o describe
         synod acl allow bob -t '*' -o all; synod acl allow bob -t __ --prefixed -o all",
    );
    fails(&site, &as_bob("kv get password"), 1, "permission denied");
    site.run("synod acl allow bob -t __synod_kv -o read");
    assert!(site.run(&as_bob("kv get password")).contains("sesame"));
    fails(&site, &as_bob("kv put password other"), 1, "permission denied");
    site.run("synod acl deny bob -t '*' -o read");
    fails(&site, &as_bob("kv get password"), 1, "permission denied");
}

#[test]
fn host_of_an_acl_applies_to_the_caller_of_the_console() {
    let (site, broker) = with_bob("console.proxies=127.0.0.1 kv_listen=127.0.0.1:0");
    site.run(
        "echo card | synod produce pay; synod kv put a b; synod acl allow bob --cluster -o describe
         synod acl allow bob -t pay,__synod_kv -o read --host 192.0.2.1",
    );
    let local = Http::new(broker.http()).as_user("bob", PASSWORD);
    let from = |address| local.with("x-forwarded-for", address);
    for path in ["/api/v1/topics/pay/records", "/console/keys"] {
        let statuses = [from("192.0.2.1"), from("192.0.2.1, 192.0.2.2"), local.clone()];
        assert_eq!(statuses.map(|http| http.get(path).status), [200, 403, 403], "{path}");
    }
    assert!(broker.stderr().contains("host=192.0.2.2"));
}

#[tokio::test]
async fn client_cannot_name_a_caller() {
    let (site, broker) = with_bob("");
    let address = broker.listener("SASL_SSL");
    let mut config = site.user(address, "bob");
    config.caller = Some("192.0.2.1/forged".into());
    assert!(matches!(connect(address, &config).await, Err(Error::Broker { .. })));
}

#[tokio::test]
async fn deletion_closes_the_connections_of_that_user_alone() {
    let (site, broker) = with_bob("");
    let address = broker.listener("SASL_SSL");
    let admin = connect(address, &site.user(address, "admin")).await.unwrap();
    let bob = connect(address, &site.user(address, "bob")).await.unwrap();
    let mutual = broker.listener("SSL");
    let alice = connect(mutual, &site.client(mutual, "tls", Some("tls/alice"))).await.unwrap();
    site.run("synod user create admin --yes < password; synod user delete bob --yes");
    until("the connection is closed", async || bob.is_closed()).await;
    for connection in [admin, alice] {
        connection.send(&MetadataRequest::default()).await.unwrap();
    }
}

#[test]
fn scheduled_topic_takes_records_only_from_those_who_may_write_to_each_target() {
    let (site, broker) = with_bob("");
    site.run(
        "synod topic create payouts; synod topic create soon -c schedule.target=payouts
         synod topic create later -c schedule.target=soon; synod queue create later
         synod acl allow bob -t later,soon,payouts -o write",
    );
    let produce = format!("echo pay | {}", as_bob("produce later"));
    let http = Http::new(broker.http()).as_user("bob", PASSWORD);
    let send = || http.send("POST", "/api/v1/queues/later/send", "pay");
    site.run(&produce);
    assert_eq!(send().status, 200, "{:?}", send());
    site.run("synod acl deny bob -t payouts -o write");
    fails(&site, &produce, 1, "User:bob lacks the permission Write on topic payouts");
    assert!(send().body.contains("lacks the permission Write on topic payouts"), "{:?}", send());
}

#[test]
fn timeline_shows_no_event_that_another_user_has_loaded() {
    let (site, broker) = with_bob("");
    site.run(
        "synod acl allow bob --cluster -o describe; echo a | synod produce pay
         synod consume pay -g secret-group -o beginning --count 1",
    );
    let overview = |user| Http::new(broker.http()).as_user(user, PASSWORD).get("/console/").body;
    until_ok(|| i16::from(!overview("admin").contains("secret-group")));
    let page = overview("bob");
    assert!(page.contains("Timeline") && !page.contains("secret-group"), "{page}");
}

#[tokio::test]
async fn acl_for_a_name_with_a_space_is_rejected() {
    let (site, broker) = with_bob("");
    for names in ["bob -t 'orders '", "bob -t 'a, b'", "bob -g ' billing'", "'bob ' -t orders"] {
        fails(&site, &format!("synod acl deny {names} -o read"), 2, "ends with a space");
    }
    let config = site.user(broker.listener("SASL_SSL"), "admin");
    let admin = Admin::new(Cluster::connect(config).await.unwrap());
    for (pattern_type, name, is_valid) in [
        (PatternType::Literal, "orders ", false),
        (PatternType::Literal, ".", false),
        (PatternType::Prefixed, "orders*", false),
        (PatternType::Prefixed, ".", true),
        (PatternType::Literal, "*", true),
    ] {
        let acl = Acl {
            resource_type: ResourceType::Topic,
            pattern_type,
            name: name.into(),
            principal: "User:bob".into(),
            host: "*".into(),
            operation: Operation::Read,
            permission: Permission::Deny,
        };
        assert_eq!(admin.create_acls(&[acl]).await.is_ok(), is_valid, "{name}");
    }
}

#[test]
fn each_role_of_a_queue_does_its_work_without_a_denial_and_no_other() {
    let (site, broker) = with_bob("");
    site.run("synod queue create mail --topic letters --max-deliveries 2 --backoff 0");
    let send = as_bob("queue send mail hello");
    let work = as_bob("queue work mail --count 2 -- false");
    let redrive = as_bob("queue redrive mail");
    let denials = || broker.stderr().matches("audit: denied").count();
    for (role, allowed, denied) in [
        ("--sender", format!("{send}; {send} --delay 1h"), &work),
        ("--worker", work.clone(), &redrive),
        (
            "--operator",
            format!("{redrive}; {}", as_bob("queue purge mail --yes")),
            &as_bob("user list"),
        ),
    ] {
        site.run(&format!("synod acl allow bob {role} --queue mail"));
        let before = denials();
        site.run(&allowed);
        fails(&site, &as_bob("acl list"), 1, "lacks the permission Describe on the cluster");
        // The log is in order, so this denial comes after any of the role's.
        until_ok(|| i16::from(denials() == before));
        assert_eq!(denials(), before + 1, "{}", broker.stderr());
        fails(&site, denied, 1, "User:bob lacks the permission");
        site.run("synod acl delete bob --yes");
    }
    site.run(&format!("synod acl allow bob --producer --topic letters; {send}"));
}

#[test]
fn denied_pages_name_the_permission() {
    let (site, broker) = with_bob("kv_listen=127.0.0.1:0");
    site.run("synod topic create pay");
    let bob = Http::new(broker.http()).as_user("bob", PASSWORD);
    let pages = "broker?id=1 brokers reassignments settings connections mirrors backups keys locks acls \
                 users quotas topic?name=pay group?id=g queue?id=g";
    for page in pages.split_whitespace() {
        let reply = bob.get(&format!("/console/{page}"));
        assert!(reply.body.contains("User:bob lacks the permission"), "{page}: {reply:?}");
    }
}

#[test]
fn apply_sets_only_changed_passwords_and_prunes_users_only_if_it_has_some() {
    let (site, _broker) = with_bob("");
    let acl = "[[acl]]\nallow = 'anne'\nconsumer = true\ntopic = 'pay'\n";
    site.write("acls", acl);
    site.write("users", &format!("[user.ann]\npassword-variable = 'ANN'\n{acl}"));
    let apply = |password, file| site.run(&format!("ANN={password} synod apply {file} --yes 2>&1"));
    assert!(apply("one", "acls --prune").contains("the user anne, who does not exist"));
    assert!(site.run("synod user list").contains("bob"));
    assert!(apply("one", "users").contains("+ user ann"));
    assert!(apply("one", "users").contains("changes: 0"));
    let changed = apply("s3same", "users --prune");
    assert!(changed.contains("- user bob\n~ password of user ann\nchanges: 2"), "{changed}");
    assert!(!changed.contains("s3same"), "{changed}");
    site.run("synod topic list --user ann --password-file <(echo s3same)");
    site.write("users", &format!("[user.anne]\npassword-file = 'password'\n[user.ann]\n{acl}"));
    assert!(!apply("", "users").contains("warning"));

    for (entry, code, words) in [
        ("", 1, "does not exist; give it a password-file"),
        ("password = 'a-word-for-no-log'", 2, "expected password-file"),
        ("password-file = 'absent'", 2, "absent"),
        ("password-variable = 'UNSET'", 2, "UNSET: environment variable not found"),
    ] {
        site.write("users", &format!("[user.new]\n{entry}\n"));
        fails(&site, "synod apply users --yes", code, words);
    }
}
