//! The four kinds of stores.

use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};
use synod_node::config::ObjectStoreConfig;

use crate::credentials::Credentials;
use crate::http::Connector;

/// The scheme of `object_store.url`, and the rest.
pub(crate) fn split_url(config: &ObjectStoreConfig) -> (&str, &str) {
    config.url.as_deref().and_then(|it| it.split_once("://")).unwrap_or_default()
}

pub(crate) fn is_directory(config: &ObjectStoreConfig) -> bool {
    split_url(config).0 == "file"
}

fn split_path(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}

pub(crate) fn build(
    config: &ObjectStoreConfig,
    credentials: &Credentials,
) -> Result<Arc<dyn ObjectStore>, Box<dyn std::error::Error>> {
    let (scheme, path) = split_url(config);
    if is_directory(config) {
        // Backups have the users' SCRAM keys.
        let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.map_err(|error| format!("cannot create {path}: {error}"))?;
        return Ok(Arc::new(
            LocalFileSystem::new_with_prefix(path)?.with_fsync(true).with_automatic_cleanup(true),
        ));
    }
    let endpoint = config.endpoint_url.as_deref().map(|it| it.trim_end_matches('/'));
    macro_rules! finish {
        ($builder:expr, $endpoint_key:literal) => {{
            // The archive retries, where the simulator sees it.
            let retry = RetryConfig { max_retries: 0, ..RetryConfig::default() };
            let mut builder =
                $builder.with_retry(retry).with_http_connector(Connector::new(config)?);
            for (key, value) in credentials.values().chain(endpoint.map(|it| ($endpoint_key, it))) {
                builder = builder.with_config(key.to_ascii_lowercase().parse()?, value);
            }
            Box::new(builder.build()?)
        }};
    }
    let (bucket, prefix) = split_path(path);
    let (store, prefix): (Box<dyn ObjectStore>, _) = match scheme {
        "s3" => {
            let builder =
                AmazonS3Builder::new().with_bucket_name(bucket).with_disable_bulk_delete(true);
            (
                finish!(
                    builder.with_region(config.region.as_deref().unwrap_or("us-east-1")),
                    "endpoint"
                ),
                prefix,
            )
        }
        "gs" => {
            (finish!(GoogleCloudStorageBuilder::new().with_bucket_name(bucket), "base_url"), prefix)
        }
        _ => {
            let (container, prefix) = Some(split_path(prefix))
                .filter(|it| !it.0.is_empty())
                .ok_or("it has no container")?;
            (
                finish!(
                    MicrosoftAzureBuilder::new()
                        .with_account(bucket)
                        .with_container_name(container),
                    "endpoint"
                ),
                prefix,
            )
        }
    };
    Ok(Arc::new(PrefixStore::new(store, prefix)))
}
