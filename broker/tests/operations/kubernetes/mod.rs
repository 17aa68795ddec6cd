//! The Helm chart and the commands of `docs/kubernetes.md`, against a real control plane and with
//! real brokers. See `control_plane.sh`.

pub(crate) mod values;

use super::machines::on_machines;
use crate::interop::install;

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Runs a script of this folder.
fn on_kubernetes(script: &str) {
    let (tools, client) = (install::kubernetes(), install::python("confluent-kafka.txt"));
    on_machines(&format!(
        "repository='{REPOSITORY}'\nPATH='{}':$PATH\nexport PYTHONPATH='{}'
         tests=$repository/broker/tests/operations/kubernetes
         source \"$tests/control_plane.sh\"; source \"$tests/{script}\"",
        tools.display(),
        client.display(),
    ));
}

#[test]
#[ignore = "manual: needs Kubernetes, Helm, Python, curl, ip, and root or user namespaces"]
fn chart_scales_from_three_to_five_to_three_and_rolls_under_load() {
    on_kubernetes("scaling.sh");
}

#[test]
#[ignore = "manual: needs Kubernetes, Helm, Python, curl, ip, and root or user namespaces"]
fn chart_serves_external_clients_over_tls_and_rolls_under_load() {
    on_kubernetes("external.sh");
}
