//! The routes under `/config` and `/mode`. The empty subject is the whole registry.

use serde_json::{Map, Value, json as object};
use synod_cluster::text::shown;
use synod_schemas::api::{Config, Mode};
use synod_wire::security::Operation::{Alter, AlterConfigs, Describe};

use super::input::parse_body;
use super::{Request, json};
use crate::edit::Edit;
use crate::errors::{
    INVALID_CONFIG, INVALID_MODE, NO_CONFIG, NO_MODE, Result, TOO_LARGE, error, no_subject,
};
use crate::record::Settings;

/// Most bytes of a body with settings.
const BODY_SIZE: usize = 64 << 10;

impl Request<'_> {
    pub(super) async fn read_config(&self, subject: &str) -> Result<String> {
        let [own, global] = self.settings(subject).await?;
        if own.config == Config::default() && !self.inherits(subject) {
            return Err(error(
                NO_CONFIG,
                format!("Subject '{}' has no configuration of its own.", shown(subject)),
            ));
        }
        shown_config(own.config.or(global.config))
    }

    pub(super) async fn set_config(&self, subject: &str, body: &str) -> Result<String> {
        self.authorize(AlterConfigs, subject)?;
        let mut members = members_of(body)?;
        let (config, removed) = config_of(&members)
            .map_err(|reason| error(INVALID_CONFIG, format!("Invalid configuration: {reason}.")))?;
        let edit = match removed == Config::default() {
            true => Edit::Configure { subject: subject.into(), config: Some(config) },
            false => Edit::Reconfigure { subject: subject.into(), config, removed },
        };
        self.client.edit(edit).await?;
        self.note_setting(subject, &json(&members)?);
        members.retain(|_, value| !value.is_null());
        json(&members)
    }

    pub(super) async fn delete_config(&self, subject: &str) -> Result<String> {
        self.authorize(AlterConfigs, subject)?;
        let [own, _] = self.client.settings(subject).await?;
        if own.config == Config::default() && !subject.is_empty() {
            return Err(no_subject(subject));
        }
        self.client.edit(Edit::Configure { subject: subject.into(), config: None }).await?;
        self.note_setting(subject, "the default configuration");
        shown_config(own.config)
    }

    pub(super) async fn read_mode(&self, subject: &str) -> Result<String> {
        let [own, global] = self.settings(subject).await?;
        if own.mode.is_none() && !self.inherits(subject) {
            return Err(error(
                NO_MODE,
                format!("Subject '{}' has no mode of its own.", shown(subject)),
            ));
        }
        json(&object!({"mode": Mode::effective(own.mode, global.mode)}))
    }

    pub(super) async fn set_mode(&self, subject: &str, body: &str) -> Result<String> {
        self.authorize(AlterConfigs, subject)?;
        let name = members_of(body)?.remove("mode").unwrap_or_default();
        let mode: Mode = name
            .as_str()
            .unwrap_or_default()
            .parse()
            .map_err(|reason| error(INVALID_MODE, reason))?;
        if mode == Mode::ReadOnlyOverride && !subject.is_empty() {
            return Err(error(
                INVALID_MODE,
                format!("Only the whole registry has the mode {mode}."),
            ));
        }
        if mode == Mode::Import {
            self.authorize(Alter, "")?;
        }
        let is_forced = self.parameters.flag("force");
        self.client
            .edit(Edit::SetMode { subject: subject.into(), mode: Some(mode), is_forced })
            .await?;
        self.note_setting(subject, &format!("the mode {mode}"));
        json(&object!({"mode": mode}))
    }

    pub(super) async fn delete_mode(&self, subject: &str) -> Result<String> {
        self.authorize(AlterConfigs, subject)?;
        let [own, _] = self.client.settings(subject).await?;
        if own.mode.is_none() && !subject.is_empty() {
            return Err(no_subject(subject));
        }
        self.client
            .edit(Edit::SetMode { subject: subject.into(), mode: None, is_forced: false })
            .await?;
        self.note_setting(subject, "the default mode");
        json(&object!({"mode": own.mode.unwrap_or_default()}))
    }

    /// Every user may read those of the whole registry, which apply to all subjects.
    async fn settings(&self, subject: &str) -> Result<[Settings; 2]> {
        if !subject.is_empty() {
            self.authorize(Describe, subject)?;
        }
        self.client.settings(subject).await
    }

    fn inherits(&self, subject: &str) -> bool {
        subject.is_empty() || self.parameters.flag("defaultToGlobal")
    }

    fn note_setting(&self, subject: &str, setting: &str) {
        let scope = if subject.is_empty() {
            "the registry".into()
        } else {
            format!("subject {}", shown(subject))
        };
        self.user.note_change(&format!("gave {scope} {setting}"));
    }
}

fn members_of(body: &str) -> Result<Map<String, Value>> {
    if body.len() > BODY_SIZE {
        Err(error(TOO_LARGE, "The settings exceed 64 KiB."))
    } else {
        parse_body(body)
    }
}

/// The settings to change, and those to remove. One that is not supported is rejected, unless it
/// has the value that always applies.
fn config_of(members: &Map<String, Value>) -> Result<(Config, Config), String> {
    let mut config = Config::default();
    // A body in the form of a response has a null for each setting that it leaves alone.
    let is_removed = |name| {
        members.get(name).is_some_and(Value::is_null) && !members.contains_key("compatibilityLevel")
    };
    let removed = Config {
        compatibility_level: is_removed("compatibility").then(Default::default),
        compatibility_policy: is_removed("compatibilityPolicy").then(Default::default),
        normalize: is_removed("normalize").then(Default::default),
    };
    for (name, value) in members {
        match (&**name, value) {
            ("compatibility" | "compatibilityLevel", Value::String(text)) => {
                config.compatibility_level = Some(text.parse()?)
            }
            ("compatibilityPolicy", Value::String(text)) => {
                config.compatibility_policy = Some(text.parse()?)
            }
            ("normalize", Value::Bool(normalizes)) => config.normalize = Some(*normalizes),
            ("validateNewSchemas", Value::Bool(false)) => {
                return Err("new schemas are always validated; use the mode IMPORT for one that \
                            fails"
                    .into());
            }
            ("validateNewSchemas", Value::Bool(true)) | (_, Value::Null | Value::Bool(false)) => {}
            _ => {
                return Err(format!(
                    "{} is not supported, or has a value of the wrong type; the settings are \
                     compatibility, compatibilityPolicy and normalize",
                    shown(name)
                ));
            }
        }
    }
    Ok((config, removed))
}

/// Always with a level, and without the settings that are not set.
fn shown_config(config: Config) -> Result<String> {
    let compatibility_level = Some(config.compatibility_level.unwrap_or_default());
    let mut shown = object!(Config { compatibility_level, ..config });
    shown
        .as_object_mut()
        .into_iter()
        .for_each(|members| members.retain(|_, value| !value.is_null()));
    json(&shown)
}
