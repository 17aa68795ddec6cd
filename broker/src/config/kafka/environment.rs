//! The `KAFKA_*` variables of Kafka's container images.

use synod_cluster::kafka_config::config_key::list_items;

use super::keys::{is_key, split_listener};
use super::table::position;
use super::{Entry, Outcome, Status};
use crate::config::Source;
use crate::config::layers::is_of_kubernetes;

const PREFIX: &str = "KAFKA_";

/// Variables of the JVM and of the images' scripts, as keys.
const NOT_SETTINGS: &str = "opts heap.opts jvm.* jmx.* gc.* log4j.* tools.log4j.* debug version \
    home user data.dir base.dir conf.* volume.dir mounted.* initscripts.dir daemon.* \
    skip.* gpg.key url";

/// Keys that applications set for their clients under the same names.
const CLIENT_KEYS: &str = "ssl.* sasl.* tls.* security.* client.* bootstrap.servers cluster.id \
    port host.name request.timeout.ms compression.* fetch.max.bytes message.max.bytes metric* \
    metadata.max.* connections.max.idle.ms socket.connection.* socket.send.* socket.receive.* \
    config.providers* zookeeper.*";

/// Kafka's key for the rest of a variable's name: `_` is a dot, `__` an underscore, `___` a dash.
pub(in crate::config) fn key_of(name: &str) -> String {
    name.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_")
}

/// The variables that may be broker settings, by name. So Bitnami's `KAFKA_CFG_X` and `KAFKA_X`
/// always come in the same order.
fn entries(variables: &[(String, String)]) -> Vec<Entry> {
    let mut sorted: Vec<_> = variables.iter().collect();
    sorted.sort();
    let entry = |(name, value): &(String, String)| {
        let rest = name.strip_prefix(PREFIX)?;
        let key = key_of(rest.strip_prefix("CFG_").unwrap_or(rest));
        let is_link = is_of_kubernetes(name, variables)
            || name.starts_with("KAFKA_SERVICE_")
            || name.starts_with("KAFKA_PORT_")
            || value.starts_with("tcp://");
        if is_link || position(NOT_SETTINGS, &key).is_some() {
            return None;
        }
        let secret = || format!("/etc/kafka/secrets/{value}");
        let (key, value) = match &*key {
            "ssl.keystore.filename" => ("ssl.keystore.location".into(), secret()),
            "ssl.truststore.filename" => ("ssl.truststore.location".into(), secret()),
            "ssl.keystore.credentials" | "ssl.key.credentials" | "ssl.truststore.credentials" => {
                (key.replace("credentials", "password"), format!("file:{}", secret()))
            }
            "tls.client.auth" => ("ssl.client.auth".into(), value.clone()),
            _ => (key, value.clone()),
        };
        Some(Entry { key, value, at: Source::Env(name.clone()) })
    };
    sorted.into_iter().filter_map(entry).collect()
}

/// Bitnami's image has its stores at fixed paths, with one password.
fn bitnami_stores(entries: &[Entry]) -> Vec<Entry> {
    let is_pem =
        entries.iter().any(|it| it.key == "tls.type" && it.value.eq_ignore_ascii_case("PEM"));
    let password = entries.iter().find(|it| it.key == "certificate.password" && !is_pem);
    let Some(Entry { value, at, .. }) = password else { return Vec::new() };
    let of_store = |store| {
        let path = format!("/opt/bitnami/kafka/config/certs/kafka.{store}.jks");
        [("location", path), ("password", value.clone())].map(|(key, value)| Entry {
            key: format!("ssl.{store}.{key}"),
            value,
            at: at.clone(),
        })
    };
    ["keystore", "truststore"].into_iter().flat_map(of_store).collect()
}

/// Translates the variables as Kafka's image reads them.
pub(in crate::config) fn translate(variables: &[(String, String)]) -> Vec<Outcome> {
    let mut entries = entries(variables);
    entries.splice(..0, bitnami_stores(&entries));
    let find = |key: &str| entries.iter().rfind(|it| it.key == key && !it.value.trim().is_empty());
    // The image listens on the advertised ports unless it is given others.
    if let (None, Some(advertised)) = (find("listeners"), find("advertised.listeners")) {
        let without_host = |item: &str| match (item.split_once("://"), item.rsplit_once(':')) {
            (Some((name, _)), Some((_, port))) => format!("{name}://:{port}"),
            _ => item.to_owned(),
        };
        let value = list_items(&advertised.value).map(without_host).collect::<Vec<_>>().join(",");
        entries.push(Entry { key: "listeners".into(), value, at: advertised.at.clone() });
    }
    let mut outcomes = super::translate(&entries);
    let jaas = "java.security.auth.login.config";
    if variables.iter().any(|(name, value)| name == "KAFKA_OPTS" && value.contains(jaas)) {
        outcomes.push(Outcome {
            key: jaas.into(),
            at: Source::Env("KAFKA_OPTS".into()),
            status: Status::Ignored,
            settings: Vec::new(),
            note: "Synod reads no JAAS file, so its users cannot authenticate until you create \
                   them with `synod user create`"
                .into(),
        });
    }
    outcomes
}

/// The warning for a broker that does not read the variables, if any of them is a broker setting.
pub(in crate::config) fn unread(variables: &[(String, String)]) -> Option<String> {
    let is_of_broker = |entry: &Entry| match split_listener(&entry.key) {
        (Some(_), _) | (_, "ssl.client.auth" | "sasl.enabled.mechanisms") => true,
        (None, key) => is_key(key) && position(CLIENT_KEYS, key).is_none(),
    };
    let names = entries(variables).into_iter().filter(is_of_broker).filter_map(|it| match it.at {
        Source::Env(name) => Some(name),
        _ => None,
    });
    let names = names.reduce(|all, name| format!("{all}, {name}"))?;
    Some(format!(
        "ignoring Kafka's broker variables ({names}); set SYNOD_KAFKA_ENVIRONMENT=true to apply them"
    ))
}
