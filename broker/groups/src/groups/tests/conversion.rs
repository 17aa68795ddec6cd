//! Conversion between the classic protocol and the consumer protocol while a group has members.

use synod_wire::consumer_protocol::{Assignment, TopicPartitions};

use super::modern::Client;
use super::*;
use crate::groups::GroupType;

/// A classic group whose only member has both partitions of `t`.
fn classic(user_data: Option<Bytes>) -> (Lab, Claim) {
    let mut lab = Lab::with_topic(2);
    let (id, answer) = lab.send_new_join();
    let claim = claim(&id, joined(&answer.now()).generation);
    let assigned_partitions = vec![TopicPartitions { topic: "t".into(), partitions: vec![0, 1] }];
    let assignments = vec![(id, Assignment { assigned_partitions, user_data }.encode().unwrap())];
    let sync = Sync { claim: claim.clone(), assignments, ..Sync::default() };
    lab.ask(|reply| GroupRequest::Sync(Box::new(sync), reply)).now().unwrap();
    (lab, claim)
}

/// Rejoins as an eager member of a consumer group, and returns its partitions.
fn rejoin(lab: &mut Lab, claim: &mut Claim) -> Vec<i32> {
    let answer = lab.send_join(join(&claim.member)).now();
    assert_eq!((&*joined(&answer).leader, joined(&answer).members.len()), ("", 0));
    claim.generation = joined(&answer).generation;
    let assignment = lab.send_sync(claim.clone(), &[]).now().unwrap().assignment;
    assert_eq!(assignment[..2], [0, 0], "the version of its subscription");
    let topics = Assignment::decode(assignment).unwrap().assigned_partitions;
    topics.into_iter().flat_map(|it| it.partitions).collect()
}

#[test]
fn classic_member_stays_through_conversion_in_both_directions() {
    let (mut lab, mut old) = classic(None);
    let mut new = Client::consumer("new");
    assert!(new.beat(&mut lab).is_empty());
    assert_eq!(lab.send_commit(&old, 7).now(), Ok(vec![Ok(())]));
    lab.take_over();
    assert_eq!(lab.heartbeat(&old), Err(GroupError::RebalanceInProgress));
    assert!(new.beat(&mut lab).is_empty());
    assert_eq!((rejoin(&mut lab, &mut old), new.beat(&mut lab)), (vec![0], vec![1]));
    assert_eq!(lab.heartbeat(&old), Ok(()));
    assert_eq!(lab.listed(), Some((GroupType::Consumer, "Stable")));

    new.leave(&mut lab, -1);
    assert_eq!(lab.listed(), Some((GroupType::Classic, "PreparingRebalance")));
    lab.take_over();
    assert_eq!(lab.heartbeat(&old), Err(GroupError::RebalanceInProgress));
    let answer = lab.send_join(join(&old.member)).now();
    assert_eq!(
        (&joined(&answer).leader, joined(&answer).generation),
        (&old.member, old.generation + 1)
    );
    assert_eq!(lab.committed("g"), Some(7));
}

#[test]
fn classic_member_that_does_not_rejoin_in_time_is_removed() {
    let (mut lab, old) = classic(None);
    let mut new = Client::consumer("new");
    for _ in 0..6 {
        assert!(new.beat(&mut lab).is_empty());
        assert_eq!(lab.heartbeat(&old), Err(GroupError::RebalanceInProgress));
        lab.pass(5000);
    }
    assert_eq!(lab.heartbeat(&old), Err(GroupError::UnknownMember));
    assert_eq!(new.beat(&mut lab), [0, 1]);
}

#[test]
fn group_with_a_custom_assignor_is_not_converted_or_disturbed() {
    let (mut lab, old) = classic(Some(Bytes::from_static(b"custom")));
    assert_eq!(Client::consumer("new").try_beat(&mut lab), Err(GroupError::NotConvertible));
    assert_eq!(Client::worker("new").try_beat(&mut lab), Err(GroupError::GroupNotFound));
    assert_eq!(lab.heartbeat(&old), Ok(()));
}

#[test]
fn group_stays_classic_if_the_log_rejects_its_conversion() {
    let (mut lab, old) = classic(None);
    lab.deciding = false;
    let joining = Client::consumer("new").send(&mut lab);
    let beating = lab.ask(|reply| GroupRequest::Heartbeat(old.clone(), reply));
    lab.refuse();
    assert_eq!(joining.now(), Err(GroupError::NotAvailable));
    assert_eq!(beating.now(), Err(GroupError::RebalanceInProgress));
    assert_eq!(lab.heartbeat(&old), Ok(()));
    assert_eq!(lab.listed(), Some((GroupType::Classic, "Stable")));
}

#[test]
fn empty_group_takes_the_type_of_its_next_member_and_keeps_its_offsets() {
    let (mut lab, old) = classic(None);
    lab.send_commit(&old, 7).now().unwrap();
    lab.send_leave(&old.member).now().unwrap();
    let mut new = Client::consumer("new");
    assert_eq!(new.beat(&mut lab), [0, 1]);
    new.leave(&mut lab, -1);
    assert_eq!(lab.listed(), Some((GroupType::Consumer, "Empty")));
    let (id, answer) = lab.send_new_join();
    lab.send_sync(claim(&id, joined(&answer.now()).generation), &[]).now().unwrap();
    lab.take_over();
    assert_eq!(lab.listed(), Some((GroupType::Classic, "Stable")));
    assert!(lab.coordinator.state().group("g").unwrap().modern.is_none());
    assert_eq!(lab.committed("g"), Some(7));
}
