//! AlterClientQuotas: sets and removes quotas.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    ALTER_CLIENT_QUOTAS: AlterClientQuotasRequest => AlterClientQuotasResponse,
    versions 0..=1, flexible Some(1)
}

structs! {
    /// Changes quotas.
    struct AlterClientQuotasRequest {
        /// The changes, by entity.
        entries: Vec<EntryData> => 0..;
        /// Whether to check them only.
        validate_only: bool => 0..;
    }

    /// The answer to [`AlterClientQuotasRequest`].
    struct AlterClientQuotasResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What became of each entity.
        entries: Vec<EntryResult> => 0..;
    }

    /// The changes for one entity.
    struct EntryData {
        /// Whose quotas they are.
        entity: Vec<EntityData> => 0..;
        /// The changes.
        ops: Vec<OpData> => 0..;
    }

    /// A part of an entity.
    struct EntityData {
        /// `user`, `client-id` or `ip`.
        entity_type: Str => 0..;
        /// Its name; null: the default.
        entity_name: Option<Str> => 0..;
    }

    /// The change of one quota.
    struct OpData {
        /// Its name.
        key: Str => 0..;
        /// Its new value.
        value: f64 => 0..;
        /// Whether it is removed instead.
        remove: bool => 0..;
    }

    /// What became of one entity. Kafka's schema calls this `EntryData` too.
    struct EntryResult {
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// Whose quotas they are.
        entity: Vec<EntityData> => 0..;
    }
}
