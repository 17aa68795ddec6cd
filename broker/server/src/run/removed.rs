//! Shutdown of a broker that was decommissioned or replaced: its process exits, or stays idle.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::{self, Command};
use std::sync::Arc;

use synod_cluster::config::Config;
use synod_cluster::metadata::{AdminError, BrokerId};
use tokio::spawn;

use super::ServeError;
use super::listeners::start_http;
use crate::http::{Health, Readiness};
use crate::metrics::Metrics;
use crate::output::{self, Stream};
use crate::security::Security;

/// Set by a removed broker for the program that replaces it in its process.
const REMOVED: &str = "_SYNOD_REMOVED";

/// Exits with code 0, because a supervisor that restarts failed processes would restart this one
/// forever. To stay [`idle`], the process executes its command line again instead, which ends the
/// broker's threads and closes its sockets and files just as an exit does.
pub(super) fn end(broker: BrokerId, config: &Config) -> ! {
    Stream::Stderr.print(format!("synod: {}\n", AdminError::released(broker)));
    output::flush();
    if config.idle_after_decommission {
        let error = env::current_exe().map_or_else(
            |error| error,
            |program| Command::new(program).args(env::args_os().skip(1)).env(REMOVED, "1").exec(),
        );
        Stream::Stderr.print(format!("synod: exiting despite idle_after_decommission: {error}\n"));
        output::flush();
    }
    process::exit(0)
}

/// Whether [`end`] has executed this program.
pub(super) fn is_idle(config: &Config) -> bool {
    config.idle_after_decommission && env::var_os(REMOVED).is_some()
}

/// Serves only the HTTP port, until it is cancelled.
pub(super) async fn idle(config: &Config) -> Result<(), ServeError> {
    let (metrics, health) = (Arc::new(Metrics::new()), Health::new());
    let security = Security::load(config).map_err(ServeError::Security)?;
    spawn(security.watcher.run(metrics.clone()));
    let _http = start_http(config, &metrics, &health, security.http).await?;
    let reason = "this broker was decommissioned or replaced, and serves no clients; stop it, or \
                  restart it with an empty data directory to rejoin";
    // A scale-down never removes an initial broker, so a rolling restart must wait for its return.
    health.set(match config.own_voter() {
        Some(_) => Readiness::Impaired(reason.into()),
        None => Readiness::Decommissioned(reason.into()),
    });
    tracing::warn!("{reason}");
    std::future::pending().await
}
