//! AlterConfigs, which replaces all of a resource's settings, and IncrementalAlterConfigs.

use synod_cluster::controller::request::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ResourceChange,
};
use synod_cluster::metadata::cordon::{DRAINED, is_operation};
use synod_cluster::metadata::{AdminError, AdminErrorKind, BrokerId};
use synod_wire::messages::{alter_configs as replacing, incremental_alter_configs as incremental};
use synod_wire::{ApiKey, ErrorCode, RequestHeader, Str};

use super::config_entries::{BROKER, GROUP, TOPIC, check};
use super::copy_permissions;
use crate::api::deletion_log::Requester;
use crate::api::error_codes::of_admin_error;
use crate::api::rights;
use crate::api::security::alter_security::Refusal;
use crate::api::topics::internal_topics::check_open;
use crate::context::Context;

/// Operations of an incremental change.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: replacing::AlterConfigsRequest,
) -> replacing::AlterConfigsResponse {
    let resources = request.resources.into_iter().map(|resource| {
        let (kind, name) = (resource.resource_type, resource.resource_name);
        let changes =
            resource.configs.into_iter().map(|config| change(SET, config.name, config.value));
        let change = resource_change(context, kind, &name, true, changes.collect());
        Resource { kind, name, change }
    });
    let altered = alter(context, header, resources.collect(), request.validate_only).await;
    let responses = altered.into_iter().map(|done| replacing::AlterConfigsResourceResponse {
        error_code: done.error_code,
        error_message: done.error_message,
        resource_type: done.kind,
        resource_name: done.name,
    });
    replacing::AlterConfigsResponse {
        responses: responses.collect(),
        ..replacing::AlterConfigsResponse::default()
    }
}

pub(crate) async fn handle_incremental(
    context: &Context,
    header: &RequestHeader,
    request: incremental::IncrementalAlterConfigsRequest,
) -> incremental::IncrementalAlterConfigsResponse {
    let resources = request.resources.into_iter().map(|resource| {
        let (kind, name) = (resource.resource_type, resource.resource_name);
        let changes = resource
            .configs
            .into_iter()
            .map(|config| change(config.config_operation, config.name, config.value));
        let change = resource_change(context, kind, &name, false, changes.collect());
        Resource { kind, name, change }
    });
    let altered = alter(context, header, resources.collect(), request.validate_only).await;
    let responses = altered.into_iter().map(|done| incremental::AlterConfigsResourceResponse {
        error_code: done.error_code,
        error_message: done.error_message,
        resource_type: done.kind,
        resource_name: done.name,
    });
    incremental::IncrementalAlterConfigsResponse {
        responses: responses.collect(),
        ..incremental::IncrementalAlterConfigsResponse::default()
    }
}

/// A resource as the client named it, and what is to be done or why it cannot be.
struct Resource {
    kind: i8,
    name: Str,
    change: Result<ResourceChange, AdminError>,
}

impl Resource {
    /// The first of its changed settings that begins or ends a cluster operation, such as a drain.
    fn operation(&self) -> Option<&str> {
        let changes = &self.change.as_ref().ok().filter(|_| self.kind == BROKER)?.changes;
        changes.iter().map(|change| change.name.as_str()).find(|name| is_operation(name))
    }

    async fn authorize(&self, context: &Context) -> Result<(), Refusal> {
        let mut allowed = check(context, self.kind, &self.name).and(check_open(&self.name));
        if allowed.is_ok() && self.operation().is_some() {
            allowed = context.with_rights(rights(ApiKey::OPERATE_CLUSTER)).check_cluster();
        }
        let needs = |name| format!("Changing {name} needs Alter and AlterConfigs on the cluster.");
        allowed.map_err(|code| (code, self.operation().map(|name| needs(name).into())))?;
        match &self.change {
            Ok(change) => copy_permissions::check_change(context, change).await,
            Err(_) => Ok(()),
        }
    }
}

struct Altered {
    kind: i8,
    name: Str,
    error_code: ErrorCode,
    error_message: Option<Str>,
}

/// Hands the changes that can be to the controller; one answer per resource. By then
/// this broker's partitions act on the new values.
async fn alter(
    context: &Context,
    header: &RequestHeader,
    all: Vec<Resource>,
    validate_only: bool,
) -> Vec<Altered> {
    let (mut resources, mut denied) = (Vec::new(), Vec::new());
    for it in all {
        match it.authorize(context).await {
            Ok(()) => resources.push(it),
            Err((error_code, error_message)) => {
                denied.push(Altered { kind: it.kind, name: it.name, error_code, error_message });
            }
        }
    }
    let changes = resources.iter().filter_map(|one| one.change.as_ref().ok()).cloned().collect();
    let logged = Vec::from_iter(resources.iter().map(|it| {
        let change = it.change.as_ref().ok().filter(|_| !validate_only)?;
        Requester(context, header).begin_config_change(change)
    }));
    let request = AlterConfigs { resources: changes, validate_only };
    let altered = context.controller().alter_configs(request).await;
    context.carried_out().await;
    let (mut outcomes, unanswered) = match altered {
        Ok(outcomes) => (outcomes.into_iter(), None),
        Err(error) => (Vec::new().into_iter(), Some(error)),
    };
    let altered = resources.into_iter().zip(logged).map(|(resource, logged)| {
        let Resource { kind, name, change } = resource;
        let outcome = change.and_then(|_| match &unanswered {
            Some(error) => Err(error.clone()),
            None => outcomes.next().unwrap_or(Ok(())),
        });
        let error_code = outcome.as_ref().err().map_or(ErrorCode::NONE, of_admin_error);
        if let Some(logged) = logged {
            logged.finish(error_code);
        }
        let error_message = outcome.err().map(|error| error.message.into());
        Altered { kind, name, error_code, error_message }
    });
    altered.chain(denied).collect()
}

fn invalid(message: impl std::fmt::Display) -> AdminError {
    AdminError::new(AdminErrorKind::InvalidRequest, message)
}

fn resource_change(
    context: &Context,
    kind: i8,
    name: &Str,
    replace: bool,
    changes: Vec<Result<ConfigChange, AdminError>>,
) -> Result<ResourceChange, AdminError> {
    let changes: Vec<ConfigChange> = changes.into_iter().collect::<Result<_, _>>()?;
    // A broker may be drained when it is down.
    let is_draining = !changes.is_empty() && changes.iter().all(|change| change.name == DRAINED);
    let resource = match kind {
        TOPIC => ConfigResource::Topic(name.to_string()),
        GROUP => ConfigResource::Group(name.to_string()),
        BROKER if name.is_empty() => ConfigResource::AllBrokers,
        BROKER => ConfigResource::Broker(broker_id(
            &context.image(),
            name,
            (!is_draining).then_some(context.broker().id()),
        )?),
        other => return Err(invalid(format!("Unknown resource type {other}"))),
    };
    Ok(ResourceChange { resource, replace, changes })
}

/// The broker of that id. As a rule a broker's settings are changed at that broker.
fn broker_id(
    image: &synod_cluster::metadata::MetadataImage,
    name: &str,
    expected: Option<BrokerId>,
) -> Result<BrokerId, AdminError> {
    let id = name
        .parse::<i32>()
        .ok()
        .map(|id| (id, image.numbered(id).or(u32::try_from(id).ok().map(BrokerId))));
    match (id, expected) {
        (Some((_, Some(id))), None) => Ok(id),
        (Some((_, Some(id))), Some(own)) if id == own => Ok(own),
        (Some((id, _)), own) => {
            let own = own.map_or("an id".into(), |own| own.to_string());
            Err(invalid(format!("Unexpected broker id, expected {own}, but received {id}")))
        }
        (None, _) => {
            let shown: String = name.chars().take(128).collect();
            Err(invalid(format!("Node id must be an integer, but it is: {shown}")))
        }
    }
}

fn change(operation: i8, name: Str, value: Option<Str>) -> Result<ConfigChange, AdminError> {
    let value = value.map(|value| value.to_string());
    let operation = match (operation, value) {
        (DELETE, _) => ConfigOperation::Delete,
        (SET, Some(value)) => ConfigOperation::Set(value),
        (APPEND, Some(value)) => ConfigOperation::Append(value),
        (SUBTRACT, Some(value)) => ConfigOperation::Subtract(value),
        (SET | APPEND | SUBTRACT, None) => {
            return Err(invalid(format!("Null value not supported for : {name}")));
        }
        (other, _) => return Err(invalid(format!("Unknown operation {other} for {name}"))),
    };
    Ok(ConfigChange { name: name.to_string(), operation })
}
