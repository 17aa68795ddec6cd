//! Compares a declared value with the canonical form in which a broker reports it.

/// The settings whose values are names, in which `01` is not `1`.
const NAMES: [&str; 3] = ["errors.deadletterqueue.topic.name", "fence.lock", "schedule.target"];

/// Whether a broker reads both texts as the same value of this setting.
pub(crate) fn is_same_value(setting: &str, left: &str, right: &str) -> bool {
    canonical(setting, left.trim()) == canonical(setting, right.trim())
}

fn canonical(setting: &str, value: &str) -> String {
    if NAMES.contains(&setting) {
        value.to_owned()
    } else if let Ok(integer) = value.parse::<i128>() {
        integer.to_string()
    } else if let Ok(fraction) = value.parse::<f64>() {
        fraction.to_string()
    } else if let Ok(boolean) = value.to_ascii_lowercase().parse::<bool>() {
        boolean.to_string()
    } else {
        Vec::from_iter(value.split(',').map(str::trim)).join(",")
    }
}

#[test]
fn spellings_of_one_value_are_the_same_and_other_values_differ() {
    for (setting, left, right, expected) in [
        ("cleanup.policy", "compact,delete", " compact, delete", true),
        ("cleanup.policy", "compact,delete", "compact", false),
        ("min.cleanable.dirty.ratio", "0.5", "0.50", true),
        ("min.cleanable.dirty.ratio", "1.0", "1", true),
        ("min.cleanable.dirty.ratio", "1.0E-5", "0.00001", true),
        ("min.cleanable.dirty.ratio", "0.5", "0.51", false),
        ("retention.ms", "7", "+007", true),
        ("retention.ms", "9223372036854775807", "9223372036854775806", false),
        ("preallocate", "true", "TRUE", true),
        ("schedule.target", "1", "01", false),
        ("fence.lock", "a,b", "a, b", false),
        ("fence.lock", "a", " a ", true),
    ] {
        assert_eq!(is_same_value(setting, left, right), expected, "{setting}: {left}, {right}");
    }
}
