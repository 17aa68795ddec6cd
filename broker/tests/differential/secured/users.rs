//! The APIs for SCRAM credentials.

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};

use super::digest::digest;
use super::sasl::salted;
use super::trial::{Trial, each};
use crate::support::guarded::password;
use crate::support::wire::text;

pub(super) const SHA_256: i8 = 1;
pub(super) const SHA_512: i8 = 2;

const SALT: &[u8] = b"sixteen of salt.";

pub(super) fn upsertion(user: &str, mechanism: i8) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(mechanism)
        .with_iterations(4096)
        .with_salt(SALT.into())
        .with_salted_password(salted(mechanism, &password(user), SALT, 4096).into())
}

pub(super) fn alteration(
    deletions: &[(&str, i8)],
    upsertions: Vec<ScramCredentialUpsertion>,
) -> AlterUserScramCredentialsRequest {
    let deletions = deletions.iter().map(|(user, mechanism)| {
        ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(*mechanism)
    });
    AlterUserScramCredentialsRequest::default()
        .with_deletions(deletions.collect())
        .with_upsertions(upsertions)
}

fn description(users: &[&str]) -> DescribeUserScramCredentialsRequest {
    let users = each(users, |user| UserName::default().with_name(text(user)));
    DescribeUserScramCredentialsRequest::default().with_users(Some(users))
}

pub(super) fn run(trial: &mut Trial) {
    let one = upsertion("one", SHA_256);
    let new = |user| one.clone().with_name(text(user));
    trial.row("", 0..=0, &description(&["alice"]), "describe cluster");
    // Not with null for all: that the oracle refuses by never answering again.
    trial.under("all", 0, &description(&[]), &[""]);
    trial.row("", 0..=0, &alteration(&[], vec![new("brief")]), "alter cluster");
    trial.row("deleting", 0..=0, &alteration(&[("brief", SHA_256)], vec![]), "alter cluster");
    trial.under("one's own", 0, &alteration(&[], vec![new("alice")]), &["all user alice"]);
    for (what, upsertions) in [
        ("none", vec![]),
        ("new", vec![new("one")]),
        ("4095 iterations", vec![new("one").with_iterations(4095)]),
        ("16384 iterations", vec![new("one").with_iterations(16384)]),
        ("16385 iterations", vec![new("one").with_iterations(16385)]),
        ("-1 iterations", vec![new("one").with_iterations(-1)]),
        ("no name", vec![new("")]),
        ("mechanism 0", vec![new("one").with_mechanism(0)]),
        ("mechanism 3", vec![new("one").with_mechanism(3)]),
        ("twice", vec![new("two"), new("two")]),
        ("both mechanisms", vec![new("two"), upsertion("two", SHA_512)]),
        ("good and bad", vec![new("three"), new("four").with_iterations(1)]),
        ("no salt", vec![new("three").with_salt(Bytes::new())]),
        ("no password", vec![new("three").with_salted_password(Bytes::new())]),
        ("short password", vec![new("three").with_salted_password("short".into())]),
    ] {
        trial.case(what, 0, &alteration(&[], upsertions));
    }
    for (what, deletions) in [
        ("unknown", &[("unknown", SHA_256)][..]),
        ("the other mechanism", &[("one", SHA_512)]),
        ("mechanism 0", &[("one", 0)]),
        ("no name", &[("", SHA_256)]),
        ("twice", &[("one", SHA_256), ("one", SHA_256)]),
        ("known and unknown", &[("three", SHA_256), ("unknown", SHA_256)]),
    ] {
        trial.case(&format!("deleting {what}"), 0, &alteration(deletions, vec![]));
    }
    trial.case("deleting and setting", 0, &alteration(&[("one", SHA_256)], vec![new("one")]));
    trial.catch_up();
    trial.case("mixed", 0, &description(&["one", "two", "three", ""]));
    trial.case("twice", 0, &description(&["one", "one", "bob"]));
    for (what, users) in [("null", None), ("none", Some(vec![]))] {
        let mut all = trial.admin.call(0, &description(&[]).with_users(users));
        // The oracle has that one in its configuration.
        all.results.retain(|it| it.user != text("admin"));
        trial.note(&format!("DescribeUserScramCredentials v0 {what}"), digest(&all));
    }
}
