//! The ports that clients use, and the forms in which their addresses are published.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::{env, fmt, io};

use serde::Serialize;

use crate::local_cluster::proxy::{ClientPort, RequestFaults};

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

#[derive(Debug)]
pub(super) struct Ports {
    /// One for each broker.
    pub(super) kafka: Vec<ClientPort>,
    pub(super) registry: ClientPort,
    pub(super) sqs: ClientPort,
    pub(super) kv: ClientPort,
    pub(super) http: ClientPort,
    pub(super) request_faults: Arc<RequestFaults>,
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
}

impl Ports {
    pub(super) async fn open(broker_count: u16, numbering: Numbering) -> io::Result<Ports> {
        let request_faults = Arc::<RequestFaults>::default();
        let mut kafka = Vec::new();
        for usual in (9092..).take(broker_count.into()) {
            kafka
                .push(ClientPort::open(numbering.port(usual), Some(request_faults.clone())).await?);
        }
        let open = |usual| ClientPort::open(numbering.port(usual), None);
        Ok(Ports {
            kafka,
            registry: open(8081).await?,
            sqs: open(9324).await?,
            kv: open(2379).await?,
            http: open(9644).await?,
            request_faults,
        })
    }

    pub(super) fn bootstrap(&self) -> String {
        Vec::from_iter(self.kafka.iter().map(|port| port.address().to_string())).join(",")
    }

    pub(super) fn addresses(&self, control: SocketAddr) -> Addresses {
        let url = |port: &ClientPort| format!("http://{}", port.address());
        Addresses {
            brokers: self.bootstrap(),
            registry: url(&self.registry),
            sqs: url(&self.sqs),
            kv: url(&self.kv),
            http: url(&self.http),
            console: url(&self.http) + "/console/",
            control: format!("http://{control}"),
        }
    }
}

impl Addresses {
    /// The variables that lead Synod's commands and common clients to this cluster.
    pub(super) fn environment(&self) -> BTreeMap<&'static str, String> {
        let Addresses { brokers, registry, sqs, kv, control, .. } = self;
        let mut variables = BTreeMap::from([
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
        ]);
        // The SDKs need a key and a region. The user's own may be meant for other services too.
        let is_set = |names: [&str; 2]| names.iter().any(|name| env::var_os(name).is_some());
        if !is_set(["AWS_ACCESS_KEY_ID", "AWS_PROFILE"]) {
            variables.extend([("AWS_ACCESS_KEY_ID", "synod"), ("AWS_SECRET_ACCESS_KEY", "synod")]);
        }
        if !is_set(["AWS_REGION", "AWS_DEFAULT_REGION"]) {
            variables.extend([("AWS_REGION", "us-east-1"), ("AWS_DEFAULT_REGION", "us-east-1")]);
        }
        variables.into_iter().map(|(name, value)| (name, value.to_owned())).collect()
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
        writeln!(f, "Ctrl-C stops the cluster and deletes its data.")
    }
}
