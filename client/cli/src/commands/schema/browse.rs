//! The commands that read the registry.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use futures_util::{StreamExt, TryStreamExt, stream};
use similar::TextDiff;
use synod_schemas::api::{Bundle, Registered};
use synod_schemas::{Style, pretty};
use synod_wire::security::Escaped;

use super::files::{FileOptions, Loaded};
use super::{connect, described, parse_subject, read_version, subject_path};
use crate::access::admin_args::AdminArgs;
use crate::reports::{ListedSubject, SchemaDiff, SchemaVersion};
use crate::terminal::output::{Failure, complain, print, print_table, shown};

/// After this time a comparison settles for a longer list of differences.
const DIFF_TIMEOUT: Duration = Duration::from_secs(1);

const CONCURRENCY: usize = 16;

/// Arguments of `schema list`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only the subjects that begin with this
    prefix: Option<String>,
    /// Include soft-deleted subjects and versions
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `schema versions`.
#[derive(Debug, Args)]
pub struct VersionsArgs {
    /// Subject, such as orders-value
    #[arg(value_parser = parse_subject)]
    subject: String,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `schema show`.
#[derive(Debug, Args)]
pub struct ShowArgs {
    /// Subject, such as orders-value
    #[arg(required_unless_present = "id", value_parser = parse_subject)]
    subject: Option<String>,
    /// Version [default: the latest]
    #[arg(id = "number", value_name = "VERSION")]
    version: Option<u32>,
    /// Print the schema with this id instead
    #[arg(long, value_name = "ID", conflicts_with = "subject")]
    id: Option<u32>,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `schema diff`.
#[derive(Debug, Args)]
pub struct DiffArgs {
    /// Subject, such as orders-value
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Older version [default: the one before the newer; with --file, the latest]
    #[arg(long, value_name = "VERSION")]
    from: Option<u32>,
    /// Newer version [default: the latest]
    #[arg(long, value_name = "VERSION")]
    to: Option<u32>,
    /// Compare with this schema file instead of a newer version
    #[arg(long, value_name = "FILE", conflicts_with = "to")]
    file: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

pub(super) async fn list(args: ListArgs) -> Result<(), Failure> {
    let Bundle { mut versions, configs, .. } =
        connect(&args.admin).await?.read("/synod/export").await?;
    let prefix = args.prefix.unwrap_or_default();
    versions.retain(|version| {
        version.subject.starts_with(&prefix) && (args.deleted || !version.deleted)
    });
    let levels = BTreeMap::from_iter(
        configs.iter().filter_map(|(name, own)| Some((&**name, own.compatibility_level?))),
    );
    let listed = |own: &[Registered]| {
        let latest = own.iter().rfind(|version| !version.deleted).unwrap_or(&own[own.len() - 1]);
        let level = levels.get(&*latest.subject).or(levels.get("")).copied().unwrap_or_default();
        ListedSubject {
            subject: latest.subject.clone(),
            versions: own.len(),
            latest_version: latest.version,
            latest_id: latest.id,
            compatibility: level.to_string(),
            deleted: latest.deleted,
        }
    };
    let subjects: Vec<_> =
        versions.chunk_by(|left, right| left.subject == right.subject).map(listed).collect();
    let row = |listed: &ListedSubject| {
        let name = format!("{}{}", listed.subject, if listed.deleted { " (deleted)" } else { "" });
        let [latest, id] =
            [listed.latest_version, listed.latest_id].map(|number| number.to_string());
        [name, listed.versions.to_string(), latest, id, listed.compatibility.clone()]
    };
    args.admin.report(subjects, |subjects| {
        print_table(
            ["SUBJECT", "VERSIONS", "LATEST", "ID", "COMPATIBILITY"],
            &Vec::from_iter(subjects.iter().map(row)),
        )
    })
}

pub(super) async fn versions(args: VersionsArgs) -> Result<(), Failure> {
    let api = &connect(&args.admin).await?;
    let numbers: Vec<u32> =
        api.read(&format!("{}/versions?deleted=true", subject_path(&args.subject))).await?;
    let listed = |Registered { version, id, guid, schema_type, deleted, .. }| SchemaVersion {
        version,
        id,
        guid,
        schema_type: schema_type.to_string(),
        deleted,
    };
    let read = stream::iter(numbers).map(|number| read_version(api, &args.subject, Some(number)));
    let versions: Vec<_> = read.buffered(CONCURRENCY).map_ok(listed).try_collect().await?;
    let row = |listed: &SchemaVersion| {
        let state = if listed.deleted { "deleted" } else { "live" };
        [
            listed.version.to_string(),
            listed.id.to_string(),
            listed.schema_type.clone(),
            state.into(),
            shown(listed.guid.as_ref()),
        ]
    };
    args.admin.report(versions, |versions| {
        print_table(
            ["VERSION", "ID", "TYPE", "STATE", "GUID"],
            &Vec::from_iter(versions.iter().map(row)),
        )
    })
}

pub(super) async fn show(args: ShowArgs) -> Result<(), Failure> {
    let api = connect(&args.admin).await?;
    let registered = match (&args.subject, args.id) {
        (Some(subject), _) => read_version(&api, subject, args.version).await?,
        (None, id) => api.read(&format!("/schemas/ids/{}", id.unwrap_or_default())).await?,
    };
    args.admin.report(described(registered), |shown| {
        for to in &shown.references {
            complain(&format!("{} refers to version {} of {}", to.name, to.version, to.subject));
        }
        print_lines(&pretty(&shown.schema))
    })
}

pub(super) async fn diff(args: DiffArgs) -> Result<(), Failure> {
    let api = connect(&args.admin).await?;
    let subject = &args.subject;
    let (new, to, from) = match &args.file {
        Some(path) => {
            let schema = Loaded::read(&api, path, &FileOptions::default()).await?.schema;
            (pretty(&schema.print(Style::default())), path.display().to_string(), args.from)
        }
        None => {
            let new = read_version(&api, subject, args.to).await?;
            let numbers: Vec<u32> =
                api.read(&format!("{}/versions?deleted=true", subject_path(subject))).await?;
            let before = numbers.into_iter().rfind(|number| *number < new.version);
            let only =
                || Failure::failed(format!("{subject} has no version before {}", new.version));
            (
                text_of(&new),
                format!("version {}", new.version),
                Some(args.from.or(before).ok_or_else(only)?),
            )
        }
    };
    let mut old = read_version(&api, subject, from).await?;
    if args.file.is_some() {
        // The file's references have no versions yet.
        old.references.clear();
    }
    let from = format!("version {}", old.version);
    let old = text_of(&old);
    let lines = TextDiff::configure().timeout(DIFF_TIMEOUT).diff_lines(&old, &new);
    let diff = lines.unified_diff().context_radius(5).header(&from, &to).to_string();
    args.admin.report(SchemaDiff { from, to, diff }, |report| print_lines(&report.diff))
}

/// All that makes a version differ from another.
fn text_of(registered: &Registered) -> String {
    let mut text = pretty(&registered.schema);
    for to in &registered.references {
        text += &format!("// {} is version {} of {}\n", to.name, to.version, to.subject);
    }
    for (name, json) in [("metadata", &registered.metadata), ("ruleSet", &registered.rule_set)] {
        text.extend(json.iter().map(|json| format!("// {name}\n{}", pretty(json.get()))));
    }
    text
}

/// A schema's text is a user's, so it must not control the terminal.
fn print_lines(text: &str) -> Result<(), Failure> {
    print(
        &text
            .lines()
            .map(|line| format!("{}\n", Escaped(&line.replace('\t', "    "))))
            .collect::<String>(),
    )
}
