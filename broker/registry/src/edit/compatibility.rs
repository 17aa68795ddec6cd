//! Compares a new schema with the versions of its subject.

use synod_cluster::planted::{PlantedBug, is_planted};
use synod_cluster::text::shown;
use synod_schemas::Schema;

use super::{Against, Draft, Editor, Outcome};
use crate::errors::{INCOMPATIBLE, Result, TOO_LARGE, error, invalid_schema};
use crate::query::find_version;
use crate::store::Version;

/// Most bytes of schemas that one request compares. Other edits wait meanwhile.
const COMPARED_SIZE: usize = 64 << 20;

impl Editor<'_> {
    pub(super) fn check(&self, draft: Draft, against: Against) -> Result<Outcome> {
        let subject = &draft.subject;
        let number = match against {
            Against::AsConfigured => {
                // Registering it again would succeed, whatever has followed it.
                let Err(parsed) = self.search(&draft, false)? else {
                    return Ok(Outcome::Checked(Vec::new()));
                };
                self.check_new(&draft, &parsed)?;
                return self.faults_as_configured(subject, &parsed.schema).map(Outcome::Checked);
            }
            Against::Latest => None,
            Against::Version(number) => Some(number),
        };
        let parsed = self.parse(&draft)?;
        parsed.schema.check_registrable().map_err(invalid_schema)?;
        let versions = match find_version(&self.store, subject, number, false) {
            // As in Confluent's registry, any schema may be a subject's first.
            Err(_) if number.is_none() => Vec::new(),
            found => vec![found?],
        };
        self.faults(subject, &parsed.schema, &versions).map(Outcome::Checked)
    }

    pub(super) fn require_compatible(&self, subject: &str, schema: &Schema) -> Result<()> {
        let faults = self.faults_as_configured(subject, schema)?;
        if faults.is_empty() {
            return Ok(());
        }
        let message = format!(
            "The schema is incompatible with an earlier one of subject '{}': {}",
            shown(subject),
            faults.join(". ")
        );
        Err(error(INCOMPATIBLE, message))
    }

    fn faults_as_configured(&self, subject: &str, schema: &Schema) -> Result<Vec<String>> {
        let mut versions: Vec<_> =
            self.store.versions(subject).filter(|version| !version.slot.is_deleted).collect();
        versions.reverse();
        if !self
            .store
            .effective_config(subject)
            .compatibility_level
            .unwrap_or_default()
            .is_transitive()
        {
            versions.truncate(usize::from(!is_planted(PlantedBug::SchemaUnchecked)));
        }
        self.faults(subject, schema, &versions)
    }

    /// The faults against the first of these versions that it is not compatible with.
    fn faults(&self, subject: &str, schema: &Schema, versions: &[&Version]) -> Result<Vec<String>> {
        let config = self.store.effective_config(subject);
        let level = config.compatibility_level.unwrap_or_default();
        let policy = config.compatibility_policy.unwrap_or_default();
        let mut size = 0;
        for version in versions.iter().filter(|_| level.is_backward() || level.is_forward()) {
            let name = format!("version {}", version.number);
            let Some(content) = self.store.content(version.slot.id) else { continue };
            let old =
                self.store.dependencies(&content.extras().references).and_then(|dependencies| {
                    size += dependencies.iter().map(|to| to.content.size()).sum::<usize>();
                    content.parse(&dependencies)
                });
            size += content.size();
            if size > COMPARED_SIZE {
                let message = "The subject's versions are too large to compare with all of them. Delete \
                               old ones, or use a level that is not transitive.";
                return Err(error(TOO_LARGE, message));
            }
            let mut faults = Vec::new();
            match old {
                Err(fault) => faults.push(format!("{name} cannot be compared: {fault}")),
                Ok(old) => {
                    let backward =
                        level.is_backward().then(|| schema.incompatibilities(&old, policy));
                    let forward = level.is_forward().then(|| old.incompatibilities(schema, policy));
                    faults
                        .extend(backward.iter().flatten().map(|fault| fault.explain(&name, true)));
                    faults
                        .extend(forward.iter().flatten().map(|fault| fault.explain(&name, false)));
                }
            }
            if !faults.is_empty() {
                faults.push(format!("The compatibility level is {level}"));
                return Ok(faults);
            }
        }
        Ok(Vec::new())
    }
}
