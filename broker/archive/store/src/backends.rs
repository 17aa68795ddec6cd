//! The clients for S3, GCS and Azure Blob Storage.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};
use synod_cluster::config::ObjectStoreConfig;

use crate::credentials::Credentials;
use crate::http::Connector;

/// The scheme of `object_store.url`, and the rest.
pub(crate) fn split_url(config: &ObjectStoreConfig) -> (&str, &str) {
    config.url.as_deref().and_then(|it| it.split_once("://")).unwrap_or_default()
}

fn split_path(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}

pub(crate) fn build(
    config: &ObjectStoreConfig,
    credentials: &Credentials,
) -> Result<Arc<dyn ObjectStore>, Box<dyn std::error::Error>> {
    let (scheme, path) = split_url(config);
    let (bucket, prefix) = split_path(path);
    let endpoint = endpoint(config, bucket);
    let endpoint = endpoint.as_deref();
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
    let (store, prefix): (Box<dyn ObjectStore>, _) = match scheme {
        "s3" => (finish!(s3(config, bucket)?, "endpoint"), prefix),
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

/// The library expects a virtual-hosted endpoint to name its bucket already.
fn endpoint(config: &ObjectStoreConfig, bucket: &str) -> Option<String> {
    let url = config.endpoint_url.as_deref()?.trim_end_matches('/');
    match config.virtual_hosted {
        true => Some(url.replacen("://", &format!("://{bucket}."), 1)),
        false => Some(url.into()),
    }
}

fn s3(config: &ObjectStoreConfig, bucket: &str) -> object_store::Result<AmazonS3Builder> {
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(config.region.as_deref().unwrap_or("us-east-1"))
        .with_virtual_hosted_style_request(config.virtual_hosted)
        .with_disable_bulk_delete(true);
    if config.upload_checksum {
        // The signature needs this digest anyway.
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    if let Some(algorithm) = config.server_side_encryption.as_deref() {
        builder = builder.with_config("aws_server_side_encryption".parse()?, algorithm);
    }
    if let Some(key) = config.kms_key_id.as_deref() {
        builder = builder.with_config("aws_sse_kms_key_id".parse()?, key);
    }
    Ok(builder)
}
