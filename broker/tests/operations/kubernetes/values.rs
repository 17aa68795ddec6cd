//! What the chart renders and rejects, without a cluster.

use std::process::Command;

use synod_broker::config::{Config, Layers};

use super::REPOSITORY;
use crate::interop::install;

/// Runs Helm on the chart, with values in YAML. The error is all that it printed.
fn helm(args: &[&str], values: &str) -> Result<String, String> {
    let home = tempfile::tempdir().expect("a temporary directory");
    std::fs::write(home.path().join("values.yaml"), values).expect("a file");
    let mut helm = Command::new(install::kubernetes().join("helm"));
    helm.env_clear().env("HOME", home.path()).env("KUBECONFIG", "/dev/null").current_dir(&home);
    helm.args(args).args(["--values=values.yaml", &format!("{REPOSITORY}/deploy/helm/synod")]);
    let output = helm.output().expect("helm runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

/// `template` does not connect to a cluster.
pub(crate) fn render(version: &str, values: &str) -> Result<String, String> {
    helm(&["template", "--kube-version", version, "synod"], values)
}

/// The settings that the rendered `--set` arguments give to the broker.
fn settings(manifests: &str) -> Config {
    let items = manifests.lines().filter_map(|line| line.trim().strip_prefix("- "));
    let flags = items.filter_map(|item| {
        let item = item.trim_matches('"').replace("$(POD_NAME)", "synod-0").replace("$$", "$");
        let (key, value) = item.strip_prefix("--set=")?.split_once('=')?;
        Some(("--set".into(), key.into(), value.into()))
    });
    let layers = Layers { flags: flags.collect(), ..Layers::default() };
    layers.load().unwrap_or_else(|error| panic!("{error}")).config
}

#[test]
#[ignore = "interop: needs Helm"]
fn valid_values_lint_and_render_settings_that_the_broker_accepts() {
    let node_port = "{replicas: 1, external: {type: NodePort, addresses: ['[::1]:31000']},
        config: {open_ports: [EXTERNAL]}}";
    let https = "{http: {tls: true}, tls: {secretName: a}, peerTls: {secretName: a}}";
    let public = "{tls: {secretName: public, ca: ''}, config: {open_ports: peer}}";
    let admin = "{admin: {secretName: a}, peerTls: {secretName: b}}";
    let mutual = "{replicas: 1, external: {addresses: ['a:1']}, tls: {secretName: a},
        peerTls: {secretName: a}, config: {tls: {client_auth: required}}}";
    let backups = "{objectStore: {url: 's3://a/b', secretName: keys}, backup: {interval: 1h}}";
    let extra = "{extraVolumes: [{name: v, emptyDir: {}}], extraEnv: [{name: E, value: e}],
        extraVolumeMounts: [{name: v, mountPath: /v}]}";
    for (version, values, present, absent) in [
        ("1.28.0", "{}", "kind: ClusterRole", "topology.kubernetes.io/zone']"),
        ("v1.35.1-eks-1", "{}", "labels['topology.kubernetes.io/zone']", "kind: ClusterRole"),
        ("1.35.0", "rack: {label: example.com/shelf}", "kind: ClusterRole", "kubernetes.io/zone"),
        ("1.34.0", "rack: {source: none}", "command: [synod, serve]", "SYNOD_RACK"),
        ("1.34.0", backups, "secretName: \"keys\"", "credentials_source"),
        ("1.34.0", extra, "- mountPath: /v\n", "2379"),
        ("1.34.0", extra, "- name: E\n", "HTTPS"),
        ("1.34.0", "kv: {enabled: true}", "port: 2379, targetPort: kv", "HTTPS"),
        ("1.34.0", https, "scheme: HTTPS}", "port: http}"),
        ("1.34.0", "replicas: 2", "--join=1@synod-1.", ",1@synod-1."),
        ("1.34.0", "replicas: 9", ",2@synod-2.", "3@"),
        ("1.34.0", node_port, "nodePort: 31000", "LoadBalancer"),
        ("1.34.0", public, "protocol=SSL", "ca_file"),
        ("1.35.0", admin, "protocol=SASL_PLAINTEXT", "- name: rack"),
        ("1.34.0", mutual, "LoadBalancer", "SASL"),
        ("1.34.0", "peerTls: {secretName: private}", "peers.tls=require", "protocol=SSL"),
        ("1.34.0", "{listenHost: '[::]', nodeSelector: {disk: ssd}}", "disk: ssd", "0.0.0.0"),
    ] {
        helm(&["lint", "--strict", "--kube-version", version], values).expect(values);
        let manifests = render(version, values).expect(values);
        assert!(manifests.contains(present) && !manifests.contains(absent), "{values}{manifests}");
        assert!(manifests.contains(concat!("image: \"synod:", env!("CARGO_PKG_VERSION"), '"')));
        assert!(settings(&manifests).idle_after_decommission);
    }
}

#[test]
#[ignore = "interop: needs Helm"]
fn config_values_of_every_type_reach_the_broker() {
    let values = "config:
        topic_defaults: {retention.ms: 604800000, cleanup: {policy: [compact, delete]}}
        auto_create_topics: false
        acl.super_users: ['User:a', 'User:$$b']
        rack: null";
    let config = settings(&render("1.34.0", values).expect("valid values"));
    assert_eq!(config.topic_defaults["retention.ms"], "604800000");
    assert_eq!(config.topic_defaults["cleanup.policy"], "compact,delete");
    assert_eq!((config.auto_create_topics, config.rack), (false, None));
    let users = format!("{:?}", config.acl.super_users);
    assert!(users.contains("a\"") && users.contains("$$b\""), "{users}");
}

#[test]
#[ignore = "interop: needs Helm"]
fn invalid_values_are_rejected_by_name() {
    for (values, expected) in [
        ("replica: 3", "'replica' not allowed"),
        ("http: {tls: true}", "needs tls.secretName"),
        ("replicas: 0", "/replicas"),
        ("replicas: three", "/replicas"),
        ("initialBrokers: 2", "/initialBrokers"),
        ("{replicas: 2, initialBrokers: 3}", "replicas must be at least 3"),
        ("storage: {size: 20GB}", "/storage/size"),
        ("rack: {source: zone}", "/rack/source"),
        ("tls: {enabled: true}", "'enabled' not allowed"),
        ("tls: {secretName: a, key: ../key}", "/tls/key"),
        ("peerTls: {secretName: a, ca: ''}", "/peerTls/ca"),
        ("external: {addresses: [a, b, c]}", "/external/addresses/0"),
        ("external: {addresses: ['a:1', 'b:1', 'a:1']}", "/external/addresses"),
        (
            "{external: {addresses: ['a:1', 'b:1']}, config: {open_ports: external}}",
            "an address for each of the 3 replicas",
        ),
        ("external: {addresses: ['a:1', 'b:1', 'c:1']}", "set config.open_ports: \"external\""),
        ("tls: {secretName: a}", "the peer port does not require TLS"),
        (
            "{replicas: 1, external: {addresses: ['a:1']}, peerTls: {secretName: a},
              config: {listener.external.protocol: SASL_PLAINTEXT, open_ports: http}}",
            "set config.open_ports: \"http,internal\"",
        ),
        ("config: {node_id: 1}", "config.node_id cannot be set"),
        ("config: {http: {tls: true}}", "config.http.tls cannot be set"),
    ] {
        let error = render("1.34.0", values).expect_err(values);
        assert!(error.contains(expected), "{values}: {error}");
    }
    assert!(render("1.27.0", "{}").expect_err("no pod-index label").contains("kubeVersion"));
}
