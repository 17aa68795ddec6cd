//! The broker addresses advertised to a client: those with the listener name that it connected to.

use synod_cluster::config::{HostPort, ListenerConfig};
use synod_cluster::metadata::image::BrokerImage;
use synod_cluster::metadata::record::Endpoint;
use synod_wire::Str;

use super::Context;

impl Context {
    /// A broker's host and port: what it says, and all say the same. One that registered no host is
    /// reached where this one is. `None`: it has no such listener.
    pub(crate) fn address_of(&self, broker: &BrokerImage) -> Option<(Str, i32)> {
        let Endpoint { host, port, .. } = broker.client_endpoint(self.listener_name())?;
        if let Some(host) = host {
            return Some((host.as_str().into(), i32::from(*port)));
        }
        // It was alone when it registered, and others have joined it since.
        let membership = self.broker().membership();
        let other = membership.member(broker.id).filter(|it| it.id != self.broker().id());
        if let Some(address) = other.and_then(|it| it.address.parse::<HostPort>().ok()) {
            return Some((address.host().into(), i32::from(*port)));
        }
        let listener = self.connection.client.listener.as_ref();
        let set = listener.map_or(&self.config().advertise, |it| &it.config.advertise);
        let own = set.clone().unwrap_or_else(|| HostPort::from(self.connection.local));
        let port = if broker.id == self.broker().id() { own.port() } else { *port };
        Some((own.host().into(), port.into()))
    }

    /// The URL of a broker's port for etcd's clients.
    pub(crate) fn kv_url_of(&self, broker: &BrokerImage) -> Option<String> {
        let (scheme, endpoint) = broker.kv_endpoint()?;
        Some(format!("{scheme}://{}", endpoint.address(self.connection.local.ip())))
    }

    pub(crate) fn listener_name(&self) -> &str {
        self.connection
            .client
            .listener
            .as_ref()
            .map_or(ListenerConfig::PLAINTEXT, |it| &it.config.name)
    }
}
