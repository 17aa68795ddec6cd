//! Client certificates as OpenSSL makes and presents them.

use synod_client::security::{certified_key, pem};

use super::site::{Site, says};
use crate::support::broker::Broker;

/// `key NAME CURVE` makes `NAME.key`. `own NAME [OPTION…]` adds a self-signed `NAME.pem` with
/// CA:TRUE, and `issue NAME BY EXTENSIONS [OPTION…]` one that `BY` has signed, with its chain.
const OPENSSL: &str = r#"
    key() { openssl ecparam -genkey -noout -name $2 -out $1.key; }
    own() { openssl req -x509 -key $1.key -subj /CN=$1 -out $1.pem "${@:2}"; }
    issue() {
        openssl req -new -key $1.key -subj /CN=$1 |
            openssl x509 -req -CA $2.pem -CAkey $2.key -extfile <(echo -e "$3") -out $1.pem "${@:4}"
        cat $2.pem >> $1.pem
    }
    client=extendedKeyUsage=clientAuth
    cp tls/ca.{pem,key} .
"#;

/// A broker that trusts the certificates in `trusted.pem`, which the script writes.
fn start(script: &str) -> (Site, Broker) {
    let site = Site::new();
    site.run(&format!("{OPENSSL}{script}"));
    let broker = site.start(
        "listeners=SSL://127.0.0.1:0 tls.authority=~trusted.pem tls.client_auth=required audit.level=debug",
    );
    (site, broker)
}

/// Whether a client with `NAME.pem` gets a response, in TLS 1.2 and in TLS 1.3.
fn is_served(site: &Site, broker: &Broker, name: &str) -> [bool; 2] {
    ["1_2", "1_3"].map(|version| {
        // ApiVersions with the correlation id "PONG", then a length that ends the connection.
        let response = site.run(&format!(
            r"printf '\0\0\0\x0a\0\x12\0\0PONG\0\0\xff\xff\xff\xff' |
              openssl s_client -quiet -tls{version} -cipher DEFAULT@SECLEVEL=0 -connect {} \
                -cert {name}.pem -cert_chain {name}.pem -key {name}.key || true",
            broker.listener("SSL")
        ));
        response.contains("PONG")
    })
}

async fn assert_accepted(site: &Site, broker: &Broker, name: &str, principal: &str) {
    assert_eq!(is_served(site, broker, name), [true; 2], "{name}\n{}", broker.stderr());
    says(broker, &format!("principal=\"User:{principal}\"")).await;
}

#[tokio::test]
async fn p521_keys_and_ecdsa_with_sha512_are_accepted_unless_forged() {
    let (site, broker) = start(
        "key p384 secp384r1; key p521 secp521r1; own p384; own p521; cat {ca,p384,p521}.pem > trusted.pem
         key a secp521r1; issue a ca $client -sha512
         key b prime256v1; issue b p384 $client -sha512
         for hash in sha256 sha384 sha512; do key $hash prime256v1; issue $hash p521 $client -$hash; done
         key p521 secp521r1; own p521; key forged prime256v1; issue forged p521 $client -sha512",
    );
    for name in ["a", "b", "sha256", "sha384", "sha512"] {
        assert_accepted(&site, &broker, name, &format!("CN={name}")).await;
    }
    assert_eq!(is_served(&site, &broker, "forged"), [false; 2]);
}

#[test]
fn chains_in_any_order_work_for_brokers_and_clients() {
    let site = Site::new();
    site.run(&format!(
        "{OPENSSL}for name in root middle leaf; do key $name prime256v1; done
         own root; issue middle root basicConstraints=CA:TRUE; issue leaf middle subjectAltName=IP:127.0.0.1
         for name in root middle leaf; do openssl x509 -in $name.pem; done > reversed.pem"
    ));
    let read = |name| site.read(name).into_bytes();
    let chain = |name| pem::certificates(&read(name)).unwrap();
    let ordered =
        certified_key(chain("reversed.pem"), pem::private_key(&read("leaf.key")).unwrap());
    assert_eq!(ordered.unwrap().cert, chain("leaf.pem"));
    let broker = site.start(
        "listeners=SSL://127.0.0.1:0 tls.certificate=~reversed.pem tls.key=~leaf.key \
         tls.authority=~root.pem tls.client_auth=required",
    );
    site.run(&format!(
        "synod topic list -b {} --tls-authority root.pem --tls-certificate reversed.pem --tls-key leaf.key",
        broker.listener("SSL")
    ));
}
