//! `synod doctor`

pub(crate) mod args;
mod clients;
mod finding;
#[allow(missing_docs, reason = "what names and types say is not repeated")]
pub mod findings;
mod metrics;
mod object_store;
mod ports;
mod probe;
mod regions;
mod services;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use args::{DoctorArgs, USUAL_HTTP_PORT, http_of, http_port};
use findings::{ClusterFindings, Finding, Status, client_findings};
use futures_util::future::join_all;
pub(crate) use metrics::scrape;
use probe::{Examined, Reached};
use serde::Serialize;
use synod_client::admin::{Admin, ClusterDescription};
use synod_client::cluster::{Broker, Topic};
use synod_client::{ClientConfig, Error};

use crate::access::http::Http;
use crate::inspection::survey::{MOST_NAMED, Problem, Survey};
use crate::terminal::output::{Failure, print_table};

#[derive(Serialize)]
struct Diagnosis {
    healthy: bool,
    findings: Vec<Finding>,
}

pub(crate) async fn run(args: &DoctorArgs) -> Result<(), Failure> {
    let mut findings = Vec::new();
    let config = args.admin.access.client_config(&args.admin.connect)?;
    let http = http_of(args, &config).map_err(Failure::Usage)?;
    let reached = dial_given(&config, &mut findings).await?;
    if let Some(first) = reached.first() {
        let cluster_id = first.cluster_id.as_deref();
        match args.admin.admin().await {
            Ok(admin) => examine(args, &http, &admin, cluster_id, &mut findings).await,
            Err(Failure::Failed(reason)) => {
                let subject = "cluster".into();
                let status = Status::Problem;
                findings.push(Finding { check: "metadata", subject, status, detail: reason });
            }
            Err(other) => return Err(other),
        }
    }
    if let Some(port) = args.http_port.filter(|_| reached.is_empty()) {
        for (host, _) in config.brokers.iter().filter_map(|it| it.rsplit_once(':')) {
            findings.extend(probe::cause(&http, host.into(), &format!("{host}:{port}")).await);
        }
    }
    let problems = findings.iter().filter(|found| found.status == Status::Problem).count();
    let diagnosis = Diagnosis { healthy: problems == 0, findings };
    args.admin.show(&diagnosis, print_diagnosis)?;
    match problems {
        0 => Ok(()),
        1 => Err(Failure::failed("1 problem")),
        count => Err(Failure::failed(format!("{count} problems"))),
    }
}

/// Dials every address that was given. Returns those that answer.
async fn dial_given(
    config: &ClientConfig,
    findings: &mut Vec<Finding>,
) -> Result<Vec<Reached>, Failure> {
    config.validate()?;
    let dialed = join_all(config.brokers.iter().map(|address| probe::dial(address, config))).await;
    let mut reached: Vec<Reached> = Vec::new();
    for (address, result) in config.brokers.iter().zip(dialed) {
        let first = reached.first().and_then(|first| first.cluster_id.clone());
        let (status, detail) = match &result {
            Ok(it) if first.is_some() && it.cluster_id != first => {
                let other = it.cluster_id.as_deref().unwrap_or("unknown");
                (Status::Problem, format!("it belongs to another cluster, {other}"))
            }
            Ok(it) => (Status::Ok, it.detail()),
            Err(error) => (Status::Problem, error.to_string()),
        };
        findings.push(Finding { check: "given", subject: address.to_string(), status, detail });
        reached.extend(result.ok());
    }
    Ok(reached)
}

async fn examine(
    args: &DoctorArgs,
    http: &Http,
    admin: &Admin,
    cluster_id: Option<&str>,
    findings: &mut Vec<Finding>,
) {
    let survey = match Survey::take_settled(admin).await {
        Ok(survey) => survey,
        Err(error) => return findings.push(failed("controller", &error)),
    };
    let described = &survey.cluster;
    let ClusterFindings { causes, others, partitions, .. } =
        ClusterFindings::of(admin, &survey).await;
    let has = |check| causes.iter().any(|problem| problem.check == check);
    if let Some(id) = described.controller.filter(|_| !has("majority")) {
        findings.push(cluster_finding("controller", Status::Ok, format!("broker {id}")));
    }
    let registered = admin.registered_brokers().await.unwrap_or_default();
    let there: Vec<_> =
        described.brokers.iter().filter(|broker| !survey.is_gone(broker.id)).cloned().collect();
    let looks = there.iter().map(|broker| {
        let http_port = args.http_port.or_else(|| http_port(&registered, broker.id));
        let http_port = http_port.unwrap_or(USUAL_HTTP_PORT);
        probe::examine(admin, broker, cluster_id, http, http_port)
    });
    let mut examined = join_all(looks).await;
    for one in &mut examined {
        findings.append(&mut one.findings);
    }
    findings.push(versions(&there, &examined));
    findings.extend(others);
    if !has("majority") {
        findings.extend(object_store::examine(admin).await);
        findings.extend(client_findings(admin).await);
    }
    if !["majority", "partitions", "replicas", "damage"].into_iter().any(has) {
        findings.push(cluster_finding(
            "partitions",
            Status::Ok,
            format!("{partitions} fully replicated"),
        ));
    }
    let gone: Vec<_> = registered.iter().filter(|it| survey.is_gone(it.id)).collect();
    put_causes_first(causes, findings);
    let gone = gone.into_iter().filter_map(|it| {
        Some(probe::cause(http, format!("broker {}", it.id), it.http.as_deref()?))
    });
    findings.splice(0..0, join_all(gone).await.into_iter().flatten());
}

/// Puts what is wrong on top, once for each cause.
fn put_causes_first(mut causes: Vec<Finding>, findings: &mut Vec<Finding>) {
    // The look at each broker says more about its address.
    causes.retain(|cause| cause.check != "address");
    if !causes.is_empty() {
        // Brokers that are not ready say the same again, but only they know of a stalled disk.
        let is_repeat = |it: &str| it.starts_with("impaired: ") && !it.contains("disk is stalled");
        let repeats = findings.iter_mut().filter(|it| is_repeat(&it.detail));
        for finding in repeats {
            (finding.status, finding.detail) = (Status::Warning, "not ready, see above".into());
        }
    }
    findings.splice(0..0, causes);
}

fn finding_of(Problem { check, broker, detail }: &Problem, status: Status) -> Finding {
    let subject = broker.map_or_else(|| "cluster".into(), |id| format!("broker {id}"));
    Finding { check, subject, status, detail: detail.clone() }
}

fn cluster_finding(check: &'static str, status: Status, detail: String) -> Finding {
    Finding { check, subject: "cluster".into(), status, detail }
}

fn failed(check: &'static str, error: &Error) -> Finding {
    cluster_finding(check, Status::Problem, error.to_string())
}

/// Brokers that advertise one address: a client of the one would reach the other.
fn shared_addresses(cluster: &ClusterDescription) -> Vec<Finding> {
    let mut by_address: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for broker in &cluster.brokers {
        by_address.entry(broker.address()).or_default().push(broker.id.to_string());
    }
    let shared = by_address.into_iter().filter(|(_, ids)| ids.len() > 1);
    let finding = |(address, ids): (String, Vec<String>)| {
        let detail = format!("brokers {} all advertise {address}", ids.join(", "));
        cluster_finding("address", Status::Problem, detail)
    };
    shared.map(finding).collect()
}

/// Whether all brokers run the same software.
fn versions(brokers: &[Broker], examined: &[Examined]) -> Finding {
    let told: Vec<_> = brokers
        .iter()
        .zip(examined)
        .filter_map(|(broker, one)| Some((broker.id, one.version.as_deref()?)))
        .collect();
    let versions: BTreeSet<_> = told.iter().map(|(_, version)| *version).collect();
    let mut apis = examined.iter().filter_map(|one| one.apis.as_ref());
    let first = apis.next();
    let differ = apis.any(|apis| Some(apis) != first);
    let (status, detail) = match versions.len() {
        _ if first.is_none() => (Status::Unknown, "no broker reported its API versions".into()),
        2.. => {
            let each = told.iter().map(|(id, version)| format!("broker {id}: {version}"));
            (Status::Warning, each.collect::<Vec<_>>().join(", "))
        }
        _ if differ => (Status::Warning, "the brokers support different API versions".into()),
        1 => (Status::Ok, versions.into_iter().collect()),
        _ => (Status::Ok, "all brokers support the same API versions".into()),
    };
    cluster_finding("version", status, detail)
}

/// Topics with one replica, which survive no loss.
fn singles(topics: &[Arc<Topic>]) -> Option<Finding> {
    let detail = format!(
        "with 1 replica, a partition is offline while its broker is down and is lost if its disk \
         fails; add replicas with synod topic alter --replication-factor: {}",
        with_replicas(topics, 1)?
    );
    Some(cluster_finding("singles", Status::Warning, detail))
}

/// Topics with two replicas, which need both.
fn pairs(topics: &[Arc<Topic>]) -> Option<Finding> {
    let detail = format!(
        "with 2 replicas, a partition stops while either broker is down, unless its topic sets \
         min.insync.replicas=1: {}",
        with_replicas(topics, 2)?
    );
    Some(cluster_finding("pairs", Status::Warning, detail))
}

/// Names the first few topics that have a partition with `count` replicas, if there are any.
fn with_replicas(topics: &[Arc<Topic>], count: usize) -> Option<String> {
    let has = |topic: &&Arc<Topic>| topic.partitions.iter().any(|it| it.replicas.len() == count);
    let names: Vec<&str> = topics.iter().filter(has).map(|topic| &*topic.name).collect();
    name_some(&names)
}

/// The first few names, if there are any.
fn name_some(names: &[&str]) -> Option<String> {
    let (named, rest) = names.split_at(names.len().min(MOST_NAMED));
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    (!names.is_empty()).then(|| named.join(", ") + &more)
}

fn print_diagnosis(diagnosis: &Diagnosis) -> Result<(), Failure> {
    let row = |found: &Finding| {
        let status = match found.status {
            Status::Ok => "ok",
            Status::Warning => "warning",
            Status::Problem => "PROBLEM",
            Status::Unknown => "unknown",
        };
        [status.into(), found.check.into(), found.subject.clone(), found.detail.clone()]
    };
    let rows: Vec<_> = diagnosis.findings.iter().map(row).collect();
    print_table(["STATUS", "CHECK", "SUBJECT", "DETAIL"], &rows)
}

#[cfg(test)]
mod tests {
    use synod_client::Versions;

    use super::*;

    fn cluster(ports: &[i32]) -> ClusterDescription {
        let broker = |(id, &port): (usize, &i32)| Broker {
            id: id as i32,
            host: "h".into(),
            port,
            rack: None,
        };
        ClusterDescription {
            cluster_id: "c".into(),
            controller: None,
            brokers: ports.iter().enumerate().map(broker).collect(),
        }
    }

    #[test]
    fn brokers_with_the_same_advertised_address_are_reported() {
        assert!(shared_addresses(&cluster(&[1, 2, 3])).is_empty());
        let findings = shared_addresses(&cluster(&[1, 2, 1]));
        assert_eq!(findings.len(), 1);
        assert_eq!(findings[0].detail, "brokers 0, 2 all advertise h:1");
    }

    #[test]
    fn version_mismatch_is_reported_per_broker() {
        let examined = |version: Option<&str>, api| Examined {
            findings: Vec::new(),
            apis: Some(Versions::of([(0, 0..=api)])),
            version: version.map(str::to_owned),
        };
        let status = |all: &[Examined]| versions(&cluster(&[1, 2]).brokers, all).status;
        assert_eq!(status(&[examined(Some("1"), 3), examined(Some("1"), 3)]), Status::Ok);
        assert_eq!(status(&[examined(Some("1"), 3), examined(Some("2"), 3)]), Status::Warning);
        assert_eq!(status(&[examined(None, 3), examined(None, 4)]), Status::Warning);
        assert_eq!(status(&[examined(None, 3), examined(None, 3)]), Status::Ok);
        assert_eq!(status(&[Examined::default(), Examined::default()]), Status::Unknown);
    }
}
