//! The requests that change the registry or parse schemas, as pure functions of its state.

mod compatibility;
mod copy;
mod delete;
mod identity;
mod register;
mod settings;

use std::sync::Arc;

pub(crate) use copy::{Copied, Copy};
pub(crate) use identity::Fingerprints;
pub(crate) use register::{Draft, Place};
use serde::{Deserialize, Serialize};
use synod_cluster::state_log::StateMachine;
use synod_cluster::text::shown;
use synod_replica::memory::Budget;
use synod_schemas::api::{Config, Imported, Mode};

use crate::content::Entry;
use crate::errors::{NOT_PERMITTED, Result, STORE_FAILED, TOO_LARGE, error};
use crate::ids::History;
use crate::record::Record;
use crate::store::{Store, Version};

/// Its encoding is part of the protocol between brokers, as is that of [`Outcome`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Edit {
    /// The id and the version are given only in the mode IMPORT.
    Register {
        draft: Draft,
        id: Option<u32>,
        number: Option<u32>,
    },
    Find {
        draft: Draft,
        includes_deleted: bool,
    },
    Check {
        draft: Draft,
        against: Against,
    },
    /// Without a number, all versions of the subject.
    Delete {
        subject: String,
        number: Option<u32>,
        is_permanent: bool,
    },
    /// Changes the settings that are set. `None` removes all. The subject may be empty.
    Configure {
        subject: String,
        config: Option<Config>,
    },
    SetMode {
        subject: String,
        mode: Option<Mode>,
        is_forced: bool,
    },
    Copy(Copy),
    /// A registration as a certain version, or one without a check of compatibility.
    RegisterAt {
        draft: Draft,
        place: Place,
        is_forced: bool,
    },
    /// Removes the settings that are set in `removed`, and changes those that are set in `config`.
    Reconfigure {
        subject: String,
        config: Config,
        removed: Config,
    },
}

/// The versions that a check compares a schema with.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Against {
    /// Those that a registration would.
    AsConfigured,
    Latest,
    Version(u32),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Version {
        version: Version,
        entry: Entry,
        is_new: bool,
    },
    /// Why the schema is not compatible.
    Checked(Vec<String>),
    Deleted(Vec<u32>),
    Configured,
    Copied(Imported),
}

/// What edits depend on besides the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Circumstances {
    pub(crate) history: History,
    pub(crate) wall_ms: i64,
    pub(crate) budget: Option<Arc<Budget>>,
    pub(crate) fingerprints: Arc<Fingerprints>,
}

/// The records of an edit so far, and the state that has them applied.
struct Editor<'a> {
    store: Store,
    records: Vec<Record>,
    circumstances: &'a Circumstances,
}

impl Edit {
    /// An edit that fails has no records.
    pub(crate) fn decide(
        self,
        store: &Store,
        circumstances: &Circumstances,
    ) -> (Vec<Record>, Result<Outcome>) {
        let mut editor = Editor { store: store.clone(), records: Vec::new(), circumstances };
        let outcome = editor.run(self).and_then(|outcome| {
            let growth = editor.store.size().saturating_sub(store.size()) as u64;
            match &circumstances.budget {
                Some(budget) if !budget.admits("the schema registry", 0, growth) => Err(error(
                    TOO_LARGE,
                    "The registry is full. Delete unused schemas permanently, or raise memory.schemas.",
                )),
                _ => Ok(outcome),
            }
        });
        (if outcome.is_ok() { editor.records } else { Vec::new() }, outcome)
    }

    /// Whether it needs cluster version 10.
    pub(crate) fn is_recent(&self) -> bool {
        matches!(
            self,
            Edit::RegisterAt { .. }
                | Edit::Reconfigure { .. }
                | Edit::SetMode { mode: Some(Mode::ReadOnlyOverride), .. }
        )
    }

    /// Whether it has the same outcome if it was carried out already.
    pub(crate) fn is_repeatable(&self) -> bool {
        !matches!(self, Edit::Delete { .. })
    }
}

impl Editor<'_> {
    fn run(&mut self, edit: Edit) -> Result<Outcome> {
        match edit {
            Edit::Register { draft, id: None, .. } => self.register(draft, Place::Any, false),
            Edit::RegisterAt { draft, place, is_forced } => self.register(draft, place, is_forced),
            Edit::Register { draft, id: Some(id), number } => {
                self.register_with_id(draft, id, number)
            }
            Edit::Find { draft, includes_deleted } => self.find(draft, includes_deleted),
            Edit::Check { draft, against } => self.check(draft, against),
            Edit::Delete { subject, number, is_permanent } => {
                self.delete(&subject, number, is_permanent)
            }
            Edit::Configure { subject, config } => {
                self.configure(&subject, |old| config.map(|new| new.or(old)).unwrap_or_default())
            }
            Edit::Reconfigure { subject, config, removed } => {
                self.configure(&subject, |old| config.or(old.without(removed)))
            }
            Edit::SetMode { subject, mode, is_forced } => self.set_mode(&subject, mode, is_forced),
            Edit::Copy(copy) => self.copy(copy).map(Outcome::Copied),
        }
    }

    fn write(&mut self, record: Record) -> Result<()> {
        self.store.apply(self.store.end(), &record).map_err(|fault| error(STORE_FAILED, fault))?;
        self.records.push(record);
        Ok(())
    }

    fn check_writable(&self, subject: &str) -> Result<()> {
        let mode = self.store.effective_mode(subject);
        if !mode.is_read_only() {
            return Ok(());
        }
        let scope = if subject.is_empty() {
            "The registry".into()
        } else {
            format!("Subject '{}'", shown(subject))
        };
        Err(error(NOT_PERMITTED, format!("{scope} is in the mode {mode}.")))
    }
}
