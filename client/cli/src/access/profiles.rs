//! The connection profiles file.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use synod_client::text_of_file;

use super::settings::{Settings, Source, variable};
use crate::files::atomic_file::replace_file;
use crate::files::toml_text::toml_error;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Profiles {
    /// The one for commands that name none.
    #[serde(rename = "use")]
    pub(crate) used: Option<String>,
    #[serde(rename = "profile")]
    pub(crate) all: BTreeMap<String, Settings>,
    #[serde(skip)]
    pub(crate) path: PathBuf,
}

impl Profiles {
    /// Without a file there are none.
    pub(crate) fn load() -> Result<Self, String> {
        let path = place()?;
        if !path.exists() {
            return Ok(Self { path, ..Self::default() });
        }
        let file = Source::File(path.clone());
        let text = text_of_file(&file.read()?).map_err(|error| format!("{file}: {error}"))?;
        let read: Self = toml::from_str(&text).map_err(|error| {
            let (position, reason) = toml_error(&text, &error);
            let line = 1 + text.bytes().take(position).filter(|byte| *byte == b'\n').count();
            format!("{file}:{line}: {reason}")
        })?;
        Ok(Self { path, ..read })
    }

    pub(super) fn in_use() -> Result<Option<Settings>, String> {
        let profiles = if place().is_ok() { Self::load()? } else { Self::default() };
        profiles.used.as_ref().map(|name| profiles.settings(name)).transpose()
    }

    pub(crate) fn settings(&self, name: &str) -> Result<Settings, String> {
        match self.all.get(name) {
            Some(settings) => Ok(settings.clone().within(self.directory())),
            None => Err(format!("there is no profile {name} in {}", self.path.display())),
        }
    }

    pub(crate) fn save(&self) -> Result<(), String> {
        let text = toml::to_string(self).map_err(|error| error.to_string())?;
        // A link stays a link.
        let path = self.path.canonicalize().unwrap_or_else(|_| self.path.clone());
        fs::create_dir_all(self.directory())
            .and_then(|()| replace_file(&path, text.as_bytes(), 0o600))
            .map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }
}

fn place() -> Result<PathBuf, String> {
    let home = || Some(std::env::home_dir()?.join(".config"));
    let usual = variable("XDG_CONFIG_HOME")?.or_else(home).map(|it| it.join("synod/profiles.toml"));
    let place = variable("SYNOD_PROFILES")?.or(usual);
    place.ok_or_else(|| "cannot find the home directory for profiles; set SYNOD_PROFILES".into())
}
