//! The brokers' metrics, read from their HTTP ports in the same way as `doctor` does.

use synod_client::admin::RegisteredBroker;

use super::args::{DoctorArgs, USUAL_HTTP_PORT, http_of, http_port};
use super::probe;

/// Above the largest default of `memory.metrics`.
const MAX_METRICS_SIZE: usize = 40 << 20;

/// The text of a broker's `/metrics`, or the reason why it is not available.
pub(crate) async fn scrape(args: &DoctorArgs, broker: &RegisteredBroker) -> Result<String, String> {
    let config = args.admin.access.client_config(&args.admin.connect);
    let http = http_of(args, &config.map_err(|error| error.to_string())?)?;
    let port = args.http_port.or_else(|| http_port(std::slice::from_ref(broker), broker.id));
    let host = broker.kafka.rsplit_once(':').map_or(&*broker.kafka, |(host, _)| host);
    let address = format!("{host}:{}", port.unwrap_or(USUAL_HTTP_PORT));
    let page = http.download(&address, "/metrics", MAX_METRICS_SIZE).await;
    let page = page.map_err(|reason| format!("{address}: {reason}"))?;
    match page.status {
        200 if page.body.is_empty() => Err("the response is incomplete or too large".into()),
        200 => Ok(page.body),
        401 => Err(probe::NEEDS_TOKEN.into()),
        status => Err(format!("{address} responded with HTTP status {status}")),
    }
}
