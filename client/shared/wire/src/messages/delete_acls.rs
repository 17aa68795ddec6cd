//! DeleteAcls: deletes ACLs.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    DELETE_ACLS: DeleteAclsRequest => DeleteAclsResponse,
    versions 1..=3, flexible Some(2)
}

structs! {
    /// Removes the access rules that match filters.
    struct DeleteAclsRequest {
        /// The filters.
        filters: Vec<DeleteAclsFilter> => 1..;
    }

    /// One filter.
    struct DeleteAclsFilter {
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

    /// The answer to [`DeleteAclsRequest`].
    struct DeleteAclsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 1..;
        /// What each filter did, in the request's order.
        filter_results: Vec<DeleteAclsFilterResult> => 1..;
    }

    /// What one filter did.
    struct DeleteAclsFilterResult {
        /// What went wrong, if anything.
        error_code: ErrorCode => 1..;
        /// More about the error, in words.
        error_message: Option<Str> => 1..;
        /// The rules that matched.
        matching_acls: Vec<DeleteAclsMatchingAcl> => 1..;
    }

    /// One rule that matched.
    struct DeleteAclsMatchingAcl {
        /// Why it is still there, if it is.
        error_code: ErrorCode => 1..;
        /// More about the error, in words.
        error_message: Option<Str> => 1..;
        /// Kind of the resource.
        resource_type: i8 => 1..;
        /// Its name, or a prefix of many.
        resource_name: Str => 1..;
        /// Which of them.
        pattern_type: i8 => 1.., default 3;
        /// Whom the rule is about.
        principal: Str => 1..;
        /// The host that they come from.
        host: Str => 1..;
        /// What they do.
        operation: i8 => 1..;
        /// Whether they may.
        permission_type: i8 => 1..;
    }
}
