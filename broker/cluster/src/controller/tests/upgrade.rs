//! Raising the version of a cluster that has a broker of an older release.

use super::failover::Net;
use super::*;
use crate::controller::upgrade::upgrade;
use crate::metadata::{BASE_LEVEL, Membership};

/// Brokers 1 to 3, of which the last supports only version 8.
fn with_older_broker() -> Net {
    let mut net = Net::of(3);
    let older = RegisterBroker { level: 8, ..registration(3, 1) };
    net.cluster.take(register_broker(&net.cluster.image, &older).0);
    net
}

fn raise(net: &mut Net, version: u16) -> Result<(), String> {
    let members = Membership::of((1..=3).map(|id| (id, String::new(), String::new())));
    let records = upgrade(&net.cluster.image, &members, version, &net.connectivity);
    net.cluster.take(records.map_err(|error| error.message)?);
    Ok(())
}

#[test]
fn running_older_broker_prevents_the_base_version() {
    let error = raise(&mut with_older_broker(), BASE_LEVEL).unwrap_err();
    assert_eq!(error, "Broker 3 is running, and supports only cluster version 8; stop it.");
}

#[test]
fn older_broker_that_never_returns_prevents_only_versions_above_the_base() {
    let mut net = with_older_broker();
    net.kill(3);
    net.pass(120);
    raise(&mut net, BASE_LEVEL).unwrap();
    assert_eq!(net.cluster.image.version(), BASE_LEVEL);
    assert!(!net.cluster.image.is_live(BrokerId(3)));
    assert!(raise(&mut net, LEVEL).unwrap_err().starts_with("Broker 3 supports only"));

    let returning = RegisterBroker { level: 8, ..registration(3, 2) };
    let rejection = register_broker(&net.cluster.image, &returning).1.unwrap_err();
    assert!(rejection.message.contains("upgrade the broker"), "{rejection}");
}
