//! Changes the configuration and the mode of a subject, or of the whole registry.

use synod_schemas::api::{Config, Mode};

use super::{Editor, Outcome};
use crate::errors::{NOT_PERMITTED, Result, error};
use crate::record::{Record, Settings};

impl Editor<'_> {
    pub(super) fn configure(
        &mut self,
        subject: &str,
        change: impl FnOnce(Config) -> Config,
    ) -> Result<Outcome> {
        self.check_writable(subject)?;
        let old = self.store.settings(subject);
        let config = change(old.config);
        self.set_settings(subject, Settings { config, config_owner: 0, ..old })?;
        Ok(Outcome::Configured)
    }

    pub(super) fn set_mode(
        &mut self,
        subject: &str,
        mode: Option<Mode>,
        is_forced: bool,
    ) -> Result<Outcome> {
        let begins_import =
            mode == Some(Mode::Import) && self.store.effective_mode(subject) != Mode::Import;
        let versions = self.store.versions_from(subject, 0);
        let mut versions =
            versions.take_while(|version| subject.is_empty() || *version.subject == *subject);
        if begins_import && !is_forced && versions.any(|version| !version.slot.is_deleted) {
            let message =
                "The mode IMPORT is for an empty registry or subject, unless it is forced.";
            return Err(error(NOT_PERMITTED, message));
        }
        drop(versions);
        self.set_settings(subject, Settings { mode, ..self.store.settings(subject) })?;
        Ok(Outcome::Configured)
    }

    /// Returns whether they have changed.
    pub(super) fn set_settings(&mut self, subject: &str, settings: Settings) -> Result<bool> {
        let differs = settings != self.store.settings(subject);
        if differs {
            self.write(Record::Settings(subject.into(), settings))?;
        }
        Ok(differs)
    }
}
