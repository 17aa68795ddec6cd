//! UpdateFeatures: raises the levels of features.

use crate::schema::{api, structs};
use crate::{ErrorCode, Str};

api! {
    UPDATE_FEATURES: UpdateFeaturesRequest => UpdateFeaturesResponse,
    versions 0..=2, flexible Some(0)
}

structs! {
    /// Raises the levels of features.
    struct UpdateFeaturesRequest {
        /// How long the broker may take, in ms.
        timeout_ms: i32 => 0.., default 60000;
        /// The features.
        feature_updates: Vec<FeatureUpdateKey> => 0..;
        /// Check everything and change nothing.
        validate_only: bool => 1..;
    }

    /// One feature.
    struct FeatureUpdateKey {
        /// Its name.
        feature: Str => 0..;
        /// The level that it is to have.
        max_version_level: i16 => 0..;
        /// Whether it may fall.
        allow_downgrade: bool => 0..=0;
        /// 1: up; 2: down, losing nothing; 3: down.
        upgrade_type: i8 => 1.., default 1;
    }

    /// The answer to [`UpdateFeaturesRequest`].
    struct UpdateFeaturesResponse {
        /// How long the client must be silent because it is over quota, in ms.
        throttle_time_ms: i32 => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
        /// One for each feature.
        results: Vec<UpdatableFeatureResult> => 0..=1;
    }

    /// What became of one feature.
    struct UpdatableFeatureResult {
        /// Its name.
        feature: Str => 0..;
        /// What went wrong, if anything.
        error_code: ErrorCode => 0..;
        /// More about the error, in words.
        error_message: Option<Str> => 0..;
    }
}
