//! Finds every listening port of real brokers, and shows that it gives nothing without credentials.

use crate::interop::life::build_previous;
use crate::interop::manual::blocks;
use crate::operations::kubernetes::values::render;
use crate::operations::machines::on_machines;

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

fn run(variables: &str, script: &str) {
    let page = blocks(include_str!("../../../../docs/secured-service.md"));
    let page = Vec::from_iter(page.iter().map(|block| quoted(&block.text))).join(" ");
    on_machines(&format!("page=({page})\n{variables}\n{}\n{script}", include_str!("ports.sh")));
}

#[test]
#[ignore = "interop: needs curl, ip, and root or user namespaces"]
fn every_port_of_a_broker_without_security_is_found_open() {
    run(
        "",
        "serve a synod serve --listen 0.0.0.0:9092 --peer-listen 10.0.0.1:9192 \\
             --http-listen 0.0.0.0:9644 --set console.allow_anonymous=true
         ready a
         serves mq1:9644 /readyz
         lists_topics 10.0.0.1:9092
         serves 10.0.0.1:2379 /v3/kv/range -d '{\"key\": \"YQ==\"}'
         serves 10.0.0.1:8081 /subjects
         find_open a
         [[ $open == '2379 8081 9092 9192 9324 9644' ]]",
    );
}

#[test]
#[ignore = "interop: needs curl, ip, and root or user namespaces"]
fn secured_cluster_has_no_open_port_after_a_join_a_restore_and_a_promotion() {
    run("", include_str!("page.sh"));
}

#[test]
#[ignore = "interop: needs Helm, curl, ip, and root or user namespaces"]
fn secured_chart_has_no_open_port() {
    let values = "
        tls: &files {secretName: a, certificate: 'node-{id}.pem', key: 'node-{id}.key', ca: ca.pem}
        peerTls: *files
        admin: {secretName: b}
        rack: {source: none}
        kv: {enabled: true}
        external: {addresses: ['a.test:1', 'b.test:1', 'c.test:1']}";
    let manifests = render("1.35.0", values).expect("valid values");
    run(&format!("manifests={}", quoted(&manifests)), include_str!("chart.sh"));
}

#[test]
#[ignore = "manual: builds the previous release; needs curl, ip, and root or user namespaces"]
fn secured_cluster_of_the_previous_release_is_upgraded_and_closed_under_load() {
    let previous = quoted(&build_previous().display().to_string());
    run(&format!("previous={previous}"), include_str!("upgrade.sh"));
}
