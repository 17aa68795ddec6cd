//! Ports of a broker that are less protected than its others.

use synod_client::admin::{Admin, ConfigResource};

use super::finding::{Finding, Status};

/// A read-only setting with one sentence for each such port. Kafka does not have it.
const SETTING: &str = "synod.less.protected.ports";

pub(super) async fn examine(admin: &Admin, broker: i32) -> Vec<Finding> {
    let resource = ConfigResource::Broker(broker);
    let finding =
        |status, detail| Finding { check: "ports", subject: resource.to_string(), status, detail };
    match admin.describe_config(&resource).await {
        Ok(entries) => {
            let setting = entries.into_iter().find(|entry| entry.name == SETTING);
            let text = setting.and_then(|entry| entry.value).unwrap_or_default();
            // The broker reports its configured addresses, in which port 0 means any free port.
            let text = text.replace(":0 ", " ");
            text.split_terminator("; ").map(|it| finding(Status::Warning, it.into())).collect()
        }
        Err(error) => vec![finding(Status::Unknown, error.to_string())],
    }
}
