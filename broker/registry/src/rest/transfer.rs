//! Synod's own routes, with which imports, exports and mirrors move many versions at once.

use synod_schemas::api::{Bundle, Config, Registered};
use synod_wire::security::Operation::Alter;

use super::input::parse_body;
use super::schemas::at;
use super::{Request, json};
use crate::client::unexpected;
use crate::edit::{Copied, Copy, Edit, Outcome};
use crate::errors::{Result, TOO_LARGE, error};
use crate::query::{Answer, Query, Scope};

/// Most bytes of one import, which becomes one batch of the log.
const IMPORT_SIZE: usize = 7 << 20;

impl Request<'_> {
    /// Lists nothing if the revision is that of the parameter `unless`.
    pub(super) async fn export(&self) -> Result<String> {
        // It is read first, so a change during the listing makes the next export list again.
        let Answer::Revision(revision) = self.client.query(Query::Revision).await? else {
            return Err(unexpected());
        };
        let is_wanted = revision.as_ref().is_some_and(|own| own != self.parameters.text("unless"));
        let mut bundle = Bundle { revision, is_complete: true, ..Bundle::default() };
        if !is_wanted {
            return json(&bundle);
        }
        let mut shows = |subject: &str| {
            let is_shown = subject.is_empty() || self.shows(subject);
            bundle.is_complete &= is_shown;
            is_shown
        };
        let mut versions = self.client.versions(Scope::Prefix(String::new())).await?;
        versions.retain(|(version, _)| shows(&version.subject));
        let mut settings = self.client.all_settings().await?;
        settings
            .retain(|(subject, settings)| settings.config != Config::default() && shows(subject));
        let listing = self.client.offload(move || {
            for (version, guid) in versions {
                let guid = guid.map(|guid| guid.to_string());
                bundle.versions.push(at(
                    &version,
                    Registered { id: version.slot.id, guid, ..Registered::default() },
                ));
            }
            bundle.configs =
                settings.iter().map(|(subject, own)| (subject.to_string(), own.config)).collect();
            json(&bundle)
        });
        listing.await?
    }

    pub(super) async fn import(&self, body: String) -> Result<String> {
        self.authorize(Alter, "")?;
        if body.len() > IMPORT_SIZE {
            return Err(error(TOO_LARGE, "The import exceeds 7 MiB. Split it."));
        }
        let parsed = self.client.offload(move || {
            let Bundle { versions, configs, .. } = parse_body(&body)?;
            Ok(Copy {
                versions: versions.into_iter().map(Copied::from).collect(),
                configs,
                ..Copy::default()
            })
        });
        let Outcome::Copied(imported) = self.client.edit(Edit::Copy(parsed.await??)).await? else {
            return Err(unexpected());
        };
        if imported.changed > 0 {
            self.user.note_change(&format!("imported {} versions and settings", imported.changed));
        }
        json(&imported)
    }
}
