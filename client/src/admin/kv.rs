//! Discovery of the KV store's endpoints.

use serde::Deserialize;
use synod_wire::messages::describe_cluster::DescribeClusterRequest;

use super::Admin;
use crate::Error;

#[derive(Deserialize)]
struct Registered {
    kv: Option<String>,
    lost: bool,
}

impl Admin {
    /// Returns the URLs of the brokers' etcd listeners, with those of lost brokers last.
    pub async fn kv_urls(&self) -> Result<Vec<String>, Error> {
        let request =
            DescribeClusterRequest { endpoint_type: 1, synod: true, ..Default::default() };
        let response = self
            .ask(&request, |it| {
                Error::check(it.error_code, || "cluster".into(), it.error_message.as_deref())
            })
            .await?;
        let mut brokers: Vec<Registered> =
            super::quorum::read(&String::from_utf8_lossy(&response.synod))?;
        brokers.sort_by_key(|broker| broker.lost);
        Ok(brokers.into_iter().filter_map(|broker| broker.kv).collect())
    }
}
