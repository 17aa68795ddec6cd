//! Starts broker processes that connect directly, without proxies.

use std::time::Duration;

use synod_broker::local_cluster::brokers::{Brokers, Setup};
use tempfile::TempDir;

/// Three brokers that take clients, and the directory of their data; `args` go to each.
pub(crate) fn start_three(args: &[&str], time_limit: Duration) -> (Brokers, TempDir) {
    start(3, args, time_limit)
}

pub(crate) fn start(broker_count: u32, args: &[&str], time_limit: Duration) -> (Brokers, TempDir) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let setup = Setup {
        binary: env!("CARGO_BIN_EXE_synod").into(),
        directory: directory.path().into(),
        broker_count,
        args: args.iter().map(Into::into).collect(),
    };
    let mut brokers = Brokers::prepare(setup).expect("free ports");
    brokers.start_all(time_limit).unwrap_or_else(|error| panic!("{error}"));
    (brokers, directory)
}
