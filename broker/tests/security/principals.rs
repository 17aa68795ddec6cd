//! Revoking a principal's access takes effect, or reports why it cannot.

use synod_client::admin::Admin;
use synod_client::{ClientConfig, Cluster};
use synod_wire::security::Acl;

use crate::support::broker::Broker;
use crate::support::cli::{feed, printed, refused, run};

#[test]
fn deleting_a_user_without_a_password_deletes_only_their_access_keys() {
    let broker = Broker::start();
    for user in ["mailer", "mailer", "billing"] {
        feed(&broker, &["access-key", "create", user], b"");
    }
    assert_eq!(printed(&broker, &["user", "delete", "mailer"]), "deleted user mailer\n");
    let keys = printed(&broker, &["access-key", "list"]);
    assert!(keys.contains("billing") && !keys.contains("mailer"), "{keys}");
    assert!(refused(&broker, &["user", "delete", "mailer"]).1.contains("no such user"));
}

#[tokio::test]
async fn denial_for_a_misspelled_group_is_never_accepted_silently() {
    let broker =
        Broker::start_with(&["--set=acl.enabled=true", "--set=acl.super_users=User:ANONYMOUS"]);
    for (typed, warns) in [
        ("groups:interns", true),
        ("Role:interns", true),
        ("Group:*", true),
        ("group:interns", false),
        ("system:serviceaccount:shop", false),
    ] {
        let output = run(&broker, &["acl", "deny", typed, "--operation=alter", "--cluster"]);
        assert!(output.status.success(), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr).contains("warning"), warns, "{typed}");
    }
    let spaced = ["acl", "deny", "Group: interns", "--operation=alter", "--cluster"];
    assert!(refused(&broker, &spaced).1.contains("ends with a space"));
    let admin = Admin::new(Cluster::connect(ClientConfig::new([broker.kafka()])).await.unwrap());
    let acls = admin.acls().await.unwrap();
    let stored = acls.into_iter().find(|it| it.principal == "Group:interns").unwrap();
    let miscased = Acl { principal: "group:interns".into(), ..stored };
    let error = admin.create_acls(&[miscased]).await.unwrap_err();
    assert!(error.to_string().contains("would deny nothing"), "{error}");
}
