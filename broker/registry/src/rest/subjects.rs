//! The routes under `/subjects` and `/compatibility`.

use std::collections::BTreeSet;

use serde_json::json as object;
use synod_cluster::text::shown;
use synod_schemas::api::Registered;
use synod_schemas::limits::TOTAL_SIZE;
use synod_wire::security::Operation::{self, Alter, AlterConfigs, Delete, Describe, Write};

use super::input::Submitted;
use super::schemas::at;
use super::{Request, json};
use crate::client::unexpected;
use crate::content::{Content, Extras};
use crate::edit::{Against, Draft, Edit, Outcome, Place};
use crate::errors::{INVALID_SCHEMA, Result, TOO_LARGE, error, no_subject};
use crate::query::Scope;

impl Request<'_> {
    pub(super) async fn list_subjects(&self) -> Result<String> {
        let all = self.client.versions(Scope::Prefix(self.parameters.subject_prefix())).await?;
        let shown = all.chunk_by(|left, right| left.0.subject == right.0.subject).filter(|own| {
            let is_deleted = own.iter().all(|(version, _)| version.slot.is_deleted);
            self.parameters.shows(is_deleted) && self.shows(&own[0].0.subject)
        });
        let subjects = shown.map(|own| own[0].0.subject.clone());
        self.large_json(self.parameters.page(subjects)).await
    }

    pub(super) async fn list_versions(&self, subject: &str) -> Result<String> {
        self.authorize(Describe, subject)?;
        let mut versions = self.client.versions(Scope::Subject(subject.into())).await?;
        versions.retain(|(version, _)| self.parameters.shows(version.slot.is_deleted));
        if versions.is_empty() {
            return Err(no_subject(subject));
        }
        let marks_deleted = self.parameters.flag("deletedAsNegative");
        let numbers = versions.iter().map(|(version, _)| {
            i64::from(version.number)
                * if marks_deleted && version.slot.is_deleted { -1 } else { 1 }
        });
        json(&self.parameters.page(numbers))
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
        let Submitted { mut draft, id, mut place, .. } =
            self.submitted(Write, subject, body).await?;
        if draft.content.text.is_empty() {
            let next = self.take_latest_text(&mut draft).await?;
            place = if matches!(place, Place::Number(_)) { place } else { next };
        }
        let is_forced = self.parameters.flag("force");
        if is_forced {
            // It has the effect of the level NONE.
            self.authorize(AlterConfigs, subject)?;
        }
        let number = if let Place::Number(number) = place { Some(number) } else { None };
        let edit = match id {
            // Ids belong to all subjects.
            Some(_) => self.authorize(Alter, "").map(|()| Edit::Register { draft, id, number })?,
            None if place == Place::Any && !is_forced => Edit::Register { draft, id, number },
            None => Edit::RegisterAt { draft, place, is_forced },
        };
        self.version_of(edit).await
    }

    /// Completes a draft that has only metadata or rules. Returns the version that it becomes, so
    /// that it cannot undo a registration that comes in between.
    async fn take_latest_text(&self, draft: &mut Draft) -> Result<Place> {
        let (version, entry) = self.client.version(&draft.subject, None, false).await?;
        let latest = entry.content.ok_or_else(unexpected)?;
        let own = draft.content.extras().clone();
        let old = latest.extras().clone();
        let extras = Extras {
            metadata: own.metadata.or(old.metadata),
            rule_set: own.rule_set.or(old.rule_set),
            references: old.references,
        };
        draft.content = Content::new(latest.format, &*latest.text, extras);
        if draft.content == *latest {
            return Ok(Place::Number(version.number));
        }
        let (last, _) = self.client.version(&draft.subject, None, true).await?;
        let is_current = last.number == version.number || last.slot.is_deleted;
        Ok(Place::Number(if is_current { last.number } else { version.number } + 1))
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
        let is_verbose = self.parameters.flag("verbose");
        let messages = match self.client.edit(Edit::Check { draft, against }).await {
            Ok(Outcome::Checked(messages)) => messages,
            Err(invalid) if is_verbose && invalid.error_code == INVALID_SCHEMA => {
                vec![invalid.message]
            }
            other => return other.and(Err(unexpected())),
        };
        match is_verbose {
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
