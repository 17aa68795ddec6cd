//! The configs of consumer groups and share groups.

use synod_wire::ErrorCode;
use synod_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use synod_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, IncrementalAlterConfigsRequest,
};

use super::configs::alterable;
use super::topics::moved;
use super::{Admin, ConfigChange, answered, only};
use crate::Error;

/// Kafka's numbers for a group as a resource, and as the source of a value.
const GROUP: i8 = 32;
const GROUP_SOURCE: i8 = 8;

/// A group config and its value.
///
/// ```no_run
/// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
/// for entry in admin.group_configs("workers").await? {
///     println!("{} = {:?}", entry.name, entry.value);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupConfigEntry {
    /// Its name.
    pub name: String,
    /// Its value, if it has one.
    pub value: Option<String>,
    /// Whether the value is the broker's, because the group does not set it.
    pub is_default: bool,
}

impl Admin {
    /// All configs of a group, ordered by name. The group need not exist. See [`GroupConfigEntry`]
    /// for an example.
    ///
    /// # Errors
    /// [`Error::Broker`], for example `GROUP_AUTHORIZATION_FAILED`.
    pub async fn group_configs(&self, id: &str) -> Result<Vec<GroupConfigEntry>, Error> {
        let request = describe_request(id);
        let what = format!("group {id}");
        let asked = self.ask(&request, |response| {
            response
                .results
                .iter()
                .try_for_each(|it| answered(&what, it.error_code, &it.error_message))
        });
        let entries = only(asked.await?.results, &what)?.configs.into_iter().map(|it| {
            let (name, value) = (it.name.into(), it.value.map(Into::into));
            GroupConfigEntry { name, value, is_default: it.config_source != GROUP_SOURCE }
        });
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(entries)
    }

    /// Changes configs of a group atomically. With `validate_only`, only validates the changes.
    ///
    /// ```no_run
    /// use synod_client::admin::ConfigChange;
    /// # async fn example(admin: synod_client::admin::Admin) -> Result<(), synod_client::Error> {
    /// let earliest = ConfigChange::Set("share.auto.offset.reset".into(), "earliest".into());
    /// admin.alter_group_configs("workers", &[earliest], false).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Broker`], for example `INVALID_CONFIG`.
    pub async fn alter_group_configs(
        &self,
        id: &str,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), Error> {
        let resource = AlterConfigsResource {
            resource_type: GROUP,
            resource_name: id.into(),
            configs: changes.iter().map(alterable).collect(),
        };
        let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only };
        let what = format!("group {id}");
        let changed = self.change(&request, |response| {
            let code = response.responses.first().map_or(ErrorCode::NONE, |it| it.error_code);
            moved(code, || what.clone())
        });
        let done = only(changed.await?.responses, &what)?;
        answered(&what, done.error_code, &done.error_message)
    }
}

fn describe_request(id: &str) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource {
        resource_type: GROUP,
        resource_name: id.into(),
        configuration_keys: None,
    };
    DescribeConfigsRequest { resources: vec![resource], ..Default::default() }
}
