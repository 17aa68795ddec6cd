//! A subject in the file of `synod apply`.

use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::Value;
use synod_client::admin::Admin;
use synod_schemas::api::{Compatibility, Config};

use super::files::{FileOptions, Loaded};
use super::parse_subject;
use super::submit::{Purpose, require_compatible, submit};
use crate::registry::{Api, segment};
use crate::terminal::output::Failure;

/// The keys of a `[schema.SUBJECT]` section.
pub(crate) const KEYS: &str = "file type include reference normalize compatibility";

#[derive(Debug, Args)]
pub(crate) struct DeclaredSubject {
    #[arg(value_parser = parse_subject)]
    subject: String,
    #[arg(long)]
    file: PathBuf,
    #[arg(long)]
    normalize: bool,
    #[arg(long)]
    compatibility: Option<Compatibility>,
    #[command(flatten)]
    options: FileOptions,
}

/// How a subject differs from its declaration.
pub(crate) struct SubjectChange {
    declared: DeclaredSubject,
    /// The level to set.
    compatibility: Option<Compatibility>,
    /// The schema to register, as it was when it was compared.
    schema: Option<Loaded>,
}

impl DeclaredSubject {
    /// Makes its paths relative to a directory.
    pub(crate) fn within(mut self, directory: &Path) -> DeclaredSubject {
        for path in self.options.include.iter_mut().chain([&mut self.file]) {
            *path = directory.join(&path);
        }
        self
    }

    pub(crate) async fn compare(self, admin: &Admin) -> Result<SubjectChange, Failure> {
        let api = Api::BuiltIn(admin.clone());
        let loaded = Loaded::read(&api, &self.file, &self.options).await?;
        let schema = match submit(&api, &self.subject, &loaded, self.normalize, Purpose::Find).await
        {
            Ok(_) => None,
            Err(error) if error.is_not_found() => Some(loaded),
            Err(error) => return Err(error.into()),
        };
        let own: Config = api.find(&self.config_path()).await?.unwrap_or_default();
        let compatibility =
            self.compatibility.filter(|level| own.compatibility_level != Some(*level));
        Ok(SubjectChange { declared: self, compatibility, schema })
    }

    fn config_path(&self) -> String {
        format!("/config/{}", segment(&self.subject))
    }
}

impl SubjectChange {
    /// Empty if there is no difference.
    pub(crate) fn diff(&self) -> Vec<String> {
        let DeclaredSubject { subject, file, .. } = &self.declared;
        let level =
            self.compatibility.map(|level| format!("~ compatibility of {subject} -> {level}"));
        let version =
            self.schema.as_ref().map(|_| format!("+ schema {subject} from {}", file.display()));
        level.into_iter().chain(version).collect()
    }

    /// The registry cannot check a schema by a level that is not set yet.
    pub(crate) async fn check(&self, admin: &Admin) -> Result<(), Failure> {
        let DeclaredSubject { subject, file, .. } = &self.declared;
        let api = Api::BuiltIn(admin.clone());
        if !self.diff().is_empty() {
            let mode: Value =
                api.read(&format!("/mode/{}?defaultToGlobal=true", segment(subject))).await?;
            if let Some(mode @ ("READONLY" | "READONLY_OVERRIDE" | "IMPORT")) =
                mode["mode"].as_str()
                && (self.schema.is_some() || mode != "IMPORT")
            {
                return Err(Failure::failed(format!(
                    "subject {subject} has the mode {mode}; change it with `synod schema config`"
                )));
            }
        }
        let Some(schema) = self.schema.as_ref().filter(|_| self.compatibility.is_none()) else {
            return Ok(());
        };
        require_compatible(&api, subject, file, schema).await
    }

    pub(crate) async fn apply(&self, admin: &Admin) -> Result<(), Failure> {
        let api = Api::BuiltIn(admin.clone());
        let DeclaredSubject { subject, file, normalize, .. } = &self.declared;
        if self.compatibility.is_some() {
            let change = Config { compatibility_level: self.compatibility, ..Config::default() };
            api.send::<Value>("PUT", &self.declared.config_path(), &change).await?;
        }
        if let Some(schema) = &self.schema {
            require_compatible(&api, subject, file, schema).await?;
            submit(&api, subject, schema, *normalize, Purpose::Register).await?;
        }
        Ok(())
    }
}
