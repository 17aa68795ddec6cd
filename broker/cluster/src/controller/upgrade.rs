//! Raises the cluster version.
//!
//! A version above [`BASE_LEVEL`] waits until every member supports it. No broker serves below that
//! level, so the way up to it cannot wait for a broker that may never return.

use crate::failure_detection::connectivity::Connectivity;
use crate::metadata::image::BrokerImage;
use crate::metadata::{
    AdminError, AdminErrorKind, BASE_LEVEL, Membership, MetadataImage, MetadataRecord,
};

pub(super) fn upgrade(
    image: &MetadataImage,
    membership: &Membership,
    version: u16,
    connectivity: &Connectivity,
) -> Result<Vec<MetadataRecord>, AdminError> {
    let current = image.version();
    if version == current {
        return Ok(Vec::new());
    }
    if version < current {
        return Err(invalid(format!("The cluster version is {current} and cannot be lowered.")));
    }
    let mut records = Vec::new();
    if version > BASE_LEVEL {
        check_support(image, membership, version)?;
    } else {
        for broker in image.brokers().filter(|broker| broker.level < version) {
            check_stopped(broker, connectivity)?;
            records.extend(with_level(broker, version));
        }
    }
    records.push(MetadataRecord::VersionRaised { version });
    Ok(records)
}

fn check_support(
    image: &MetadataImage,
    membership: &Membership,
    version: u16,
) -> Result<(), AdminError> {
    for id in membership.ids() {
        let level = image.broker(id).map_or(image.version(), |broker| broker.level);
        if level < version {
            return Err(invalid(format!(
                "Broker {id} supports only cluster version {level}; restart it with a newer binary."
            )));
        }
    }
    Ok(())
}

/// A running older binary would fail at the first record that it cannot read.
fn check_stopped(broker: &BrokerImage, connectivity: &Connectivity) -> Result<(), AdminError> {
    if connectivity.is_heard(broker.id) && connectivity.was_heard(broker) {
        return Err(invalid(format!(
            "Broker {} is running, and supports only cluster version {}; stop it.",
            broker.id, broker.level
        )));
    }
    Ok(())
}

/// Registers a stopped incarnation again with a higher level, since every release replays a raise
/// only if all registrations allow it. If its binary starts again, the controller rejects it.
fn with_level(known: &BrokerImage, level: u16) -> Vec<MetadataRecord> {
    let BrokerImage { id: broker, incarnation, start, is_stopping, .. } = *known;
    let mut records = vec![MetadataRecord::BrokerRegistered {
        broker,
        incarnation,
        endpoints: known.endpoints.to_vec(),
        rack: known.rack.as_deref().map(Into::into),
        start,
        level,
    }];
    if known.lost {
        records.push(MetadataRecord::BrokerLost { broker, incarnation, is_stopping });
    }
    records
}

fn invalid(message: String) -> AdminError {
    AdminError::new(AdminErrorKind::InvalidVersion, message)
}
