//! `synod serve`, and the flags that it shares with `synod config check`.

use std::path::Path;
use std::process::ExitCode;

use clap::Args;
use synod_cli::text_of_file;
use synod_server::{Program, ServeError};

use super::output;
use crate::config::{Layers, Loaded, Problem, Source, import_hint};
use crate::console;
use crate::logging;

const EXAMPLES: &str = "\
Examples:
  synod serve
  synod serve --listen '[::]:9092' --advertise mq1.lan:9092
  synod serve --config /etc/synod.toml --set limits.connections=500
  SYNOD_LOGGING_FORMAT=json synod serve --data-dir /var/lib/synod

When the broker accepts clients, it prints its addresses in one line on stdout:
  synod ready node=1 kafka=127.0.0.1:9092 peer=127.0.0.1:9192 http=... data=...";

/// Where users of Kafka's image mount their configuration.
const MOUNTED_PROPERTIES: &str = "/mnt/shared/config/server.properties";

/// Arguments of `serve`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ServeArgs {
    #[command(flatten)]
    flags: Box<ConfigArgs>,
}

/// Flags that set the configuration. Values are judged by the configuration, not by clap, so that
/// they fail with the same words as in a file.
#[derive(Debug, Default, Args)]
pub(super) struct ConfigArgs {
    /// Configuration file (TOML) [env: SYNOD_CONFIG]
    #[arg(long, short, value_name = "FILE")]
    config: Option<String>,
    /// Broker id, 0 or greater
    #[arg(long, value_name = "N")]
    node_id: Option<String>,
    /// Directory for the logs and the journal; created if it does not exist
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Listen address for Kafka clients; port 0 picks a free port
    #[arg(long, value_name = "HOST:PORT")]
    listen: Option<String>,
    /// Address advertised to clients [default: the address that the client connected to]
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Listen address for other brokers
    #[arg(long, value_name = "HOST:PORT")]
    peer_listen: Option<String>,
    /// Listen address for the web console, the HTTP API, /metrics, /healthz and /readyz
    #[arg(long, value_name = "HOST:PORT")]
    http_listen: Option<String>,
    /// Listen address for the key-value store (etcd API) [default: disabled]
    #[arg(long, value_name = "HOST:PORT")]
    kv_listen: Option<String>,
    /// Listen address for the SQS API [default: disabled]
    #[arg(long, value_name = "HOST:PORT")]
    sqs_listen: Option<String>,
    /// Listen address for the schema registry's API [default: disabled]
    #[arg(long, value_name = "HOST:PORT")]
    registry_listen: Option<String>,
    /// Initial brokers of the cluster, the same on each; a broker with another id joins them
    #[arg(long, value_name = "ID@HOST:PORT,...")]
    cluster: Option<String>,
    /// Join a running cluster through these peer addresses; without --node-id, an id is assigned
    #[arg(long, value_name = "HOST:PORT,...")]
    join: Option<String>,
    /// Make a new cluster from this backup in object_store.url; give it to all initial brokers
    #[arg(long, value_name = "NAME")]
    restore: Option<String>,
    /// Restore without the records of missing or corrupt objects, and log their offsets
    #[arg(long)]
    skip_corrupt: bool,
    /// Rack (failure domain) of this broker
    #[arg(long, value_name = "NAME")]
    rack: Option<String>,
    /// Number of event loops that own partitions [default: one per core]
    #[arg(long, value_name = "N")]
    shards: Option<String>,
    /// Create a topic automatically when a client requests it
    #[arg(long, value_name = "true|false")]
    auto_create_topics: Option<String>,
    /// Log level: error, warn, info, debug or trace
    #[arg(long, value_name = "LEVEL")]
    log_level: Option<String>,
    /// Log format: text or json
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
    /// Override any setting by its key in the configuration file; may be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_set)]
    set: Vec<(String, String)>,
}

pub(super) fn parse_set(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) => Ok((key.trim().to_owned(), value.to_owned())),
        None => Err("expected KEY=VALUE, such as limits.connections=500".into()),
    }
}

impl ServeArgs {
    pub(super) fn run(self) -> ExitCode {
        let code = self.serve();
        synod_server::output::flush();
        code
    }

    fn serve(self) -> ExitCode {
        let loaded = match self.flags.load() {
            Ok(loaded) => loaded,
            Err(problems) => return output::refuse_all(&problems),
        };
        if let Some(reason) = unusable_kafka_files(&loaded) {
            return output::refuse_all(&[reason]);
        }
        if let Some(reason) = super::private_tmp::check(&loaded.config) {
            return output::refuse_all(&[reason]);
        }
        // This must precede the first thread.
        synod_cli::create_files_as_broker(&loaded.config.data_dir);
        if let Err(error) = logging::start_threads() {
            return output::fail(format_args!("{}", ServeError::Thread(error)));
        }
        let filter = std::env::var("SYNOD_LOG").ok();
        if let Err(error) = logging::start(&loaded.config, filter.as_deref()) {
            return output::refuse_all(&[error]);
        }
        if let Some(at) = loaded.replaced_listen() {
            tracing::warn!("listen ({at}) is ignored: listeners replaces it; remove the setting");
        }
        loaded.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let hangup = || Box::pin(synod_client::hangup::received()) as _;
        let program = Program {
            hangup,
            console: console::make,
            sqs: console::sqs,
            mirrors: synod_mirror_driver::install,
        };
        match synod_server::run(loaded.config, program) {
            Ok(()) => ExitCode::SUCCESS,
            // What the operator wrote is wrong: a supervisor need not try again.
            Err(error @ (ServeError::TopicDefaults(_) | ServeError::Security(_))) => {
                output::refuse_all(&[error])
            }
            Err(error) => output::fail(format_args!("{error}")),
        }
    }
}

/// Finds files of Apache Kafka that the operator may expect this broker to read. It runs before the
/// broker creates anything in the data directory.
fn unusable_kafka_files(Loaded { config, sources, .. }: &Loaded) -> Option<String> {
    if config.data_dir.join("meta.properties").exists() {
        return Some(format!(
            "{} holds Apache Kafka's data (meta.properties), which Synod cannot read; set data_dir \
             to an empty directory, and copy the topics from a running Kafka",
            config.data_dir.display()
        ));
    }
    let has_file = sources.values().any(|it| matches!(it, Source::File { .. }));
    (config.kafka_environment && !has_file && Path::new(MOUNTED_PROPERTIES).exists()).then(|| {
        format!(
            "Synod does not read {MOUNTED_PROPERTIES}; convert it with `synod config import`, and \
             name the result in SYNOD_CONFIG"
        )
    })
}

impl ConfigArgs {
    /// The flags that name only an object store, or a file that names one.
    pub(super) fn of_store(url: Option<String>, config: Option<String>) -> ConfigArgs {
        let set = Vec::from_iter(url.map(|it| ("object_store.url".to_owned(), it)));
        ConfigArgs { config, set, ..ConfigArgs::default() }
    }

    /// Merges flags, environment, file and defaults.
    pub(super) fn load(self) -> Result<Loaded, Vec<Problem>> {
        let mut env = Vec::new();
        let mut problems = Vec::new();
        for (name, value) in std::env::vars_os() {
            if let Some(name) = name.to_str().filter(|name| name.starts_with("KAFKA_")) {
                env.push((name.to_owned(), value.to_string_lossy().into_owned()));
            }
            let Some(name) = name.to_str().filter(|name| name.starts_with("SYNOD_")) else {
                continue;
            };
            match value.into_string() {
                Ok(value) => env.push((name.to_owned(), value)),
                Err(_) => problems.push(Problem::Unreadable {
                    what: format!("the environment variable {name}"),
                    reason: "it is not UTF-8".into(),
                }),
            }
        }
        let from_env = env.iter().find(|(name, _)| name == "SYNOD_CONFIG").map(|(_, v)| v.clone());
        let file = match self.config.clone().or(from_env) {
            None => None,
            Some(path) => match std::fs::read(&path).and_then(|bytes| text_of_file(&bytes)) {
                Ok(text) => Some((path, text)),
                Err(error) => {
                    let what = format!("the configuration file {path:?}");
                    let mut reason = error.to_string();
                    reason.extend(std::fs::read(&path).ok().and_then(|it| import_hint(&path, &it)));
                    problems.push(Problem::Unreadable { what, reason });
                    None
                }
            },
        };
        if !problems.is_empty() {
            return Err(problems);
        }
        let layers = Layers { file, env, flags: self.settings() };
        let mut loaded = layers
            .load_with_memory(crate::config::available_memory())
            .map_err(|error| error.problems)?;
        crate::config::container::adapt(&mut loaded, &layers.env).map_err(|it| vec![it])?;
        Ok(loaded)
    }

    /// What the flags set: flag, key, value. `--set` comes first so that a plain flag wins.
    fn settings(self) -> Vec<(String, String, String)> {
        let set = self.set.into_iter().map(|(key, value)| ("--set".to_owned(), key, value));
        let plain = [
            ("--node-id", "node_id", self.node_id),
            ("--data-dir", "data_dir", self.data_dir),
            ("--listen", "listen", self.listen),
            ("--advertise", "advertise", self.advertise),
            ("--peer-listen", "peer_listen", self.peer_listen),
            ("--http-listen", "http_listen", self.http_listen),
            ("--kv-listen", "kv_listen", self.kv_listen),
            ("--sqs-listen", "sqs_listen", self.sqs_listen),
            ("--registry-listen", "registry_listen", self.registry_listen),
            ("--cluster", "cluster", self.cluster),
            ("--join", "join", self.join),
            ("--restore", "backup.restore", self.restore),
            (
                "--skip-corrupt",
                "backup.restore_skip_corrupt",
                self.skip_corrupt.then(|| "true".into()),
            ),
            ("--rack", "rack", self.rack),
            ("--shards", "shards", self.shards),
            ("--auto-create-topics", "auto_create_topics", self.auto_create_topics),
            ("--log-level", "logging.level", self.log_level),
            ("--log-format", "logging.format", self.log_format),
        ];
        let plain = plain
            .into_iter()
            .filter_map(|(flag, key, value)| Some((flag.to_owned(), key.to_owned(), value?)));
        set.chain(plain).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_flag_reaches_its_setting() {
        let args = ConfigArgs {
            join: None,
            node_id: Some("2".into()),
            data_dir: Some("d".into()),
            listen: Some("a:1".into()),
            advertise: Some("b:2".into()),
            peer_listen: Some("c:3".into()),
            http_listen: Some("d:4".into()),
            kv_listen: Some("e:5".into()),
            sqs_listen: Some("f:6".into()),
            registry_listen: Some("g:7".into()),
            restore: None,
            skip_corrupt: false,
            cluster: Some("2@a:1".into()),
            rack: Some("r".into()),
            shards: Some("3".into()),
            auto_create_topics: Some("false".into()),
            log_level: Some("warn".into()),
            log_format: Some("json".into()),
            set: vec![("shards".into(), "9".into()), ("limits.connections".into(), "7".into())],
            config: None,
        };
        let layers = Layers { flags: args.settings(), ..Layers::default() };
        let config = layers.load().expect("good values").config;
        assert_eq!((config.node_id, config.shards, config.limits.connections), (2, 3, 7));
        assert_eq!(config.data_dir.to_str(), Some("d"));
        let addresses =
            [&config.listen, &config.peer_listen, &config.http_listen].map(|a| a.to_string());
        assert_eq!(addresses, ["a:1", "c:3", "d:4"]);
        assert_eq!(config.advertise.map(|a| a.to_string()).as_deref(), Some("b:2"));
        assert_eq!(config.kv_listen.map(|a| a.to_string()).as_deref(), Some("e:5"));
        assert_eq!(config.sqs_listen.map(|a| a.to_string()).as_deref(), Some("f:6"));
        assert_eq!(config.registry_listen, "g:7".parse().ok());
        assert_eq!(config.cluster.map(|c| c.to_string()).as_deref(), Some("2@a:1"));
        assert_eq!((config.rack.as_deref(), config.auto_create_topics), (Some("r"), false));
        assert_eq!(config.logging.level.to_string(), "warn");
        assert_eq!(config.logging.format.to_string(), "json");
    }
}
