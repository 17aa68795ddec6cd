//! A source with TLS, SASL and ACLs.

use std::io::{BufReader, Read, Write};
use std::net::TcpListener;

use serde_json::json;

use super::{Cli, start};
use crate::security::site::{PASSWORD, Site};
use crate::support::guarded;
use crate::support::issuer::Issuer;

#[test]
fn a_secured_source_is_read_with_a_file_of_credentials_and_its_acls_and_quotas_follow() {
    let site = Site::new();
    let source = site.start(
        "listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0 acl.enabled=true \
         acl.super_users=User:ANONYMOUS",
    );
    let old = Cli(source.listener("PLAINTEXT").into());
    old.feed("user create mirror", PASSWORD);
    old.run("topic create t");
    old.produce("t", 0..3);
    old.run("quota set --for-user bob producer_byte_rate=1000000");
    let address = source.listener("SASL_SSL");
    let properties = |password: &str| {
        format!(
            "bootstrap.servers={address}\nsecurity.protocol=SASL_SSL\nssl.ca.location=tls/ca.pem\n\
             sasl.mechanism=SCRAM-SHA-512\nsasl.username=mirror\nsasl.password={password}\n"
        )
    };
    site.write("right", &properties(PASSWORD));
    site.write("wrong", &properties(&PASSWORD[1..]));
    let directory = site.run("pwd");
    let setting = format!("--set=mirror_credentials_dir={}", directory.trim());
    let (target, new) =
        start(&[&setting, "--set=acl.enabled=true", "--set=acl.super_users=User:ANONYMOUS"]);
    let create = |options: &str| format!("mirror create old --source {options}");
    let mut shown =
        new.fails(&create(&format!("{address} --credentials wrong")), "cannot authenticate");
    shown += &new.fails(&create(&format!("{} --credentials right", old.0)), "do not include");

    new.run("acl allow User:own --topic own --operation read");
    old.run("acl allow User:mirror --topic t --operation describe-configs,describe");
    new.run(&create(&format!("{address} --credentials right")));
    new.until("mirror status", "t-0: the source denies access");
    shown += &new.until("mirror status", "ACLs: cannot read them");
    old.run("acl allow User:mirror --topic t --operation read");
    old.run("acl allow User:mirror --cluster --operation describe,describe-configs");
    old.run("acl allow User:bob --topic t --operation write");
    new.until("acl list", "User:bob");
    new.until("quota list", "bob");
    new.until("mirror status", "no lag");
    assert_eq!(new.records("t"), old.records("t"));
    new.fails("mirror verify old", "--source-config");
    new.run(&format!("mirror verify old --source-config {}/right", directory.trim()));

    old.run("acl delete User:bob --yes");
    old.run("quota delete --for-user bob");
    shown += &new.catch_up().to_string();
    let rules = new.run("acl list") + &new.run("quota list");
    assert!(!rules.contains("bob") && rules.contains("User:own"), "{rules}");
    assert!(!(shown + &target.stderr()).contains(&PASSWORD[1..]));
}

/// The URL of a token endpoint that knows the client `id` with the secret `secret`.
fn token_endpoint(token: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("http://{}/token", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let (mut request, mut bytes) = (String::new(), BufReader::new(&stream).bytes());
            while !request.ends_with("\r\n\r\ngrant_type=client_credentials&scope=read%20all") {
                request.push(bytes.next().expect("the form").expect("a byte").into());
            }
            let (status, body) = match request.starts_with("POST /token ")
                && request.contains("Basic aWQ6c2VjcmV0")
            {
                true => (200, json!({"access_token": token, "expires_in": 300})),
                false => (401, json!({"error": "invalid_client"})),
            };
            write!(stream, "HTTP/1.0 {status} \r\n\r\n{body}").expect("a response");
        }
    });
    url
}

#[test]
fn tokens_come_from_the_endpoint_in_a_file_of_java_or_librdkafka() {
    let (directory, issuer) = (tempfile::tempdir().expect("a directory"), Issuer::new());
    let source =
        guarded::start(directory.path(), &issuer, &["listeners=SASL_PLAINTEXT://127.0.0.1:0"]);
    let (_target, new) =
        start(&[&format!("--set=mirror_credentials_dir={}", directory.path().display())]);
    let url = token_endpoint(issuer.token("admin"));
    let check = |login: &str| {
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.oauthbearer.token.endpoint.url={url}\nsasl.oauthbearer.scope=read all\n{login}"
        );
        std::fs::write(directory.path().join("oauth"), text).expect("a file");
        format!(
            "mirror check --source {} --credentials oauth --skip-acls",
            source.listener("SASL_PLAINTEXT")
        )
    };
    new.run(&check("sasl.oauthbearer.client.id=id\nsasl.oauthbearer.client.secret=secret"));
    new.run(&check("sasl.jaas.config=Module required clientId='id' clientSecret='secret';"));
    let wrong = check("sasl.oauthbearer.client.id=id\nsasl.oauthbearer.client.secret=hunter2");
    assert!(!new.fails(&wrong, "401 Unauthorized (invalid_client)").contains("hunter2"));
    new.fails(&check(""), "needs sasl.oauthbearer.client.id");
}
