//! ListConfigResources: lists the resources that have configs.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    LIST_CONFIG_RESOURCES: ListConfigResourcesRequest => ListConfigResourcesResponse,
    versions 0..=1, flexible Some(0)
}

structs! {
    /// Asks which things have settings.
    struct ListConfigResourcesRequest {
        /// The kinds wanted; none: all. Before version 1, client metrics only.
        resource_types: Vec<i8> => 1..;
    }

    /// The answer to [`ListConfigResourcesRequest`].
    struct ListConfigResourcesResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// The things that have settings.
        config_resources: Vec<ConfigResource> => 0..;
    }

    /// A thing that has settings.
    struct ConfigResource {
        /// Its name.
        resource_name: Str => 0..;
        /// Its kind.
        resource_type: i8 => 1.., default 16;
    }
}
