//! Settings common to every part of the client.

use std::time::Duration;

use crate::Error;
use crate::security::{LastDenial, Sasl, Tls};

/// Connection settings for a cluster. Only the bootstrap addresses are required; all timeouts and
/// sizes have defaults.
///
/// ```
/// use synod_client::ClientConfig;
/// let config = ClientConfig::new(["127.0.0.1:9092"]).client_id("orders");
/// ```
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// The bootstrap addresses.
    pub brokers: Vec<Box<str>>,
    pub(crate) client_id: Box<str>,
    /// The time limit for opening one connection.
    pub connect_timeout: Duration,
    /// The time limit for one request.
    pub request_timeout: Duration,
    /// The time limit for an operation with all its retries.
    pub operation_timeout: Duration,
    pub(crate) suspect_after: Duration,
    pub(crate) metadata_max_age: Duration,
    pub(crate) backoff_first: Duration,
    pub(crate) backoff_max: Duration,
    pub(crate) max_response_size: usize,
    /// `None` connects without TLS.
    pub tls: Option<Tls>,
    /// `None` does not authenticate with SASL.
    pub sasl: Option<Sasl>,
    /// The signed address for which a broker's console acts.
    pub caller: Option<Box<str>>,
    /// The permission that a broker last found missing.
    pub last_denial: LastDenial,
}

// `Tls` and `Sasl` hold trait objects, but nothing that a panic could leave half changed.
impl std::panic::UnwindSafe for ClientConfig {}
impl std::panic::RefUnwindSafe for ClientConfig {}

impl ClientConfig {
    /// Creates a configuration with these bootstrap addresses, given as `host:port`. The list need
    /// not include every broker, and only one of them must be reachable.
    pub fn new<A: Into<String>>(brokers: impl IntoIterator<Item = A>) -> Self {
        let address = |address: A| address.into().into_boxed_str();
        Self {
            brokers: brokers.into_iter().map(address).collect(),
            client_id: "synod".into(),
            connect_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(30),
            operation_timeout: Duration::from_secs(60),
            suspect_after: Duration::from_millis(500),
            metadata_max_age: Duration::from_secs(300),
            backoff_first: Duration::from_millis(50),
            backoff_max: Duration::from_secs(1),
            max_response_size: 100 << 20,
            tls: None,
            sasl: None,
            caller: None,
            last_denial: LastDenial::default(),
        }
    }

    /// The client id, which brokers use in logs and quotas. Default `synod`.
    pub fn client_id(mut self, client_id: impl Into<String>) -> Self {
        self.client_id = client_id.into().into_boxed_str();
        self
    }

    /// Enables TLS on all connections. Default: plaintext.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Enables SASL authentication on all connections. Default: disabled.
    pub fn sasl(mut self, sasl: Sasl) -> Self {
        self.sasl = Some(sasl);
        self
    }

    /// Timeout for connecting to one address, and separately for each later step: the TLS
    /// handshake, API version negotiation and authentication. Default 5 s.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Timeout for the response to one request; its expiry closes the connection. It does not
    /// expire while a quota throttles this client. Default 30 s.
    pub fn request_timeout(mut self, timeout: Duration) -> Self {
        self.request_timeout = timeout;
        self
    }

    /// Longest time an operation such as creating a topic may take, retries included. Default 60 s.
    pub fn operation_timeout(mut self, timeout: Duration) -> Self {
        self.operation_timeout = timeout;
        self
    }

    /// Time without a response after which a broker is suspected to have failed. The client then
    /// also sends requests that any broker can serve to another broker, and refreshes the metadata
    /// to find new partition leaders. Suspicion alone never fails a request. Default 500 ms.
    pub fn suspect_after(mut self, silence: Duration) -> Self {
        self.suspect_after = silence;
        self
    }

    /// Age at which cached metadata is refreshed. Default 5 minutes.
    pub fn metadata_max_age(mut self, age: Duration) -> Self {
        self.metadata_max_age = age;
        self
    }

    /// Initial and maximum delay between retries. Default 50 ms and 1 s.
    pub fn backoff(mut self, first: Duration, max: Duration) -> Self {
        self.backoff_first = first;
        self.backoff_max = max;
        self
    }

    /// Maximum response size in bytes. A larger response closes the connection before memory is
    /// allocated for it. Default 100 MiB.
    pub fn max_response_size(mut self, size: usize) -> Self {
        self.max_response_size = size;
        self
    }

    /// Validates the settings without using the network.
    pub fn validate(&self) -> Result<(), Error> {
        if self.brokers.is_empty() {
            return Err(Error::config(
                "no brokers are configured: specify at least one as host:port",
            ));
        }
        for address in &self.brokers {
            let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
            if port.is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
                return Err(Error::config(format!("broker address '{address}' is not host:port")));
            }
        }
        if self.client_id.len() > i16::MAX as usize {
            return Err(Error::config("the client id is longer than 32767 bytes"));
        }
        self.sasl.as_ref().map_or(Ok(()), Sasl::validate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_need_a_host_and_a_port() {
        for good in ["localhost:9092", "10.0.0.1:1", "[::1]:9092", "a.b.c:65535"] {
            assert!(ClientConfig::new([good]).validate().is_ok(), "{good}");
        }
        for bad in ["localhost", ":9092", "host:", "host:http", "host:65536", ""] {
            let error = ClientConfig::new([bad]).validate().unwrap_err();
            assert!(error.to_string().contains("host:port"), "{error}");
            assert!(!error.is_retriable());
        }
        assert!(ClientConfig::new(Vec::<String>::new()).validate().is_err());
    }
}
