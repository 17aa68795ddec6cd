//! Turns a `server.properties` into a configuration file.

use std::fmt::Write;

use synod_cli::read_properties;

use super::{Entry, Outcome, Status, is_key};
use crate::config::{Problem, Source, layers};

/// The section for the keys that could not be translated. A file that has one does not load.
pub(in crate::config) const UNRESOLVED: &str = "unresolved.";

/// The translation of a `server.properties`.
#[derive(Clone, Debug)]
pub struct Import {
    /// What became of each key, in the order of the file.
    pub outcomes: Vec<Outcome>,
    /// What the translated settings lack or get wrong when they are taken together.
    pub problems: Vec<Problem>,
}

impl Import {
    /// Translates the content of the file `path`.
    ///
    /// # Errors
    /// It is not the properties file of a broker. The message quotes nothing from it.
    pub fn new(path: &str, content: &[u8]) -> Result<Import, String> {
        let properties = read_properties(content, &[]).map_err(|why| format!("{path}: {why}"))?;
        let mut entries = Vec::new();
        for property in properties {
            let at = Source::File { path: path.into(), line: property.line };
            // Such a line is often the rest of a value, which may be a secret.
            let is_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
            let key = &property.key;
            if !key.chars().all(is_name) || !(key.contains('.') || is_key(key)) {
                return Err(format!(
                    "{at}: expected a broker setting as KEY=VALUE; begin a comment with #, and \
                     end a line with a backslash if its value continues"
                ));
            }
            entries.push(Entry { key: property.key, value: property.value, at });
        }
        if entries.is_empty() {
            return Err(format!("{path}: the file has no settings"));
        }
        let mut outcomes = super::translate(&entries);
        for outcome in &mut outcomes {
            if let Some((key, _)) = outcome.settings.iter().find(|it| it.0.ends_with("password")) {
                let note = format!("passwords are not copied: set {key} to it, or to file:PATH");
                outcome.skip(Status::Unresolved, note);
            }
        }
        require_peers(&mut outcomes);
        Ok(Import { problems: layers::check(&outcomes), outcomes })
    }

    /// Whether a broker accepts the file as it is.
    pub fn is_complete(&self) -> bool {
        self.problems.is_empty() && self.outcomes.iter().all(|it| it.status != Status::Unresolved)
    }

    /// The configuration file.
    pub fn to_toml(&self) -> String {
        let mut text = String::from("# Synod configuration, imported from Kafka's.\n");
        let with = |status| self.outcomes.iter().filter(move |it| it.status == status);
        for Outcome { key, settings, note, .. } in with(Status::Translated) {
            let _ = writeln!(text, "\n# {key}{}{note}", if note.is_empty() { "" } else { ": " });
            for (key, value) in settings {
                let _ = writeln!(text, "{key} = {}", toml_value(value));
            }
        }
        for Outcome { key, note, .. } in with(Status::Ignored) {
            let _ = writeln!(text, "\n# {key} is ignored: {note}");
        }
        for Outcome { key, note, .. } in with(Status::Unresolved) {
            text += "\n# The broker does not start until you resolve this and delete the line.\n";
            let _ = writeln!(text, "{UNRESOLVED}\"{key}\" = {}", toml_value(note));
        }
        text
    }
}

/// The brokers of a cluster on ZooKeeper do not name each other, so each imported file would make a
/// cluster of its own.
fn require_peers(outcomes: &mut [Outcome]) {
    let mut settings = outcomes.iter().flat_map(|it| &it.settings);
    let has_peers = settings.any(|(key, _)| key == "cluster" || key == "join");
    let zookeeper = outcomes.iter_mut().rfind(|it| it.key == "zookeeper.connect");
    if let Some(outcome) = zookeeper.filter(|it| it.status == Status::Ignored && !has_peers) {
        let note = "Synod has no ZooKeeper: unless this is the only broker, give all brokers the \
                    same cluster = \"ID@HOST:9192,...\", or each will be a cluster of its own";
        outcome.skip(Status::Unresolved, note);
    }
}

/// The advice to append to the error of a configuration file that looks like Kafka's.
pub(crate) fn import_hint(path: &str, content: &[u8]) -> Option<String> {
    let properties = read_properties(content, &[]).unwrap_or_default();
    let known =
        properties.iter().filter(|it| is_key(&it.key) && !it.value.starts_with(['"', '\'']));
    (path.ends_with(".properties") || known.count() * 2 > properties.len()).then(|| {
        format!("; if this is Kafka's properties file, convert it: synod config import {path}")
    })
}

fn toml_value(text: &str) -> toml::Value {
    match (text.parse::<i64>(), text.parse::<bool>()) {
        (Ok(number), _) if number.to_string() == text => number.into(),
        (_, Ok(flag)) => flag.into(),
        _ => text.into(),
    }
}
