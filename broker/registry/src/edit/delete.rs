//! Deletes versions: first softly, which leaves their ids resolving, and then permanently.

use synod_cluster::text::shown;

use super::{Editor, Outcome};
use crate::content::Entry;
use crate::errors::{
    REFERENCED, Result, SUBJECT_DELETED, SUBJECT_NOT_DELETED, VERSION_DELETED, VERSION_NOT_DELETED,
    error,
};
use crate::query::find_version;
use crate::record::{Record, Settings, Slot};
use crate::store::Version;

impl Editor<'_> {
    pub(super) fn delete(
        &mut self,
        subject: &str,
        number: Option<u32>,
        is_permanent: bool,
    ) -> Result<Outcome> {
        find_version(&self.store, subject, number, true)?;
        self.check_writable(subject)?;
        let is_named = |version: &Version| {
            *version.subject == *subject && number.is_none_or(|number| number == version.number)
        };
        let mut versions: Vec<Version> =
            self.store.versions(subject).filter(|version| is_named(version)).cloned().collect();
        check_order(
            subject,
            number,
            is_permanent,
            versions.iter().any(|version| !version.slot.is_deleted),
        )?;
        versions.retain(|version| is_permanent || !version.slot.is_deleted);
        for version in &versions {
            // The id of a soft-deleted referrer still resolves, and so must its references.
            let is_affected =
                |other: &&Version| !is_named(other) && (is_permanent || !other.slot.is_deleted);
            if let Some(other) = self.store.referrers(subject, version.number).find(is_affected) {
                let message = format!(
                    "Version {} of subject '{}' refers to version {} of '{}'. Delete it first{}.",
                    other.number,
                    shown(&other.subject),
                    version.number,
                    shown(subject),
                    if is_permanent { ", and permanently" } else { "" }
                );
                return Err(error(REFERENCED, message));
            }
        }
        versions.iter().try_for_each(|version| self.delete_version(version, is_permanent))?;
        if self.store.versions(subject).next().is_none() {
            self.set_settings(subject, Settings::default())?;
        }
        Ok(Outcome::Deleted(versions.iter().map(|version| version.number).collect()))
    }

    fn delete_version(
        &mut self,
        Version { subject, number, slot }: &Version,
        is_permanent: bool,
    ) -> Result<()> {
        let kept = (!is_permanent).then_some(Slot { is_deleted: true, ..*slot });
        self.write(Record::Version(subject.clone(), *number, kept))?;
        let is_unused = self.store.uses(slot.id).next().is_none();
        match self.store.entry(slot.id).filter(|_| is_unused) {
            Some(&Entry { id, guid, .. }) => {
                self.write(Record::Entry(Entry { id, guid, content: None }))
            }
            None => Ok(()),
        }
    }
}

/// A permanent deletion follows a soft one, and neither happens twice.
fn check_order(
    subject: &str,
    number: Option<u32>,
    is_permanent: bool,
    is_live: bool,
) -> Result<()> {
    let subject = shown(subject);
    let (name, early, late) = match number {
        Some(number) => (
            format!("Version {number} of subject '{subject}'"),
            VERSION_NOT_DELETED,
            VERSION_DELETED,
        ),
        None => (format!("Subject '{subject}'"), SUBJECT_NOT_DELETED, SUBJECT_DELETED),
    };
    match (is_permanent, is_live) {
        (true, true) => Err(error(
            early,
            format!("{name} must be soft-deleted before it is deleted permanently."),
        )),
        (false, false) => Err(error(
            late,
            format!("{name} is soft-deleted already. It can be deleted permanently."),
        )),
        _ => Ok(()),
    }
}
