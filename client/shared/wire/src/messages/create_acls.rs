//! CreateAcls: creates ACLs.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    CREATE_ACLS: CreateAclsRequest => CreateAclsResponse,
    versions 1..=3, flexible Some(2)
}

structs! {
    /// Makes access rules.
    struct CreateAclsRequest {
        /// The rules.
        creations: Vec<AclCreation> => 1..;
    }

    /// One rule to be made.
    struct AclCreation {
        /// Kind of the resource.
        resource_type: i8 => 1..;
        /// Its name, or a prefix of many.
        resource_name: Str => 1..;
        /// Which of them.
        resource_pattern_type: i8 => 1.., default 3;
        /// Whom the rule is about.
        principal: Str => 1..;
        /// The host that they come from.
        host: Str => 1..;
        /// What they do.
        operation: i8 => 1..;
        /// Whether they may.
        permission_type: i8 => 1..;
    }

    /// The answer to [`CreateAclsRequest`].
    struct CreateAclsResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 1..;
        /// What became of each rule, in the request's order.
        results: Vec<AclCreationResult> => 1..;
    }

    /// What became of one rule.
    struct AclCreationResult {
        /// What went wrong, if anything.
        error_code: ErrorCode => 1..;
        /// More about the error, in words.
        error_message: Option<Str> => 1..;
    }
}
