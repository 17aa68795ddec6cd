//! Credentials from the source that the settings name.
//!
//! Without any, the library would contact the cloud's instance metadata service. So an incomplete
//! set is an error, unless that service is the named source.

use std::collections::BTreeMap;
use std::error::Error;
use std::io::Read;
use std::path::Path;

use synod_cluster::config::ObjectStoreConfig;

use crate::backends::split_url;

const MAX_FILE_SIZE: u64 = 1 << 20;
const MESSAGE_LENGTH: usize = 500;

const GCS_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";

/// For each scheme, the sets of variables that authenticate: required ones, and optional ones.
const SETS: [(&str, &[&str], &[&str]); 9] = [
    ("s3", &["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"], &["AWS_SESSION_TOKEN"]),
    ("s3", &["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"], &[]),
    ("s3", &["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"], &[]),
    ("gs", &[GCS_KEY], &[]),
    ("gs", &["GOOGLE_APPLICATION_CREDENTIALS"], &[]),
    ("az", &["AZURE_STORAGE_ACCOUNT_KEY"], &[]),
    ("az", &["AZURE_STORAGE_SAS_TOKEN"], &[]),
    ("az", &["AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET"], &[]),
    ("az", &["AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_FEDERATED_TOKEN_FILE"], &[]),
];

/// It has no `Debug`, so that it cannot reach a log.
#[derive(Default, PartialEq)]
pub(crate) struct Credentials(BTreeMap<&'static str, String>);

impl Credentials {
    pub(crate) fn read(config: &ObjectStoreConfig) -> Result<Credentials, String> {
        let scheme = split_url(config).0;
        match (&config.credentials_file, config.credentials_source.as_deref()) {
            (Some(path), _) => {
                let values = read_file(path).and_then(|it| parse(&it));
                let selected = values.and_then(|it| select(scheme, |name| it.get(name).cloned()));
                selected.map_err(|reason| format!("object_store.credentials_file {reason}"))
            }
            (None, Some("instance")) => Ok(Credentials::default()),
            (None, _) => select(scheme, |name| std::env::var(name).ok()).map_err(|reason| {
                format!("object_store.credentials_source: the environment {reason}")
            }),
        }
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    /// One line with an error and its causes. Stores repeat keys and signatures in the details of
    /// their responses, and a URL's query may be a token, so those are left out.
    pub(crate) fn describe(&self, error: &dyn Error) -> String {
        let mut text = error.to_string();
        for cause in
            std::iter::successors(error.source(), |it| (*it).source()).map(ToString::to_string)
        {
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        if let Some((head, xml)) = text.split_once('<') {
            let element =
                |tag| xml.split_once(tag).and_then(|it| it.1.split('<').next()).unwrap_or_default();
            text = format!("{head} {} {}", element("<Code>"), element("<Message>"));
        }
        let text = self.0.values().fold(text, |text, secret| text.replace(secret, "[redacted]"));
        let words = Vec::from_iter(text.split_whitespace().filter_map(|it| it.split('?').next()));
        words.join(" ").chars().filter(|it| !it.is_control()).take(MESSAGE_LENGTH).collect()
    }
}

pub(crate) fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|it| it.take(MAX_FILE_SIZE).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| format!("cannot be read: {error}"))
}

/// Reads `NAME=value` lines, as in an environment file or one profile of AWS, or a key of GCS.
fn parse(bytes: &[u8]) -> Result<BTreeMap<String, String>, String> {
    if bytes.contains(&0) {
        return Err("is not UTF-8; save it with that encoding".into());
    }
    let text = String::from_utf8_lossy(bytes);
    let text = text.trim_start_matches('\u{feff}').trim();
    if text.starts_with('{') {
        return Ok([(GCS_KEY.into(), text.into())].into());
    }
    let mut values = BTreeMap::new();
    for (name, value) in text.split(['\n', '\r']).filter_map(|it| it.split_once('=')) {
        let name = name.trim().trim_start_matches("export ").to_ascii_uppercase();
        let value = value.split_whitespace().next().unwrap_or_default().trim_matches(['"', '\'']);
        let is_known = SETS.iter().any(|it| it.1.contains(&&*name) || it.2.contains(&&*name));
        if is_known && values.insert(name.clone(), value.to_owned()).is_some_and(|old| old != value)
        {
            return Err(format!("has two values for {name}; keep one profile in it"));
        }
    }
    Ok(values)
}

fn select(scheme: &str, value: impl Fn(&str) -> Option<String>) -> Result<Credentials, String> {
    let value = |name: &&'static str| {
        Some((*name, value(name)?.trim().to_owned())).filter(|it| !it.1.is_empty())
    };
    let sets = SETS.iter().filter(|it| it.0 == scheme);
    let Some((_, required, optional)) =
        sets.clone().find(|it| it.1.iter().all(|name| value(name).is_some()))
    else {
        return Err(format!(
            "must have {}",
            Vec::from_iter(sets.map(|it| it.1.join(" and "))).join(", or ")
        ));
    };
    Ok(Credentials(required.iter().chain(*optional).filter_map(value).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_file(scheme: &str, text: &str) -> Result<Credentials, String> {
        parse(text.as_bytes()).and_then(|it| select(scheme, |name| it.get(name).cloned()))
    }

    #[test]
    fn environment_files_and_profiles_are_read_however_they_were_saved() {
        for text in [
            "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=a/b=",
            "\u{feff}[default]\r\naws_access_key_id = id\r\naws_secret_access_key = a/b=\r\n",
            "# AWS_ACCESS_KEY_ID=old\rexport AWS_ACCESS_KEY_ID='id' # new\rAWS_SECRET_ACCESS_KEY=\"a/b=\"",
        ] {
            let credentials = of_file("s3", text).unwrap();
            assert_eq!(Vec::from_iter(credentials.values().map(|it| it.1)), ["id", "a/b="]);
        }
    }

    #[test]
    fn incomplete_or_ambiguous_credentials_are_rejected_without_their_values() {
        for (scheme, text, reason) in [
            (
                "s3",
                "AWS_ACCESS_KEY_ID=hidden\nAWS_SECRET_ACCESS_KEY=",
                "must have AWS_ACCESS_KEY_ID and",
            ),
            ("s3", "aws_access_key_id=hidden\naws_access_key_id=other", "two values"),
            ("s3", "A\0W\0S\0", "not UTF-8"),
            ("gs", "", "must have GOOGLE_SERVICE_ACCOUNT_KEY"),
            ("az", "AZURE_CLIENT_ID=hidden", "must have AZURE_STORAGE_ACCOUNT_KEY"),
        ] {
            let error = of_file(scheme, text).err().unwrap();
            assert!(error.contains(reason) && !error.contains("hidden"), "{error}");
        }
    }

    #[test]
    fn error_has_no_key_no_query_and_no_details_of_the_response() {
        let credentials = of_file("az", "AZURE_STORAGE_ACCOUNT_KEY=hidden").unwrap();
        let error = std::io::Error::other(
            "PUT http://a/b?sig=x 403: <Error><Code>Expired</Code><Message>key hidden</Message><Token>x",
        );
        assert_eq!(credentials.describe(&error), "PUT http://a/b 403: Expired key [redacted]");
    }
}
