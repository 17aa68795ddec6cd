//! A source with TLS, SASL and ACLs.

use super::{Cli, start};
use crate::security::site::{PASSWORD, Site};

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
