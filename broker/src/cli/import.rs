//! `synod config import`

use std::fmt::Write as _;
use std::fs;
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Args;
use serde_json::json;
use synod_cli::replace_file;

use super::output;
use crate::config::{Import, Outcome, Source, Status};

const EXAMPLES: &str = "\
Examples:
  synod config import server.properties
  synod config import server.properties --output node1.toml --force --json

Exit code 1 means that the file was written, but that a broker rejects it until
you have resolved the keys that the report marks.";

/// Larger than any configuration; a log segment given by accident is not read whole.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// Arguments of `config import`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ImportArgs {
    /// Kafka's properties file, or - for standard input
    #[arg(value_name = "FILE")]
    file: String,
    /// Write the configuration to this file, or with - to stdout and the report to stderr
    #[arg(long, short, value_name = "FILE", default_value = "synod.toml")]
    output: PathBuf,
    /// Replace the output file if it exists
    #[arg(long)]
    force: bool,
    /// Print the report as JSON
    #[arg(short = 'J', long)]
    json: bool,
}

impl ImportArgs {
    pub(super) fn run(self) -> ExitCode {
        let read = self.read().map_err(|error| format!("cannot read {}: {error}", self.file));
        let import = match read.and_then(|content| Import::new(&self.file, &content)) {
            Ok(import) => import,
            Err(reason) => return output::refuse_all(&[reason]),
        };
        let report = if self.json { self.json_report(&import) } else { self.report(&import) };
        let printed = if self.output == Path::new("-") {
            eprint!("{report}");
            output::print(import.to_toml().as_bytes())
        } else if let Err(error) = self.write(import.to_toml().as_bytes()) {
            let path = self.output.display();
            return output::refuse_all(&[match error.kind() {
                ErrorKind::AlreadyExists => {
                    format!("{path} exists; name another file with --output, or use --force")
                }
                _ => format!("cannot write {path}: {error}"),
            }]);
        } else {
            output::print(report.as_bytes())
        };
        if import.is_complete() { printed } else { ExitCode::FAILURE }
    }

    fn read(&self) -> io::Result<Vec<u8>> {
        let input: Box<dyn Read> = match &*self.file {
            "-" => Box::new(io::stdin()),
            path => Box::new(fs::File::open(path)?),
        };
        let mut content = Vec::new();
        match input.take(MAX_FILE_SIZE).read_to_end(&mut content)? as u64 {
            MAX_FILE_SIZE => Err(io::Error::other("it is too large for a properties file")),
            _ => Ok(content),
        }
    }

    fn write(&self, content: &[u8]) -> io::Result<()> {
        let [input, output] = [Path::new(&self.file), &self.output].map(fs::canonicalize);
        match output {
            Ok(output) if input.is_ok_and(|it| it == output) => {
                Err(io::Error::other("it is the file that is being imported"))
            }
            Ok(output) if self.force && output.is_file() => {
                let mode = std::os::unix::fs::MetadataExt::mode(&output.metadata()?);
                replace_file(&output, content, mode & 0o777)
            }
            _ => fs::File::create_new(&self.output)?.write_all(content),
        }
    }

    fn report(&self, import: &Import) -> String {
        let mut text = String::from("LINE  KEY AND RESULT\n");
        for outcome @ Outcome { key, status, note, .. } in &import.outcomes {
            let _ = writeln!(text, "{:<5} {key}", line(outcome));
            for (setting, value) in &outcome.settings {
                let _ = writeln!(text, "        -> {setting} = {}", without_credentials(value));
            }
            let label = match status {
                Status::Translated => "note".into(),
                Status::Unresolved => "UNRESOLVED".into(),
                other => name(*other).replace('_', " "),
            };
            if !note.is_empty() {
                let _ = writeln!(text, "        {label}: {note}");
            }
        }
        text.push('\n');
        for problem in &import.problems {
            let _ = writeln!(text, "UNRESOLVED: {problem}");
        }
        let path = self.output.display();
        let _ = match import.is_complete() {
            _ if self.output == Path::new("-") => Ok(()),
            true => writeln!(text, "Wrote {path}. Start a broker: synod serve --config {path}"),
            false => writeln!(
                text,
                "Wrote {path}, but a broker rejects it. Edit what is UNRESOLVED, then run: synod \
                 config check --config {path}"
            ),
        };
        text
    }

    fn json_report(&self, import: &Import) -> String {
        let describe = |it: &Outcome| {
            let settings = it.settings.iter();
            let settings: serde_json::Map<_, _> = settings
                .map(|(key, value)| (key.clone(), without_credentials(value).into()))
                .collect();
            let note = Some(&it.note).filter(|note| !note.is_empty());
            json!({
                "line": line(it), "key": it.key, "status": name(it.status),
                "settings": settings, "note": note,
            })
        };
        let report = json!({
            "output": self.output.display().to_string(),
            "complete": import.is_complete(),
            "keys": import.outcomes.iter().map(describe).collect::<Vec<_>>(),
            "problems": import.problems.iter().map(ToString::to_string).collect::<Vec<_>>(),
        });
        format!("{report:#}\n")
    }
}

fn line(outcome: &Outcome) -> usize {
    if let Source::File { line, .. } = outcome.at { line } else { 0 }
}

fn name(status: Status) -> &'static str {
    match status {
        Status::Translated => "translated",
        Status::Overridden => "overridden",
        Status::NotNeeded => "not_needed",
        Status::Ignored => "ignored",
        Status::Unresolved => "unresolved",
    }
}

/// The URL of a JWKS is the only translated value that may contain a secret.
fn without_credentials(value: &str) -> &str {
    let is_url = value.starts_with("http://") || value.starts_with("https://");
    if is_url && value.contains(['@', '?']) { "(a URL that may contain a secret)" } else { value }
}
