//! The Kafka APIs and versions that a running broker advertises.

use kafka_protocol::messages::ApiVersionsRequest;
use synod_wire::ApiKey;

use crate::markdown::table;
use crate::support::broker::Broker;
use crate::support::wire::Connection;

pub(crate) fn all() -> String {
    let broker = Broker::start();
    let mut connection = Connection::open(broker.kafka());
    let mut apis = connection.call(0, &ApiVersionsRequest::default()).api_keys;
    apis.sort_by_key(|api| api.api_key);
    let rows = apis.iter().map(|api| {
        let versions = match (api.min_version, api.max_version) {
            (min, max) if min == max => min.to_string(),
            (min, max) => format!("{min}–{max}"),
        };
        [api.api_key.to_string(), ApiKey(api.api_key).name().to_owned(), versions]
    });
    table(["key", "API", "advertised versions"], rows)
}
