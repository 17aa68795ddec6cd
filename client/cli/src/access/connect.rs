//! Connecting a command to its cluster.

use std::time::Duration;

use clap::Args;
use synod_client::ClientConfig;
use synod_wire::duration::{SECOND, parse_duration};

/// Who is asked first if nobody is named.
pub(crate) const BROKERS: &str = "127.0.0.1:9092";

/// The variable with a client id other than the usual one.
pub(crate) const CLIENT_ID: &str = "SYNOD_CLIENT_ID";

/// Options for reaching the cluster; every command has them.
#[derive(Debug, Clone, Args)]
pub struct Connect {
    /// Comma-separated bootstrap brokers
    #[arg(
        short = 'b',
        long = "brokers",
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        env = "SYNOD_BROKERS",
        default_value = BROKERS,
        value_delimiter = ',',
        help_heading = "Connection"
    )]
    pub brokers: Vec<String>,

    /// Timeout for connections and requests, in seconds or with a unit, such as 500ms or 2m
    #[arg(
        long,
        value_name = "SECONDS",
        default_value = "10",
        value_parser = parse_timeout,
        help_heading = "Connection"
    )]
    pub timeout: Duration,
}

pub(crate) fn parse_timeout(text: &str) -> Result<Duration, String> {
    let expected = "expected a number of seconds from 0.001 to 86400, or a duration such as 5m";
    parse_duration(text, SECOND)
        .filter(|it| (0.001..=86_400.0).contains(&it.as_secs_f64()))
        .ok_or_else(|| expected.into())
}

impl Connect {
    /// Settings of a client that reaches an open cluster; see [`Access::client_config`].
    pub fn client_config(&self) -> ClientConfig {
        let brokers = self.brokers.iter().map(|address| address.trim()).map(with_port);
        ClientConfig::new(brokers)
            .client_id(std::env::var(CLIENT_ID).unwrap_or_else(|_| "synod-cli".into()))
            .connect_timeout(self.timeout)
            .request_timeout(self.timeout)
            .operation_timeout(self.timeout)
    }
}

/// A bare host gets the usual port.
pub(crate) fn with_port(address: &str) -> String {
    let bare_ipv6 = address.starts_with('[') && address.ends_with(']');
    if !address.is_empty() && (bare_ipv6 || !address.contains(':')) {
        format!("{address}:9092")
    } else {
        address.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_port_defaults_to_9092() {
        assert_eq!(with_port("kafka"), "kafka:9092");
        assert_eq!(with_port("kafka:1"), "kafka:1");
        assert_eq!(with_port("[::1]"), "[::1]:9092");
        assert_eq!(with_port("[::1]:1"), "[::1]:1");
        assert_eq!(with_port(""), "");
    }
}
