//! DescribeAcls (29), CreateAcls (30), DeleteAcls (31): ACL management.

use std::net::IpAddr;

use synod_cluster::controller::request::SecurityItem;
use synod_cluster::controller::validate_topic_name;
use synod_cluster::security::{AclFilter, Change, PatternFilter};
use synod_wire::messages::create_acls::{
    AclCreation, AclCreationResult, CreateAclsRequest, CreateAclsResponse,
};
use synod_wire::messages::delete_acls::{
    DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest,
    DeleteAclsResponse,
};
use synod_wire::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
};
use synod_wire::security::{
    ANY, Acl, CLUSTER_NAME, MATCH, Operation, PatternType, Permission, ResourceType,
};
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::alter_security::{Refusal, alter, check_cluster, checked_name, invalid};
use crate::context::Context;

pub(crate) async fn describe(
    context: &Context,
    _: &RequestHeader,
    request: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let asked = DeleteAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    if let Err((error_code, error_message)) = check(context) {
        return DescribeAclsResponse { error_code, error_message, ..Default::default() };
    }
    // No rule has a code that only a newer client knows.
    let Ok(filter) = filter_of(asked) else { return DescribeAclsResponse::default() };
    let image = context.image();
    let found: Vec<&Acl> = image.security().acls.iter().filter(|acl| filter.matches(acl)).collect();
    let by_resource = found.chunk_by(|a, b| {
        (a.resource_type, a.pattern_type, &a.name) == (b.resource_type, b.pattern_type, &b.name)
    });
    let described = |acl: &&Acl| AclDescription {
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    };
    let resources = by_resource.map(|acls| DescribeAclsResource {
        resource_type: acls[0].resource_type.code(),
        resource_name: acls[0].name.as_str().into(),
        pattern_type: acls[0].pattern_type.code(),
        acls: acls.iter().map(described).collect(),
    });
    DescribeAclsResponse { resources: resources.collect(), ..Default::default() }
}

pub(crate) async fn create(
    context: &Context,
    _: &RequestHeader,
    request: CreateAclsRequest,
) -> CreateAclsResponse {
    let allowed = check(context);
    let items = request.creations.iter().map(|creation| {
        allowed.clone()?;
        Ok(SecurityItem::Make(vec![Change::AclAdded(acl_of(creation)?)]))
    });
    let results = alter(context, items.collect()).await.into_iter().map(|outcome| {
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        AclCreationResult { error_code, error_message }
    });
    CreateAclsResponse { results: results.collect(), ..Default::default() }
}

pub(crate) async fn delete(
    context: &Context,
    _: &RequestHeader,
    request: DeleteAclsRequest,
) -> DeleteAclsResponse {
    let allowed = check(context);
    let items = request.filters.into_iter().map(|filter| {
        allowed.clone()?;
        filter_of(filter).map(SecurityItem::RemoveAcls)
    });
    let results = alter(context, items.collect()).await.into_iter().map(|outcome| {
        let matching_acls = outcome.iter().flatten().filter_map(removed).collect();
        let (error_code, error_message) = outcome.err().unwrap_or_default();
        DeleteAclsFilterResult { error_code, error_message, matching_acls }
    });
    DeleteAclsResponse { filter_results: results.collect(), ..Default::default() }
}

fn check(context: &Context) -> Result<(), Refusal> {
    if !context.enforces_acls() {
        // Kafka's words.
        return Err((ErrorCode::SECURITY_DISABLED, Some("No Authorizer is configured.".into())));
    }
    check_cluster(context)
}

fn known<T>(what: &str, code: i8, from_code: fn(i8) -> Option<T>) -> Result<T, Refusal> {
    from_code(code).ok_or_else(|| invalid(format!("{code} is not a valid {what} for an ACL.")))
}

/// A rule may name what does not exist yet. But one that could never match is refused: as a denial
/// it would protect nothing.
fn acl_of(creation: &AclCreation) -> Result<Acl, Refusal> {
    let acl = Acl {
        resource_type: known("resource type", creation.resource_type, ResourceType::from_code)?,
        pattern_type: known(
            "pattern type",
            creation.resource_pattern_type,
            PatternType::from_code,
        )?,
        name: checked_name("resource name", &creation.resource_name)?.into(),
        principal: checked_name("principal", &creation.principal)?.into(),
        host: creation.host.to_string(),
        operation: known("operation", creation.operation, Operation::from_code)?,
        permission: known("permission", creation.permission_type, Permission::from_code)?,
    };
    if acl.resource_type == ResourceType::Cluster && acl.name != CLUSTER_NAME {
        return Err(invalid(format!("The name of the cluster resource must be {CLUSTER_NAME}.")));
    }
    if acl.resource_type == ResourceType::Topic && acl.name != "*" {
        // The prefixes "." and ".." are no names themselves.
        let is_dots =
            acl.pattern_type == PatternType::Prefixed && [".", ".."].contains(&&*acl.name);
        if let Some(error) = validate_topic_name(&acl.name).err().filter(|_| !is_dots) {
            return Err(invalid(format!("This ACL would match no topic. {}", error.message)));
        }
    }
    let Some((kind, _)) = acl.principal.split_once(':') else {
        return Err(invalid("A principal must have the form User:NAME."));
    };
    let is_miscased =
        ["User", "Group"].iter().any(|it| *it != kind && it.eq_ignore_ascii_case(kind));
    if is_miscased && acl.permission == Permission::Deny {
        return Err(invalid("This ACL would deny nothing. Write User:NAME or Group:NAME."));
    }
    if acl.host != "*" && acl.host.parse::<IpAddr>().is_err() {
        return Err(invalid("The host of an ACL must be * or an IP address."));
    }
    Ok(acl)
}

fn filter_of(filter: DeleteAclsFilter) -> Result<AclFilter, Refusal> {
    fn or_any<T>(
        what: &str,
        code: i8,
        from_code: fn(i8) -> Option<T>,
    ) -> Result<Option<T>, Refusal> {
        (code != ANY).then(|| known(what, code, from_code)).transpose()
    }
    let text = |text: Option<Str>| text.map(|it| it.to_string());
    Ok(AclFilter {
        resource_type: or_any(
            "resource type",
            filter.resource_type_filter,
            ResourceType::from_code,
        )?,
        pattern: match filter.pattern_type_filter {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            code => PatternFilter::Only(known("pattern type", code, PatternType::from_code)?),
        },
        name: text(filter.resource_name_filter),
        principal: text(filter.principal_filter),
        host: text(filter.host_filter),
        operation: or_any("operation", filter.operation, Operation::from_code)?,
        permission: or_any("permission", filter.permission_type, Permission::from_code)?,
    })
}

fn removed(change: &Change) -> Option<DeleteAclsMatchingAcl> {
    let Change::AclRemoved(acl) = change else { return None };
    Some(DeleteAclsMatchingAcl {
        error_code: ErrorCode::NONE,
        error_message: None,
        resource_type: acl.resource_type.code(),
        resource_name: acl.name.as_str().into(),
        pattern_type: acl.pattern_type.code(),
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: acl.operation.code(),
        permission_type: acl.permission.code(),
    })
}
