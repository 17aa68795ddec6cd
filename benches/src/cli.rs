//! `synod bench`.

use std::pin::Pin;
use std::process::ExitCode;

use clap::Subcommand;
pub use commands::{
    ConnectionsArgs, ConsumeArgs, EndToEndArgs, FailoverArgs, LatencyArgs, PartitionsArgs,
    ProduceArgs, RecoveryArgs, TransactionsArgs,
};

use crate::commands;
use crate::error::BenchError;

const EXAMPLES: &str = "\
Examples:
  synod bench produce --size 100 --partitions 12 --seconds 30
  synod bench latency --rate 5000 --seconds 30 -b mq1.lan,mq2.lan
  synod bench produce --format perf-test -n 1000000
  synod bench consume --size 1024 -n 5000000 --json

The benchmarks work with any Kafka-compatible cluster. Every run ends by
reading back the acknowledged records, and fails if any are missing.";

/// A measurement.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum BenchCommand {
    /// Measure produce throughput
    Produce(commands::ProduceArgs),
    /// Measure consume throughput
    Consume(commands::ConsumeArgs),
    /// Measure acknowledgement latency at a fixed rate (open loop)
    Latency(commands::LatencyArgs),
    /// Measure transaction throughput and commit latency
    Transactions(commands::TransactionsArgs),
    /// Measure latency from a producer to a waiting consumer (open loop)
    EndToEnd(commands::EndToEndArgs),
    /// Run the same load on topics with increasing partition counts
    Partitions(commands::PartitionsArgs),
    /// Measure the cost of many idle consumer connections
    Connections(commands::ConnectionsArgs),
    /// Measure how long partitions are unavailable when a broker is killed
    Failover(commands::FailoverArgs),
    /// Start a local broker and measure its recovery time after kill -9
    Recovery(commands::RecoveryArgs),
}

impl BenchCommand {
    /// Runs the measurement to its end and says how the process should exit. Results go to standard
    /// output; errors go to standard error, one line each.
    pub async fn run(self) -> ExitCode {
        match self.measure().await {
            Ok(()) | Err(BenchError::OutputClosed) => ExitCode::SUCCESS,
            Err(error) => {
                let text = error.to_string().replace(['\n', '\r'], " ");
                eprintln!("synod: {text}");
                let is_usage = matches!(
                    error,
                    BenchError::Usage(_) | BenchError::Client(synod_client::Error::Config(_))
                );
                ExitCode::from(if is_usage { 2 } else { 1 })
            }
        }
    }

    /// Starts the chosen benchmark.
    fn measure(self) -> Pin<Box<dyn Future<Output = Result<(), BenchError>>>> {
        match self {
            Self::Produce(args) => Box::pin(commands::produce(args)),
            Self::Consume(args) => Box::pin(commands::consume(args)),
            Self::Latency(args) => Box::pin(commands::latency(args)),
            Self::Transactions(args) => Box::pin(commands::transactions(args)),
            Self::EndToEnd(args) => Box::pin(commands::end_to_end(args)),
            Self::Partitions(args) => Box::pin(commands::partitions(args)),
            Self::Connections(args) => Box::pin(commands::connections(args)),
            Self::Failover(args) => Box::pin(commands::failover(args)),
            Self::Recovery(args) => Box::pin(commands::recovery(args)),
        }
    }
}
