//! `synod config …`

use super::import::ImportArgs;
use super::output;
use super::serve::ConfigArgs;
use crate::config::{show_default, show_effective, show_json};
use clap::Subcommand;
use std::process::ExitCode;
use synod_cli::OtherSettings;
use synod_cluster::kafka_config::topic_config_table::TOPIC_KEYS;

/// What to do with configurations.
#[derive(Debug, Subcommand)]
pub(super) enum ConfigCommand {
    /// Validate the file, environment and flags, and print each effective value with its source
    #[command(after_help = "Example:\n  synod config check --config synod.toml --json")]
    Check {
        #[command(flatten)]
        flags: Box<ConfigArgs>,
        /// Print JSON
        #[arg(short = 'J', long)]
        json: bool,
    },
    /// Print a commented configuration file with all default values
    #[command(after_help = "Example:\n  synod config show-default > synod.toml")]
    ShowDefault,
    /// Convert Kafka's server.properties, and report what became of each key
    Import(ImportArgs),
}

impl ConfigCommand {
    pub(super) fn run(self) -> ExitCode {
        match self {
            ConfigCommand::ShowDefault => output::print(show_default().as_bytes()),
            ConfigCommand::Import(args) => args.run(),
            ConfigCommand::Check { flags, json } => match flags.load() {
                Ok(loaded) => {
                    loaded.warnings.iter().for_each(|it| eprintln!("synod: warning: {it}"));
                    match json {
                        true => output::print(format!("{:#}\n", show_json(&loaded)).as_bytes()),
                        false => output::print(show_effective(&loaded).as_bytes()),
                    }
                }
                Err(problems) => output::refuse_all(&problems),
            },
        }
    }
}

/// The names that `synod cluster config` explains instead of calling them unknown.
pub(super) fn other_settings() -> OtherSettings {
    let topic_keys =
        TOPIC_KEYS.iter().filter_map(|key| Some((key.name, key.follows.first()?.name)));
    OtherSettings {
        file_keys: crate::config::describe_settings().iter().map(|it| it.key).collect(),
        topic_keys: topic_keys.collect(),
    }
}
