//! Log events on stderr and in the audit log, as lines of text or JSON objects.
//!
//! Text from a client enters an event only through [`shown`](synod_node::text::shown), which
//! escapes and truncates it.

use std::fs::OpenOptions;
use std::io::{self, IsTerminal};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use synod_server::AUDIT;
use synod_server::output::{self, Stream};
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets};
use tracing_subscriber::fmt::writer::BoxMakeWriter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, Layer, Registry};

use crate::config::{Config, LogFormat, LogLevel};

/// Why logging cannot start.
#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    /// `SYNOD_LOG` is no filter.
    #[error(
        "SYNOD_LOG = {filter:?}: expected levels such as info or warn,synod_server::net=debug: \
         {reason}"
    )]
    Filter {
        /// The variable's value.
        filter: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The audit log cannot be written.
    #[error("cannot open {} (audit.file): {}", .0.display(), .1)]
    Audit(PathBuf, io::Error),
    /// Something else in this process receives the events already.
    #[error("logging is already initialized")]
    Started,
}

/// Leaves the writing of stdout and stderr to their own threads. The caller must call
/// [`output::flush`] before the process ends.
pub(crate) fn start_threads() -> io::Result<()> {
    Stream::Stdout.start(io::stdout())?;
    Stream::Stderr.start(io::stderr())?;
    output::capture_panics();
    Ok(())
}

/// Sends events to stderr from now on, for the whole process.
///
/// `filter`, the value of `SYNOD_LOG`, gives levels per module and wins over `logging.level`.
///
/// # Errors
/// The filter is malformed, the audit log cannot be opened, or the process has a logger.
pub fn start(config: &Config, filter: Option<&str>) -> Result<(), LoggingError> {
    let Config { logging, audit, .. } = config;
    let level = |level: LogLevel| level.to_string().parse().unwrap_or(LevelFilter::INFO);
    let builder = EnvFilter::builder().with_default_directive(level(logging.level).into());
    let text = filter.unwrap_or_default();
    let filter = builder.parse(with_moved_targets(text)).map_err(|error| LoggingError::Filter {
        filter: text.to_owned(),
        reason: error.to_string(),
    })?;
    let stderr = || (BoxMakeWriter::new(|| Stream::Stderr), io::stderr().is_terminal());
    let audit_log = match &audit.file {
        None => stderr(),
        Some(path) => {
            let file = OpenOptions::new().create(true).append(true).mode(0o600).open(path);
            let started = file.and_then(|file| Stream::Audit.start(file));
            started.map_err(|error| LoggingError::Audit(path.clone(), error))?;
            (BoxMakeWriter::new(|| Stream::Audit), false)
        }
    };
    let audited = |level| Targets::new().with_target(AUDIT, level);
    let all_else = audited(LevelFilter::OFF).with_default(LevelFilter::TRACE);
    let audit_log = lines(audit_log, audit.format.unwrap_or(logging.format));
    let layers = vec![
        lines(stderr(), logging.format).with_filter(filter.and(all_else)).boxed(),
        audit_log.with_filter(audited(level(audit.level))).boxed(),
    ];
    tracing_subscriber::registry().with(layers).try_init().map_err(|_| LoggingError::Started)
}

fn lines(
    (writer, is_terminal): (BoxMakeWriter, bool),
    format: LogFormat,
) -> Box<dyn Layer<Registry> + Send + Sync> {
    let layer = tracing_subscriber::fmt::layer().with_writer(writer);
    match format {
        LogFormat::Text => layer.with_ansi(is_terminal).boxed(),
        LogFormat::Json => layer.json().flatten_event(true).with_ansi(false).boxed(),
    }
}

/// Log targets of earlier releases, each with the places that its modules have moved to. A later
/// row applies to the results of the earlier ones.
const MOVED_TARGETS: &[(&str, &[&str])] = &[
    ("synod_broker::mirror", &["synod_mirror_driver"]),
    ("synod_broker", &["synod_node", "synod_server", "synod_mirror_driver"]),
    ("synod_client", &["synod_client_core"]),
    ("synod_node::kv", &["synod_kv"]),
    ("synod_node", &["synod_cluster", "synod_replica", "synod_groups", "synod_queues", "synod_kv"]),
];

/// Modules whose files have moved into these folders.
const NEW_FOLDERS: &[(&str, &[&str])] = &[
    ("synod_groups::groups::", &["classic"]),
    ("synod_replica::partition::", &["durability", "maintenance", "produce", "replication"]),
    (
        "synod_server::api::",
        &["cluster", "configs", "groups", "records", "security", "topics", "transactions"],
    ),
];

/// Adds to each directive of a filter the same directive for the targets that have moved.
fn with_moved_targets(filter: &str) -> String {
    let mut directives: Vec<&str> = filter.split(',').collect();
    // Of two directives for one target, the later one applies. That must be the more specific one.
    directives.sort_by_key(|it| it.split('=').next().map(|target| target.matches("::").count()));
    let expand = |directive: &str| {
        let mut all = vec![directive.to_owned()];
        let rests = |all: &[String], old: &str| -> Vec<String> {
            all.iter().filter_map(|it| Some(it.strip_prefix(old)?.to_owned())).collect()
        };
        for (old, targets) in MOVED_TARGETS {
            for rest in rests(&all, old) {
                all.extend(targets.iter().map(|new| format!("{new}{rest}")));
            }
        }
        for (parent, folders) in NEW_FOLDERS {
            for rest in rests(&all, parent) {
                all.extend(folders.iter().map(|folder| format!("{parent}{folder}::{rest}")));
            }
        }
        all.join(",")
    };
    let expanded: Vec<String> = directives.into_iter().map(expand).collect();
    // A target that the filter names itself wins over the additions.
    format!("{},{filter}", expanded.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the filter enables debug events of the target.
    macro_rules! debugs {
        ($filter:expr, $target:expr) => {{
            let filter = EnvFilter::builder().parse(with_moved_targets($filter)).unwrap();
            let _guard = tracing::subscriber::set_default(Registry::default().with(filter));
            tracing::enabled!(target: $target, tracing::Level::DEBUG)
        }};
    }

    #[test]
    fn filters_of_earlier_releases_select_the_moved_modules() {
        const REBALANCE: &str = "synod_groups::groups::classic::rebalance";
        assert!(debugs!("warn,synod_node::groups::rebalance=debug", REBALANCE));
        assert!(debugs!("synod_broker=debug", REBALANCE));
        assert!(!debugs!("synod_node::groups::join=debug", REBALANCE));
        assert!(!debugs!("synod_groups=warn,synod_node=debug", REBALANCE));
        assert!(!debugs!("", REBALANCE));
        assert!(!debugs!("synod_node::kv=warn,synod_node=debug", "synod_kv::store"));
        assert!(debugs!("synod_node::kv::store=debug", "synod_kv::store"));
        assert!(debugs!("synod_broker::net=debug", "synod_server::net::frame"));
        assert!(debugs!("synod_server::api::fetch=debug", "synod_server::api::records::fetch"));
        assert!(debugs!("synod_broker::mirror=debug", "synod_mirror_driver::link"));
        assert!(debugs!("synod_client::cluster=debug", "synod_client_core::cluster"));
    }
}
