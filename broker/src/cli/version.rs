//! `synod version`.

use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use synod_node::metadata::record::LEVEL;

use super::output;

/// The version of a cluster that the first release created. Brokers still run such a cluster.
const OLDEST_CLUSTER_VERSION: u16 = 0;

#[derive(Debug, Args)]
pub(super) struct VersionArgs {
    /// Print JSON
    #[arg(short = 'J', long)]
    json: bool,
}

impl VersionArgs {
    pub(super) fn run(self) -> ExitCode {
        let (version, commit) = (env!("CARGO_PKG_VERSION"), env!("BUILD_COMMIT"));
        let (min, max) = (OLDEST_CLUSTER_VERSION, LEVEL);
        let text = if self.json {
            let range = json!({ "min": min, "max": max });
            let all = json!({ "version": version, "commit": commit, "cluster_versions": range });
            format!("{all:#}\n")
        } else {
            format!("synod {version}\ncommit: {commit}\ncluster versions: {min} to {max}\n")
        };
        output::print(text.as_bytes())
    }
}
