//! `synod debug bundle`: its contents, which must include no secret.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;

use serde_json::{Value, json};

use super::site::{PASSWORD, Site};
use crate::support::cli::json;
use crate::support::issuer::Issuer;

/// Every planted secret, record and KV entry contains this word.
const PLANTED: &str = "planted";

/// Writes a bundle and unpacks it into `out`. Returns the manifest and the text of all files.
fn bundle(site: &Site, flags: &str) -> (Value, String) {
    site.run(&format!(
        "rm -rf out b.tar.gz; umask 0
         PATH=$PWD/bin:$PATH
         export SYNOD_CLIENT_ID='app token=planted-5' API_KEY=planted-6
         synod debug bundle -o b.tar.gz {flags}
         mkdir out; tar -xzf b.tar.gz -C out --strip-components=1"
    ));
    let mode = fs::metadata(site.path("b.tar.gz")).expect("the archive").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    (json(&site.read("out/manifest.json")), site.run("find out -type f -exec cat {} +"))
}

fn assert_absent(all: &str, secrets: &[&str]) {
    let leaked: Vec<_> =
        all.lines().filter(|line| secrets.iter().any(|it| line.contains(it))).collect();
    assert!(leaked.is_empty(), "{leaked:#?}");
}

#[test]
fn the_bundle_of_a_secured_broker_is_complete_and_holds_no_secret_or_record() {
    let (site, token) = (Site::new(), Issuer::new().token("bob"));
    site.write("tokens", "planted-http-token-0123456789\n");
    site.run("synod user create admin --data-dir data < password");
    // The port is ours, and never responds.
    let idp = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let jwks = format!("{}/keys", idp.local_addr().expect("an address"));
    let broker = site.start(&format!(
        "listeners=SASL_SSL://127.0.0.1:0 acl.enabled=true acl.super_users=User:admin \
         sasl.mechanisms=PLAIN,SCRAM-SHA-512 http.tls=true http.token_file=~tokens \
         kv_listen=127.0.0.1:0 kv.protocol=SASL_SSL logging.level=debug audit.level=trace \
         oauth.jwks=https://app:planted-1@{jwks}?key=planted-2 peers.key=planted-key \
         groups.offsets_partitions=1 groups.initial_rebalance_delay=0ms"
    ));
    site.run(&format!(
        "synod profile set admin -b {} --tls-ca tls/ca.pem --user admin --password-file password
         synod profile use admin
         echo planted-record-key:planted-value | synod produce orders -K : -H h=planted-header
         synod consume orders --group billing -o beginning -c 1
         echo planted-unread | synod produce orders
         synod kv put planted-kv-key planted-kv-value --profile admin --endpoints {}
         echo planted-scram | synod user create bob
         SYNOD_CLIENT_PASSWORD=planted-wrong synod topic list --user planted-as-user || true
         synod cluster config set 'sasl.kerberos.kinit.cmd=kinit --password=planted-3' \
             config.providers=https://u:planted-4@vault.invalid ssl.provider={token}",
        broker.listener("SASL_SSL"),
        broker.kv(),
    ));
    let (log, key) = (broker.stderr(), site.read("tls/node-1.key"));
    assert!(log.contains("planted-as-user"), "the audit log is part of stderr");
    let panic = "thread 'a' panicked at b:\nthe reason\n";
    let quoted = key.replace('\n', "\\n");
    site.write(
        "log",
        &format!("{log}{panic}{key}planted-by-another-program\nsynod: cannot read {quoted}\n"),
    );
    let flags = "--data-dir data --log-file log --http-token-file tokens";
    let (manifest, all) = bundle(&site, flags);
    assert_eq!(manifest["missing"], json!([]));
    for (file, fact) in [
        ("version.json", env!("CARGO_PKG_VERSION")),
        ("doctor.json", "\"ready\""),
        ("cluster/health.json", "\"healthy\""),
        ("cluster/topics.json", "\"orders\""),
        ("cluster/groups.json", "\"lag\": 1"),
        ("cluster/connections.json", "app token=[redacted]"),
        ("cluster/config.json", "kinit --password=[redacted]"),
        ("metrics/broker-1.txt", "kafka_brokers 1"),
        ("local/config.json", &format!("https://[redacted]@{jwks}?[redacted]")),
        ("local/process.txt", "Max open files"),
        ("local/system.txt", "MemTotal"),
        ("local/data-dir.txt", " lock\n"),
        ("local/broker.log", "synod_server"),
        ("local/broker.log", panic),
    ] {
        assert!(site.read(&format!("out/{file}")).contains(fact), "{file} lacks {fact}");
    }
    let body = key.lines().filter(|line| !line.starts_with("-----") && line.len() > 8);
    assert_absent(
        &all,
        &body.chain([PLANTED, PASSWORD]).chain(token.split('.')).collect::<Vec<_>>(),
    );
}

#[test]
fn without_a_cluster_the_bundle_has_the_local_files_and_lists_the_rest() {
    let site = Site::new();
    let mut broker = site.start("");
    site.run(&format!("echo planted-record | synod produce orders -b {}", broker.kafka()));
    broker.kill();
    // It accepts connections and never responds, so only the time limit ends the command.
    let hung = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = hung.local_addr().expect("an address");
    let flags = format!("-b {address} --timeout 86400 --time-limit 2 --config synod.toml");
    let missing = |manifest: &Value| -> Vec<String> {
        let all = manifest["missing"].as_array().expect("a list").iter();
        all.map(|it| it["file"].as_str().expect("a name").into()).collect()
    };
    site.write("synod.toml", "data_dir = 'data'\nhttp.token_file = 'planted-token'");
    let journal = "echo $1; echo synod: cannot read planted-token; echo INFO audit: user=planted";
    site.run(&format!("mkdir bin; printf '#!/bin/sh\n{journal}' > bin/journalctl; chmod +x bin/*"));
    let (manifest, all) = bundle(&site, &format!("{flags} --unit mq"));
    assert_eq!(
        missing(&manifest),
        ["cluster/", "doctor.json", "local/config.json", "local/process.txt"]
    );
    assert_eq!(site.read("out/local/broker.log"), "--unit=mq\nsynod: cannot read [redacted]\n");
    assert_absent(&all, &[PLANTED]);
    site.write("synod.toml", "shards = 'planted-value'\n[planted");
    let segment = site.run("grep -rl planted-record data | head -1");
    let (manifest, all) =
        bundle(&site, &format!("{flags} --data-dir data --log-file {}", segment.trim()));
    let expected =
        ["cluster/", "doctor.json", "local/broker.log", "local/config.json", "local/process.txt"];
    assert_eq!(missing(&manifest), expected);
    assert_absent(&all, &[PLANTED]);
    for (output, reason) in
        [("b.tar.gz", "already exists"), ("none/b", "cannot write"), ("- -J", "--json")]
    {
        let said =
            site.run(&format!("synod debug bundle {flags} -o {output} 2>&1 || echo exit $?"));
        assert!(said.contains(reason) && said.ends_with("exit 2\n"), "{said}");
    }
}

#[test]
fn config_check_prints_no_secret_of_a_valid_or_invalid_value() {
    let site = Site::new();
    for setting in [
        "console.registry_url=https://me:planted@registry.invalid",
        "console.registry_url=me:planted@registry.invalid",
        "oauth.jwks=https://issuer.invalid/keys?key=planted",
        "listener.plaintext.oauth.jwks=https://me:planted@issuer.invalid",
        "tls.key=-----BEGIN PRIVATE KEY-----planted",
        "listener.plaintext.tls.key=-----BEGIN PRIVATE KEY-----planted",
    ] {
        for format in ["", "--json"] {
            let flags =
                format!("--set listeners=PLAINTEXT://127.0.0.1:0 --set '{setting}' {format}");
            let shown = site.run(&format!("synod config check {flags} 2>&1 || true"));
            assert!(shown.contains("[redacted]") && !shown.contains("planted"), "{shown}");
        }
    }
}
