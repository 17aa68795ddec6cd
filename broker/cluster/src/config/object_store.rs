//! The settings of the object store and of backups.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{ByteSize, Config, StoreAccess};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectStoreConfig {
    pub url: Option<Box<str>>,
    pub endpoint_url: Option<Box<str>>,
    pub region: Option<String>,
    pub virtual_hosted: bool,
    pub upload_checksum: bool,
    pub server_side_encryption: Option<Box<str>>,
    pub kms_key_id: Option<Box<str>>,
    pub proxy_url: Option<Box<str>>,
    pub credentials_file: Option<PathBuf>,
    /// `environment` or `instance`.
    pub credentials_source: Option<String>,
    pub ca_file: Option<PathBuf>,
    pub upload_interval: Duration,
    pub cleanup_interval: Duration,
    pub cleanup_grace_period: Duration,
    pub access: StoreAccess,
}

impl Default for ObjectStoreConfig {
    fn default() -> Self {
        Self {
            url: None,
            endpoint_url: None,
            region: None,
            virtual_hosted: false,
            upload_checksum: true,
            server_side_encryption: None,
            kms_key_id: None,
            proxy_url: None,
            credentials_file: None,
            credentials_source: None,
            ca_file: None,
            upload_interval: Duration::from_secs(600),
            cleanup_interval: Duration::from_secs(6 * 3600),
            cleanup_grace_period: Duration::from_secs(86_400),
            access: StoreAccess::Full,
        }
    }
}

impl ObjectStoreConfig {
    /// The directory of a `file://` store.
    pub fn directory(&self) -> Option<&Path> {
        self.url.as_deref()?.strip_prefix("file://").map(Path::new)
    }

    /// Rejects an option that is invalid, or that the store at `url` would ignore.
    fn check_options(&self, url: &str) -> Option<(&'static str, &'static str)> {
        let is_s3 = url.starts_with("s3://");
        let encryption = self.server_side_encryption.as_deref();
        let uses_kms = matches!(encryption, Some("aws:kms" | "aws:kms:dsse"));
        let is_plaintext = self.endpoint_url.as_ref().is_some_and(|it| it.starts_with("http://"));
        let is_proxy = |url: &str| url.starts_with("http://") && url.matches('@').count() <= 1;
        if self.virtual_hosted && !is_s3 {
            Some(("object_store.virtual_hosted", "false, unless the store is s3://"))
        } else if self.virtual_hosted && self.endpoint_url.as_deref().is_some_and(has_ip_address) {
            Some(("object_store.virtual_hosted", "false, unless endpoint_url has a host name"))
        } else if encryption.is_some() && !is_s3 {
            Some(("object_store.server_side_encryption", "no value, unless the store is s3://"))
        } else if encryption.is_some_and(|it| it != "AES256") && !uses_kms {
            Some(("object_store.server_side_encryption", "AES256, aws:kms or aws:kms:dsse"))
        } else if self.kms_key_id.is_some() && !uses_kms {
            let expected = "no value, unless server_side_encryption is aws:kms or aws:kms:dsse";
            Some(("object_store.kms_key_id", expected))
        } else if self.proxy_url.as_deref().is_some_and(|it| !is_proxy(it)) {
            let expected = "http://[USER:PASSWORD@]HOST:PORT, with percent-encoded credentials";
            Some(("object_store.proxy_url", expected))
        } else if self.proxy_url.is_some() && (is_plaintext || self.directory().is_some()) {
            Some(("object_store.proxy_url", "no value, unless the store uses HTTPS"))
        } else {
            None
        }
    }
}

fn has_ip_address(url: &str) -> bool {
    let authority = url.split('/').nth(2).unwrap_or_default();
    authority.starts_with('[') || !authority.contains(char::is_alphabetic)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupConfig {
    /// Zero: no scheduled backups.
    pub interval: Duration,
    pub retention: Duration,
    /// Zero: scheduled backups are not verified.
    pub verify_size_per_day: ByteSize,
    /// Has the keys that seal the access keys. `None`: backups leave these out.
    pub key_file: Option<PathBuf>,
    pub restore: Option<Box<str>>,
    pub restore_skip_corrupt: bool,
}

impl BackupConfig {
    /// Some backups outlast the retention, and some are an operator's.
    const MAX_SCHEDULED_COUNT: u32 = 990;

    fn needs_too_many(&self) -> bool {
        !self.interval.is_zero()
            && self.interval.saturating_mul(Self::MAX_SCHEDULED_COUNT) < self.retention
    }
}

impl Default for BackupConfig {
    fn default() -> Self {
        Self {
            interval: Duration::ZERO,
            retention: Duration::from_secs(7 * 86_400),
            verify_size_per_day: ByteSize(100 << 30),
            key_file: None,
            restore: None,
            restore_skip_corrupt: false,
        }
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
        if let Some(problem) = store.check_options(url) {
            Some(problem)
        } else if store.access != StoreAccess::ReadOnly && self.backup.needs_too_many() {
            let expected = "at least a 990th of backup.retention, because a cluster keeps at most \
                            1,000 backups; lengthen the interval or shorten the retention";
            Some(("backup.interval", expected))
        } else if let Some(path) = store.directory().filter(|it| it.is_absolute()) {
            let is_inside = |dir| path.starts_with(dir);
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
