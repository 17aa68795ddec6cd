//! Metrics of the SQS port. A broker without that port omits them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use super::Histogram;
use super::encode::{Encoder, Kind, label};

#[derive(Debug, Default)]
pub(crate) struct SqsMetrics {
    /// Only the port's thread and a scrape take this lock.
    operations: Mutex<BTreeMap<String, Operation>>,
}

#[derive(Debug, Default)]
struct Operation {
    latency: Histogram,
    /// By the name of the error.
    error_counts: BTreeMap<String, u64>,
}

impl SqsMetrics {
    /// Both names become labels, so they must be those of the protocol and not a client's text.
    pub(crate) fn note_request(&self, operation: &str, error: Option<&str>, latency: Duration) {
        let mut operations = self.operations();
        let operation = operations.entry(operation.into()).or_default();
        operation.latency.record(latency);
        if let Some(error) = error {
            *operation.error_counts.entry(error.into()).or_default() += 1;
        }
    }

    pub(super) fn write(&self, out: &mut Encoder, connection_count: i64) {
        let operations = self.operations();
        let help = "Time until an SQS request got its response, with the wait of a long poll.";
        out.family("synod_sqs_request_duration_seconds", Kind::Histogram, help);
        for (name, operation) in operations.iter() {
            out.histogram(&label("operation", name), &operation.latency);
        }
        let help = "SQS requests that failed as a whole.";
        out.family("synod_sqs_errors_total", Kind::Counter, help);
        for (name, operation) in operations.iter() {
            for (error, count) in &operation.error_counts {
                out.sample(&[label("operation", name), label("error", error)].join(","), count);
            }
        }
        let help = "Open connections of the SQS port.";
        out.single("synod_sqs_connections", Kind::Gauge, help, connection_count);
    }

    fn operations(&self) -> MutexGuard<'_, BTreeMap<String, Operation>> {
        self.operations.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
