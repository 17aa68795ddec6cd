//! The topic settings that check records against the schema registry.

use crate::metadata::image::ConfigMap;

pub const KEY_VALIDATION: &str = "confluent.key.schema.validation";
pub const KEY_STRATEGY: &str = "confluent.key.subject.name.strategy";
pub const VALUE_VALIDATION: &str = "confluent.value.schema.validation";
pub const VALUE_STRATEGY: &str = "confluent.value.subject.name.strategy";
pub const LEVEL: &str = "schema.validation.level";
pub const MODE: &str = "schema.validation.mode";

pub const SETTINGS: [&str; 6] =
    [KEY_VALIDATION, KEY_STRATEGY, VALUE_VALIDATION, VALUE_STRATEGY, LEVEL, MODE];

pub(super) const STRATEGIES: &[&str] = &[
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
];

/// What a topic demands of its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SchemaValidation {
    /// `None`: keys are not checked.
    pub key: Option<SubjectNaming>,
    pub value: Option<SubjectNaming>,
    /// Whether the data must fit its schema, too.
    pub checks_payload: bool,
    /// If not, violations are only counted.
    pub rejects: bool,
}

/// The subject under which a record's schema must be registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectNaming {
    /// `TOPIC-key` or `TOPIC-value`.
    Topic,
    /// The full name of the record's type.
    Record,
    /// `TOPIC-` and that name.
    TopicAndRecord,
}

impl SchemaValidation {
    /// `None` if nothing is checked. Only a topic's own settings count, so all brokers agree.
    #[must_use]
    pub fn of(configs: &ConfigMap) -> Option<SchemaValidation> {
        let value_of = |name: &str| configs.get(name).map_or("", String::as_str);
        let naming = |switch, strategy| {
            (value_of(switch) == "true").then(|| match value_of(strategy).rsplit('.').next() {
                Some("RecordNameStrategy") => SubjectNaming::Record,
                Some("TopicRecordNameStrategy") => SubjectNaming::TopicAndRecord,
                _ => SubjectNaming::Topic,
            })
        };
        let key = naming(KEY_VALIDATION, KEY_STRATEGY);
        let value = naming(VALUE_VALIDATION, VALUE_STRATEGY);
        key.or(value).map(|_| SchemaValidation {
            key,
            value,
            checks_payload: value_of(LEVEL) == "payload",
            rejects: value_of(MODE) != "count",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(settings: &[(&str, &str)]) -> Option<SchemaValidation> {
        SchemaValidation::of(
            &settings.iter().map(|&(name, value)| (name.into(), value.into())).collect(),
        )
    }

    #[test]
    fn only_the_two_switches_enable_validation() {
        assert_eq!(of(&[(LEVEL, "payload"), (KEY_VALIDATION, "false")]), None);
        let usual = SchemaValidation {
            key: None,
            value: Some(SubjectNaming::Topic),
            checks_payload: false,
            rejects: true,
        };
        assert_eq!(of(&[(VALUE_VALIDATION, "true")]), Some(usual));
    }

    #[test]
    fn strategy_is_named_with_or_without_its_package() {
        let expected = [SubjectNaming::Topic, SubjectNaming::Record, SubjectNaming::TopicAndRecord];
        for (name, expected) in STRATEGIES.iter().zip(expected.iter().cycle()) {
            let validation = of(&[(KEY_VALIDATION, "true"), (KEY_STRATEGY, name)]).unwrap();
            assert_eq!(validation.key, Some(*expected), "{name}");
        }
    }
}
