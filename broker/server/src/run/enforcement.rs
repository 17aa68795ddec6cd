//! Keeps a broker from serving with less protection than its cluster has.

use std::net::SocketAddr;
use std::sync::Arc;

use synod_cluster::config::{Config, Protection};

use super::ServeError;
use crate::broker::Broker;
use crate::peers::JoinRule;

/// Checks the ports again, since only a startup shows where the peer port is.
pub(super) fn check_ports(
    config: &Config,
    peer_address: SocketAddr,
    cluster: Protection,
) -> Result<(), ServeError> {
    let mut config = Config { peer_listen: peer_address.into(), ..config.clone() };
    config.chosen.push("peer_listen");
    config.check_ports(cluster).map_err(ServeError::Security)
}

/// Must be called when the broker has the cluster's metadata, and before it serves clients.
pub(super) fn check(broker: &Broker, peer_address: SocketAddr) -> Result<(), ServeError> {
    let image = broker.image();
    let config = broker.config();
    check_ports(config, peer_address, image.protection())?;
    if image.enforces_acls(&config.acl) && !config.acl.enabled {
        tracing::info!(
            "enforcing ACLs, because the cluster does; if you are locked out, set acl.super_users \
             on this broker"
        );
    }
    Ok(())
}

pub(super) fn join_rule(broker: &Broker) -> JoinRule {
    let images = broker.image_reader().clone();
    let config = broker.config().clone();
    JoinRule(Arc::new(move || {
        let image = images.image();
        config
            .join_needs_mtls(image.enforces_acls(&config.acl) || image.protection().authentication)
    }))
}
