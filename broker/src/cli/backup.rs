//! Lets `synod backup list` and `verify` read an object store without a cluster.

use std::process::ExitCode;

use serde_json::Value;
use synod_cli::BackupCommand;
use synod_wire::backup;

use super::serve::ConfigArgs;

pub(super) fn run(command: BackupCommand) -> impl Future<Output = ExitCode> {
    command.run_with_stores(|args, command| {
        Box::pin(read_store(ConfigArgs::of_store(args.store, args.store_config), command))
    })
}

async fn read_store(flags: ConfigArgs, command: backup::BackupCommand) -> Result<Value, String> {
    let loaded = flags
        .load()
        .map_err(|problems| Vec::from_iter(problems.iter().map(ToString::to_string)).join("; "))?;
    synod_server::inspect_store(&loaded.config.object_store, command).await
}
