//! Stops a single broker that has formed a cluster of its own after it lost its disk, because the
//! other brokers were down or cut off at its startup.

use std::path::Path;
use std::{fs, io};

use synod_cluster::config::Seed;

use super::ServeError;
use crate::broker::Broker;
use crate::peers::{Caller, Peers};

/// The file that keeps a broker from starting on the directory again. It holds the evidence.
const MARKER: &str = "second-cluster";

/// Returns once the broker is found to be a second cluster, with the error that it must exit with.
pub(super) async fn detect(broker: &Broker, peers: &Peers) -> ServeError {
    let config = broker.config();
    let expected: Vec<Seed> = config.seeds().cloned().collect();
    let caller = loop {
        let caller = peers.caller(&expected).await;
        // Any broker may have had this port before, if the system chose it.
        if broker.is_alone() && config.peer_listen.port() != 0 {
            break caller;
        }
    };
    let evidence = evidence(&caller);
    if let Err(error) = mark(&config.data_dir, &evidence) {
        tracing::warn!(
            %error,
            "cannot mark the data directory as a second cluster; do not start a broker on it again"
        );
    }
    rejection(&config.data_dir, &evidence)
}

/// Checks that the directory is not marked.
pub(super) fn check(data_dir: &Path) -> Result<(), ServeError> {
    match fs::read(data_dir.join(MARKER)) {
        Ok(evidence) => Err(rejection(data_dir, &String::from_utf8_lossy(&evidence))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error.into()),
    }
}

fn evidence(caller: &Caller) -> String {
    format!(
        "{}. Move this directory away, start the broker with its --node-id and --join {}, and run \
         synod cluster replace\n",
        caller.describe(),
        caller.address
    )
}

fn mark(data_dir: &Path, evidence: &str) -> io::Result<()> {
    let path = data_dir.join(MARKER);
    fs::write(&path, evidence)?;
    fs::File::open(path)?.sync_all()?;
    fs::File::open(data_dir)?.sync_all()
}

fn rejection(data_dir: &Path, evidence: &str) -> ServeError {
    let reason = format!(
        "it holds a second cluster: {}. If the two clusters are unrelated, decommission this \
         node_id in the other one, and delete the file {MARKER}",
        evidence.trim_end()
    );
    ServeError::Membership { path: data_dir.to_owned(), reason }
}
