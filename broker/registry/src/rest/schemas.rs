//! The routes under `/schemas`.

use std::collections::BTreeSet;

use serde_json::json as object;
use synod_schemas::api::Registered;
use synod_schemas::{Format, SchemaKey, Style};
use synod_wire::security::Operation::Describe;

use super::{Request, json, no_route};
use crate::content::Entry;
use crate::errors::{BAD_REQUEST, Result, TOO_LARGE, error, no_schema};
use crate::query::Scope;
use crate::store::Version;

/// Most bytes of the schemas in one listing.
const LISTING_SIZE: usize = 64 << 20;

impl Request<'_> {
    pub(super) async fn read_schema(&self, key: SchemaKey, path: &[&str]) -> Result<String> {
        let entry = self.client.entry(key).await?.ok_or_else(|| no_schema(key))?;
        let is_listing = matches!(path, ["subjects" | "versions"]);
        let subject = Some(self.parameters.text("subject")).filter(|name| !name.is_empty());
        let is_wanted = |version: &Version| {
            subject.is_none_or(|name| *name == *version.subject) && self.shows(&version.subject)
        };
        let is_enough = |version: &Version| !is_listing && is_wanted(version);
        let uses = self.client.versions_until(Scope::Id(entry.id), is_enough).await?;
        let uses = uses.iter().map(|(version, _)| version);
        if !uses.clone().any(|version| self.shows(&version.subject)) {
            self.authorize(Describe, uses.clone().next().map_or("", |first| &first.subject))?;
        }
        let wanted = uses.clone().filter(|version| subject.is_some() && is_wanted(version));
        let shown = uses.filter(|version| {
            self.parameters.shows(version.slot.is_deleted) && self.shows(&version.subject)
        });
        match path {
            [] => {
                let mut schema = self.formatted(&entry).await?;
                if let Some(version) = wanted.max_by_key(|it| (!it.slot.is_deleted, it.number)) {
                    schema = at(version, schema);
                }
                if self.parameters.flag("fetchMaxId") {
                    let all = self.client.versions(Scope::Prefix(String::new())).await?;
                    schema.max_id = all.iter().map(|(version, _)| version.slot.id).max();
                }
                json(&schema)
            }
            ["ids"] => json(&[object!({"context": ".", "id": entry.id})]),
            ["schema"] => Ok(self.formatted(&entry).await?.schema),
            ["subjects"] => json(
                &self.parameters.page(BTreeSet::from_iter(shown.map(|version| &version.subject))),
            ),
            ["versions"] => {
                let place = |version: &Version| {
                    let Version { subject, number, .. } = version;
                    object!({"subject": subject, "version": number})
                };
                json(&self.parameters.page(shown.map(place)))
            }
            _ => Err(no_route()),
        }
    }

    pub(super) async fn list_schemas(&self) -> Result<String> {
        let mut versions = self.visible_versions().await?;
        if self.parameters.flag("latestOnly") {
            versions.reverse();
            versions.dedup_by(|earlier, later| earlier.subject == later.subject);
            versions.reverse();
        }
        let versions = self.parameters.page(versions);
        let keys: Vec<_> = versions.iter().map(|version| SchemaKey::Id(version.slot.id)).collect();
        let mut listed = Vec::new();
        let mut read_count = 0;
        let mut size = 0;
        while read_count < keys.len() {
            for entry in self.client.entries(&keys[read_count..]).await? {
                // It may have been deleted meanwhile.
                if let Some(entry) = entry {
                    size += entry.content.as_ref().map_or(0, |content| content.size());
                    listed.push(at(&versions[read_count], entry.registered()));
                }
                read_count += 1;
            }
            if size > LISTING_SIZE {
                return Err(error(
                    TOO_LARGE,
                    "The schemas exceed 64 MiB. Use limit and offset, or subjectPrefix.",
                ));
            }
        }
        self.large_json(listed).await
    }

    /// Those that `subjectPrefix` and `deleted` select, and that the user may see.
    async fn visible_versions(&self) -> Result<Vec<Version>> {
        let all = self.client.versions(Scope::Prefix(self.parameters.subject_prefix())).await?;
        let shows = [false, true].map(|is_deleted| self.parameters.shows(is_deleted));
        let all = all.into_iter().map(|(version, _)| version);
        Ok(all
            .filter(|version| {
                shows[usize::from(version.slot.is_deleted)] && self.shows(&version.subject)
            })
            .collect())
    }

    /// With the text in the form that `format` names. An unknown form is ignored.
    pub(super) async fn formatted(&self, entry: &Entry) -> Result<Registered> {
        let mut registered = entry.registered();
        let Some(content) = &entry.content else { return Ok(registered) };
        let form = self.parameters.text("format").to_ascii_lowercase();
        if (content.format, &*form) == (Format::Protobuf, "ignore_extensions") {
            return Err(error(BAD_REQUEST, "The format ignore_extensions is not supported."));
        }
        if matches!(
            (content.format, &*form),
            (Format::Protobuf, "serialized") | (Format::Avro, "resolved")
        ) {
            let schema = self.client.schema(entry).await??;
            let style = Style { inlines_references: true, ..Style::default() };
            registered.schema = self
                .client
                .offload(move || schema.serialized().unwrap_or_else(|| schema.print(style)))
                .await?;
        }
        Ok(registered)
    }
}

pub(super) fn at(version: &Version, schema: Registered) -> Registered {
    let Version { subject, number, slot } = version;
    Registered {
        subject: subject.to_string(),
        version: *number,
        deleted: slot.is_deleted,
        ..schema
    }
}
