//! Connects a broker to the program's client for the sources of mirrors.

use std::sync::Arc;

use synod_cluster::config::Config;
use synod_cluster::kafka_config::StaticConfigs;
use synod_mirror::Hub;
use synod_replica::calls::Calls;
use tokio::spawn;

use crate::broker::Broker;

/// What that client needs of the broker.
#[derive(Clone, Debug)]
pub struct MirrorHost {
    /// Takes the source and the operator.
    pub hub: Arc<Hub>,
    /// Has the metadata, and reaches the controller and the group coordinators.
    pub calls: Calls,
    /// This cluster's schema registry.
    pub registry: synod_registry::Client,
    /// The broker's settings.
    pub config: Arc<Config>,
    /// The defaults of topic settings in them.
    pub statics: Arc<StaticConfigs>,
}

/// Tells the operator of each change of the metadata, until the broker stops.
pub(super) fn start(broker: &Broker, install: fn(MirrorHost)) {
    let (hub, mut images) = (broker.mirrors().clone(), broker.image_reader().clone());
    let (config, statics) = (broker.config().clone(), broker.statics().clone());
    let calls = broker.calls().clone();
    let registry = broker.registry().clone();
    install(MirrorHost { hub: hub.clone(), calls, registry, config, statics });
    spawn(async move {
        while let Some(operator) = hub.operator.get() {
            operator.handle_image();
            let Some(_) = images.changed().await else { return };
        }
    });
}
