//! Client certificates as OpenSSL makes and presents them.

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, IsCa, Issuer, KeyPair,
    SanType,
};
use synod_client::security::{certified_key, pem};

use super::site::{Site, says};
use crate::support::broker::Broker;

/// `key NAME CURVE` makes `NAME.key`. `own NAME [OPTION…]` adds a self-signed `NAME.pem` with
/// CA:TRUE, and `issue NAME BY EXTENSIONS [OPTION…]` one that `BY` has signed, with its chain.
pub(super) const OPENSSL: &str = r#"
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
        "listeners=SSL://127.0.0.1:0 tls.ca_file=~trusted.pem tls.client_auth=required audit.level=debug",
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
#[ignore = "interop: needs openssl"]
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
#[ignore = "interop: needs openssl"]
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
         tls.ca_file=~root.pem tls.client_auth=required",
    );
    site.run(&format!(
        "synod topic list -b {} --tls-authority root.pem --tls-certificate reversed.pem --tls-key leaf.key",
        broker.listener("SSL")
    ));
}

async fn assert_rejected(site: &Site, broker: &Broker, name: &str, words: &str) {
    assert_eq!(is_served(site, broker, name), [false; 2], "{name}");
    says(broker, words).await;
}

/// Writes `NAME.pem`, which is self-signed unless there is an issuer, and `NAME.key`.
fn write(
    site: &Site,
    name: &str,
    params: &CertificateParams,
    issuer: Option<&Issuer<'_, KeyPair>>,
) {
    let key = KeyPair::generate().expect("a key");
    let made = issuer.map_or_else(|| params.self_signed(&key), |it| params.signed_by(&key, it));
    site.write(&format!("{name}.pem"), &made.expect("a certificate").pem());
    site.write(&format!("{name}.key"), &key.serialize_pem());
}

#[tokio::test]
#[ignore = "interop: needs openssl"]
async fn a_certificate_without_subject_is_named_by_its_uri_or_dns_name() {
    let (site, broker) = start("cp ca.pem trusted.pem");
    let ca =
        CertifiedIssuer::self_signed(CertificateParams::default(), KeyPair::generate().unwrap());
    let ca = ca.unwrap();
    site.write("trusted.pem", &ca.pem());
    says(&broker, "after it changed").await;
    let uri = SanType::URI("spiffe://acme/till".try_into().unwrap());
    let dns = SanType::DnsName("admin".try_into().unwrap());
    for (name, names) in [("uri", vec![dns.clone(), uri]), ("dns", vec![dns]), ("none", vec![])] {
        let mut params = CertificateParams::default();
        (params.distinguished_name, params.subject_alt_names) = (DistinguishedName::new(), names);
        write(&site, name, &params, Some(&ca));
    }
    assert_accepted(&site, &broker, "uri", "URI:spiffe://acme/till").await;
    assert_accepted(&site, &broker, "dns", "DNS:admin").await;
    assert_rejected(&site, &broker, "none", "no subject, URI or DNS name").await;
}

#[tokio::test]
#[ignore = "interop: needs openssl"]
async fn version_1_certificates_are_verified_like_others() {
    // Since OpenSSL 3.2 only `req` makes version 1, and only when it is asked to.
    let (site, broker) = start(
        r"v1() {
             key $1 prime256v1
             if openssl req -help 2>&1 | grep -q x509v1
             then openssl req -x509v1 -config /dev/null -key $1.key -subj /CN=$1 -CA $2.pem -CAkey $2.key
             else openssl req -new -key $1.key -subj /CN=$1 | openssl x509 -req -CA $2.pem -CAkey $2.key
             fi | cat - $2.pem > $1.pem
             openssl x509 -in $1.pem -text | grep -q 'Version: 1'
         }
         key root prime256v1; own root; cp root.pem trusted.pem
         key middle prime256v1; issue middle root basicConstraints=CA:TRUE
         v1 direct root; v1 indirect middle; v1 by-client direct
         key root prime256v1; own root; v1 forged root",
    );
    assert_accepted(&site, &broker, "direct", "CN=direct").await;
    assert_accepted(&site, &broker, "indirect", "CN=indirect").await;
    assert_eq!(is_served(&site, &broker, "by-client"), [false; 2]);
    assert_rejected(&site, &broker, "forged", "another CA with the same name").await;
}

#[tokio::test]
#[ignore = "interop: needs openssl"]
async fn a_listed_certificate_is_accepted_while_valid_and_signs_nothing_with_ca_false() {
    let (site, broker) = start(
        "for name in listed unlisted leaf minted; do key $name prime256v1; done
         own listed; own unlisted; issue leaf unlisted basicConstraints=CA:FALSE; issue minted leaf $client
         cat listed.pem <(openssl x509 -in leaf.pem) > trusted.pem",
    );
    assert_accepted(&site, &broker, "listed", "CN=listed").await;
    assert_accepted(&site, &broker, "leaf", "CN=leaf").await;
    assert_rejected(&site, &broker, "unlisted", "list it in the CA file").await;
    assert_rejected(&site, &broker, "minted", "an intermediate CA may not sign it").await;
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    write(&site, "expired", &params, None);
    site.write("trusted.pem", &site.read("expired.pem"));
    says(&broker, "after it changed").await;
    assert_rejected(&site, &broker, "expired", "certificate expired").await;
}

#[tokio::test]
#[ignore = "interop: needs openssl"]
async fn a_rejected_certificate_is_logged_with_cause_and_remedy() {
    let (site, broker) = start(
        "cp ca.pem trusted.pem; for name in sha1 server critical; do key $name prime256v1; done
         issue sha1 ca $client -sha1; issue server ca extendedKeyUsage=serverAuth
         issue critical ca 1.2.3.4=critical,ASN1:NULL
         openssl genrsa -out short.key 1024; issue short ca $client",
    );
    for (name, words) in [
        ("sha1", "reissue it with SHA-256"),
        ("server", "extended key usage clientAuth"),
        ("critical", "unknown critical extension"),
        ("short", "fewer than 2048 bits"),
    ] {
        assert_rejected(&site, &broker, name, words).await;
    }
}
