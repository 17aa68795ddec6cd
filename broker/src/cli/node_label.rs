//! `synod node-label`, with which the Helm chart's init container finds the zone of its pod. Before
//! version 1.35, Kubernetes does not pass any label of a node to a pod.

use std::error::Error;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs};

use clap::Args;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use synod_client::security::{pem, provider};

use super::output;

const TIMEOUT: Duration = Duration::from_secs(30);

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

    fn fetch_node(&self) -> Result<serde_json::Value, Box<dyn Error>> {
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
        let socket = TcpStream::connect((host.as_str(), port))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let authority = socket.peer_addr()?;
        let mut stream =
            StreamOwned::new(ClientConnection::new(Arc::new(tls), host.try_into()?)?, socket);
        // In HTTP/1.0 the body is not chunked, and ends with the connection.
        let request = format!(
            "GET /api/v1/nodes/{} HTTP/1.0\r\nHost: {authority}\r\nAuthorization: Bearer {}\r\n\r\n",
            self.node,
            token.trim()
        );
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        let (head, body) = response.split_once("\r\n\r\n").ok_or("the response is not HTTP")?;
        match head.split(' ').nth(1) {
            Some("200") => Ok(serde_json::from_str(body)?),
            _ => Err(format!("{} {}", head.lines().next().unwrap_or_default(), body.trim()).into()),
        }
    }
}
