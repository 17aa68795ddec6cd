//! The cluster as etcd's clients see it: its members are the brokers that have this port.

use synod_cluster::metadata::BrokerId;
use synod_cluster::metadata::record::{Endpoint, Listener};
use synod_etcd::Error;
use synod_etcd::messages::{Empty, Header, Member, MemberListResponse, StatusResponse};

use super::Port;
use super::connection::Client;
use super::exchange::{HttpResponse, json};
use crate::broker::Broker;
use crate::kv_leader::assigned;

/// The release of etcd whose answers these are compared with. Clients choose features by it.
const VERSION: &str = "3.6.17";
const CLUSTER_VERSION: &str = "3.6.0";

/// Says in a header who answers.
pub(super) fn sign(broker: &Broker, header: &mut Header) {
    header.member_id = member_id(broker.id());
    broker.image_reader().look(|image| {
        header.cluster_id =
            image.cluster_id().map_or(0, |id| crc32fast::hash(id.as_bytes())).into();
        header.raft_term = assigned(image).map_or(0, |(_, round)| round).into();
    });
}

pub(super) fn list(client: &Client, _: Empty) -> MemberListResponse {
    let image = client.port.broker.image();
    let url =
        |scheme, it: &Endpoint| format!("{scheme}://{}", it.address(client.local.ip())).into();
    let members = image.brokers().filter_map(|broker| {
        let (scheme, endpoint) = broker.kv_endpoint()?;
        Some(Member {
            id: member_id(broker.id),
            name: format!("node-{}", broker.id).into(),
            peer_urls: broker
                .endpoint(Listener::Peer)
                .map(|it| url("http", it))
                .into_iter()
                .collect(),
            client_urls: vec![url(scheme, endpoint)],
        })
    });
    MemberListResponse { members: members.collect(), ..MemberListResponse::default() }
}

pub(super) async fn status(port: &Port, request: Empty) -> Result<StatusResponse, Error> {
    let status = port.ask(request).await?;
    let (leader, round) = port.broker.image_reader().look(assigned).ok_or(Error::NO_LEADER)?;
    let (leader, raft_term) = (member_id(leader), round.into());
    Ok(StatusResponse {
        version: VERSION.into(),
        storage_version: CLUSTER_VERSION.into(),
        leader,
        raft_term,
        ..status
    })
}

pub(super) fn version() -> HttpResponse {
    let rest = format!(r#""etcdcluster":"{CLUSTER_VERSION}","storage":"{CLUSTER_VERSION}""#);
    json(200, format!(r#"{{"etcdserver":"{VERSION}",{rest}}}"#))
}

/// To etcd's clients 0 is nobody, so node 0 gets a number that no other node can have.
fn member_id(broker: BrokerId) -> u64 {
    if broker.0 == 0 { 1 << 32 } else { broker.0.into() }
}
