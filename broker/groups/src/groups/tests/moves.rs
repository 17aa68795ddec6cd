//! Coordinator failover in each state of a group.

use super::*;

#[test]
fn failover_restarts_sessions() {
    let mut lab = Lab::new();
    let members = lab.stable(2);
    lab.pass(9_500);
    lab.take_over();
    lab.pass(9_500);
    for member in &members {
        assert_eq!(lab.heartbeat(member), Ok(()), "nobody expired by the move");
    }
    lab.pass(10_100);
    assert_eq!(lab.heartbeat(&members[0]), Err(GroupError::UnknownMember));
    lab.pass(100);
    assert_eq!(lab.phase(), "Empty");
}

#[test]
fn failover_during_the_first_join_drops_the_pending_members() {
    let mut lab = Lab::new();
    let (id, waiting) = lab.send_new_join();
    lab.take_over();
    assert_eq!(waiting.now().error, Some(GroupError::NotCoordinator));
    assert_eq!(lab.send_join(join(&id)).now().error, Some(GroupError::UnknownMember));
    let claims = lab.stable(1);
    assert_eq!(claims[0].generation, 1);
}

#[test]
fn failover_during_a_rebalance_restores_the_last_decided_generation() {
    let mut lab = Lab::new();
    let members = lab.stable(2);
    let (new_member, waiting) = lab.send_new_join();
    let rejoining = lab.send_join(join(&members[0].member));
    lab.take_over();
    assert_eq!(waiting.now().error, Some(GroupError::NotCoordinator));
    assert_eq!(rejoining.now().error, Some(GroupError::NotCoordinator));
    assert_eq!(lab.phase(), "Stable", "the last generation that was decided");
    assert_eq!(lab.heartbeat(&members[1]), Ok(()));
    assert_eq!(lab.send_join(join(&new_member)).now().error, Some(GroupError::UnknownMember));
    assert_eq!(lab.send_commit(&members[1], 3).now(), Ok(vec![Ok(())]));
}

#[test]
fn failover_before_assignments_arrive_makes_members_rejoin() {
    let mut lab = Lab::new();
    let members = lab.stable(2);
    let leader = lab.send_join(join(&members[0].member));
    let follower = lab.send_join(join(&members[1].member));
    assert_eq!(joined(&leader.now()).generation, 2);
    joined(&follower.now());
    let sync = lab.send_sync(claim(&members[1].member, 2), &[]);
    lab.take_over();
    assert_eq!(sync.now(), Err(GroupError::NotCoordinator));
    let next = claim(&members[1].member, 2);
    assert_eq!(lab.heartbeat(&next), Err(GroupError::IllegalGeneration));
    let mut again = lab.send_join(join(&members[0].member));
    assert!(again.is_waiting(), "they gather once more");
    lab.send_join(join(&members[1].member));
    assert_eq!(joined(&again.now()).generation, 2, "nobody had an assignment of it");
}

#[test]
fn failover_keeps_proposed_assignments_only_if_they_were_chosen() {
    for decided in [true, false] {
        let mut lab = Lab::new();
        let members = lab.stable(1);
        let leader = lab.send_join(join(&members[0].member)).now();
        assert_eq!(joined(&leader).generation, 2);
        lab.deciding = false;
        let id = &members[0].member;
        let sync = lab.send_sync(claim(id, 2), &[(id, "new")]);
        if decided {
            // Chosen, but the old coordinator never hears of it.
            let proposal = lab.proposed.take().unwrap();
            lab.log.extend_from_slice(&proposal.records);
        }
        lab.deciding = true;
        lab.take_over();
        assert_eq!(sync.now(), Err(GroupError::NotCoordinator));
        let expected = if decided { Ok(()) } else { Err(GroupError::IllegalGeneration) };
        assert_eq!(lab.heartbeat(&claim(id, 2)), expected);
    }
}

#[test]
fn failover_during_the_last_leave_keeps_the_member_until_its_session_expires() {
    let mut lab = Lab::new();
    let members = lab.stable(1);
    lab.deciding = false;
    let leaving = lab.send_leave(&members[0].member);
    lab.deciding = true;
    lab.take_over();
    assert_eq!(leaving.now(), Err(GroupError::NotCoordinator));
    assert_eq!(lab.heartbeat(&members[0]), Ok(()), "it never left, as far as anybody was told");
    lab.pass(10_200);
    assert_eq!(lab.phase(), "Empty");
}

#[test]
fn failover_keeps_the_generation_of_an_empty_group() {
    let mut lab = Lab::new();
    let members = lab.stable(1);
    assert_eq!(lab.send_leave(&members[0].member).now(), Ok(vec![Ok(())]));
    assert_eq!(lab.phase(), "Empty");
    lab.take_over();
    assert_eq!(lab.phase(), "Empty");
    assert_eq!(lab.heartbeat(&members[0]), Err(GroupError::UnknownMember));
    assert_eq!(lab.stable(1)[0].generation, 3, "2 was that without members");
}

#[test]
fn failover_deletes_a_group_only_if_the_deletion_was_chosen() {
    for decided in [true, false] {
        let mut lab = Lab::new();
        let claim = Claim { group: "g".into(), generation: -1, ..Claim::default() };
        assert_eq!(lab.send_commit(&claim, 1).now(), Ok(vec![Ok(())]));
        lab.deciding = false;
        let deleted = lab.ask(|reply| GroupRequest::Delete(vec!["g".into()], reply));
        if decided {
            let proposal = lab.proposed.take().unwrap();
            lab.log.extend_from_slice(&proposal.records);
        }
        lab.deciding = true;
        lab.take_over();
        assert_eq!(deleted.now(), Err(GroupError::NotCoordinator));
        let (phase, committed) = if decided { ("Dead", None) } else { ("Empty", Some(1)) };
        assert_eq!((lab.phase(), lab.committed("g")), (phase, committed));
        lab.take_over();
        assert_eq!((lab.phase(), lab.committed("g")), (phase, committed));
    }
}

#[test]
fn commits_in_flight_during_a_failover_fail_with_not_coordinator() {
    let mut lab = Lab::new();
    let claim = Claim { group: "g".into(), generation: -1, ..Claim::default() };
    lab.deciding = false;
    let first = lab.send_commit(&claim, 1);
    let second = lab.send_commit(&claim, 2);
    lab.deciding = true;
    lab.take_over();
    assert_eq!(first.now(), Err(GroupError::NotCoordinator));
    assert_eq!(second.now(), Err(GroupError::NotCoordinator));
    assert_eq!(lab.committed("g"), None);
}

#[test]
fn replaced_coordinator_returns_no_offsets() {
    let mut lab = Lab::new();
    let claim = Claim { group: "g".into(), generation: -1, ..Claim::default() };
    assert_eq!(lab.send_commit(&claim, 1).now(), Ok(vec![Ok(())]));
    // Nobody answers any more: it was deposed, and others may have committed since.
    lab.confirming = false;
    let fetch =
        || Fetch { group: "g".into(), partitions: Some(vec![partition("t", 0)]), member: None };
    let mut first = lab.ask(|reply| GroupRequest::Fetch(fetch(), reply));
    let mut second = lab.ask(|reply| GroupRequest::Fetch(fetch(), reply));
    let mut absent = lab.ask(|reply| GroupRequest::Delete(vec!["absent".into()], reply));
    lab.pass(1_000);
    assert!(first.is_waiting() && second.is_waiting() && absent.is_waiting());
    lab.take_over();
    assert_eq!(first.now(), Err(GroupError::NotCoordinator));
    assert_eq!(second.now(), Err(GroupError::NotCoordinator));
    assert_eq!(absent.now(), Err(GroupError::NotCoordinator));
    lab.confirming = true;
    assert_eq!(lab.committed("g"), Some(1), "its successor knows");
}

#[test]
fn offset_fetch_without_a_quorum_gets_a_retriable_error() {
    let mut lab = Lab::new();
    lab.confirming = false;
    let fetch = Fetch { group: "g".into(), partitions: None, member: None };
    let waiting = lab.ask(|reply| GroupRequest::Fetch(fetch, reply));
    lab.coordinator.log_mut().reads_mut().handle_unconfirmed();
    assert_eq!(waiting.now(), Err(GroupError::Loading));
    lab.confirming = true;
    assert_eq!(lab.fetch_all("g"), []);
}

#[test]
fn a_corrupt_record_is_an_error_and_an_unknown_one_is_not() {
    let mut lab = Lab::new();
    let record = |key: &'static [u8]| EncodedRecord {
        key: Some(Bytes::from_static(key)),
        value: Some(Bytes::from_static(b"?")),
    };
    let newer = record(b"\0\x63anything");
    lab.coordinator.handle_decided(0, &[newer]).expect("passed over");
    assert!(lab.coordinator.handle_decided(1, &[record(b"\0\x01\0\x05g")]).is_err());
    assert!(lab.coordinator.handle_decided(1, &[record(b"\0\x02\0\x01g")]).is_err());
}
