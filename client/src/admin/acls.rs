//! Listing, creating and deleting ACLs.

use synod_wire::messages::create_acls::{AclCreation, CreateAclsRequest};
use synod_wire::messages::delete_acls::{DeleteAclsFilter, DeleteAclsRequest};
use synod_wire::messages::describe_acls::{
    AclDescription, DescribeAclsRequest, DescribeAclsResource,
};
use synod_wire::security::{ANY, Acl, Operation, PatternType, Permission, ResourceType};
use synod_wire::{ErrorCode, Str};

use super::{Admin, answered};
use crate::Error;

const CONTEXT: &str = "ACLs";

impl Admin {
    /// Returns all ACLs, sorted.
    ///
    /// # Errors
    /// [`Error::Broker`] when the cluster has no authorizer, or this client may not describe it.
    pub async fn acls(&self) -> Result<Vec<Acl>, Error> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..DescribeAclsRequest::default()
        };
        let asked = self.ask(&request, |it| answered(CONTEXT, it.error_code, &it.error_message));
        let resources = asked.await?.resources;
        let acls = resources.iter().flat_map(|on| on.acls.iter().map(move |rule| acl(on, rule)));
        let mut acls: Vec<Acl> = acls.collect::<Option<_>>().ok_or_else(|| {
            let message = "an ACL has a type that this client does not support";
            Error::broker(ErrorCode::UNSUPPORTED_VERSION, CONTEXT, Some(message))
        })?;
        acls.sort();
        Ok(acls)
    }

    /// Creates ACLs. An ACL that already exists is not an error.
    ///
    /// ```no_run
    /// use synod_client::security::{Acl, Operation, PatternType, Permission, ResourceType};
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let rule = Acl {
    ///     resource_type: ResourceType::Topic,
    ///     pattern_type: PatternType::Literal,
    ///     name: "orders".into(),
    ///     principal: "User:alice".into(),
    ///     host: "*".into(),
    ///     operation: Operation::Read,
    ///     permission: Permission::Allow,
    /// };
    /// admin.create_acls(&[rule]).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`] for the first rejected ACL; others may have been created.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<(), Error> {
        let creations = acls.iter().map(|acl| AclCreation {
            resource_type: acl.resource_type.code(),
            resource_name: Str::from(&*acl.name),
            resource_pattern_type: acl.pattern_type.code(),
            principal: Str::from(&*acl.principal),
            host: Str::from(&*acl.host),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
        let request = CreateAclsRequest { creations: creations.collect() };
        let changed = self.change(&request, |response| {
            let mut results = response.results.iter();
            results.try_for_each(|it| answered(CONTEXT, it.error_code, &it.error_message))
        });
        changed.await.map(drop)
    }

    /// Deletes the ACLs that match these exactly. An ACL that does not exist is not an error.
    ///
    /// ```no_run
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let mut rules = admin.acls().await?;
    /// rules.retain(|rule| rule.principal == "User:alice");
    /// admin.delete_acls(&rules).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`] for the first rejected deletion; other ACLs may have been deleted.
    pub async fn delete_acls(&self, acls: &[Acl]) -> Result<(), Error> {
        let filters = acls.iter().map(|acl| DeleteAclsFilter {
            resource_type_filter: acl.resource_type.code(),
            resource_name_filter: Some(Str::from(&*acl.name)),
            pattern_type_filter: acl.pattern_type.code(),
            principal_filter: Some(Str::from(&*acl.principal)),
            host_filter: Some(Str::from(&*acl.host)),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        });
        let request = DeleteAclsRequest { filters: filters.collect() };
        let changed = self.change(&request, |response| {
            response.filter_results.iter().try_for_each(|result| {
                answered(CONTEXT, result.error_code, &result.error_message)?;
                let mut matching = result.matching_acls.iter();
                matching.try_for_each(|it| answered(CONTEXT, it.error_code, &it.error_message))
            })
        });
        changed.await.map(drop)
    }
}

fn acl(resource: &DescribeAclsResource, rule: &AclDescription) -> Option<Acl> {
    Some(Acl {
        resource_type: ResourceType::from_code(resource.resource_type)?,
        pattern_type: PatternType::from_code(resource.pattern_type)?,
        name: resource.resource_name.to_string(),
        principal: rule.principal.to_string(),
        host: rule.host.to_string(),
        operation: Operation::from_code(rule.operation)?,
        permission: Permission::from_code(rule.permission_type)?,
    })
}
