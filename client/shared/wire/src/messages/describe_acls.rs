//! DescribeAcls: lists ACLs.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    DESCRIBE_ACLS: DescribeAclsRequest => DescribeAclsResponse,
    versions 1..=3, flexible Some(2)
}

structs! {
    /// Asks for the access rules that match a filter.
    struct DescribeAclsRequest {
        /// Kind of the resource.
        resource_type_filter: i8 => 1..;
        /// Its name; null: any.
        resource_name_filter: Option<Str> => 1..;
        /// How a rule names its resource: by the whole name or a prefix.
        pattern_type_filter: i8 => 1.., default 3;
        /// Whom the rule is about; null: anybody.
        principal_filter: Option<Str> => 1..;
        /// The host that they come from; null: any.
        host_filter: Option<Str> => 1..;
        /// What they do.
        operation: i8 => 1..;
        /// Whether they may.
        permission_type: i8 => 1..;
    }

    /// The answer to [`DescribeAclsRequest`].
    struct DescribeAclsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 1..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 1..;
        /// More about the error, in words.
        error_message: Option<Str> => 1..;
        /// The resources with their rules.
        resources: Vec<DescribeAclsResource> => 1..;
    }

    /// A resource, or many by their prefix.
    struct DescribeAclsResource {
        /// Its kind.
        resource_type: i8 => 1..;
        /// Its name, or the prefix.
        resource_name: Str => 1..;
        /// Which of them.
        pattern_type: i8 => 1.., default 3;
        /// The rules.
        acls: Vec<AclDescription> => 1..;
    }

    /// One rule.
    struct AclDescription {
        /// Whom it is about.
        principal: Str => 1..;
        /// The host that they come from.
        host: Str => 1..;
        /// What they do.
        operation: i8 => 1..;
        /// Whether they may.
        permission_type: i8 => 1..;
    }
}
