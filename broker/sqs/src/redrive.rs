//! The two policies about dead letters: where a queue sends them, and from where it takes them.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Kind, Result};

pub(crate) const ALLOW_POLICY: &str = "RedriveAllowPolicy";

const MAX_POLICY_SIZE: usize = 4096;
const MAX_SOURCE_COUNT: usize = 10;

/// A `RedrivePolicy`.
#[derive(Debug)]
pub(crate) struct Policy {
    /// The name of the dead-letter queue.
    pub(crate) target: String,
    pub(crate) max_receive_count: u64,
}

pub(crate) fn policy(text: &str) -> Option<Policy> {
    let policy: Value = parse(text)?;
    let name = queue_name(policy["deadLetterTargetArn"].as_str()?)?;
    let count = &policy["maxReceiveCount"];
    let count = count.as_u64().or_else(|| count.as_str()?.parse().ok())?;
    (1..=1000).contains(&count).then(|| Policy { target: name.into(), max_receive_count: count })
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct AllowPolicy {
    redrive_permission: Permission,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    source_queue_arns: Vec<String>,
}

#[derive(PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
enum Permission {
    AllowAll,
    DenyAll,
    ByQueue,
}

/// A `RedriveAllowPolicy` in its one stored spelling.
pub(crate) fn checked_allow_policy(text: &str) -> Result<String> {
    let is_valid =
        |AllowPolicy { redrive_permission, source_queue_arns: sources }: &AllowPolicy| {
            (*redrive_permission == Permission::ByQueue) != sources.is_empty()
                && sources.len() <= MAX_SOURCE_COUNT
                && sources.iter().all(|arn| queue_name(arn).is_some())
        };
    let policy = parse(text).filter(is_valid).ok_or_else(|| {
        Kind::InvalidParameterValue.error(
            "RedriveAllowPolicy needs the redrivePermission allowAll or denyAll, or else byQueue \
             with 1 to 10 sourceQueueArns.",
        )
    })?;
    Ok(json!(policy).to_string())
}

/// Whether a queue with this `RedriveAllowPolicy` takes the dead letters of `source`.
pub(crate) fn allows(policy: &str, source: &str) -> bool {
    parse(policy).is_some_and(|AllowPolicy { redrive_permission, source_queue_arns }| {
        redrive_permission == Permission::AllowAll
            || source_queue_arns.iter().any(|arn| queue_name(arn) == Some(source))
    })
}

fn parse<T: for<'a> Deserialize<'a>>(text: &str) -> Option<T> {
    serde_json::from_str(Some(text).filter(|text| text.len() <= MAX_POLICY_SIZE)?).ok()
}

pub(crate) fn queue_name(arn: &str) -> Option<&str> {
    let (_, name) = arn.strip_prefix("arn:")?.rsplit_once(':')?;
    Some(name).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allow_policy_admits_only_the_sources_that_it_names() {
        for (permission, sources, expected) in [
            ("allowAll", &[][..], Some(true)),
            ("denyAll", &[], Some(false)),
            ("byQueue", &["arn:aws:sqs:r:1:b", "arn:aws:sqs:r:1:a"], Some(true)),
            ("byQueue", &["arn:aws:sqs:r:1:aa"], Some(false)),
            ("byQueue", &[], None),
            ("byQueue", &["a"], None),
            ("byQueue", &["arn:aws:sqs:r:1:a"; 11], None),
            ("denyAll", &["arn:aws:sqs:r:1:a"], None),
            ("maybe", &[], None),
        ] {
            let text = json!({"redrivePermission": permission, "sourceQueueArns": sources});
            let stored = checked_allow_policy(&text.to_string()).ok();
            assert_eq!(stored.map(|policy| allows(&policy, "a")), expected, "{text}");
        }
        assert!(!allows("not a policy", "a"));
    }
}
