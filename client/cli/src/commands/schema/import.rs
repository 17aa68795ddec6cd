//! Copies another registry. It only reads that one, and may be repeated to copy what is new.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use futures_util::{StreamExt, stream};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use synod_schemas::api::{Bundle, Config, Imported, Reference, Registered};
use synod_schemas::limits::REFERENCE_COUNT;
use synod_schemas::{Format, Schema, Source};

use super::export::read_directory;
use super::{connect, subject_path};
use crate::access::admin_args::AdminArgs;
use crate::registry::{Api, Registry, RequestError, segment};
use crate::terminal::output::{Failure, complain, print};
use crate::terminal::progress::Progress;

/// Subjects that are read at once.
const CONCURRENCY: usize = 8;

/// The pauses before a request to a busy source is repeated, in milliseconds.
const PAUSES_MS: [u64; 7] = [250, 500, 1000, 2000, 4000, 8000, 16_000];

/// One request has at most so many rows, and takes no further schema at so many bytes.
const ROW_COUNT: usize = 1000;
const BATCH_SIZE: usize = 256 << 10;

/// Arguments of `schema import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// URL of a running registry, http[s]://[USER:PASSWORD@]HOST[:PORT], or the directory of an
    /// export
    source: String,
    /// Read the source's password from this file; its URL is then https://USER@HOST
    #[arg(long, value_name = "FILE")]
    source_password_file: Option<PathBuf>,
    /// Read the source and report what is not supported, but change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Default, Serialize)]
struct Report {
    dry_run: bool,
    /// Of the source, soft-deleted ones included.
    versions: usize,
    /// The versions and settings that are new here.
    changed: usize,
    /// What is imported, but works differently.
    warnings: Vec<String>,
    not_imported: Vec<String>,
}

/// What was read from the source.
#[derive(Default)]
struct Found {
    bundle: Bundle,
    not_imported: Vec<String>,
    warnings: Vec<String>,
}

pub(super) async fn run(args: ImportArgs) -> Result<(), Failure> {
    let api = connect(&args.admin).await?;
    let Found { bundle, not_imported, mut warnings } = if args.source.contains("://") {
        let url = Registry::url_with_password(&args.source, args.source_password_file.as_deref());
        let source = url.and_then(|url| Api::at(&url)).map_err(Failure::Usage)?;
        let failed = |error| {
            Failure::failed(format!("cannot read the registry at {}: {error}", source.place()))
        };
        read_registry(&source).await.map_err(failed)?
    } else {
        Found {
            bundle: read_directory(Path::new(&args.source)).map_err(Failure::Failed)?,
            ..Found::default()
        }
    };
    warnings.extend(unparsable(&bundle.versions));
    let mut report = Report {
        dry_run: args.dry_run,
        versions: bundle.versions.len(),
        warnings,
        not_imported,
        changed: 0,
    };
    let mut progress = Progress::new("versions written", Some(report.versions as u64));
    let mut count = 0;
    for batch in batches(bundle).into_iter().filter(|_| !args.dry_run) {
        let Imported { changed, conflicts } = api.send("POST", "/synod/import", &batch).await?;
        report.changed += changed;
        report.not_imported.extend(conflicts);
        count += batch.versions.len() as u64;
        progress.show(count);
    }
    progress.clear();
    args.admin.show(&report, |report| {
        report.warnings.iter().for_each(|warning| complain(&format!("warning: {warning}")));
        report.not_imported.iter().for_each(|reason| complain(&format!("not imported: {reason}")));
        match report.dry_run {
            true => print(&format!(
                "the source has {} versions; nothing was changed\n",
                report.versions
            )),
            false => print(&format!(
                "the source has {} versions; {} versions and settings are new here\n",
                report.versions, report.changed
            )),
        }
    })?;
    match report.not_imported.len() {
        0 => Ok(()),
        count => Err(Failure::failed(format!("{count} of the source's items are not imported"))),
    }
}

/// Repeats a request while the source is busy.
async fn read<T: DeserializeOwned>(source: &Api, path: &str) -> Result<T, RequestError> {
    for pause_ms in PAUSES_MS {
        match source.read(path).await {
            Err(RequestError::Status(429 | 502..=504, _)) => {
                tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            }
            result => return result,
        }
    }
    source.read(path).await
}

/// `None` for the status 404.
async fn find<T: DeserializeOwned>(source: &Api, path: &str) -> Result<Option<T>, RequestError> {
    match read(source, path).await {
        Err(error) if error.is_not_found() => Ok(None),
        found => found.map(Some),
    }
}

async fn read_registry(source: &Api) -> Result<Found, RequestError> {
    let subjects: Vec<String> = read(source, "/subjects?deleted=true").await?;
    let mut found = Found::default();
    found.read_config(source, "").await?;
    for (path, what) in [
        ("/contexts", "context"),
        ("/exporters", "exporter"),
        ("/dek-registry/v1/keks", "encryption key"),
    ] {
        // Most registries lack these routes, and each says so in its own way.
        let names: Vec<String> = read(source, path).await.unwrap_or_default();
        let names = names.iter().filter(|name| *name != ".");
        found
            .not_imported
            .extend(names.map(|name| format!("the {what} {name}: Synod has no {what}s")));
    }
    let mut progress = Progress::new("subjects read", Some(subjects.len() as u64));
    let mut parts = stream::iter(&subjects)
        .map(|subject| read_subject(source, subject))
        .buffered(CONCURRENCY)
        .enumerate();
    while let Some((index, part)) = parts.next().await {
        let Found { bundle, not_imported, warnings } = match part {
            Ok(part) => part,
            Err(error) => {
                let subject = &subjects[index];
                let count = subjects.len() - index - 1;
                found.not_imported.push(format!(
                    "subject '{subject}' and the {count} after it: {error}; run the import again"
                ));
                break;
            }
        };
        found.bundle.versions.extend(bundle.versions);
        found.bundle.configs.extend(bundle.configs);
        found.not_imported.extend(not_imported);
        found.warnings.extend(warnings);
        progress.show(index as u64 + 1);
    }
    Ok(found)
}

async fn read_subject(source: &Api, subject: &str) -> Result<Found, RequestError> {
    let mut found = Found::default();
    let path = format!("{}/versions", subject_path(subject));
    // In this order, a version that is registered meanwhile is not taken for a deleted one.
    let all: Vec<u32> = find(source, &format!("{path}?deleted=true")).await?.unwrap_or_default();
    let live: Vec<u32> = find(source, &path).await?.unwrap_or_default();
    for version in all {
        match read::<Registered>(source, &format!("{path}/{version}?deleted=true")).await {
            Ok(schema) => {
                let deleted = !live.contains(&version);
                found.warnings.extend(schema.rule_set.as_ref().map(|_| {
                    format!(
                        "version {version} of subject '{subject}' has rules, which are served to \
                         clients, but which the registry does not execute"
                    )
                }));
                found.bundle.versions.push(Registered {
                    subject: subject.into(),
                    version,
                    deleted,
                    ..schema
                });
            }
            Err(error @ RequestError::Status(403..429 | 500, _)) => {
                found
                    .not_imported
                    .push(format!("version {version} of subject '{subject}': {error}"));
            }
            Err(error) => return Err(error),
        }
    }
    found.read_config(source, subject).await?;
    Ok(found)
}

impl Found {
    /// The empty subject is the whole registry.
    async fn read_config(&mut self, source: &Api, subject: &str) -> Result<(), RequestError> {
        let name =
            if subject.is_empty() { String::new() } else { format!("/{}", segment(subject)) };
        let scope =
            if subject.is_empty() { "the registry".into() } else { format!("subject '{subject}'") };
        // Not every registry has modes.
        let mode: Value = read(source, &format!("/mode{name}")).await.unwrap_or_default();
        if let Some(mode) = mode["mode"].as_str().filter(|mode| *mode != "READWRITE") {
            self.warnings.push(format!("the mode {mode} of {scope} is not copied"));
        }
        let members = find::<Map<String, Value>>(source, &format!("/config{name}")).await?;
        let Some(members) = members else { return Ok(()) };
        let known = ["compatibilityLevel", "compatibilityPolicy", "normalize"];
        let is_set = |name: &str, value: &Value| {
            !value.is_null() && *value != (name == "validateNewSchemas")
        };
        for (name, _) in members
            .iter()
            .filter(|(name, value)| !known.contains(&name.as_str()) && is_set(name, value))
        {
            self.warnings.push(format!(
                "the setting {name} of {scope} is not supported, and has no effect here"
            ));
        }
        match serde_json::from_value::<Config>(members.into()) {
            Ok(config) if config == Config::default() => {}
            Ok(config) => self.bundle.configs.push((subject.into(), config)),
            Err(error) => self.not_imported.push(format!("the configuration of {scope}: {error}")),
        }
        Ok(())
    }
}

/// The versions that are served as they are, but that the broker cannot compare or check.
fn unparsable(versions: &[Registered]) -> Vec<String> {
    let by_place = BTreeMap::from_iter(
        versions.iter().map(|version| ((&*version.subject, version.version), version)),
    );
    let warning = |version: &Registered| {
        let mut sources = Vec::new();
        add_sources(&by_place, &version.references, &mut Vec::new(), &mut sources);
        let error = match Schema::new(version.schema_type, &version.schema, &sources) {
            Ok(schema) if version.schema_type == Format::Json => {
                schema.check_registrable().err()?
            }
            parsed => parsed.err()?.message,
        };
        Some(format!(
            "version {} of subject '{}' is served, but cannot be compared or used to check payloads: {error}",
            version.version, version.subject
        ))
    };
    versions.iter().filter_map(warning).collect()
}

fn add_sources<'a>(
    by_place: &BTreeMap<(&str, u32), &'a Registered>,
    references: &'a [Reference],
    names: &mut Vec<&'a str>,
    sources: &mut Vec<Source>,
) {
    for Reference { name, subject, version } in references {
        let is_new = !names.contains(&&**name) && names.len() <= REFERENCE_COUNT;
        if let Some(target) =
            by_place.get(&(&**subject, version.cast_unsigned())).filter(|_| is_new)
        {
            names.push(name);
            add_sources(by_place, &target.references, names, sources);
            sources.push(Source { name: name.clone(), text: target.schema.clone() });
        }
    }
}

fn batches(Bundle { versions, configs, .. }: Bundle) -> Vec<Bundle> {
    let mut batches: Vec<Bundle> = Vec::new();
    let mut size = BATCH_SIZE;
    for version in versions {
        if size >= BATCH_SIZE {
            batches.push(Bundle::default());
            size = 0;
        }
        size += version.schema.len().max(BATCH_SIZE / ROW_COUNT);
        if let Some(batch) = batches.last_mut() {
            batch.versions.push(version);
        }
    }
    batches.extend(
        configs
            .chunks(ROW_COUNT)
            .map(|configs| Bundle { configs: configs.into(), ..Bundle::default() }),
    );
    batches
}
