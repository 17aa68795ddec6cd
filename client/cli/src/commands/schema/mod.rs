//! `synod schema …`

mod browse;
mod change;
pub(crate) mod declared;
mod export;
mod files;
mod import;
mod submit;

use std::process::ExitCode;

use clap::Subcommand;
use futures_util::future::LocalBoxFuture;
use synod_schemas::api::Registered;

use crate::access::admin_args::AdminArgs;
use crate::registry::{Api, segment};
use crate::reports::DescribedSchema;
use crate::terminal::output::{Failure, conclude};

/// What to do with the schema registry.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum SchemaCommand {
    /// List the subjects
    #[command(visible_alias = "ls")]
    List(browse::ListArgs),
    /// List the versions of a subject
    Versions(browse::VersionsArgs),
    /// Print a schema
    #[command(alias = "get", alias = "describe")]
    Show(browse::ShowArgs),
    /// Register a schema file as the next version of a subject, with the files that it refers to
    Register(submit::RegisterArgs),
    /// Check that a schema file could be registered; exit with 1 if not
    Check(submit::CheckArgs),
    /// Print the differences between two versions, or between a version and a file
    #[command(alias = "compare")]
    Diff(browse::DiffArgs),
    /// Print or change the compatibility level and the mode of a subject, or of all
    Config(change::ConfigArgs),
    /// Delete a subject or one of its versions
    Delete(change::DeleteArgs),
    /// Copy another registry, or an export, with the same ids, versions and texts
    Import(import::ImportArgs),
    /// Write all schemas to files
    Export(export::ExportArgs),
}

impl SchemaCommand {
    /// As [`ClientCommand::run`](crate::ClientCommand::run).
    pub fn run(self) -> LocalBoxFuture<'static, ExitCode> {
        Box::pin(async move { conclude(run(self).await) })
    }
}

pub(crate) async fn run(command: SchemaCommand) -> Result<(), Failure> {
    match command {
        SchemaCommand::List(args) => browse::list(args).await,
        SchemaCommand::Versions(args) => browse::versions(args).await,
        SchemaCommand::Show(args) => browse::show(args).await,
        SchemaCommand::Register(args) => submit::register(args).await,
        SchemaCommand::Check(args) => submit::check(args).await,
        SchemaCommand::Diff(args) => browse::diff(args).await,
        SchemaCommand::Config(args) => change::config(args).await,
        SchemaCommand::Delete(args) => change::delete(args).await,
        SchemaCommand::Import(args) => import::run(args).await,
        SchemaCommand::Export(args) => export::run(args).await,
    }
}

async fn connect(args: &AdminArgs) -> Result<Api, Failure> {
    args.admin().await.map(Api::BuiltIn)
}

fn subject_path(subject: &str) -> String {
    format!("/subjects/{}", segment(subject))
}

/// A soft-deleted one is found by its number.
async fn read_version(
    api: &Api,
    subject: &str,
    number: Option<u32>,
) -> Result<Registered, Failure> {
    let version = number.map_or("latest".into(), |number| format!("{number}?deleted=true"));
    Ok(api.read(&format!("{}/versions/{version}", subject_path(subject))).await?)
}

fn parse_subject(name: &str) -> Result<String, &'static str> {
    if name.is_empty() { Err("a subject's name must not be empty") } else { Ok(name.into()) }
}

fn described(registered: Registered) -> DescribedSchema {
    DescribedSchema {
        subject: Some(registered.subject).filter(|name| !name.is_empty()),
        version: Some(registered.version).filter(|number| *number > 0),
        id: registered.id,
        guid: registered.guid,
        schema_type: registered.schema_type.to_string(),
        references: registered.references,
        deleted: registered.deleted,
        schema: registered.schema,
    }
}
