//! API version negotiation.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use synod_wire::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use synod_wire::messages::operate_cluster::{LONG_OPERATIONS_FROM, VERSION_FEATURE};
use synod_wire::{ApiKey, ErrorCode, Message, Request};

use super::pending;
use super::socket::Socket;
use crate::Error;

/// Byte position of the error code in every ApiVersions response: after the correlation id.
const ERROR_CODE_AT: usize = 4;

/// The highest version that the client uses of APIs that have later ones. The later versions
/// identify topics by id, bump the producer epoch with each transaction, add the member to offset
/// fetches, let metadata trigger a rebootstrap, or are only for brokers.
const LAST_SPOKEN: [(ApiKey, i16); 8] = [
    (ApiKey::PRODUCE, 11),
    (ApiKey::FETCH, 12),
    (ApiKey::METADATA, 12),
    (ApiKey::OFFSET_COMMIT, 9),
    (ApiKey::OFFSET_FETCH, 8),
    (ApiKey::ADD_PARTITIONS_TO_TXN, 3),
    (ApiKey::END_TXN, 4),
    (ApiKey::TXN_OFFSET_COMMIT, 4),
];

/// The broker's version range of each API.
///
/// ```
/// use synod_client::Versions;
/// use synod_client::wire::messages::metadata::MetadataRequest;
///
/// let versions = Versions::of([(3, 0..=9)]);
/// assert_eq!(versions.choose::<MetadataRequest>("broker:9092").ok(), Some(9));
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versions {
    ranges: BTreeMap<i16, RangeInclusive<i16>>,
    /// Synod's cluster version when the connection was opened; 0 for other brokers.
    pub(crate) cluster_version: i16,
}

impl Versions {
    /// A broker with these ranges, by API key.
    pub fn of(ranges: impl IntoIterator<Item = (i16, RangeInclusive<i16>)>) -> Self {
        Self { ranges: ranges.into_iter().collect(), cluster_version: 0 }
    }

    fn from_response(response: &ApiVersionsResponse) -> Self {
        let range = |api: &synod_wire::messages::api_versions::ApiVersion| {
            (api.api_key, api.min_version..=api.max_version)
        };
        let supported = response.supported_features.iter().find(|it| &*it.name == VERSION_FEATURE);
        let own = supported.map(|feature| {
            (ApiKey::OPERATE_CLUSTER.0, 0..=i16::from(feature.max_version >= LONG_OPERATIONS_FROM))
        });
        let feature = response.finalized_features.iter().find(|it| &*it.name == VERSION_FEATURE);
        let cluster_version = feature.map_or(0, |it| it.max_version_level);
        Self { ranges: response.api_keys.iter().map(range).chain(own).collect(), cluster_version }
    }

    /// The highest version of `R` that both sides know.
    pub fn choose<R: Request>(&self, address: &str) -> Result<i16, Error> {
        let ours = LAST_SPOKEN.iter().find(|(key, _)| *key == R::KEY);
        self.choose_up_to::<R>(ours.map_or(*R::VERSIONS.end(), |(_, end)| *end), address)
    }

    /// The highest version of `R` up to `last` that the broker knows.
    pub(crate) fn choose_up_to<R: Request>(&self, last: i16, address: &str) -> Result<i16, Error> {
        let unsupported = || Error::Unsupported { address: address.into(), api: R::KEY.name() };
        let theirs = self.ranges.get(&R::KEY.0).ok_or_else(unsupported)?;
        let version = last.min(*theirs.end());
        if version < *R::VERSIONS.start() || version < *theirs.start() {
            return Err(unsupported());
        }
        Ok(version)
    }
}

/// Fetches the broker's API versions, using the highest ApiVersions version that it supports.
pub(super) async fn negotiate(socket: &mut Socket) -> Result<Versions, Error> {
    let mut version = *ApiVersionsRequest::VERSIONS.end();
    let request = ApiVersionsRequest {
        client_software_name: "synod".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        synod: socket.config.caller.as_deref().unwrap_or_default().into(),
        ..ApiVersionsRequest::default()
    };
    loop {
        let bytes = socket.ask(&request, version).await?;
        let unsupported = ErrorCode::UNSUPPORTED_VERSION.code().to_be_bytes();
        let refused = bytes.get(ERROR_CODE_AT..ERROR_CODE_AT + 2) == Some(&unsupported[..]);
        // A broker that does not support the version responds in the format of version 0.
        let shape = if refused { 0 } else { version };
        let response = pending::decode::<ApiVersionsRequest>(bytes, shape, &socket.address)?;
        let versions = Versions::from_response(&response);
        if !refused {
            Error::check(response.error_code, || format!("broker {}", socket.address), None)?;
            return Ok(versions);
        }
        let known = versions.choose::<ApiVersionsRequest>(&socket.address).unwrap_or(0);
        if version == 0 || known >= version {
            let api = ApiVersionsRequest::KEY.name();
            return Err(Error::Unsupported { address: (*socket.address).into(), api });
        }
        version = known;
    }
}
