//! ApiVersions (18): the APIs and versions that this broker supports.

use synod_cluster::metadata::{LEVEL, MetadataImage};
use synod_wire::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use synod_wire::messages::operate_cluster::{OperateClusterRequest, VERSION_FEATURE};
use synod_wire::{EncodeError, ErrorCode, Frame, Message, RequestHeader, Str, encode_response};

use super::records::produce;
use super::served;
use crate::context::Context;

pub(super) const KEY: i16 = ApiVersionsRequest::KEY.0;

/// First version in which the client names its software.
const SOFTWARE_FROM: i16 = 3;

/// First version whose clients know features that begin with 0.
const ZERO_FROM: i16 = 4;

/// The feature by which clients get a newer epoch with each transaction, and leave it to leaders to
/// add their partitions.
const TRANSACTION_VERSION: Str = Str::from_static("transaction.version");
const NEWEST_TRANSACTION_VERSION: i16 = 2;

/// The consumer protocol, and share groups with dead letters.
const QUEUE_FEATURES: [(&str, i16); 2] = [("group.version", 1), ("share.version", 2)];

pub(super) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: ApiVersionsRequest,
) -> ApiVersionsResponse {
    let named = is_software_text(&request.client_software_name)
        && is_software_text(&request.client_software_version);
    let is_forged = !request.synod.is_empty() && !context.note_caller(&request.synod);
    if header.api_version >= SOFTWARE_FROM && !named || is_forged {
        return ApiVersionsResponse {
            error_code: ErrorCode::INVALID_REQUEST,
            ..Default::default()
        };
    }
    if named {
        context.note_software(&request.client_software_name, &request.client_software_version);
    }
    let supported = [
        SupportedFeatureKey {
            name: Str::from_static(VERSION_FEATURE),
            min_version: 1,
            max_version: LEVEL.cast_signed(),
        },
        SupportedFeatureKey {
            name: TRANSACTION_VERSION,
            min_version: 0,
            max_version: NEWEST_TRANSACTION_VERSION,
        },
    ];
    let of_queues = QUEUE_FEATURES.map(|(name, max_version)| SupportedFeatureKey {
        name: Str::from_static(name),
        min_version: 0,
        max_version,
    });
    let is_known = |it: &SupportedFeatureKey| it.min_version > 0 || header.api_version >= ZERO_FROM;
    let image = context.image();
    ApiVersionsResponse {
        api_keys: api_keys(),
        supported_features: supported.into_iter().chain(of_queues).filter(is_known).collect(),
        // Clients believe the answer with the highest number.
        finalized_features_epoch: i64::try_from(image.end()).unwrap_or(i64::MAX),
        finalized_features: finalized(&image),
        ..Default::default()
    }
}

/// The features that are in force.
pub(super) fn finalized(image: &MetadataImage) -> Vec<FinalizedFeatureKey> {
    let all = [
        (Str::from_static(VERSION_FEATURE), image.version().cast_signed()),
        (TRANSACTION_VERSION, NEWEST_TRANSACTION_VERSION),
    ];
    let key = |(name, level)| FinalizedFeatureKey {
        name,
        max_version_level: level,
        min_version_level: level,
    };
    let of_queues = QUEUE_FEATURES.map(|(name, level)| (Str::from_static(name), level));
    all.into_iter().chain(of_queues).map(key).collect()
}

/// The answer to a version that is not known, in the form of version 0, which every client reads.
pub(super) fn refuse_version(correlation_id: i32) -> Result<Frame, EncodeError> {
    let response = ApiVersionsResponse {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: api_keys(),
        ..Default::default()
    };
    encode_response(correlation_id, 0, &response)
}

fn api_keys() -> Vec<ApiVersion> {
    let is_listed = |key| key != OperateClusterRequest::KEY.0;
    let produce = std::iter::once((produce::KEY, produce::ADVERTISED));
    let all =
        produce.chain(served().filter(|(key, _)| is_listed(*key))).map(|(api_key, versions)| {
            ApiVersion { api_key, min_version: *versions.start(), max_version: *versions.end() }
        });
    all.collect()
}

/// KIP-511's rule for the name and version of a client's software.
fn is_software_text(text: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || b"-.".contains(&byte);
    let (Some(first), Some(last)) = (text.bytes().next(), text.bytes().last()) else {
        return false;
    };
    first.is_ascii_alphanumeric() && last.is_ascii_alphanumeric() && text.bytes().all(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_software_name_and_version_are_validated_as_in_kafka() {
        for good in ["librdkafka", "v2.3.0-rc1", "7", "apache-kafka-java"] {
            assert!(is_software_text(good), "{good}");
        }
        for bad in ["", "-x", "x-", "a b", "ü", "a/b"] {
            assert!(!is_software_text(bad), "{bad}");
        }
    }

    #[test]
    fn every_api_is_listed_once() {
        let keys: Vec<i16> = api_keys().iter().map(|api| api.api_key).collect();
        let unique: std::collections::BTreeSet<i16> = keys.iter().copied().collect();
        assert_eq!(keys.len(), unique.len());
        for key in [0, 1, 2, 3, 18, 19, 20, 21, 22, 23, 32, 33, 35, 37, 44, 46, 60] {
            assert!(unique.contains(&key), "{key}");
        }
    }
}
