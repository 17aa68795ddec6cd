//! The registry with the cluster's TLS, users and ACLs.

use crate::security::cli::closed;
use crate::security::site::PASSWORD;

#[test]
fn subjects_have_the_acls_of_their_topics_and_users_show_a_password_or_a_certificate() {
    let (site, broker) = closed("registry_listen=127.0.0.1:0 registry.tls=true");
    site.write("s.avsc", r#""int""#);
    site.write("t.avsc", r#""string""#);
    site.run(
        "synod user create bob < password; synod schema register secret-value t.avsc
         synod acl allow bob --topic orders -o write; synod acl allow CN=alice --topic secret -o read",
    );
    let call = |user: &str, method: &str, path: &str| {
        let credentials = match user {
            "" => String::new(),
            "alice" => "--cert tls/alice.pem --key tls/alice.key".into(),
            _ => format!("--user {user}"),
        };
        let body = if method == "GET" { "" } else { r#"-d '{"schema": "\"int\""}'"# };
        site.run(&format!(
            "curl -sS --cacert tls/ca.pem {credentials} -X {method} {body} https://{}{path}",
            broker.registry()
        ))
    };
    let bob = &format!("bob:{PASSWORD}");
    for (user, method, path, expected) in [
        ("", "GET", "/subjects", "40101"),
        ("bob:wrong", "GET", "/subjects", "40101"),
        (&**bob, "POST", "/subjects/orders-value/versions", r#""id":2"#),
        (
            bob,
            "POST",
            "/subjects/secret-value/versions",
            "needs the permission write on the topic 'secret'",
        ),
        (bob, "GET", "/subjects", r#"["orders-value"]"#),
        (bob, "GET", "/schemas/ids/1", "40301"),
        (bob, "GET", "/synod/export", r#""isComplete":false"#),
        (bob, "DELETE", "/subjects/orders-value", "40301"),
        (bob, "PUT", "/config", "40301"),
        (bob, "POST", "/synod/import", "40301"),
        ("alice", "GET", "/schemas/ids/1", "string"),
        ("alice", "GET", "/schemas/ids/2", "40301"),
    ] {
        let response = call(user, method, path);
        assert!(response.contains(expected), "{user} {method} {path}: {response}");
    }
    let listed = site.run("synod schema list --user bob --password-file password");
    assert!(listed.contains("orders-value") && !listed.contains("secret"), "{listed}");
    super::until(|| {
        broker.stderr().contains("registered schema 2 as version 1 of subject orders-value")
    });
    assert!(!broker.stderr().contains(PASSWORD));
}
