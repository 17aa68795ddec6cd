//! Broker settings with their descriptions, and the settings that apply to all brokers.

use synod_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
};
use synod_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, IncrementalAlterConfigsRequest,
};

use super::configs::{alterable, entry};
use super::topics::moved;
use super::{Admin, ConfigChange, ConfigEntry, ConfigResource, answered, only};
use crate::Error;

/// The resource type of a broker. With an empty name, it stands for all brokers.
const BROKER: i8 = 4;

/// A setting with the broker's description of it.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for setting in admin.broker_settings(1).await? {
///     println!("{}: {}", setting.entry.name, setting.description);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct BrokerSetting {
    /// Its name, value and source.
    pub entry: ConfigEntry,
    /// Empty if the broker has none.
    pub description: String,
}

impl BrokerSetting {
    /// Whether Synod stores the setting only for the sake of Kafka's tools.
    pub fn is_ignored(&self) -> bool {
        self.description.starts_with("Ignored.")
    }
}

impl Admin {
    /// All settings of one broker. The request is not retried.
    pub async fn broker_settings(&self, id: i32) -> Result<Vec<BrokerSetting>, Error> {
        self.documented_settings(&ConfigResource::Broker(id)).await
    }

    /// As [`Admin::describe_config`], with descriptions and without retries.
    pub async fn documented_settings(
        &self,
        resource: &ConfigResource,
    ) -> Result<Vec<BrokerSetting>, Error> {
        let request = DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: resource.kind(),
                resource_name: resource.name().into(),
                configuration_keys: None,
            }],
            include_documentation: true,
            ..DescribeConfigsRequest::default()
        };
        let (response, context) = match resource {
            ConfigResource::Topic(_) => {
                (self.cluster.ask_any(&request).await?, resource.to_string())
            }
            ConfigResource::Broker(id) => {
                (self.cluster.broker(*id).await?.send(&request).await?, "cluster".into())
            }
        };
        let result = only(response.results, &context)?;
        answered(&context, result.error_code, &result.error_message)?;
        let setting = |it: DescribeConfigsResourceResult| BrokerSetting {
            description: it.documentation.as_deref().unwrap_or_default().to_owned(),
            entry: entry(it),
        };
        Ok(result.configs.into_iter().map(setting).collect())
    }

    /// The settings that are set for all brokers at once, whatever one of them overrides.
    pub async fn cluster_config(&self) -> Result<Vec<ConfigEntry>, Error> {
        let resources = vec![DescribeConfigsResource {
            resource_type: BROKER,
            configuration_keys: None,
            ..Default::default()
        }];
        let request = DescribeConfigsRequest { resources, ..DescribeConfigsRequest::default() };
        let result = only(self.cluster.ask_any(&request).await?.results, "cluster")?;
        answered("cluster", result.error_code, &result.error_message)?;
        Ok(result.configs.into_iter().map(entry).collect())
    }

    /// As [`Admin::alter_config`], for all brokers.
    pub async fn alter_cluster_config(
        &self,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), Error> {
        let configs = changes.iter().map(alterable).collect();
        let resource =
            AlterConfigsResource { resource_type: BROKER, configs, ..Default::default() };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only };
        let response = self.change(&request, |response| {
            response.responses.iter().try_for_each(|it| moved(it.error_code, || "cluster".into()))
        });
        let result = only(response.await?.responses, "cluster")?;
        answered("cluster", result.error_code, &result.error_message)
    }
}
