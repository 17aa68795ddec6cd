//! Log events on stderr and in the audit log, as lines of text or JSON objects.
//!
//! Text from a client enters an event only through [`shown`](synod_cluster::text::shown), which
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
    let filter = builder.parse(text).map_err(|error| LoggingError::Filter {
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
