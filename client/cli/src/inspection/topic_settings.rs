//! The settings of many topics at once, each with the defaults that it overrides.

use std::collections::BTreeMap;

use synod_client::Error;
use synod_client::admin::Admin;
use synod_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    DescribeConfigsResult,
};

/// Most topics in one DescribeConfigs request.
const DESCRIBED_AT_ONCE: usize = 500;

/// The resource type of a topic in that request.
const TOPIC: i8 = 2;

/// The source of a value that is set on the topic.
pub(crate) const OWN: i8 = 1;

/// DescribeConfigs leaves the built-in value of `retention.ms` out of its synonyms.
pub(crate) const DEFAULT_AGE_MS: i64 = 7 * 86_400_000;

/// One result for each topic, which may be an error.
pub(crate) async fn describe<'a>(
    admin: &Admin,
    topics: impl IntoIterator<Item = &'a str>,
    settings: &[&str],
) -> Result<Vec<DescribeConfigsResult>, Error> {
    let resources = Vec::from_iter(topics.into_iter().map(|name| DescribeConfigsResource {
        resource_type: TOPIC,
        resource_name: name.into(),
        configuration_keys: Some(settings.iter().map(|&name| name.into()).collect()),
    }));
    let mut results = Vec::new();
    for resources in resources.chunks(DESCRIBED_AT_ONCE) {
        let resources = resources.to_vec();
        let request =
            DescribeConfigsRequest { resources, include_synonyms: true, ..Default::default() };
        results.extend(admin.cluster().ask_any(&request).await?.results);
    }
    Ok(results)
}

/// The values that these settings would have if the topic did not set them.
pub(crate) async fn defaults(
    admin: &Admin,
    topic: &str,
    settings: &[&str],
) -> Result<BTreeMap<String, String>, Error> {
    let mut defaults = BTreeMap::new();
    for result in describe(admin, [topic], settings).await? {
        Error::check(result.error_code, || format!("topic {topic}"), None)?;
        defaults
            .extend(result.configs.iter().map(|entry| (entry.name.to_string(), default(entry))));
    }
    Ok(defaults)
}

/// Empty for a setting without a default.
fn default(entry: &DescribeConfigsResourceResult) -> String {
    let Some(synonym) = entry.synonyms.iter().find(|synonym| synonym.source != OWN) else {
        return match &*entry.name {
            "retention.ms" => DEFAULT_AGE_MS.to_string(),
            _ => String::new(),
        };
    };
    let value = synonym.value.as_deref().unwrap_or_default();
    let unit_ms = match &*synonym.name {
        "log.retention.hours" => 3_600_000,
        "log.retention.minutes" => 60_000,
        _ => return value.into(),
    };
    value.parse().map_or(-1, |count: i64| count.saturating_mul(unit_ms)).to_string()
}
