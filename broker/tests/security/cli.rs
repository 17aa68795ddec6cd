//! CLI commands against secured brokers.

use std::net::TcpListener;

use serde_json::json;
use synod_client::Cluster;
use synod_client::admin::{Admin, ConfigChange, ConfigResource};
use synod_client::security::{pem, provider};
use synod_wire::ErrorCode;

use super::site::{PASSWORD, Site};
use crate::support::broker::Broker;
use crate::support::cli::json;
use crate::support::issuer::Issuer;

/// A broker with rules, whose super user is the profile in use.
pub(crate) fn closed(settings: &str) -> (Site, Broker) {
    let site = Site::new();
    site.run("synod user create admin --data-dir data < password");
    let broker = site.start(&format!(
        "listeners=SASL_SSL://127.0.0.1:0,SSL://127.0.0.1:0 listener.SSL.tls.client_auth=required \
         acl.enabled=true acl.super_users=User:admin groups.initial_rebalance_delay=0ms {settings}"
    ));
    site.run(&format!(
        "synod profile set admin -b {} --tls-authority tls/ca.pem --user admin
         synod profile set admin --password-file password
         synod profile use admin",
        broker.listener("SASL_SSL")
    ));
    (site, broker)
}

/// The command ends with this code and says these words, and no password.
#[track_caller]
pub(super) fn fails(site: &Site, command: &str, code: i32, words: &str) {
    let said = site.run(&format!("{command} 2>&1 || echo exit $?"));
    assert!(said.ends_with(&format!("exit {code}\n")) && said.contains(words), "{command}: {said}");
    assert!(!said.contains(PASSWORD), "{said}");
}

#[test]
fn every_way_to_say_who_one_is_gets_in() {
    let (site, broker) = closed("");
    let (sasl, mutual) = (broker.listener("SASL_SSL"), broker.listener("SSL"));
    // More than TLS and the kernel take at once.
    site.write("big", &format!("{}\n", "x".repeat(100_000)).repeat(80));
    site.run("synod produce orders < big; synod consume orders -e | cmp - big");
    site.run("synod bench produce -n 100 --password-file <(cat password)");
    site.run("synod acl allow CN=alice --consumer --topic orders");
    let authority = site.read("tls/ca.pem").trim().replace('\n', " \\\r\n  ");
    site.write(
        "java",
        &format!(
            "bootstrap.servers={sasl}\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config=Module required username=\"admin\" password=\"{PASSWORD}\";\n\
         ssl.truststore.certificates={authority}"
        ),
    );
    // The profile in use would log in, which this port refuses.
    let alice =
        "--tls-authority tls/ca.pem --tls-certificate tls/alice.pem --tls-key tls/alice.key";
    assert!(site.run(&format!("synod topic list -b {mutual} {alice}")).contains("orders"));
    assert_eq!(json(&site.run("synod profile list -J"))[0]["in_use"], true);
    site.run("synod profile use --none");
    let variables = format!(
        "SYNOD_BROKERS={sasl} SYNOD_CLIENT_TLS_CA=tls/ca.pem SYNOD_CLIENT_USER=admin \
         SYNOD_CLIENT_PASSWORD={PASSWORD} SYNOD_CLIENT_MECHANISM=scram-sha-256"
    );
    for command in [
        "synod topic list --command-config java",
        "cd tls; SYNOD_PROFILE=admin synod topic list",
        &format!("SYNOD_BROKERS={mutual} SYNOD_CLIENT_USER=bob synod topic list --profile admin"),
        &format!("{variables} synod topic list"),
        "_SYNOD_COMPLETE=bash _CLAP_COMPLETE_INDEX=4 synod -- synod consume --profile admin ord",
    ] {
        assert!(site.run(command).contains("orders"), "{command}");
    }
    let shown = "synod consume --help; synod profile set admin; synod profile show admin";
    assert!(!site.run(&format!("export {variables}; {shown}")).contains(PASSWORD));
    fails(&site, "synod topic list --profile admin --user bob", 2, "bob needs --password-file");
    fails(&site, "synod profile delete admin; synod doctor --profile admin", 2, "no profile admin");
}

#[test]
fn connections_and_broker_settings_need_permissions_on_the_cluster() {
    let (site, broker) = closed("");
    let alice = format!(
        "-b {} --tls-ca tls/ca.pem --tls-certificate tls/alice.pem --tls-key tls/alice.key",
        broker.listener("SSL")
    );
    for command in ["connections", "config get", "config set max.connections=9"] {
        fails(
            &site,
            &format!("synod cluster {command} {alice}"),
            1,
            "CLUSTER_AUTHORIZATION_FAILED",
        );
    }
    site.run(
        "synod acl allow CN=alice --cluster --operation describe --operation describe-configs",
    );
    let listed =
        json(&site.run(&format!("synod cluster connections -J --principal CN=alice {alice}")));
    let own = &listed["connections"][0];
    assert_eq!(
        json!([own["principal"], own["listener"], own["tls"]]),
        json!(["User:CN=alice", "SSL", true])
    );
    assert!(site.run("synod cluster connections --listener sasl_ssl").contains("User:admin"));
    site.run(&format!("synod cluster config get {alice}"));
    let set = format!("synod cluster config set max.connections=9 {alice}");
    fails(&site, &set, 1, "CLUSTER_AUTHORIZATION_FAILED");
}

#[test]
fn a_token_gets_in_and_what_has_no_rule_is_open_if_that_is_asked_for() {
    let (issuer, keys) = (Issuer::new(), tempfile::tempdir().expect("a directory"));
    let (site, _broker) = closed(&format!(
        "sasl.mechanisms=SCRAM-SHA-512,OAUTHBEARER allow.everyone.if.no.acl.found=true {} \
         open_ports=SASL_SSL",
        issuer.publish(keys.path()).join(" ")
    ));
    site.write("token", &format!("{}\r\n", issuer.token("carol")));
    site.write("forged", &Issuer::new().token("carol"));
    site.run("echo hi | synod produce open --token-file token");
    fails(&site, "echo hi | synod produce open --token-file forged", 1, "cannot authenticate");
    site.run("synod acl allow bob --producer -t open");
    let produce = "echo hi | synod produce open --token-file token";
    fails(&site, produce, 1, "TOPIC_AUTHORIZATION_FAILED");
    site.run(&format!("synod acl allow carol --producer -t open; {produce}"));
}

#[tokio::test]
async fn draining_through_a_setting_needs_alter_on_the_cluster() {
    let (site, broker) = closed("");
    site.run("synod user create bob < password; synod acl allow bob --cluster -o alter_configs");
    let config = site.user(broker.listener("SASL_SSL"), "bob");
    let admin = Admin::new(Cluster::connect(config).await.expect("bob authenticates"));
    let alter = async |change| {
        let altered = admin.alter_config(&ConfigResource::Broker(1), &[change], false).await;
        altered.err().map(|error| error.code())
    };
    let set = |name: &str, value: &str| ConfigChange::Set(name.into(), value.into());
    assert_eq!(alter(set("max.connections", "99")).await, None);
    for name in ["synod.drained", "synod.maintenance", "synod.rebalancing"] {
        for change in [set(name, "true"), ConfigChange::Unset(name.into())] {
            let denied = Some(Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED));
            assert_eq!(alter(change).await, denied, "{name}");
        }
    }
    site.run("synod acl allow bob --cluster -o alter");
    assert_eq!(alter(set("synod.drained", "true")).await, None);
}

#[test]
fn setting_a_schedule_target_needs_write_on_it() {
    let (site, _broker) = closed("");
    site.run(
        "synod user create bob < password; synod topic create due old
         synod acl allow bob -t new -t old -o all",
    );
    let commands = ["create new -c", "alter old --set"].map(|command| {
        format!("synod topic {command} schedule.target=due --user bob --password-file password")
    });
    commands.iter().for_each(|command| fails(&site, command, 1, "TOPIC_AUTHORIZATION_FAILED"));
    site.run(&format!("synod acl allow bob -t due -o write\n{}", commands.join("\n")));
}

#[test]
fn users_rules_and_quotas_come_and_go() {
    let (site, _broker) = closed("");
    let count = |command: &str| json(&site.run(command)).as_array().expect("a list").len();
    let bob =
        |command: &str| format!("echo hi | synod {command} --user bob --password-file password");
    site.run("synod user create bob < password");
    assert_eq!(count("synod user list -J"), 2);
    fails(&site, &bob("produce shop.a"), 1, "TOPIC_AUTHORIZATION_FAILED");
    site.run("synod acl allow bob --producer --consumer -t shop. -g shop. --prefixed");
    site.run(&bob("produce shop.a"));
    site.run("synod acl deny bob --producer -t shop.a --host 127.0.0.1");
    fails(&site, &bob("produce shop.a"), 1, "TOPIC_AUTHORIZATION_FAILED");
    assert_eq!(site.run(&bob(r"consume shop.a -e -g $'shop.\e[2J\xc2\x9b'")), "hi\n");
    let shown =
        r"synod group list; synod group list -J; synod group describe $'shop.\e[2J\xc2\x9b'";
    let shown = site.run(shown);
    assert!(shown.contains(r"shop.\u{1b}[2J") && !shown.contains(['\x1b', '\u{9b}']), "{shown:?}");
    fails(&site, &bob("consume shop.a -e -g other"), 1, "GROUP_AUTHORIZATION_FAILED");
    fails(&site, &bob("acl list"), 1, "CLUSTER_AUTHORIZATION_FAILED");
    // Sizes need Describe on the cluster.
    let listed = json(&site.run(&bob("topic list shop.a -J")));
    assert_eq!((&listed[0]["name"], &listed[0]["size"]), (&json!("shop.a"), &json!(null)));
    // What one may not see is not wrong with the cluster.
    site.run(&bob("doctor"));
    site.run(&bob("cluster health"));

    assert_eq!(count("synod acl list -t shop.a -J"), 6);
    assert_eq!(count("synod acl delete -t shop.a -J"), 2, "not those of the prefix");
    fails(&site, "synod acl delete -t shop.a", 1, "no ACL matches exactly");
    fails(&site, "synod acl delete", 2, "specify a principal");
    fails(&site, "synod acl allow bob -o read -t 'shop.*'", 2, "--prefixed");
    assert_eq!(count("synod acl delete User:bob -J"), 5);

    site.run("synod quota set --for-user bob --each-client producer_byte_rate=1MB");
    site.run("synod quota set --each-ip connection_creation_rate=1000");
    let entity = json!({ "user": "bob", "client-id": null });
    let quotas = json!([{ "entity": entity, "key": "producer_byte_rate", "value": 1e6 }]);
    assert_eq!(json(&site.run("synod quota list --for-user bob -J")), quotas);
    assert_eq!(json(&site.run("synod quota delete --for-user bob --each-client -J")), quotas);
    assert_eq!(count("synod quota list -J"), 1);

    site.run("synod user delete bob nobody --if-exists");
    fails(&site, &bob("topic list"), 1, "cannot authenticate");
}

#[test]
#[ignore = "interop: needs openssl"]
fn a_subject_as_keytool_prints_it_matches_its_certificate() {
    let (site, broker) = closed("");
    site.run(
        "openssl req -new -key tls/alice.key -subj /O=shop/CN=till |
         openssl x509 -req -CA tls/ca.pem -CAkey tls/ca.key -out till.pem \\
           -extfile <(echo extendedKeyUsage=clientAuth)
         synod acl allow '*' --producer -t orders",
    );
    let produce = format!(
        "echo hi | synod produce orders -b {} --tls-authority tls/ca.pem \
         --tls-certificate till.pem --tls-key tls/alice.key",
        broker.listener("SSL")
    );
    site.run("synod acl deny 'CN=till, O=shop' -o write -t orders");
    fails(&site, &produce, 1, "AUTHORIZATION_FAILED");
    site.run(&format!("synod acl delete 'CN=till, O=shop'; {produce}"));
    let warning = site.run("synod acl deny 'O = shop, CN = till' -o write -t orders 2>&1");
    assert!(warning.contains("may match no client"), "{warning}");
    for command in ["set producer_byte_rate=1MB", "list", "delete"] {
        let quotas = site.run(&format!("synod quota {command} --for-user 'CN=till, O=shop' -J"));
        assert_eq!(json(&quotas)[0]["entity"]["user"], "CN=till,O=shop");
    }
}

/// What a command prints on a terminal on which `typed` is typed.
fn on_terminal(site: &Site, typed: &str, command: &str) -> String {
    site.write("command", command);
    site.run(&format!("echo {typed} | script -qc 'bash command' /dev/null"))
}

#[test]
#[ignore = "interop: needs script"]
fn replacing_a_password_or_deleting_the_last_super_user_warns_and_asks() {
    let (site, _broker) = closed("acl.super_users=User:admin;User:root;User:CN=alice");
    site.write("other", "another");
    assert!(!site.run("synod user create root < password 2>&1").contains("warning"));
    let replace = "synod user create root --new-password-file other";
    assert!(on_terminal(&site, "n", replace).contains("nothing was changed"));
    assert_eq!(json(&site.run(&format!("{replace} --if-not-exists -J")))["outcome"], "exists");
    site.run("synod user list --user root --password-file password");
    let said = site.run(&format!("{replace} -J 2>&1"));
    assert!(
        said.contains("replaces its password") && said.contains(r#""replaced": true"#),
        "{said}"
    );
    site.run("synod user list --user root --password-file other; synod user create bob < other");

    let said = on_terminal(&site, "n", "synod user delete admin root");
    assert!(said.contains("last super user") && said.contains("nothing was changed"), "{said}");
    assert_eq!(site.run("synod user delete root 2>&1"), "deleted user root\n");
    let said = site.run("synod user delete admin 2>&1");
    assert!(said.contains("last super user") && said.contains("deleted user admin"), "{said}");
}

#[test]
#[ignore = "interop: needs script"]
fn consume_escapes_control_characters_on_a_terminal_only() {
    let (site, broker) = (Site::new(), Broker::start());
    let topic = format!("t -b {}", broker.kafka());
    site.run(&format!(
        r"printf '\e[1m:\e]0;x\a\xc2\x9b\tü\n\x9b:\x9b\n' > records
          synod produce {topic} -K : -H $'\e=\e' < records
          synod consume {topic} -e -K : | cmp - records"
    ));
    let shown = on_terminal(&site, "", &format!(r"synod consume {topic} -e -f '%h %k %s\n'"));
    let wanted = [r"\u{1b}=\u{1b} \u{1b}[1m \u{1b}]0;x\u{7}\u{9b}", "\tü"].concat();
    assert!(shown.contains(&wanted) && shown.contains(r" \x9b \x9b"), "{shown:?}");
    let shown = on_terminal(&site, "", &format!("synod consume {topic} -e -J"));
    assert!(shown.contains(r"\u009b") && !shown.contains(['\x1b', '\u{9b}']), "{shown:?}");
}

#[test]
fn cas_in_ssl_cert_dir_are_trusted() {
    let site = Site::new();
    let broker = site.start("listeners=SSL://127.0.0.1:0");
    site.run("synod cert other; mkdir -p cas/folder; cd cas; ln -s ../tls/ca.pem 1.0; mkfifo pipe; echo > x");
    let list =
        format!("SSL_CERT_FILE=other/ca.pem synod topic list --tls -b {}", broker.listener("SSL"));
    fails(&site, &list, 1, "unknown CA");
    site.run(&format!("SSL_CERT_DIR=absent:cas {list}"));
}

#[test]
fn the_doctor_explains_failed_handshakes_and_gets_into_a_closed_http_port() {
    let (site, broker) = closed("http.tls=true http.token_file=~password");
    assert!(site.doctor("").contains("--http-token-file"));
    assert!(site.doctor("--http-token-file password").contains(" ready\n"));
    fails(&site, "synod doctor --token-file password", 1, "not OAUTHBEARER");
    site.run("synod profile use --none; synod cert other --users eve");
    let (plain, sasl, mutual) =
        (broker.kafka(), broker.listener("SASL_SSL"), broker.listener("SSL"));
    let eve = "--tls-authority tls/ca.pem --tls-certificate other/eve.pem --tls-key other/eve.key";
    for (address, flags, words) in [
        (sasl, "", "this port uses TLS"),
        (plain, "--tls-authority tls/ca.pem", "does not use TLS"),
        (sasl, "--tls-authority tls/ca.pem", "requires SASL (SCRAM"),
        (plain, "--user admin --password-file password", "does not use SASL"),
        (sasl, "--tls-authority other/ca.pem", "unknown CA"),
        (mutual, "--tls-authority tls/ca.pem", "needs a client certificate"),
        (mutual, eve, "does not trust the CA"),
    ] {
        fails(&site, &format!("synod doctor -b {address} {flags}"), 1, words);
    }
    fails(&site, "cp other/ca.key tls; synod cert tls", 1, "not a pair");
}

#[test]
fn certificates_of_another_time_or_host_are_explained() -> Result<(), Box<dyn std::error::Error>> {
    let site = Site::new();
    site.write("any", "security.protocol=SSL\nssl.endpoint.identification.algorithm=");
    for (years, flags, words) in [
        ([2000, 2001], "own.pem", "expired"),
        ([2000, 2001], "own.pem --command-config any", "expired"),
        ([2998, 2999], "own.pem", "the local clock"),
        ([2000, 2999], "own.pem", "is for mq.lan, not 127.0.0.1"),
        ([2000, 2999], "tls/ca.pem --command-config any", "unknown CA"),
        // The handshake is all that this server does.
        ([2000, 2999], "own.pem --command-config any", "ended"),
    ] {
        let key = rcgen::KeyPair::generate()?;
        let mut params = rcgen::CertificateParams::new(["mq.lan".to_owned()])?;
        [params.not_before, params.not_after] = years.map(|year| rcgen::date_time_ymd(year, 1, 1));
        let certificate = params.self_signed(&key)?;
        site.write("own.pem", &certificate.pem());
        let key = pem::private_key(key.serialize_pem().as_bytes())?;
        let config = rustls::ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![certificate.into()], key)?;
        let mut tls = rustls::ServerConnection::new(config.into())?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        std::thread::spawn(move || tls.complete_io(&mut listener.accept()?.0));
        fails(&site, &format!("synod doctor -b {address} --tls-authority {flags}"), 1, words);
    }
    Ok(())
}

#[test]
fn deleted_topics_are_listed_restored_and_purged_by_the_acls_of_their_names() {
    let (site, broker) = closed("");
    site.run("synod user create bob < password; synod topic create a b; synod topic delete a b");
    let allow = |operation, topic| {
        site.run(&format!("synod acl allow bob --operation {operation} --topic {topic}"))
    };
    let bob = |command| format!("synod topic {command} --user bob --password-file password");
    assert_eq!(json(&site.run(&bob("list --deleted -J"))), json!([]));
    fails(&site, &bob("undelete a"), 1, "no such deleted topic");
    for (operation, topic) in [("describe", "a"), ("create", "a"), ("delete", "b")] {
        allow(operation, topic);
    }
    for command in ["undelete a", "undelete b", "purge a"] {
        fails(&site, &bob(command), 1, "TOPIC_AUTHORIZATION_FAILED");
    }
    allow("delete", "a");
    for (command, line) in [("undelete a", "topic undelete"), ("purge b", "topic purge")] {
        site.run(&bob(command));
        let log = broker.stderr();
        assert!(log.lines().any(|it| it.contains(line) && it.contains("User:bob")), "{log}");
    }
}
