//! A broker's endpoint for etcd clients. It is registered as a second, named HTTP endpoint, which
//! older releases ignore.

use std::net::IpAddr;

use super::image::BrokerImage;
use super::record::{Endpoint, Listener};

/// What stands before the scheme in its name.
const PREFIX: &str = "kv+";

impl Endpoint {
    pub fn of_kv(has_tls: bool, host: Option<String>, port: u16) -> Endpoint {
        let name = format!("{PREFIX}{}", if has_tls { "https" } else { "http" });
        Endpoint { listener: Listener::Http, name: Some(name), host, port }
    }

    /// `HOST:PORT` for a client that has connected to `local`.
    pub fn address(&self, local: IpAddr) -> String {
        match self.host.clone().unwrap_or_else(|| local.to_string()) {
            host if host.contains(':') => format!("[{host}]:{}", self.port),
            host => format!("{host}:{}", self.port),
        }
    }
}

impl BrokerImage {
    /// Where etcd's clients reach it, and the scheme of that URL.
    pub fn kv_endpoint(&self) -> Option<(&str, &Endpoint)> {
        self.endpoints.iter().find_map(|it| Some((it.name.as_ref()?.strip_prefix(PREFIX)?, it)))
    }
}
