//! Config entries in responses, with the protocol's codes for types, sources and resources.

use crate::context::Context;
use synod_wire::ErrorCode;
use synod_wire::Str;
use synod_wire::messages::describe_configs::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};
use synod_wire::security::ResourceType;

use synod_cluster::kafka_config::config_key::ConfigType;
use synod_cluster::kafka_config::config_view::{ConfigSource, ConfigSynonym, Effective};

/// Resource types of the configuration requests.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
pub(crate) const BROKER_LOGGER: i8 = 8;
pub(crate) const GROUP: i8 = 32;

/// The source of a broker's log levels.
pub(crate) const LOGGER_SOURCE: i8 = 6;

/// The wire's number of a type of settings.
pub(crate) fn type_code(kind: ConfigType) -> i8 {
    match kind {
        ConfigType::Boolean => 1,
        ConfigType::String => 2,
        ConfigType::Int => 3,
        ConfigType::Short => 4,
        ConfigType::Long => 5,
        ConfigType::Double => 6,
        ConfigType::List => 7,
    }
}

/// The wire's number of a place where settings are set.
pub(crate) fn source_code(source: ConfigSource) -> i8 {
    match source {
        ConfigSource::Topic => 1,
        ConfigSource::Broker => 2,
        ConfigSource::AllBrokers => 3,
        ConfigSource::Static => 4,
        ConfigSource::Default => 5,
        ConfigSource::Group => 8,
    }
}

/// One described setting.
pub(crate) struct Entry {
    pub(crate) name: &'static str,
    pub(crate) kind: ConfigType,
    pub(crate) doc: &'static str,
    pub(crate) read_only: bool,
    pub(crate) effective: Effective,
}

impl Entry {
    /// The setting with as much as the client wants to know.
    pub(crate) fn result(self, synonyms: bool, doc: bool) -> DescribeConfigsResourceResult {
        let Effective { value, source, synonyms: places } = self.effective;
        let places = if synonyms { places } else { Vec::new() };
        DescribeConfigsResourceResult {
            name: Str::from_static(self.name),
            value: value.map(Str::from),
            read_only: self.read_only,
            config_source: source_code(source),
            is_sensitive: false,
            synonyms: places.into_iter().map(synonym).collect(),
            config_type: type_code(self.kind),
            documentation: doc.then(|| Str::from_static(self.doc)),
        }
    }
}

fn synonym(synonym: ConfigSynonym) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym {
        name: Str::from_static(synonym.name),
        value: Some(synonym.value.into()),
        source: source_code(synonym.source),
    }
}

/// Checks the client's right to the settings of a resource.
pub(crate) fn check(context: &Context, kind: i8, name: &str) -> Result<(), ErrorCode> {
    match kind {
        TOPIC => context.check(ResourceType::Topic, name),
        GROUP => context.check(ResourceType::Group, name),
        _ => context.check_cluster(),
    }
}
