//! Kafka client properties, with Java's and librdkafka's names. Keys unrelated to connecting are
//! ignored. No error quotes a value, because it may be a secret.

use std::collections::BTreeMap;
use std::path::PathBuf;

use hyper::Uri;
use synod_wire::security::{Mechanism, Protocol};

use super::oauth::TokenEndpoint;
use super::settings::{Settings, Source};
use crate::files::properties::{read_properties, unescaped};

/// Only librdkafka has these, and to it a backslash is a character like any other.
const VERBATIM: [&str; 3] = ["sasl.username", "sasl.password", "sasl.oauthbearer.client.secret"];

pub(super) fn settings(file: &[u8]) -> Result<Settings, String> {
    let entries = read_properties(file, &VERBATIM)?.into_iter();
    let all = Properties(entries.map(|it| (it.key, it.value)).collect());
    let brokers = all.first(&["bootstrap.servers", "metadata.broker.list"]).map(|list| {
        let addresses = list.split(',').filter_map(|it| it.trim().rsplit("://").next());
        addresses.filter(|address| !address.is_empty()).map(str::to_owned).collect()
    });
    let mut settings = Settings { brokers, ..Settings::default() };
    let Some(protocol) = all.first(&["security.protocol"]) else {
        if all.0.keys().any(|key| key.starts_with("ssl.") || key.starts_with("sasl.")) {
            return Err(
                "ssl.* and sasl.* keys require a security.protocol, such as SASL_SSL".into()
            );
        }
        return Ok(settings);
    };
    let protocol: Protocol = protocol.parse().map_err(|why| format!("security.protocol: {why}"))?;
    settings.tls = Some(protocol.has_tls());
    if protocol.has_tls() {
        all.read_tls(&mut settings);
    }
    if protocol.has_sasl() {
        all.read_sasl(&mut settings)?;
    }
    Ok(settings)
}

struct Properties(BTreeMap<String, String>);

impl Properties {
    fn first(&self, keys: &[&str]) -> Option<String> {
        keys.iter().filter_map(|key| self.0.get(*key)).find(|value| !value.is_empty()).cloned()
    }

    fn read_tls(&self, settings: &mut Settings) {
        let source = |texts: &[&str], paths: &[&str]| {
            let path = self.first(paths).filter(|path| path != "probe");
            self.first(texts).map(Source::Text).or(path.map(Source::from))
        };
        settings.tls_authority = source(
            &["ssl.truststore.certificates", "ssl.ca.pem"],
            &["ssl.truststore.location", "ssl.ca.location"],
        );
        settings.tls_certificate = source(
            &["ssl.keystore.certificate.chain", "ssl.certificate.pem"],
            &["ssl.keystore.location", "ssl.certificate.location"],
        );
        settings.tls_key = source(&["ssl.keystore.key", "ssl.key.pem"], &["ssl.key.location"]);
        let key_password = self.first(&["ssl.key.password"]).unwrap_or_default();
        for (source, key, key_password) in [
            (&mut settings.tls_authority, "ssl.truststore.password", None),
            (&mut settings.tls_certificate, "ssl.keystore.password", Some(key_password)),
        ] {
            if let (Some(Source::File(path)), Some(password)) = (source.clone(), self.first(&[key]))
            {
                *source = Some(Source::Store { path, password, key_password });
            }
        }
        let check = self.0.get("ssl.endpoint.identification.algorithm");
        settings.any_host_name = check.is_some_and(|check| check.is_empty() || check == "none");
    }

    fn token_endpoint(
        &self,
        url: &str,
        mut login: BTreeMap<String, String>,
    ) -> Result<TokenEndpoint, String> {
        if self.0.contains_key("sasl.oauthbearer.extensions")
            || login.keys().any(|it| it.starts_with("extension_"))
        {
            return Err(
                "OAUTHBEARER extensions are not supported; use an API key with PLAIN".into()
            );
        }
        let url =
            url.parse::<Uri>().ok().filter(|it| matches!(it.scheme_str(), Some("http" | "https")));
        let url =
            url.ok_or("sasl.oauthbearer.token.endpoint.url must be an https:, http: or file: URL")?;
        let mut credential = |name: &str, option: &str| {
            let keys =
                ["", "client.credentials."].map(|it| format!("sasl.oauthbearer.{it}client.{name}"));
            let value = self.first(&[&keys[0], &keys[1]]).or(login.remove(option));
            value.ok_or_else(|| format!("a token endpoint needs {}", keys[0]))
        };
        let credentials = [credential("id", "clientId")?, credential("secret", "clientSecret")?];
        let ca = self.first(&["https.ca.location"]).or(login.remove("ssl.truststore.location"));
        Ok(TokenEndpoint {
            url,
            credentials: Source::Text(credentials.join(":")),
            scope: self.first(&["sasl.oauthbearer.scope"]).or(login.remove("scope")),
            ca: ca.filter(|path| path != "probe").map(Source::from),
        })
    }

    fn read_sasl(&self, settings: &mut Settings) -> Result<(), String> {
        let mechanism = self.first(&["sasl.mechanism", "sasl.mechanisms"]).unwrap_or_default();
        let mechanism: Mechanism =
            mechanism.parse().map_err(|why| format!("sasl.mechanism: {why}"))?;
        settings.mechanism = Some(mechanism.to_string());
        let mut login = options(&self.first(&["sasl.jaas.config"]).unwrap_or_default())
            .ok_or("sasl.jaas.config: write its options as name=\"value\", in plain quotes")?;
        if mechanism == Mechanism::OAuthBearer {
            let url = self.first(&["sasl.oauthbearer.token.endpoint.url"]).unwrap_or_default();
            settings.token_file = url.strip_prefix("file:").map(PathBuf::from);
            if settings.token_file.is_none() && !url.is_empty() {
                settings.token_endpoint = Some(self.token_endpoint(&url, login)?);
            }
            return Ok(());
        }
        settings.user = login.remove("username").or(self.first(&["sasl.username"]));
        let password = login.remove("password").or(self.first(&["sasl.password"]));
        settings.password_file = password.map(Source::Text);
        Ok(())
    }
}

/// The options of `Module required name="value" …;`.
fn options(mut rest: &str) -> Option<BTreeMap<String, String>> {
    let mut options = BTreeMap::new();
    while let Some((before, after)) = rest.split_once('=') {
        let after = after.trim_start();
        let value;
        (value, rest) = match after.chars().next()? {
            quote @ ('"' | '\'') => {
                let mut is_escaped = false;
                after[1..].split_once(|c| {
                    let ends = c == quote && !is_escaped;
                    is_escaped = c == '\\' && !is_escaped;
                    ends
                })?
            }
            '\u{2018}'..='\u{201f}' => return None,
            _ => after.split_once([' ', '\t', ';']).unwrap_or((after, "")),
        };
        options.insert(before.split_whitespace().last()?.to_owned(), unescaped(value));
    }
    Some(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    const JAVA: &str = r#"# A comment does not go on \
bootstrap.servers = a\:1, SASL_SSL://b:2
security.protocol: SASL_SSL
sasl.mechanism SCRAM-SHA-256
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
    username='zoë' \
    password = "s\u00e9same=; \\"\\\\";
ssl.truststore.location=ca.pem
acks=all
"#;

    const LIBRDKAFKA: &str = r#"metadata.broker.list=a:1,b:2
security.protocol=sasl_ssl
sasl.mechanisms=SCRAM-SHA-256
sasl.password=sésame=; "\
sasl.username=zoë
ssl.ca.location=ca.pem"#;

    #[test]
    fn java_and_librdkafka_properties_are_parsed_in_utf_8_and_utf_16() {
        let expected = Settings {
            brokers: Some(vec!["a:1".into(), "b:2".into()]),
            tls: Some(true),
            tls_authority: Some(Source::File("ca.pem".into())),
            user: Some("zoë".into()),
            password_file: Some(Source::Text(r#"sésame=; "\"#.into())),
            mechanism: Some("SCRAM-SHA-256".into()),
            ..Settings::default()
        };
        assert!(!format!("{expected:?}").contains("same"));
        for text in [JAVA, LIBRDKAFKA] {
            let ends = ["\n", "\r\n", "\r", " \n\t"];
            let mut files = ends.map(|end| text.replace('\n', end).into_bytes()).to_vec();
            let marked = format!("\u{feff}{text}");
            files.push(marked.encode_utf16().flat_map(u16::to_be_bytes).collect());
            files.push(marked.into_bytes());
            let latin1 = Vec::from_iter(text.chars().map(|c| c as u8));
            assert!(settings(&latin1).unwrap_err().contains("is not UTF-8"));
            files.iter().for_each(|file| assert_eq!(settings(file).unwrap(), expected));
        }
    }

    #[test]
    fn errors_name_the_key_and_no_secret() {
        for (from, to, word) in [
            ("security.protocol", "security.protocl", "require a security.protocol"),
            (": SASL_SSL", "=TLS", "security.protocol: expected one of"),
            ("SCRAM-SHA-256", "GSSAPI", "sasl.mechanism: expected one of"),
            ("\";", ";", "sasl.jaas.config"),
            ("'zoë'", "“zoë”", "plain quotes"),
        ] {
            let error = settings(JAVA.replace(from, to).as_bytes()).unwrap_err();
            assert!(error.contains(word) && !error.contains("same"), "{error}");
        }
    }
}
