//! Takes versions from another registry with their ids and texts: for an import, or for a mirror.
//!
//! Nothing is parsed, so every id of the source resolves here. An id never changes its content, and
//! a mirror replaces only the versions and settings that it has copied itself.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_cluster::text::shown;
use synod_schemas::Guid;
use synod_schemas::api::{Config, Imported, Registered};

use super::Editor;
use super::register::CONTENT_SIZE;
use crate::content::{Content, Entry};
use crate::errors::{Result, check_subject};
use crate::ids::{Cursor, LARGEST};
use crate::record::{Owner, Record, Settings, Slot};
use crate::store::Version;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Copy {
    /// 0 for an import.
    pub(crate) owner: Owner,
    pub(crate) versions: Vec<Copied>,
    pub(crate) configs: Vec<(String, Config)>,
    /// The versions that a mirror's source has deleted permanently. Here their ids go on resolving.
    pub(crate) removed: Vec<(Arc<str>, u32)>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Copied {
    pub(crate) version: Version,
    /// Records may have the source's, even if it hashes differently.
    pub(crate) guid: Option<Guid>,
    pub(crate) content: Content,
}

impl From<Registered> for Copied {
    fn from(registered: Registered) -> Copied {
        let slot = Slot { id: registered.id, is_deleted: registered.deleted, owner: 0 };
        Copied {
            version: Version {
                subject: (*registered.subject).into(),
                number: registered.version,
                slot,
            },
            guid: registered.guid.as_ref().and_then(|guid| guid.parse().ok()),
            content: Content::of(registered),
        }
    }
}

/// Whether something has changed, or else the conflict.
type Taken = Result<bool, String>;

impl Editor<'_> {
    pub(super) fn copy(
        &mut self,
        Copy { owner, versions, configs, removed }: Copy,
    ) -> Result<Imported> {
        let mut imported = Imported::default();
        let mut count = |name: String, taken: Taken| match taken {
            Ok(has_changed) => imported.changed += usize::from(has_changed),
            Err(conflict) => imported.conflicts.push(format!("{name}: {conflict}")),
        };
        for copied in versions {
            let name = format!(
                "version {} of subject '{}'",
                copied.version.number,
                shown(&copied.version.subject)
            );
            count(name, self.copy_version(copied, owner)?);
        }
        for (subject, config) in configs {
            let name = match &*subject {
                "" => "the registry's configuration".into(),
                _ => format!("the configuration of subject '{}'", shown(&subject)),
            };
            count(name, self.copy_config(&subject, config, owner)?);
        }
        for (subject, number) in removed {
            let slot = self.store.version(&subject, number).map(|version| version.slot);
            if let Some(slot) = slot.filter(|slot| slot.owner == owner && !slot.is_deleted) {
                self.write(Record::Version(
                    subject,
                    number,
                    Some(Slot { is_deleted: true, ..slot }),
                ))?;
                imported.changed += 1;
            }
        }
        Ok(imported)
    }

    fn copy_version(&mut self, copied: Copied, owner: Owner) -> Result<Taken> {
        let Copied { version: Version { subject, number, slot }, guid, content } = copied;
        if let Err(fault) =
            check_subject(&subject).and_then(|()| self.check_copyable(&subject, owner))
        {
            return Ok(Err(fault.message));
        }
        if ![slot.id, number].iter().all(|number| (1..=LARGEST).contains(number)) {
            return Ok(Err(format!("an id and a version must be from 1 to {LARGEST}")));
        }
        if content.text.is_empty() || content.size() > CONTENT_SIZE {
            return Ok(Err("the schema is empty, or exceeds 1 MiB".into()));
        }
        if let Err(conflict) = self.copy_entry(slot.id, guid, content, owner)? {
            return Ok(Err(conflict));
        }
        let known = self.store.version(&subject, number).map(|known| known.slot);
        let wanted = match known {
            Some(known) if owner != 0 && known.owner == owner => Slot { owner, ..slot },
            Some(known) if known.id == slot.id => {
                Slot { is_deleted: known.is_deleted || slot.is_deleted, ..known }
            }
            Some(known) => {
                return Ok(Err(format!(
                    "it is schema {} here, and {} at the source",
                    known.id, slot.id
                )));
            }
            None => Slot { owner, ..slot },
        };
        if known != Some(wanted) {
            self.write(Record::Version(subject, number, Some(wanted)))?;
        }
        Ok(Ok(known != Some(wanted)))
    }

    fn copy_entry(
        &mut self,
        id: u32,
        guid: Option<Guid>,
        content: Content,
        owner: Owner,
    ) -> Result<Taken> {
        let computed = content.guid();
        let guid = guid.unwrap_or(computed);
        let is_same = |known: &Entry| match &known.content {
            Some(own) => **own == content,
            None => [guid, computed].contains(&known.guid),
        };
        match self.store.entry(id) {
            Some(known) if !is_same(known) => {
                return Ok(Err(format!("its id {id} is, or was, that of another schema here")));
            }
            Some(Entry { content: Some(_), .. }) => return Ok(Ok(false)),
            _ => {}
        }
        let cursor = self.store.cursor();
        if owner == 0 && id >= cursor.next && cursor.history.is_some() {
            self.write(Record::Cursor(Cursor { next: cursor.next, history: None }))?;
        }
        self.write(Record::Entry(Entry { id, guid, content: Some(Arc::new(content)) }))?;
        Ok(Ok(true))
    }

    fn copy_config(&mut self, subject: &str, config: Config, owner: Owner) -> Result<Taken> {
        let is_valid = if subject.is_empty() { Ok(()) } else { check_subject(subject) };
        if let Err(fault) = is_valid.and_then(|()| self.check_copyable(subject, owner)) {
            return Ok(Err(fault.message));
        }
        let known = self.store.settings(subject);
        if known.config == config {
            return Ok(Ok(false));
        }
        if known.config != Config::default() && (owner == 0 || known.config_owner != owner) {
            return Ok(Err("it is set differently here, and stays so".into()));
        }
        let config_owner = if config == Config::default() { 0 } else { owner };
        self.set_settings(subject, Settings { config, config_owner, ..known }).map(Ok)
    }

    /// A mirror also fills a registry that is read-only for clients.
    fn check_copyable(&self, subject: &str, owner: Owner) -> Result<()> {
        if owner == 0 { self.check_writable(subject) } else { Ok(()) }
    }
}
