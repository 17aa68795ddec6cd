//! `synod dev`

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::json;
use synod_server::output::Stream;

use super::serve::{ServeArgs, parse_set};
use super::{EXIT_USAGE, output, run_client};
use crate::dev::action::{Action, Outcome};
use crate::dev::ports::Placement;
use crate::dev::regions::{Regions, RoundTrip};
use crate::dev::security::Protection;
use crate::dev::supervisor::{self, Options};
use crate::dev::{DevError, api, broker, file};
use crate::local_cluster::brokers::BrokerError;

const ABOUT: &str = "\
Without a subcommand, it starts brokers with Kafka's protocol, the schema
registry, SQS, the KV store and the console on 127.0.0.1. They do not sync, and
their data is deleted when this process or its parent ends. The subcommands
inject faults into such a cluster, and return when these have taken effect.

Examples:
  synod dev                        # use the usual ports, until Ctrl-C
  synod dev --brokers 3 -- pytest  # run a command with SYNOD_BROKERS set
  synod dev kill 2";

const USAGE: &str = "\
synod dev [OPTIONS] [-- <COMMAND>...]
       synod dev <ACTION>";

const MAX_BROKER_COUNT: usize = 5;

/// Settings that the cluster needs to have its own values.
const RESERVED_SETTINGS: &str = "node_id data_dir cluster join listen listeners advertise \
    peer_listen peer_advertise http_listen kv_listen sqs_listen registry_listen";

/// Arguments of `dev`.
#[derive(Debug, Args)]
#[command(after_help = ABOUT, override_usage = USAGE, subcommand_value_name = "ACTION")]
pub(super) struct DevArgs {
    #[command(subcommand)]
    subcommand: Option<DevCommand>,
    /// Number of brokers, from 1 to 5; more if the file of --apply needs more replicas
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=MAX_BROKER_COUNT as i64))]
    brokers: u16,
    /// Start a broker in each of these comma-separated regions, which become their racks
    #[arg(long, value_name = "NAME", value_delimiter = ',', conflicts_with = "brokers")]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    regions: Vec<String>,
    /// Delay the brokers of two regions, such as eu:us=70ms; needed for each pair
    #[arg(long, value_name = "A:B=TIME", value_parser = RoundTrip::parse)]
    round_trip: Vec<RoundTrip>,
    /// Create the topics, queues, schemas, users and ACLs of this file first; see synod apply
    #[arg(long, value_name = "FILE", value_hint = clap::ValueHint::FilePath)]
    apply: Option<PathBuf>,
    /// Override a setting of the brokers, such as logging.level=info; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    set: Vec<(String, String)>,
    #[command(flatten)]
    protection: Protection,
    #[command(flatten)]
    placement: Placement,
    /// Keep running when the parent process ends, such as the shell of a CI step
    #[arg(long)]
    outlive_parent: bool,
    /// Print one line of JSON; a new cluster then takes free ports
    #[arg(long, global = true)]
    json: bool,
    /// URL of the cluster that a subcommand acts on
    #[arg(long, global = true, env = "SYNOD_DEV_URL", default_value = api::USUAL_URL)]
    url: String,
    /// Run this command against a cluster on free ports, and exit with its code
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[derive(Debug, Subcommand)]
enum DevCommand {
    #[command(flatten)]
    Action(Action),
    /// Run one broker of a throwaway cluster
    #[command(hide = true)]
    Broker {
        #[arg(long)]
        faults: PathBuf,
        #[command(flatten)]
        args: Box<ServeArgs>,
    },
}

fn parse_setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = parse_set(text)?;
    let is_reserved = RESERVED_SETTINGS.split_whitespace().any(|reserved| reserved == key);
    match is_reserved || key.starts_with("listener.") {
        true => Err(format!(
            "synod dev chooses {key} itself; see --port, --listen, --advertise, --sasl and --tls, \
             or use synod serve"
        )),
        false => Ok((key, value)),
    }
}

impl DevArgs {
    pub(super) fn run(self) -> ExitCode {
        // `args_conflicts_with_subcommands` would also reject `--url` and `--json` before one.
        if self.subcommand.is_some() && self.describes_new_cluster() {
            return output::refuse_all(&[
                "flags such as --brokers and --apply start a new cluster; run the action without \
                 them",
            ]);
        }
        let failed = |error| output::fail(format_args!("{error}"));
        match self.subcommand {
            None => self.start(),
            Some(DevCommand::Action(action)) => run_client(request(&self.url, action, self.json)),
            Some(DevCommand::Broker { faults, args }) => {
                broker::prepare(faults).map_or_else(failed, |()| args.run())
            }
        }
    }

    fn describes_new_cluster(&self) -> bool {
        let has_regions = !self.regions.is_empty() || !self.round_trip.is_empty();
        let has_access =
            self.protection != Protection::default() || self.placement != Placement::default();
        let has_content = self.apply.is_some() || !self.set.is_empty();
        self.brokers != 1 || has_regions || has_access || has_content || self.outlive_parent
    }

    fn start(self) -> ExitCode {
        let regions = match Regions::new(self.regions, self.round_trip) {
            Ok(regions) if regions.broker_count() <= MAX_BROKER_COUNT => regions,
            Ok(_) => {
                return output::refuse_all(&[&format!(
                    "--regions takes at most {MAX_BROKER_COUNT} names"
                )]);
            }
            Err(reason) => return output::refuse_all(&[&reason]),
        };
        // A test that does not read the log must not block the cluster.
        if let Err(error) = Stream::Stderr.start(std::io::stderr()) {
            return output::fail(format_args!("cannot start: {error}"));
        }
        let broker_count = match regions.broker_count() {
            0 => self.apply.as_deref().map_or(0, file::replica_count).min(MAX_BROKER_COUNT),
            count => count,
        };
        let options = Options {
            broker_count: self.brokers.max(broker_count as u16),
            regions,
            settings: self.set,
            placement: self.placement,
            protection: self.protection,
            outlives_parent: self.outlive_parent,
            file: self.apply,
            prints_json: self.json,
            command: self.command,
        };
        let code = run_client(async {
            match supervisor::run(options).await {
                Ok(code) => code,
                // The broker has rejected a setting, and its log has only the reasons.
                Err(DevError::Broker(BrokerError::Ended { status, log, .. }))
                    if status.code() == Some(EXIT_USAGE.into()) =>
                {
                    let reasons = log.lines().map(|line| line.trim_start_matches("synod: "));
                    output::refuse_all(&Vec::from_iter(reasons))
                }
                Err(error) => output::fail(format_args!("{error}")),
            }
        });
        synod_server::output::flush();
        code
    }
}

async fn request(url: &str, action: Action, prints_json: bool) -> ExitCode {
    let outcome = match api::call(url, &action).await {
        Ok(outcome) => outcome,
        Err(reason) => return output::fail(format_args!("{reason}")),
    };
    let text = match (action, outcome.leader) {
        _ if prints_json => format!("{}\n", json!(outcome)),
        (Action::Status {}, _) => table(&outcome),
        (_, Some(leader)) => format!("{leader}\n"),
        (_, None) => String::new(),
    };
    output::print(text.as_bytes())
}

fn table(outcome: &Outcome) -> String {
    let mut text = format!("{:<8}{:<17}{:<10}LATENCY\n", "BROKER", "ADDRESS", "STATE");
    for broker in &outcome.brokers {
        let latency_ms = broker.latency_ms;
        text +=
            &format!("{:<8}{:<17}{:<10}{latency_ms} ms\n", broker.id, broker.address, broker.state);
    }
    for fault in &outcome.pending {
        text += &format!("pending: {fault}\n");
    }
    text
}
