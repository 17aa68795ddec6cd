//! The metrics that all HTTP ports have. A port that is not open omits them.

use std::sync::OnceLock;
use std::time::Duration;

use super::encode::{Encoder, Kind, label};
use super::{Counter, Gauge, Histogram};

#[derive(Clone, Copy, Debug)]
pub(crate) enum PortKind {
    Http,
    Kv,
    Sqs,
    Registry,
}

impl PortKind {
    const ALL: [PortKind; 4] = [PortKind::Http, PortKind::Kv, PortKind::Sqs, PortKind::Registry];

    pub(crate) fn name(self) -> &'static str {
        match self {
            PortKind::Http => "http",
            PortKind::Kv => "kv",
            PortKind::Sqs => "sqs",
            PortKind::Registry => "registry",
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct PortMetrics {
    pub(crate) connections: Gauge,
    latency: Histogram,
    client_errors: Counter,
    server_errors: Counter,
}

impl PortMetrics {
    pub(crate) fn note_request(&self, status: u16, latency: Duration) {
        self.latency.record(latency);
        match status {
            400..500 => self.client_errors.add(1),
            500.. => self.server_errors.add(1),
            _ => {}
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct HttpPorts([OnceLock<Box<PortMetrics>>; PortKind::ALL.len()]);

impl HttpPorts {
    pub(crate) fn open(&self, kind: PortKind) -> &PortMetrics {
        self.0[kind as usize].get_or_init(Box::default)
    }

    pub(super) fn connection_count(&self, kind: PortKind) -> i64 {
        self.0[kind as usize].get().map_or(0, |port| port.connections.value())
    }

    pub(super) fn write(&self, out: &mut Encoder) {
        let open =
            |kind: PortKind| Some((label("port", kind.name()), self.0[kind as usize].get()?));
        let ports = Vec::from_iter(PortKind::ALL.into_iter().filter_map(open));
        if ports.is_empty() {
            return;
        }
        out.family("synod_http_connections", Kind::Gauge, "Open connections of an HTTP port.");
        for (labels, port) in &ports {
            out.sample(labels, port.connections.value());
        }
        let help =
            "Time until the response to an HTTP request began, with the wait of a long poll.";
        out.family("synod_http_request_duration_seconds", Kind::Histogram, help);
        for (labels, port) in &ports {
            out.histogram(labels, &port.latency);
        }
        let help = "HTTP responses with an error status. An error of gRPC has none.";
        out.family("synod_http_errors_total", Kind::Counter, help);
        for (labels, port) in &ports {
            for (class, errors) in [("4xx", &port.client_errors), ("5xx", &port.server_errors)] {
                out.sample(&format!("{labels},{}", label("status", class)), errors.value());
            }
        }
    }
}
