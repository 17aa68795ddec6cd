//! The ports that clients use, and the forms in which their addresses are published.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use clap::Args;
use serde::Serialize;

use super::security::Security;
use super::{DevError, aws};
use crate::local_cluster::proxy::ClientPort;

/// The services by their names in `--port`, with their usual ports.
const SERVICES: [(&str, u16); 5] =
    [("kafka", 9092), ("registry", 8081), ("sqs", 9324), ("kv", 2379), ("http", 9644)];

/// Whether to prefer the ports that Kafka and the other services usually have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Numbering {
    Usual,
    Free,
}

impl Numbering {
    pub(super) fn port(self, usual: u16) -> u16 {
        if self == Numbering::Usual { usual } else { 0 }
    }
}

/// Where clients reach the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct Placement {
    /// Use this port for the first broker, or for registry, sqs, kv or http; may be repeated
    #[arg(long, value_name = "[SERVICE=]PORT", value_parser = parse_port)]
    port: Vec<(&'static str, u16)>,
    /// Take clients on this address; anyone who reaches it has access [default: 127.0.0.1]
    #[arg(long, value_name = "IP")]
    listen: Option<IpAddr>,
    /// Give clients this host name, such as host.docker.internal [default: that of --listen]
    #[arg(long, value_name = "HOST", value_parser = parse_host)]
    advertise: Option<String>,
}

impl Placement {
    fn ip(&self) -> IpAddr {
        self.listen.unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    fn host(&self) -> Result<String, DevError> {
        match (&self.advertise, self.ip()) {
            (Some(host), _) => Ok(host.clone()),
            (None, ip) if ip.is_unspecified() => Err(DevError::Rejected(format!(
                "clients cannot connect to {ip}; name this machine with --advertise"
            ))),
            (None, ip) => Ok(ip.to_string()),
        }
    }

    /// The brokers after the first take the ports that follow. Only a chosen port must be free.
    async fn open(
        &self,
        service: usize,
        index: u16,
        numbering: Numbering,
    ) -> Result<ClientPort, DevError> {
        let (name, usual) = SERVICES[service];
        let at = async |port| ClientPort::open(SocketAddr::new(self.ip(), port)).await;
        let failed =
            |error| DevError::Failed(format!("cannot listen for {name} on {}: {error}", self.ip()));
        match self.port.iter().rfind(|(other, _)| *other == name) {
            Some((_, first)) => {
                let port = first.saturating_add(index);
                at(port).await.map_err(|error| failed(format!("port {port}: {error}")))
            }
            None => match at(numbering.port(usual + index)).await {
                Ok(port) => Ok(port),
                Err(_) => at(0).await.map_err(|error| failed(error.to_string())),
            },
        }
    }
}

fn parse_port(text: &str) -> Result<(&'static str, u16), String> {
    let (name, port) = text.split_once('=').unwrap_or(("kafka", text));
    let name = SERVICES.into_iter().find(|service| service.0 == name);
    let name = name.ok_or("the service must be kafka, registry, sqs, kv or http")?.0;
    let port = port.parse().ok().filter(|port| *port > 0);
    Ok((name, port.ok_or("the port must be from 1 to 65535")?))
}

fn parse_host(text: &str) -> Result<String, String> {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
    let is_host = text.parse::<IpAddr>().is_ok() || !text.is_empty() && text.chars().all(is_plain);
    is_host.then(|| text.into()).ok_or_else(|| "expected a host name without a port".into())
}

#[derive(Debug)]
pub(super) struct Ports {
    /// One for each broker.
    pub(super) kafka: Vec<ClientPort>,
    pub(super) registry: ClientPort,
    pub(super) sqs: ClientPort,
    pub(super) kv: ClientPort,
    pub(super) http: ClientPort,
    pub(super) host: String,
}

/// The keys are those of `--json`.
#[derive(Debug, Serialize)]
pub(super) struct Addresses {
    brokers: String,
    registry: String,
    sqs: String,
    kv: String,
    http: String,
    console: String,
    control: String,
    #[serde(flatten)]
    security: Security,
}

impl Ports {
    pub(super) async fn open(
        broker_count: u16,
        placement: &Placement,
        numbering: Numbering,
    ) -> Result<Ports, DevError> {
        let host = placement.host()?;
        let mut kafka = Vec::new();
        for index in 0..broker_count {
            kafka.push(placement.open(0, index, numbering).await?);
        }
        let open = |service| placement.open(service, 0, numbering);
        let (registry, sqs, kv, http) = tokio::try_join!(open(1), open(2), open(3), open(4))?;
        Ok(Ports { kafka, registry, sqs, kv, http, host })
    }

    /// Its address for clients.
    pub(super) fn advertised(&self, port: &ClientPort) -> String {
        match self.host.parse() {
            Ok(ip) => SocketAddr::new(ip, port.number()).to_string(),
            Err(_) => format!("{}:{}", self.host, port.number()),
        }
    }

    pub(super) fn addresses(&self, control: SocketAddr, security: &Security) -> Addresses {
        let url = |port| format!("{}://{}", security.scheme(), self.advertised(port));
        Addresses {
            brokers: Vec::from_iter(self.kafka.iter().map(|port| self.advertised(port))).join(","),
            registry: url(&self.registry),
            sqs: url(&self.sqs),
            kv: url(&self.kv),
            http: url(&self.http),
            console: url(&self.http) + "/console/",
            control: format!("http://{control}"),
            security: security.clone(),
        }
    }
}

impl Addresses {
    /// The variables that lead Synod's commands and common clients to this cluster.
    pub(super) fn environment(&self) -> BTreeMap<&'static str, String> {
        let Addresses { brokers, registry, sqs, kv, control, .. } = self;
        let variables = [
            ("SYNOD_BROKERS", brokers.as_str()),
            ("SYNOD_DEV_URL", control),
            ("SYNOD_KV_ENDPOINTS", kv),
            ("KAFKA_BOOTSTRAP_SERVERS", brokers),
            ("KAFKA_BROKERS", brokers),
            ("SPRING_KAFKA_BOOTSTRAP_SERVERS", brokers),
            ("SCHEMA_REGISTRY_URL", registry),
            ("SPRING_KAFKA_PROPERTIES_SCHEMA_REGISTRY_URL", registry),
            ("AWS_ENDPOINT_URL_SQS", sqs),
            ("ETCDCTL_ENDPOINTS", kv),
        ];
        let variables = variables.into_iter().map(|(name, value)| (name, value.to_owned()));
        variables.chain(self.security.variables()).chain(aws::variables()).collect()
    }
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Addresses { brokers, registry, sqs, kv, console, control, .. } = self;
        writeln!(f, "Kafka            {brokers}")?;
        writeln!(f, "Schema registry  {registry}")?;
        writeln!(f, "SQS              {sqs}")?;
        writeln!(f, "KV store (etcd)  {kv}")?;
        writeln!(f, "Web console      {console}")?;
        writeln!(f, "Faults           {control}")?;
        writeln!(f, "\nFor the commands of synod in another terminal:")?;
        writeln!(f, "  export SYNOD_BROKERS={brokers} SYNOD_DEV_URL={control}")?;
        for (name, value) in self.security.variables() {
            writeln!(f, "  export {name}='{value}'")?;
        }
        writeln!(f, "Ctrl-C stops the cluster and deletes its data.")
    }
}
