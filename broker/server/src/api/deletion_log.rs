//! The lines of the audit log that say who deleted what. They are written with and without ACLs.

use synod_cluster::controller::request::{ConfigOperation, ConfigResource, ResourceChange};
use synod_cluster::metadata::record::ConfigScope;
use synod_wire::{ErrorCode, RequestHeader};

use crate::context::Context;
use crate::security::audit::{AUDIT, field};

/// The client of a request that deletes data.
#[derive(Clone, Copy)]
pub(super) struct Requester<'a>(pub(super) &'a Context, pub(super) &'a RequestHeader);

/// A deletion in flight. It is logged when it is dropped, and so also if its client disconnects.
pub(super) struct Deletion<'a> {
    requester: Requester<'a>,
    action: &'static str,
    resource: String,
    detail: Option<String>,
    /// `None`: nothing was deleted.
    outcome: Option<&'static str>,
}

impl<'a> Requester<'a> {
    pub(super) fn begin(self, action: &'static str, resource: &str) -> Deletion<'a> {
        let resource = field(resource).to_owned();
        Deletion { requester: self, action, resource, detail: None, outcome: Some("unknown") }
    }

    /// `None` unless the change affects a setting that decides how long data is kept.
    pub(super) fn begin_config_change(self, change: &ResourceChange) -> Option<Deletion<'a>> {
        let image = self.0.image();
        let (resource, scope) = match &change.resource {
            ConfigResource::Topic(name) => {
                (name.clone(), ConfigScope::Topic(image.topic_id(name)?))
            }
            ConfigResource::Broker(id) => (format!("broker {id}"), ConfigScope::Broker(*id)),
            ConfigResource::AllBrokers => ("all brokers".into(), ConfigScope::AllBrokers),
            ConfigResource::Group(_) => return None,
        };
        let before = image.configs(scope);
        let is_omitted = |name: &&String| change.changes.iter().all(|it| it.name != **name);
        let omitted = before.keys().filter(|name| change.replace && is_omitted(name));
        let omitted = omitted.map(|name| (name, &ConfigOperation::Delete));
        let all = change.changes.iter().map(|it| (&it.name, &it.operation)).chain(omitted);
        let described = all.filter(|it| affects_retention(it.0)).filter_map(|(name, operation)| {
            let old = before.get(name).map_or("default", String::as_str);
            let new = match operation {
                ConfigOperation::Set(value) => value.clone(),
                ConfigOperation::Delete => "default".into(),
                ConfigOperation::Append(items) => format!("{old} with {items}"),
                ConfigOperation::Subtract(items) => format!("{old} without {items}"),
            };
            (new != old).then(|| format!("{name}: {old} -> {new}"))
        });
        let detail = described.collect::<Vec<_>>().join(", ");
        (!detail.is_empty()).then(|| self.begin("retention change", &resource).of(detail))
    }
}

fn affects_retention(setting: &str) -> bool {
    ["retention", "cleanup.policy", ".protection"].iter().any(|it| setting.contains(it))
}

impl Deletion<'_> {
    /// Names the part of the resource that is affected.
    pub(super) fn of(mut self, detail: String) -> Self {
        self.detail = Some(detail);
        self
    }

    /// After a retriable error, such as a timeout, the deletion may still take effect.
    pub(super) fn finish(mut self, code: ErrorCode) {
        self.outcome = match code {
            ErrorCode::NONE => Some("done"),
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => None,
            _ => code.is_retriable().then_some("unknown"),
        };
    }

    /// There was nothing to delete.
    pub(super) fn discard(mut self) {
        self.outcome = None;
    }
}

impl Drop for Deletion<'_> {
    fn drop(&mut self) {
        let (Requester(context, header), Some(outcome)) = (self.requester, self.outcome) else {
            return;
        };
        tracing::info!(
            target: AUDIT,
            resource = self.resource,
            detail = self.detail.as_deref().map(field),
            outcome,
            principal = field(context.principal()),
            host = %context.peer().ip(),
            client_id = header.client_id.as_deref().map(field),
            "{}", self.action
        );
    }
}
