//! ListConfigResources: the resources that have configs.

use synod_cluster::metadata::MetadataImage;
use synod_wire::messages::list_config_resources::{
    ConfigResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
};
use synod_wire::{ErrorCode, RequestHeader, Str};

use super::config_entries::{BROKER, BROKER_LOGGER, GROUP, TOPIC};
use crate::api::topics::metadata::listed;
use crate::context::Context;

/// A kind that Kafka knows and of which there are none here.
const CLIENT_METRICS: i8 = 16;

const ALL: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];

pub(crate) async fn handle(
    context: &Context,
    header: &RequestHeader,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    if let Err(error_code) = context.check_cluster() {
        return ListConfigResourcesResponse { error_code, ..Default::default() };
    }
    let wanted = match (header.api_version, &request.resource_types[..]) {
        (0, _) => &[CLIENT_METRICS][..],
        (_, []) => &ALL,
        (_, types) => types,
    };
    if wanted.iter().any(|kind| !ALL.contains(kind)) {
        return ListConfigResourcesResponse {
            error_code: ErrorCode::UNSUPPORTED_VERSION,
            ..ListConfigResourcesResponse::default()
        };
    }
    let image = context.image();
    // Each kind once, however often it is named.
    let kinds = ALL.iter().filter(|kind| wanted.contains(kind));
    let config_resources = kinds.flat_map(|kind| resources(&image, *kind)).collect();
    ListConfigResourcesResponse { config_resources, ..ListConfigResourcesResponse::default() }
}

fn resources(image: &MetadataImage, resource_type: i8) -> Vec<ConfigResource> {
    let names: Vec<Str> = match resource_type {
        TOPIC => image.topics().map(|topic| Str::from(&*topic.name)).collect(),
        BROKER | BROKER_LOGGER => {
            listed(image).map(|broker| broker.id.as_wire().to_string().into()).collect()
        }
        GROUP => image.configured_groups().map(|group| Str::from(&**group)).collect(),
        _ => Vec::new(),
    };
    names.into_iter().map(|resource_name| ConfigResource { resource_name, resource_type }).collect()
}
