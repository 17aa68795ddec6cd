//! `synod node-label`, with which the Helm chart's init container finds the zone of its pod. Before
//! version 1.35, Kubernetes does not pass any label of a node to a pod.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use clap::Args;
use rustls::ClientConfig;
use synod_client::security::{pem, provider};
use synod_cluster::config::HostPort;
use synod_http::Client;

use super::output;

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_NODE_SIZE: usize = 16 << 20;

#[derive(Debug, Args)]
pub(super) struct NodeLabelArgs {
    /// Name of the Kubernetes node
    node: String,
    /// Key of the label, such as topology.kubernetes.io/zone
    label: String,
    /// Directory with the files token and ca.crt of a service account that may get nodes
    #[arg(long, value_name = "DIR")]
    service_account: PathBuf,
}

impl NodeLabelArgs {
    /// Prints the label's value, or an empty line if the node has no such label.
    pub(super) fn run(self) -> ExitCode {
        let Self { node, label, .. } = &self;
        let object = match self.fetch_node() {
            Ok(object) => object,
            Err(error) => {
                return output::fail(format_args!("cannot get Kubernetes node {node}: {error}"));
            }
        };
        let value = object["metadata"]["labels"][label].as_str().unwrap_or_default();
        if value.is_empty() {
            eprintln!("synod: Kubernetes node {node} has no label {label}");
        }
        output::print(format!("{value}\n").as_bytes())
    }

    fn fetch_node(&self) -> Result<serde_json::Value, synod_http::Error> {
        let variable = |name| env::var(name).map_err(|_| format!("{name} is not set"));
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?.parse()?;
        let read = |name| {
            let path = self.service_account.join(name);
            fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))
        };
        let token = read("token")?;
        let tls = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(pem::authorities(read("ca.crt")?.as_bytes())?)
            .with_no_client_auth();
        let url =
            format!("https://{}/api/v1/nodes/{}", HostPort::new(host, port), self.node).parse()?;
        let (client, token) = (Client::new(Ok(Arc::new(tls))), format!("Bearer {}", token.trim()));
        let fetch = async {
            let (head, body) = client.get(&url, Some(&token)).await?.into_parts();
            let body = synod_http::read(body, MAX_NODE_SIZE).await?;
            match head.status.is_success() {
                true => Ok(serde_json::from_slice(&body)?),
                false => {
                    Err(format!("{} {}", head.status, String::from_utf8_lossy(&body).trim()).into())
                }
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { tokio::time::timeout(TIMEOUT, fetch).await })?
    }
}
