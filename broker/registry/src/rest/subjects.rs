//! The routes under `/subjects` and `/compatibility`.

use std::collections::BTreeSet;

use serde_json::json as object;
use synod_cluster::text::shown;
use synod_schemas::api::Registered;
use synod_schemas::limits::TOTAL_SIZE;
use synod_wire::security::Operation::{self, Alter, Delete, Describe, Write};

use super::input::Submitted;
use super::schemas::at;
use super::{Request, json};
use crate::client::unexpected;
use crate::edit::{Against, Edit, Outcome};
use crate::errors::{Result, TOO_LARGE, error, no_subject};
use crate::query::Scope;

impl Request<'_> {
    pub(super) async fn list_subjects(&self) -> Result<String> {
        let mut subjects: Vec<_> =
            self.visible_versions().await?.into_iter().map(|version| version.subject).collect();
        subjects.dedup();
        self.large_json(self.parameters.page(subjects)).await
    }

    pub(super) async fn list_versions(&self, subject: &str) -> Result<String> {
        self.authorize(Describe, subject)?;
        let mut versions = self.client.versions(Scope::Subject(subject.into())).await?;
        versions.retain(|(version, _)| self.parameters.shows(version.slot.is_deleted));
        if versions.is_empty() {
            return Err(no_subject(subject));
        }
        json(&self.parameters.page(versions.iter().map(|(version, _)| version.number)))
    }

    pub(super) async fn read_version(
        &self,
        subject: &str,
        number: Option<u32>,
    ) -> Result<Registered> {
        self.authorize(Describe, subject)?;
        let (version, entry) =
            self.client.version(subject, number, self.parameters.flag("deleted")).await?;
        Ok(at(&version, self.formatted(&entry).await?))
    }

    pub(super) async fn list_referrers(
        &self,
        subject: &str,
        number: Option<u32>,
    ) -> Result<String> {
        self.authorize(Describe, subject)?;
        let (version, _) = self.client.version(subject, number, true).await?;
        let referrers =
            self.client.versions(Scope::Referrers(subject.into(), version.number)).await?;
        let shown = referrers
            .iter()
            .filter(|(other, _)| !other.slot.is_deleted && self.shows(&other.subject));
        json(&self.parameters.page(BTreeSet::from_iter(shown.map(|(other, _)| other.slot.id))))
    }

    pub(super) async fn register(&self, subject: &str, body: String) -> Result<String> {
        let Submitted { draft, id, number, .. } = self.submitted(Write, subject, body).await?;
        if id.is_some() {
            // Ids belong to all subjects.
            self.authorize(Alter, "")?;
        }
        self.version_of(Edit::Register { draft, id, number }).await
    }

    pub(super) async fn find(&self, subject: &str, body: String) -> Result<String> {
        let draft = self.submitted(Describe, subject, body).await?.draft;
        self.version_of(Edit::Find { draft, includes_deleted: self.parameters.flag("deleted") })
            .await
    }

    pub(super) async fn check_compatibility(
        &self,
        subject: &str,
        against: Against,
        body: String,
    ) -> Result<String> {
        let Submitted { mut draft, unregistered, .. } =
            self.submitted(Describe, subject, body).await?;
        draft.unregistered = unregistered;
        let Outcome::Checked(messages) = self.client.edit(Edit::Check { draft, against }).await?
        else {
            return Err(unexpected());
        };
        match self.parameters.flag("verbose") {
            true => json(&object!({"is_compatible": messages.is_empty(), "messages": messages})),
            false => json(&object!({"is_compatible": messages.is_empty()})),
        }
    }

    pub(super) async fn delete_subject(&self, subject: &str) -> Result<String> {
        self.authorize(Delete, subject)?;
        json(&self.delete(subject, None).await?)
    }

    pub(super) async fn delete_version(
        &self,
        subject: &str,
        number: Option<u32>,
    ) -> Result<String> {
        self.authorize(Delete, subject)?;
        let number = match number {
            Some(number) => number,
            None => {
                self.client
                    .version(subject, None, self.parameters.flag("permanent"))
                    .await?
                    .0
                    .number
            }
        };
        self.delete(subject, Some(number)).await.and(json(&number))
    }

    async fn delete(&self, subject: &str, number: Option<u32>) -> Result<Vec<u32>> {
        let is_permanent = self.parameters.flag("permanent");
        let edit = Edit::Delete { subject: subject.into(), number, is_permanent };
        let Outcome::Deleted(numbers) = self.client.edit(edit).await? else {
            return Err(unexpected());
        };
        let versions = number.map_or("all versions".into(), |number| format!("version {number}"));
        let how = if is_permanent { "permanently deleted" } else { "soft-deleted" };
        self.user.note_change(&format!("{how} {versions} of subject {}", shown(subject)));
        Ok(numbers)
    }

    async fn submitted(
        &self,
        operation: Operation,
        subject: &str,
        body: String,
    ) -> Result<Submitted> {
        self.authorize(operation, subject)?;
        let subject = subject.to_owned();
        let normalizes = self.parameters.flag("normalize");
        let submitted =
            self.client.offload(move || Submitted::parse(subject, normalizes, &body)).await??;
        let Submitted { draft, unregistered, .. } = &submitted;
        if unregistered.iter().map(|to| to.content.size()).sum::<usize>() + draft.content.size()
            > TOTAL_SIZE
        {
            return Err(error(
                TOO_LARGE,
                "The schema exceeds 1 MiB, or with its references 4 MiB.",
            ));
        }
        draft
            .content
            .extras()
            .references
            .iter()
            .try_for_each(|to| self.authorize(Describe, &to.subject))?;
        Ok(submitted)
    }

    async fn version_of(&self, edit: Edit) -> Result<String> {
        let Outcome::Version { version, entry, is_new } = self.client.edit(edit).await? else {
            return Err(unexpected());
        };
        if is_new {
            let subject = shown(&version.subject);
            self.user.note_change(&format!(
                "registered schema {} as version {} of subject {subject}",
                entry.id, version.number
            ));
        }
        json(&at(&version, self.formatted(&entry).await?))
    }
}
