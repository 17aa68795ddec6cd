//! Connection limits of the ports, and ports that are less protected than others.

use synod_client::admin::{Admin, ConfigChange, ConfigResource};
use synod_client::{ClientConfig, Cluster};

use super::site::{Site, connect, until};
use crate::support::broker::Broker;

#[tokio::test]
async fn connection_limits_that_are_accepted_take_effect() {
    let broker = Broker::start();
    let config = ClientConfig::new([broker.kafka()]);
    let admin = Admin::new(Cluster::connect(config.clone()).await.unwrap());
    let set = async |name: &str, value: &str| {
        let change = ConfigChange::Set(name.into(), value.into());
        admin.alter_config(&ConfigResource::Broker(1), &[change], false).await
    };
    let connects = async || connect(broker.kafka(), &config).await.is_ok();
    let overrides = "max.connections.per.ip.overrides";
    let error = set(overrides, "localhost:1").await.unwrap_err();
    assert!(error.to_string().contains("instead of host names"), "{error}");
    set(overrides, "127.0.0.1:0").await.unwrap();
    until("the address is blocked", async || !connects().await).await;
    set(overrides, "127.0.0.2:0").await.unwrap();
    until("the address is admitted", async || connects().await).await;

    set("max.connection.creation.rate", "1").await.unwrap();
    let mut attempts = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let (address, config) = (broker.kafka().to_owned(), config.clone());
        attempts.spawn(async move { connect(&address, &config).await.is_ok() });
    }
    assert!(attempts.join_all().await.contains(&false));
}

#[test]
fn startup_log_and_doctor_name_every_less_protected_port() {
    let site = Site::new();
    let broker = site.start(
        "listeners=SASL_SSL://127.0.0.1:0 kv_listen=127.0.0.1:0 kv.protocol=SSL http.token_file=~password",
    );
    let findings = site.doctor(&format!("-b {}", broker.kafka()));
    let reports = [(broker.stderr(), "WARN", "127.0.0.1:0"), (findings, "warning", "127.0.0.1")];
    for (text, level, address) in reports {
        let named = text.lines().filter(|line| line.contains("unlike other ports"));
        assert_eq!(named.filter(|line| line.contains(level)).count(), 4, "{text}");
        for (port, lacking) in [
            ("listener PLAINTEXT", "TLS or authentication"),
            ("the KV port", "authentication"),
            ("the peer port", "TLS or authentication"),
            ("the HTTP port", "TLS"),
        ] {
            let sentence = format!("{port} on {address} does not require {lacking},");
            assert!(text.contains(&sentence), "{sentence}\n{text}");
        }
    }
}
