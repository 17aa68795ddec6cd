//! The settings of the object store and of backups.

use std::path::PathBuf;
use std::time::Duration;

use super::Config;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectStoreConfig {
    pub url: Option<Box<str>>,
    pub endpoint_url: Option<Box<str>>,
    pub region: Option<String>,
    pub credentials_file: Option<PathBuf>,
    /// `environment` or `instance`.
    pub credentials_source: Option<String>,
    pub ca_file: Option<PathBuf>,
    pub upload_interval: Duration,
    pub cleanup_interval: Duration,
}

impl Default for ObjectStoreConfig {
    fn default() -> Self {
        Self {
            url: None,
            endpoint_url: None,
            region: None,
            credentials_file: None,
            credentials_source: None,
            ca_file: None,
            upload_interval: Duration::from_secs(600),
            cleanup_interval: Duration::from_secs(6 * 3600),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupConfig {
    /// Zero: no scheduled backups.
    pub interval: Duration,
    pub retention: Duration,
    pub restore: Option<Box<str>>,
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self { interval: Duration::ZERO, retention: Duration::from_secs(7 * 86_400), restore: None }
    }
}

impl Config {
    /// The key of an invalid setting, and what is expected of it.
    pub(super) fn check_object_store(&self) -> Option<(&'static str, &'static str)> {
        let store = &self.object_store;
        let Some(url) = &store.url else {
            return match (&self.backup.restore, self.backup.interval.is_zero()) {
                (Some(_), _) => {
                    Some(("backup.restore", "no value, unless object_store.url is set"))
                }
                (_, false) => Some(("backup.interval", "0s, unless object_store.url is set")),
                _ => None,
            };
        };
        let is_plain = |url: &str, schemes: &[&str]| {
            let rest = schemes.iter().find_map(|it| url.strip_prefix(it));
            rest.is_some_and(|it| {
                !it.is_empty() && !it.starts_with('/') && !it.contains(['@', '?'])
            })
        };
        let source = store.credentials_source.as_deref();
        if let Some(path) = url.strip_prefix("file://").filter(|it| it.starts_with('/')) {
            let is_inside = |dir| std::path::Path::new(path).starts_with(dir);
            std::path::absolute(&self.data_dir)
                .is_ok_and(is_inside)
                .then_some(("object_store.url", "a directory outside data_dir"))
        } else if !is_plain(url, &["s3://", "gs://", "az://"]) {
            let expected = "file:///DIR, s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or \
                            az://ACCOUNT/CONTAINER/PREFIX, without credentials";
            Some(("object_store.url", expected))
        } else if store
            .endpoint_url
            .as_ref()
            .is_some_and(|it| !is_plain(it, &["http://", "https://"]))
        {
            Some(("object_store.endpoint_url", "an http or https URL without credentials"))
        } else if source.is_some_and(|it| !["environment", "instance"].contains(&it)) {
            Some(("object_store.credentials_source", "environment or instance"))
        } else if source.is_some() == store.credentials_file.is_some() {
            let expected = "either object_store.credentials_file or \
                            object_store.credentials_source to be set with it";
            Some(("object_store.url", expected))
        } else {
            None
        }
    }
}
