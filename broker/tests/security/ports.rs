//! Connection limits of the ports, and ports that are less protected than others.

use synod_client::admin::{Admin, ConfigChange, ConfigResource};
use synod_client::{ClientConfig, Cluster};

use super::cli::fails;
use super::site::{Site, connect, until};
use crate::support::broker::Broker;
use crate::support::issuer::Issuer;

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
fn config_check_prints_the_line_that_opens_the_ports_and_doctor_lists_them() {
    let site = Site::new();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/synod.toml");
    let check = format!(
        "synod config check -c {sample} --set tls.certificate=tls/node-1.pem \
         --set listener.sasl_ssl.address=0.0.0.0:9093"
    );
    fails(&site, &check, 2, "To permit this on purpose, set: open_ports = \"PLAINTEXT\"\n");
    site.run(&format!("{check} --set open_ports=PLAINTEXT"));

    let issuer = Issuer::new().publish(&site.path("")).join(" ");
    let oauth = format!("listeners=SASL_SSL://127.0.0.1:0 sasl.mechanisms=OAUTHBEARER {issuer}");
    let remote = "oauth.required_claims=roles oauth.jwks=http://keys.invalid";
    for (settings, gap) in [("", "gives every account"), (remote, "fetches oauth.jwks without TLS")]
    {
        let settings = format!("{oauth} {settings}");
        assert!(site.try_start(&settings).unwrap_err().stderr.contains(gap));
        let broker = site.start(&format!("{settings} open_ports=sasl_ssl"));
        assert!(site.doctor(&format!("-b {}", broker.kafka())).contains(gap));
    }
}
