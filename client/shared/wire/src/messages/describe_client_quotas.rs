//! DescribeClientQuotas: asks for the quotas of users, clients and addresses.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    DESCRIBE_CLIENT_QUOTAS: DescribeClientQuotasRequest => DescribeClientQuotasResponse,
    versions 0..=1, flexible Some(1)
}

structs! {
    /// Asks for the quotas of those that match.
    struct DescribeClientQuotasRequest {
        /// What has to match.
        components: Vec<ComponentData> => 0..;
        /// Whether nothing else may be named by a quota.
        strict: bool => 0..;
    }

    /// One part of what has to match.
    struct ComponentData {
        /// `user`, `client-id` or `ip`.
        entity_type: Str => 0..;
        /// 0: by name, 1: the default, 2: any that is named.
        match_type: i8 => 0..;
        /// The name, if it goes by that.
        match_name: Option<Str> => 0..;
    }

    /// The answer to [`DescribeClientQuotasRequest`].
    struct DescribeClientQuotasResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// The quotas; null with an error.
        entries: Option<Vec<EntryData>> => 0..;
    }

    /// The quotas of one entity.
    struct EntryData {
        /// Whose they are.
        entity: Vec<EntityData> => 0..;
        /// The quotas.
        values: Vec<ValueData> => 0..;
    }

    /// A part of an entity.
    struct EntityData {
        /// `user`, `client-id` or `ip`.
        entity_type: Str => 0..;
        /// Its name; null: the default.
        entity_name: Option<Str> => 0..;
    }

    /// One quota.
    struct ValueData {
        /// Its name.
        key: Str => 0..;
        /// Its value.
        value: f64 => 0..;
    }
}
