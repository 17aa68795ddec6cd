//! `synod version`.

use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use synod_cluster::metadata::record::LEVEL;

use super::output;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const COMMIT: &str = env!("BUILD_COMMIT");
const TARGET: &str = env!("BUILD_TARGET");

/// The version of a cluster that the first release created. Brokers still open it, and raise it.
const OLDEST_CLUSTER_VERSION: u16 = 0;

#[derive(Debug, Args)]
pub(super) struct VersionArgs {
    /// Print JSON
    #[arg(short = 'J', long)]
    json: bool,
}

impl VersionArgs {
    pub(super) fn run(self) -> ExitCode {
        let (min, max) = (OLDEST_CLUSTER_VERSION, LEVEL);
        let text = if self.json {
            format!("{:#}\n", json())
        } else {
            let range = format!("cluster versions: {min} to {max}");
            format!("synod {VERSION}\ncommit: {COMMIT}\n{range}\ntarget: {TARGET}\n")
        };
        output::print(text.as_bytes())
    }
}

pub(super) fn json() -> serde_json::Value {
    let range = json!({ "min": OLDEST_CLUSTER_VERSION, "max": LEVEL });
    json!({ "version": VERSION, "commit": COMMIT, "target": TARGET, "cluster_versions": range })
}
