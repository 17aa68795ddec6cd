//! Phase 1: gathering promises, choosing the best log and copying it.

use super::*;

#[test]
fn prepares_wait_until_the_candidates_promise_is_durable() {
    let mut replica = Replica::new(config(), Durable::default());
    replica.handle_leader_assigned(b5(), set()).unwrap();
    let waits = |output: &&Output| matches!(output, Output::Send { after: Some(WriteId(1)), .. });
    assert_eq!(outputs(&mut replica).iter().filter(waits).count(), 2);
}

#[test]
fn candidate_needs_its_own_durable_promise_even_with_a_quorum_of_others() {
    let mut replica = Replica::new(config(), Durable::default());
    replica.handle_leader_assigned(b5(), set()).unwrap();
    take(&mut replica, B, Message::Promise(promise(Ballot::ZERO, 0)));
    take(&mut replica, C, Message::Promise(promise(Ballot::ZERO, 0)));
    assert_eq!(replica.role(), Role::Candidate);
    replica.handle_written(WriteId(1));
    assert_eq!(replica.role(), Role::Leader { ready: false, quorum: true });
}

#[test]
fn the_greatest_accepted_ballot_wins_over_the_longer_log() {
    let mut replica = candidate(6);
    let mut newer = promise(ballot(2, B.0), 3);
    newer.rounds.push(RoundStart { round: 2, base: 2 });
    take(&mut replica, B, Message::Promise(newer));
    let all = settle(&mut replica);
    assert!(matches!(all[0], Output::Truncate { end: 2, .. }), "{all:?}");
    let asks = all.iter().any(|output| {
        matches!(output, Output::Send { to: B, message: Message::Read(read), .. }
            if (read.from, read.end) == (2, 3))
    });
    assert!(asks, "{all:?}");
    let entries = Entries { ballot: b5(), from: 2, batches: batches(2..3, 2) };
    take(&mut replica, B, Message::Entries(entries));
    assert_eq!(replica.role(), Role::Leader { ready: false, quorum: true });
    assert_eq!(replica.log_end(), 3);
}

#[test]
fn with_equal_ballots_the_longer_log_wins_and_ties_prefer_the_local_log() {
    let mut replica = candidate(3);
    take(&mut replica, B, Message::Promise(promise(ballot(1, 9), 3)));
    assert_eq!(replica.role(), Role::Leader { ready: false, quorum: true }, "no copying");

    let mut replica = candidate(3);
    take(&mut replica, B, Message::Promise(promise(ballot(1, 9), 5)));
    assert_eq!(replica.role(), Role::Candidate);
    for (from, to) in [(3, 4), (3, 4), (4, 5)] {
        let entries = Entries { ballot: b5(), from, batches: batches(from..to, 1) };
        take(&mut replica, B, Message::Entries(entries));
    }
    assert_eq!(replica.log_end(), 5, "a repeated part does no harm");
    assert_eq!(replica.role(), Role::Leader { ready: false, quorum: true });
}

#[test]
fn entries_from_another_source_or_beyond_the_sources_end_are_not_appended() {
    let mut replica = candidate(0);
    take(&mut replica, B, Message::Promise(promise(ballot(1, 9), 2)));
    let entries =
        |to| Message::Entries(Entries { ballot: b5(), from: 0, batches: batches(0..to, 1) });
    take(&mut replica, C, entries(2));
    assert_eq!(replica.log_end(), 0);
    assert_eq!(replica.handle_message(B, entries(3)), Err(InputError::MalformedBatches));
    take(&mut replica, B, entries(2));
    assert_eq!(replica.log_end(), 2);
}

#[test]
fn observer_does_not_vote_and_its_log_is_not_adopted() {
    let mut replica = Replica::new(config(), Durable::default());
    replica.handle_leader_assigned(b5(), set().with_observers(&[NodeId(7)])).unwrap();
    settle(&mut replica);
    take(&mut replica, NodeId(7), Message::Promise(promise(ballot(4, 9), 50)));
    assert_eq!(replica.role(), Role::Candidate);
    take(&mut replica, B, Message::Promise(promise(Ballot::ZERO, 0)));
    assert_eq!(replica.role(), Role::Leader { ready: false, quorum: true });
    assert_eq!(replica.log_end(), 0);
}

#[test]
fn non_members_do_not_vote() {
    let mut replica = candidate(0);
    take(&mut replica, NodeId(9), Message::Promise(promise(Ballot::ZERO, 0)));
    assert_eq!(replica.role(), Role::Candidate);
}

#[test]
fn a_joint_set_needs_promises_of_both_sides() {
    let mut replica = Replica::new(config(), Durable::default());
    let joint = ReplicaSet::joint(&[ME, B, C], &[NodeId(4), NodeId(5), NodeId(6)]);
    replica.handle_leader_assigned(b5(), joint).unwrap();
    settle(&mut replica);
    for node in [2, 3, 4] {
        take(&mut replica, NodeId(node), Message::Promise(promise(Ballot::ZERO, 0)));
        assert_eq!(replica.role(), Role::Candidate);
    }
    take(&mut replica, NodeId(5), Message::Promise(promise(Ballot::ZERO, 0)));
    assert_eq!(replica.role(), Role::Leader { ready: false, quorum: true });
}

fn faulty(accepted_ballot: Ballot, end: u64, faulty_end: u64) -> Message {
    let mut promise = promise(accepted_ballot, end);
    promise.faulty_end = Some(faulty_end);
    Message::Promise(promise)
}

#[test]
fn candidate_waits_for_a_faulty_range_that_may_be_chosen() {
    let mut replica = candidate(3);
    take(&mut replica, B, faulty(ballot(1, 9), 3, 8));
    assert_eq!(replica.role(), Role::Candidate, "C may have accepted it, too");
    // C has it.
    take(&mut replica, C, Message::Promise(promise(ballot(1, 9), 8)));
    let entries = Entries { ballot: b5(), from: 3, batches: batches(3..8, 1) };
    take(&mut replica, C, Message::Entries(entries));
    assert_eq!(
        (replica.role(), replica.log_end()),
        (Role::Leader { ready: false, quorum: true }, 8)
    );
}

#[test]
fn faulty_range_is_discarded_when_two_of_three_never_accepted_it() {
    let mut replica = candidate(3);
    take(&mut replica, B, faulty(ballot(1, 9), 3, 8));
    take(&mut replica, C, Message::Promise(promise(ballot(1, 9), 3)));
    assert_eq!(
        (replica.role(), replica.log_end()),
        (Role::Leader { ready: false, quorum: true }, 3)
    );
}

#[test]
fn range_that_is_faulty_on_two_of_three_is_never_discarded() {
    let mut replica = candidate(3);
    take(&mut replica, B, faulty(ballot(1, 9), 3, 8));
    take(&mut replica, C, faulty(ballot(1, 9), 2, 8));
    for _ in 0..100 {
        replica.handle_tick();
    }
    assert_eq!(replica.role(), Role::Candidate);
}

#[test]
fn log_of_a_newer_ballot_supersedes_an_older_faulty_range() {
    let mut replica = candidate(3);
    let mut newer = promise(ballot(2, B.0), 9);
    newer.rounds.push(RoundStart { round: 2, base: 5 });
    take(&mut replica, C, faulty(ballot(1, 9), 0, 50));
    assert_eq!(replica.role(), Role::Candidate);
    take(&mut replica, B, Message::Promise(newer));
    let all = outputs(&mut replica);
    let reads = all
        .iter()
        .any(|output| matches!(output, Output::Send { to: B, message: Message::Read(_), .. }));
    assert!(reads, "the newer log holds all that was chosen before it: {all:?}");
}

/// What was accepted by a corrupt replica alone cannot have been chosen.
#[test]
fn latest_ballot_is_skipped_if_only_a_corrupt_replica_accepted_it() {
    let mut replica = candidate(8);
    take(&mut replica, B, faulty(ballot(2, B.0), 3, 8));
    assert_eq!(replica.role(), Role::Candidate, "C may have accepted under ballot 2, too");
    take(&mut replica, C, Message::Promise(promise(ballot(1, 9), 6)));
    assert_eq!(
        (replica.role(), replica.log_end()),
        (Role::Leader { ready: false, quorum: true }, 8),
        "the log of ballot 1"
    );
}

#[test]
fn intact_log_of_the_latest_ballot_determines_the_adopted_end() {
    let mut replica = candidate(8);
    take(&mut replica, B, faulty(ballot(2, B.0), 3, 8));
    take(&mut replica, C, Message::Promise(promise(ballot(2, B.0), 5)));
    assert_eq!(
        (replica.role(), replica.log_end()),
        (Role::Leader { ready: false, quorum: true }, 5),
        "beyond that only B accepted anything under ballot 2"
    );
}

#[test]
fn log_of_an_older_ballot_is_adopted_only_if_it_covers_possibly_chosen_ranges() {
    let mut replica = candidate(5);
    take(&mut replica, B, faulty(ballot(2, B.0), 3, 8));
    take(&mut replica, C, faulty(ballot(1, 9), 3, 8));
    assert_eq!(replica.role(), Role::Candidate, "B and C may have chosen offsets up to 8");

    let mut replica = candidate(8);
    take(&mut replica, B, faulty(ballot(2, B.0), 3, 8));
    take(&mut replica, C, faulty(ballot(1, 9), 3, 8));
    assert_eq!(
        (replica.role(), replica.log_end()),
        (Role::Leader { ready: false, quorum: true }, 8),
        "the local log covers both faulty ranges"
    );
}

/// Batches may have been chosen before the reassignment, without any new voter.
#[test]
fn new_voters_cannot_rule_out_a_faulty_range_of_the_old_voters() {
    let mut replica = candidate(3);
    let joint = ReplicaSet::joint(&[ME, NodeId(4), NodeId(5)], &[ME, B, C]);
    replica.handle_leader_assigned(Ballot::new(6, ME), joint).unwrap();
    settle(&mut replica);
    let under_6 = |promise| Promise { ballot: Ballot::new(6, ME), ..promise };
    let corrupted = Promise { faulty_end: Some(8), ..promise(ballot(1, 9), 3) };
    take(&mut replica, B, Message::Promise(under_6(corrupted)));
    for node in [4, 5] {
        take(&mut replica, NodeId(node), Message::Promise(under_6(promise(Ballot::ZERO, 0))));
    }
    assert_eq!(replica.role(), Role::Candidate, "B and C may have chosen offsets up to 8");
    take(&mut replica, C, Message::Promise(under_6(promise(ballot(1, 9), 3))));
    assert_eq!(replica.role(), Role::Leader { ready: false, quorum: true });
}

#[test]
fn decided_ends_are_learned_from_promises() {
    let mut replica = candidate(6);
    let mut knowing = promise(ballot(1, 9), 4);
    knowing.decided_end = 4;
    take(&mut replica, B, Message::Promise(knowing));
    assert_eq!(replica.decided_end(), 4, "the high watermark does not go back");
    assert_eq!(replica.handle_propose(&[proposal()]), Err(ProposeError::NotReady));
}

#[test]
fn a_higher_round_ends_the_candidacy_and_an_equal_one_does_not() {
    let mut replica = candidate(0);
    let nack = |promised| Message::Nack(Nack { ballot: b5(), promised });
    take(&mut replica, B, nack(ballot(5, B.0)));
    assert_eq!(replica.role(), Role::Candidate);
    take(&mut replica, B, nack(ballot(6, C.0)));
    assert_eq!((replica.role(), replica.leader_hint()), (Role::Follower, Some(C)));
}

#[test]
fn prepare_is_resent_only_to_unresponsive_and_faulty_replicas() {
    let mut replica = candidate(3);
    let prepared = |replica: &mut Replica| {
        settle(replica);
        replica.handle_tick();
        replica.handle_tick();
        let is_prepare = |(_, message): &(_, Message)| matches!(message, Message::Prepare(_));
        messages(replica).into_iter().filter(is_prepare).map(|(to, _)| to).collect::<Vec<_>>()
    };
    take(&mut replica, B, faulty(ballot(1, 9), 3, 8));
    assert_eq!(prepared(&mut replica), vec![B, C]);
    take(&mut replica, B, Message::Promise(promise(ballot(1, 9), 8)));
    assert_eq!(prepared(&mut replica), vec![C], "its log is repaired");
}

#[test]
fn a_candidate_gives_up_on_a_source_that_died() {
    let mut replica = candidate(0);
    take(&mut replica, B, Message::Promise(promise(ballot(1, 9), 2)));
    for _ in 0..config().check_quorum_ticks * 2 {
        replica.handle_tick();
    }
    assert_eq!(replica.role(), Role::Follower, "another round may find another source");
}

/// A leader that crashes right after its promise usually has the only copy of its last batches.
#[test]
fn a_silent_source_is_replaced_by_any_log_that_holds_everything_chosen() {
    let old = ballot(1, 9);
    let corrupted = Promise { faulty_end: Some(4), ..promise(old, 2) };
    let leader = Role::Leader { ready: false, quorum: true };
    for (third, role, asked) in [
        (Some(promise(old, 3)), leader, None),
        (Some(promise(Ballot::ZERO, 0)), leader, None),
        (Some(promise(old, 5)), Role::Candidate, Some(C)),
        (Some(corrupted), Role::Candidate, Some(B)),
        (None, Role::Candidate, Some(B)),
    ] {
        let mut replica = candidate(3);
        take(&mut replica, B, Message::Promise(promise(old, 5)));
        if let Some(third) = &third {
            take(&mut replica, C, Message::Promise(third.clone()));
        }
        let mut last_asked = None;
        for tick in 1..=3 * config().resend_ticks {
            replica.handle_tick();
            let sent = messages(&mut replica).into_iter();
            let reads = sent.filter(|(_, message)| matches!(message, Message::Read(_)));
            last_asked = reads.map(|(to, _)| to).next_back().or(last_asked);
            if tick < 2 * config().resend_ticks {
                assert_ne!(last_asked, Some(C), "the request may have been lost");
            }
        }
        assert_eq!((replica.role(), replica.log_end()), (role, 3), "{third:?}");
        assert!(asked.is_none() || last_asked == asked, "{third:?}: {last_asked:?}");
    }
}

#[test]
fn source_that_lacks_decided_batches_is_not_adopted() {
    let durable = Durable {
        promised: ballot(1, 9),
        accepted_ballot: ballot(1, 9),
        log_end: 6,
        decided_end: 6,
        rounds: vec![RoundStart { round: 1, base: 0 }],
        ..Durable::default()
    };
    let mut replica = Replica::new(config(), durable);
    replica.handle_leader_assigned(b5(), set()).unwrap();
    settle(&mut replica);
    let result = replica.handle_message(B, Message::Promise(promise(ballot(2, 9), 3)));
    assert_eq!(result, Err(InputError::ContradictsDecided));
    assert_eq!((replica.role(), replica.log_end()), (Role::Candidate, 6));
}
