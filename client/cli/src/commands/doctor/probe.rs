//! The checks that `synod doctor` runs on one broker.

use std::net::IpAddr;
use std::time::Duration;

use synod_client::admin::Admin;
use synod_client::cluster::Broker;
use synod_client::{ClientConfig, Connection, Error, Versions};
use synod_wire::ErrorCode;
use synod_wire::messages::describe_cluster::DescribeClusterRequest;
use synod_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use synod_wire::messages::sasl_handshake::SaslHandshakeRequest;
use tokio::time::Instant;

use super::finding::{Finding, Status};
use crate::access::http::Http;

/// Clocks that differ by more are told of, and by more than the second are a problem: times of
/// records, retention and lag in seconds are wrong by as much.
const SKEW_WARNING_MS: i64 = 2_000;
const SKEW_PROBLEM_MS: i64 = 10_000;

/// A broker that may open fewer files is told of.
const FEW_OPEN_FILES: u64 = 16 << 10;

/// DescribeConfigs' number for brokers.
const BROKER_RESOURCE: i8 = 4;

pub(super) const NEEDS_TOKEN: &str = "the HTTP port requires a valid token; pass --http-token-file";

/// What was found about a broker.
#[derive(Debug, Default)]
pub(super) struct Examined {
    pub(super) findings: Vec<Finding>,
    /// The requests that it takes, if it answers.
    pub(super) apis: Option<Versions>,
    /// The version of its software, if it says.
    pub(super) version: Option<String>,
}

/// A broker that answers.
pub(super) struct Reached {
    connection: Connection,
    /// The cluster that it belongs to, if it says.
    pub(super) cluster_id: Option<String>,
    /// How long the greeting took.
    took: Duration,
}

impl Reached {
    pub(super) fn detail(&self) -> String {
        format!("{} responds in {:.1} ms", self.connection.address(), self.took.as_secs_f64() * 1e3)
    }
}

/// Dials an address.
pub(super) async fn dial(address: &str, config: &ClientConfig) -> Result<Reached, Error> {
    let started = Instant::now();
    let connection = Connection::open(address, config).await?;
    let took = started.elapsed();
    let described = connection.send(&DescribeClusterRequest::default()).await;
    if let Err(error @ Error::Disconnected { .. }) = described {
        return Err(lacking_login(address, config).await.unwrap_or(error));
    }
    let described = described.ok().filter(|answer| answer.error_code == ErrorCode::NONE);
    let cluster_id = described.map(|answer| answer.cluster_id.to_string());
    Ok(Reached { connection, cluster_id, took })
}

/// The error, if a port hangs up because it has SASL: asked for no mechanism, it names its own.
async fn lacking_login(address: &str, config: &ClientConfig) -> Option<Error> {
    let connection = Connection::open(address, config).await.ok()?;
    let answer = connection.send(&SaslHandshakeRequest::default()).await.ok()?;
    let names: Vec<&str> = answer.mechanisms.iter().map(|name| &**name).collect();
    let reason =
        format!("this port requires SASL ({}): pass --user or --token-file", names.join(", "));
    (config.sasl.is_none() && answer.error_code == ErrorCode::UNSUPPORTED_SASL_MECHANISM)
        .then(|| Error::Authentication { address: address.into(), reason: reason.into() })
}

/// Looks at a broker where the cluster says that it is.
pub(super) async fn examine(
    admin: &Admin,
    broker: &Broker,
    cluster_id: Option<&str>,
    http: &Http,
    http_port: u16,
) -> Examined {
    let config = admin.cluster().config();
    let mut examined = Examined::default();
    let subject = format!("broker {}", broker.id);
    let mut note = |check, status, detail| {
        examined.findings.push(Finding { check, subject: subject.clone(), status, detail });
    };
    let address = broker.address();
    let reached = match dial(&address, config).await {
        Ok(reached) => reached,
        Err(error) => {
            let hint = if error.is_distrust() { "" } else { hint(broker, &config.brokers) };
            note("address", Status::Problem, format!("advertises {address}: {error}{hint}"));
            return examined;
        }
    };
    match identify(&reached, broker.id, cluster_id).await {
        Ok(()) => note("address", Status::Ok, reached.detail()),
        Err(reason) => note("address", Status::Problem, format!("advertises {address}: {reason}")),
    }
    let http_address = Broker { port: http_port.into(), ..broker.clone() }.address();
    match http.get(&http_address, "/readyz").await {
        Ok(page) => {
            match page.status {
                200 => note("state", Status::Ok, "ready".into()),
                401 => note("state", Status::Unknown, NEEDS_TOKEN.into()),
                _ if page.body.is_empty() => {
                    note("state", Status::Problem, format!("not ready; {NEEDS_TOKEN} to see why"));
                }
                _ => note("state", Status::Problem, page.body.trim().to_owned()),
            }
            let (status, detail) = clock(page.skew_ms);
            note("clock", status, detail);
        }
        Err(error) => {
            let detail = format!("no response from {http_address} (see --http-port): {error}");
            note("clock", Status::Unknown, detail);
        }
    }
    if let Ok(page) = http.get(&http_address, "/").await {
        if page.status == 401 {
            note("files", Status::Unknown, NEEDS_TOKEN.into());
        } else if let Some(limit) = open_files(&page.body) {
            let status = if limit < FEW_OPEN_FILES { Status::Warning } else { Status::Ok };
            note(
                "files",
                status,
                format!("limit of {limit} open files, for partitions and connections"),
            );
        }
        examined.version = version(&page.body).map(str::to_owned);
    }
    examined.findings.extend(super::ports::examine(admin, broker.id).await);
    examined.apis = Some(reached.connection.versions().clone());
    examined
}

/// Why a broker serves no clients, if its HTTP port still responds.
pub(super) async fn cause(http: &Http, subject: String, address: &str) -> Option<Finding> {
    let page = http.get(address, "/readyz").await.ok()?;
    let detail = page.body.trim().strip_prefix("impaired: ")?.to_owned();
    Some(Finding { check: "state", subject, status: Status::Problem, detail })
}

/// Whether who answers is the broker that should.
async fn identify(reached: &Reached, id: i32, cluster_id: Option<&str>) -> Result<(), String> {
    if let (Some(other), Some(ours)) = (reached.cluster_id.as_deref(), cluster_id)
        && other != ours
    {
        return Err(format!("the broker at this address belongs to another cluster, {other}"));
    }
    // Only the broker itself answers this; another one tells its own id.
    let resource = DescribeConfigsResource {
        resource_type: BROKER_RESOURCE,
        resource_name: id.to_string().into(),
        configuration_keys: Some(vec!["broker.id".into()]),
        ..DescribeConfigsResource::default()
    };
    let request =
        DescribeConfigsRequest { resources: vec![resource], ..DescribeConfigsRequest::default() };
    let answer = reached.connection.send(&request).await.map_err(|error| error.to_string())?;
    match answer.results.first() {
        Some(result) if result.error_code == ErrorCode::INVALID_REQUEST => {
            let said = result.error_message.as_deref().unwrap_or_default();
            Err(format!("a different broker responds at this address: {said}"))
        }
        // A refusal of another kind says nothing about who it is.
        _ => Ok(()),
    }
}

/// What may be behind an address that cannot be reached.
fn hint(broker: &Broker, asked: &[Box<str>]) -> &'static str {
    let host = &*broker.host;
    let ip = host.parse::<IpAddr>().ok();
    let is_loopback =
        |host: &str| host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    let asked_afar = asked.iter().any(|address| {
        let host = address.rsplit_once(':').map_or(&**address, |(host, _)| host);
        !is_loopback(host.trim_matches(['[', ']']))
    });
    if ip.is_some_and(|ip| ip.is_unspecified()) {
        "; clients cannot connect to a wildcard address: set --advertise on the broker"
    } else if is_loopback(host) && asked_afar {
        "; remote clients cannot connect to a loopback address: set --advertise on the broker"
    } else if ip.is_none() {
        "; clients must be able to resolve this name: see --advertise on the broker"
    } else {
        ""
    }
}

fn clock(skew_ms: Option<(i64, i64)>) -> (Status, String) {
    let Some((least, most)) = skew_ms else {
        return (Status::Unknown, "the broker does not report its time".into());
    };
    // What is sure: nothing, when zero is within.
    let sure = if least > 0 { least } else { most.min(0) };
    let seconds = sure as f64 / 1000.0;
    match sure.abs() {
        off if off > SKEW_PROBLEM_MS => {
            (Status::Problem, format!("{seconds:+.1} s from the local clock"))
        }
        off if off > SKEW_WARNING_MS => {
            (Status::Warning, format!("{seconds:+.1} s from the local clock"))
        }
        _ => (Status::Ok, "matches the local clock to within about 2 s".into()),
    }
}

/// The version on a broker's index page.
fn version(page: &str) -> Option<&str> {
    Some(page.split_once("<h1>Synod ")?.1.split_once("</h1>")?.0)
}

/// The limit of open files on a broker's index page.
fn open_files(page: &str) -> Option<u64> {
    page.split_once("<p>At most ")?.1.split_once(" open files")?.0.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_skew_is_reported_only_beyond_the_measurement_error() {
        assert_eq!(clock(None).0, Status::Unknown);
        assert_eq!(clock(Some((-900, 100))).0, Status::Ok);
        assert_eq!(clock(Some((-9_000, 20_000))).0, Status::Ok, "a slow answer proves nothing");
        assert_eq!(clock(Some((3_000, 4_000))).0, Status::Warning);
        assert_eq!(clock(Some((-4_000, -3_000))).1, "-3.0 s from the local clock");
        assert_eq!(clock(Some((i64::MIN, i64::MIN + 1))).0, Status::Problem);
    }

    #[test]
    fn hint_depends_on_the_advertised_address() {
        let broker = |host: &str| Broker { id: 1, host: host.into(), port: 1, rack: None };
        let afar = ["kafka.lan:9092".into()];
        assert!(hint(&broker("0.0.0.0"), &afar).contains("cannot connect to a wildcard"));
        assert!(hint(&broker("127.0.0.1"), &afar).contains("a loopback address"));
        assert!(hint(&broker("localhost"), &afar).contains("a loopback address"));
        assert_eq!(hint(&broker("127.0.0.1"), &["[::1]:9092".into()]), "");
        assert!(hint(&broker("mq1"), &afar).contains("resolve"));
        assert_eq!(hint(&broker("10.0.0.1"), &afar), "");
    }

    #[test]
    fn the_index_page_has_the_version() {
        assert_eq!(version("<title>Synod</title>\n<h1>Synod 1.2.3</h1>"), Some("1.2.3"));
        assert_eq!(version("<h1>Apache</h1>"), None);
        assert_eq!(open_files("</ul>\n<p>At most 1024 open files\n"), Some(1024));
        assert_eq!(open_files("<p>At most"), None);
    }
}
