//! The protections of a topic, and the settings that decide which records it keeps. The broker and
//! the command line share these rules.

/// The setting that forbids deleting a topic.
pub const DELETION_PROTECTION: &str = "deletion.protection";

/// The setting that also forbids deleting its records before their retention ends.
pub const RECORD_PROTECTION: &str = "record.protection";

/// The settings that decide for how long every topic keeps records.
pub const RETENTION_SETTINGS: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// The settings that do so only in a compacted topic.
pub const COMPACTION_SETTINGS: [&str; 2] = ["delete.retention.ms", "min.compaction.lag.ms"];

/// The features that hold records which are lost without them.
const FEATURE_SETTINGS: [&str; 2] = ["remote.storage.enable", "schedule.target"];

/// Whether this value of a setting protects its topic.
pub fn is_protection(name: &str, value: &str) -> bool {
    [DELETION_PROTECTION, RECORD_PROTECTION].contains(&name) && is_true(value)
}

/// All settings for which [`can_lose_records`] can be true.
pub fn guarded_settings() -> impl Iterator<Item = &'static str> {
    RETENTION_SETTINGS.into_iter().chain(COMPACTION_SETTINGS).chain(FEATURE_SETTINGS)
}

/// Whether a protected topic keeps this setting when a complete list of its settings omits it.
pub fn survives_omission(name: &str, value: &str) -> bool {
    is_protection(name, value) || guarded_settings().any(|it| it == name)
}

/// Whether the `new` value of a setting permits deleting a record that the `old` one keeps.
pub fn can_lose_records(name: &str, old: &str, new: &str) -> bool {
    // A negative number means no limit.
    let limit = |text: &str| text.trim().parse().unwrap_or(u64::MAX);
    match name {
        "cleanup.policy" => {
            ["compact", "delete"].iter().any(|it| new.contains(it) && !old.contains(it))
        }
        "remote.storage.enable" => is_true(old) && !is_true(new),
        // Retention spares the pending records of a scheduled topic.
        "schedule.target" => !old.is_empty() && new.trim().is_empty(),
        _ => guarded_settings().any(|it| it == name) && limit(new) < limit(old),
    }
}

fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}
