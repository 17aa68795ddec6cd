//! The commands that send a schema file to the registry.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;
use synod_schemas::Format;
use synod_schemas::api::{Reference, Registered};
use synod_wire::security::Escaped;

use super::files::{FileOptions, Loaded, Part};
use super::{connect, described, parse_subject, subject_path};
use crate::access::admin_args::AdminArgs;
use crate::registry::{Api, RequestError};
use crate::terminal::output::{Failure, complain, print};

/// Arguments of `schema register`.
#[derive(Debug, Args)]
pub struct RegisterArgs {
    /// Subject; serializers use TOPIC-value and TOPIC-key
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Schema file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Normalize the schema, so that the order of its properties does not matter
    #[arg(long)]
    normalize: bool,
    #[command(flatten)]
    options: FileOptions,
    #[command(flatten)]
    admin: AdminArgs,
}

/// Arguments of `schema check`.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// Subject; serializers use TOPIC-value and TOPIC-key
    #[arg(value_parser = parse_subject)]
    subject: String,
    /// Schema file
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Compare with this version only [default: as the subject's compatibility level says]
    #[arg(long, value_name = "VERSION")]
    against: Option<u32>,
    #[command(flatten)]
    options: FileOptions,
    #[command(flatten)]
    admin: AdminArgs,
}

#[derive(Serialize, Deserialize)]
struct Verdict {
    is_compatible: bool,
    messages: Vec<String>,
}

pub(super) async fn register(args: RegisterArgs) -> Result<(), Failure> {
    let api = connect(&args.admin).await?;
    let loaded = Loaded::read(&api, &args.file, &args.options).await?;
    require_compatible(&api, &args.subject, &args.file, &loaded).await?;
    let own = submit(&api, &args.subject, &loaded, args.normalize, Purpose::Register).await?;
    let line = format!(
        "{} is version {} of {}, with the id {}",
        args.file.display(),
        own.version,
        own.subject,
        own.id
    );
    args.admin.show(&described(own), |_| print(&format!("{}\n", Escaped(&line))))
}

/// Precedes a registration, so that no file is registered unless all can be.
pub(super) async fn require_compatible(
    api: &Api,
    subject: &str,
    file: &Path,
    loaded: &Loaded,
) -> Result<(), Failure> {
    let verdict = check_all(api, subject, loaded, None).await?;
    verdict.messages.iter().filter(|_| !verdict.is_compatible).for_each(|line| complain(line));
    if verdict.is_compatible { Ok(()) } else { Err(incompatible(file, subject)) }
}

/// Why a schema is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Register,
    /// The status is 404 unless all its files are registered.
    Find,
}

/// Sends the files that a schema refers to, and then the schema.
pub(super) async fn submit(
    api: &Api,
    subject: &str,
    loaded: &Loaded,
    normalize: bool,
    purpose: Purpose,
) -> Result<Registered, RequestError> {
    let format = loaded.schema.schema_type();
    let suffix = if purpose == Purpose::Register { "/versions" } else { "" };
    let send = async |subject: &str, part: &Part, registered: &[Reference]| {
        let references =
            Vec::from_iter(registered.iter().filter(|to| part.references.contains(&to.name)));
        let body =
            json!({"schemaType": format, "schema": part.source.text, "references": references});
        let path = format!("{}{suffix}?normalize={normalize}", subject_path(subject));
        api.send::<Registered>("POST", &path, &body).await
    };
    let mut registered: Vec<Reference> = Vec::new();
    for part in &loaded.parts {
        if let Some(reference) = &part.registered {
            registered.push(reference.clone());
            continue;
        }
        let name = part.source.name.clone();
        let Registered { subject, version, .. } = send(part.subject(), part, &registered).await?;
        if purpose == Purpose::Register {
            complain(&format!("{name} is version {version} of the subject {subject}"));
        }
        registered.push(Reference { name, subject, version: version.cast_signed() });
    }
    send(subject, &loaded.own, &registered).await
}

pub(super) async fn check(args: CheckArgs) -> Result<(), Failure> {
    let api = connect(&args.admin).await?;
    let loaded = Loaded::read(&api, &args.file, &args.options).await?;
    let verdict = check_all(&api, &args.subject, &loaded, args.against).await?;
    // A mistyped subject must not pass unnoticed.
    let versions =
        api.find::<Vec<u32>>(&format!("{}/versions", subject_path(&args.subject))).await?;
    if versions.is_none() {
        complain(&format!("{} has no version yet, so any valid schema passes", args.subject));
    }
    args.admin.show(&verdict, |verdict| match verdict.is_compatible {
        true => print(&format!(
            "{}\n",
            Escaped(&format!("{} is compatible with {}", args.file.display(), args.subject))
        )),
        false => print(
            &verdict.messages.iter().map(|line| format!("{}\n", Escaped(line))).collect::<String>(),
        ),
    })?;
    if verdict.is_compatible { Ok(()) } else { Err(incompatible(&args.file, &args.subject)) }
}

/// Checks the file, and each one that it refers to against the subject that that would get.
async fn check_all(
    api: &Api,
    subject: &str,
    loaded: &Loaded,
    against: Option<u32>,
) -> Result<Verdict, RequestError> {
    let format = loaded.schema.schema_type();
    let mut verdict = check_part(api, subject, format, &loaded.own, against).await?;
    for part in loaded.parts.iter().filter(|part| part.registered.is_none()) {
        let Verdict { is_compatible, messages } =
            check_part(api, part.subject(), format, part, None).await?;
        verdict.is_compatible &= is_compatible;
        verdict
            .messages
            .extend(messages.iter().map(|message| format!("{}: {message}", part.subject())));
    }
    Ok(verdict)
}

async fn check_part(
    api: &Api,
    subject: &str,
    format: Format,
    part: &Part,
    against: Option<u32>,
) -> Result<Verdict, RequestError> {
    let texts = Vec::from_iter(part.needed.iter().map(|source| (&source.name, &source.text)));
    let body = json!({"schemaType": format, "schema": part.source.text, "referenceTexts": texts});
    let version = against.map(|number| format!("/{number}")).unwrap_or_default();
    api.send(
        "POST",
        &format!("/compatibility{}/versions{version}?verbose=true", subject_path(subject)),
        &body,
    )
    .await
}

fn incompatible(file: &Path, subject: &str) -> Failure {
    Failure::failed(format!("{} is not compatible with {subject}", file.display()))
}
