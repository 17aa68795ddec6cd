use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use synod_wire::security::Operation::{self, All, Describe, Read, Write};
use synod_wire::security::PatternType::{self, Literal, Prefixed};
use synod_wire::security::Permission::{self, Allow, Deny};
use synod_wire::security::ResourceType::Topic;

use super::*;

fn acl(permission: Permission, operation: Operation, pattern_type: PatternType, name: &str) -> Acl {
    let (name, principal, host) = (name.into(), "User:alice".into(), "*".into());
    Acl { resource_type: Topic, pattern_type, name, principal, host, operation, permission }
}

fn image(rules: &[Acl]) -> SecurityImage {
    let mut image = SecurityImage::default();
    rules.iter().for_each(|acl| image.apply(&Change::AclAdded(acl.clone())));
    image
}

fn alice(operation: Operation) -> Access<'static> {
    let host = "::1".parse().unwrap();
    Access { principal: "User:alice", groups: &[], host, operation, resource_type: Topic }
}

#[test]
fn allow_acl_implies_describe_and_deny_acl_implies_nothing() {
    let acls = image(&[acl(Allow, Read, Literal, "a"), acl(Deny, Read, Literal, "a")]).acls;
    let allowed = [Read, Write, Describe].map(|it| acls.decide(&alice(it), "a").allows(true));
    assert_eq!(allowed, [false, false, true]);
}

#[test]
fn unknown_groups_get_the_denials_of_all_groups_and_nothing_else() {
    let groups = [synod_wire::security::UNKNOWN_GROUPS.into()];
    let access = Access { groups: &groups, ..alice(Read) };
    for (permission, operation, principal, applies) in [
        (Deny, Read, "Group:interns", true),
        (Deny, Write, "Group:interns", false),
        (Deny, Read, "User:bob", false),
        (Allow, Read, "Group:staff", false),
    ] {
        let rule = Acl { principal: principal.into(), ..acl(permission, operation, Prefixed, "a") };
        let acls = image(&[rule]).acls;
        assert_eq!(matches!(acls.decide(&access, "ab"), Decision::Rule(_)), applies, "{acls:?}");
    }
}

#[test]
fn acl_host_matches_any_notation_of_its_address() {
    for (host, fits) in [("::1", true), ("0:0:0:0:0:0:0:1", true), ("::2", false), ("x", false)] {
        let acls = image(&[Acl { host: host.into(), ..acl(Allow, All, Literal, "a") }]).acls;
        assert_eq!(acls.decide(&alice(Read), "a").allows(false), fits, "{host}");
    }
}

#[test]
fn any_topic_check_passes_unless_denials_cover_every_allowed_topic() {
    let any = |deny| {
        let acls = image(&[acl(Allow, Write, Prefixed, "ab"), deny]).acls;
        acls.decide_any(&alice(Write)).allows(false)
    };
    assert!(any(acl(Deny, Write, Literal, "ab")) && any(acl(Deny, All, Prefixed, "abc")));
    assert!(!any(acl(Deny, Write, Literal, "*")) && !any(acl(Deny, All, Prefixed, "a")));
}

fn rules() -> impl Strategy<Value = Vec<Acl>> {
    let rule = (
        select(&[Allow, Allow, Deny]),
        select(&[All, Read, Write]),
        select(&[Literal, Prefixed]),
        "[aéè*]{1,3}",
        select(&["User:alice", "User:bob", "User:*"]),
    );
    let rule = rule.prop_map(|(permission, operation, pattern, name, principal)| Acl {
        principal: principal.into(),
        ..acl(permission, operation, pattern, &name)
    });
    prop::collection::vec(rule, 0..30)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn index_agrees_with_a_scan_of_all_acls(rules in rules(), name in "[aéè]{0,4}") {
        let pattern = PatternFilter::Match;
        let filter = AclFilter { pattern, name: Some(name.clone()), ..AclFilter::default() };
        let fitting = rules.iter().filter(|acl| filter.matches(acl));
        let own = fitting.clone().filter(|it| it.principal != "User:bob" && it.operation != Write);
        let says = |permission| own.clone().any(|acl| acl.permission == permission);
        let mut image = image(&rules);
        let decision = image.acls.decide(&alice(Read), &name);
        prop_assert_eq!(decision.allows(false), says(Allow) && !says(Deny));
        prop_assert_eq!(decision == Decision::NoRules, fitting.count() == 0);
        rules.into_iter().for_each(|acl| image.apply(&Change::AclRemoved(acl)));
        prop_assert_eq!(image, SecurityImage::default());
    }
}

#[test]
fn most_specific_quota_applies() {
    let part = |text| match text {
        "" => None,
        "*" => Some(Named::Default),
        name => Some(Named::Name(name.into())),
    };
    let entity = |(user, id)| Entity { user: part(user), client_id: part(id), ip: None };
    let (mut quotas, key) = (Quotas::default(), QuotaKey::ProducerByteRate);
    let least_first = [
        (("", "*"), ("", "c")),
        (("", "c"), ("", "c")),
        (("*", ""), ("u", "")),
        (("*", "*"), ("u", "c")),
        (("*", "c"), ("u", "c")),
        (("u", ""), ("u", "")),
        (("u", "*"), ("u", "c")),
        (("u", "c"), ("u", "c")),
    ];
    for (value, (owner, sharers)) in (1..).zip(least_first) {
        let quota = Quota::new(value.into()).unwrap();
        quotas.set(&entity(owner), key, Some(quota));
        assert_eq!(quotas.of_client("u", "c", key), Some((quota, entity(sharers))));
    }
    assert_eq!(quotas.of_client("u", "c", QuotaKey::ConsumerByteRate), None);
}

#[test]
fn client_that_obeys_the_throttle_time_stays_within_its_quota() {
    let (quota, mut bucket) = (Quota::new(100.0).unwrap(), TokenBucket::default());
    let mut now = Duration::ZERO;
    for _ in 0..222 {
        now += bucket.take(50.0, quota, now);
    }
    assert_eq!(now, Duration::from_secs(111 - 11));
    assert!(!bucket.is_full(now) && bucket.is_full(now + Duration::from_secs(11)));
    assert_eq!(bucket.take(1e9, Quota::new(1e-300).unwrap(), now), Duration::MAX);
    assert_eq!([0.0, -1.0, f64::NAN, f64::INFINITY].map(Quota::new), [None; 4]);
}

/// A changed text would orphan existing logs.
#[test]
fn every_change_matches_the_golden_text_and_is_included_in_a_snapshot() {
    let (mut live, mut restored) = (SecurityImage::default(), SecurityImage::default());
    for text in include_str!("golden.jsonl").lines() {
        let change: Change = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&change).unwrap(), text);
        live.apply(&change);
    }
    live.changes().iter().for_each(|change| restored.apply(change));
    assert_eq!((live.changes().len(), restored), (4, live));
}

#[test]
fn size_depends_on_the_entries_and_not_on_their_history() {
    let (user, mechanism) = (Arc::<str>::from("alice"), ScramMechanism::Sha256);
    let password = |salt_size| {
        let (salt, stored_key, server_key) = (vec![0; salt_size], Vec::new(), Vec::new());
        let credential =
            ScramCredential { mechanism, iterations: 4096, salt, stored_key, server_key };
        Change::CredentialSet { user: user.clone(), credential: Arc::new(credential) }
    };
    let quota = |quota| {
        let entity = Entity { user: Some(Named::Name(user.clone())), ..Entity::default() };
        Change::QuotaSet { entity, key: QuotaKey::ProducerByteRate, quota }
    };
    let read = acl(Allow, Read, Literal, "a");
    let mut image = SecurityImage::default();
    for (change, growth) in [
        (Change::AclAdded(read.clone()), 1),
        (Change::AclAdded(read.clone()), 0),
        (password(16), 1),
        (password(32), 1),
        (quota(Quota::new(1.0)), 1),
        (quota(Quota::new(2.0)), 0),
        (quota(None), -1),
        (Change::CredentialRemoved { user: user.clone(), mechanism }, -1),
        (Change::AclRemoved(read), -1),
    ] {
        assert_eq!(image.growth(&change).signum(), growth, "{change}");
        image.apply(&change);
        let mut replayed = SecurityImage::default();
        image.changes().iter().for_each(|it| replayed.apply(it));
        assert_eq!(replayed.size(), image.size(), "{change}");
    }
    assert_eq!(image.size(), 0);
}
