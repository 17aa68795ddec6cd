//! A replica that holds decided batches, and meets replicas that have continued without them.

use synod_paxos::{
    Adopt, Ballot, Durable, Election, ElectionConfig, ElectionOutput, InputError, Message, NodeId,
    Output, Prepare, Promise, Replica, ReplicaConfig, ReplicaSet, Role, RoundStart,
};

use crate::cluster::{ballot, batches, outputs, settle};

const ME: NodeId = NodeId(1);
const B: NodeId = NodeId(2);
const C: NodeId = NodeId(3);

fn rounds(starts: &[(u32, u64)]) -> Vec<RoundStart> {
    starts.iter().map(|&(round, base)| RoundStart { round, base }).collect()
}

/// Two replicas with a log of round 2 over `0..10`, decided up to `end`. One knows that from this
/// incarnation, and the other from an earlier one.
fn witnesses(end: u64) -> [Replica; 2] {
    [(end, 0), (0, end)].map(|(decided_end, protected_end)| {
        let durable = Durable {
            promised: ballot(2, 2),
            accepted_ballot: ballot(2, 2),
            log_end: 10,
            decided_end,
            protected_end,
            rounds: rounds(&[(2, 0)]),
            ..Durable::default()
        };
        Replica::new(ReplicaConfig::new(ME), durable)
    })
}

fn promise_to_b(replica: &mut Replica) {
    let accepted_ballot = Ballot::ZERO;
    let decided_end = 0;
    let prepare = Prepare { ballot: ballot(5, 2), accepted_ballot, accepted_end: 0, decided_end };
    replica.handle_message(B, Message::Prepare(prepare)).expect("a valid message");
    settle(replica);
}

/// An adoption of batches of round 3 from `from` to `end`.
fn adopt(from: u64, prev_round: u32, end: u64) -> Message {
    Message::Adopt(Adopt {
        ballot: ballot(5, 2),
        log_start: 0,
        from,
        prev_round: Some(prev_round),
        restart: false,
        batches: batches(from..end, 3),
        adopted_end: end,
        decided_end: 0,
    })
}

fn campaign(replica: &mut Replica) {
    replica
        .handle_leader_assigned(ballot(5, 1), ReplicaSet::new(&[ME, B, C]))
        .expect("a valid assignment");
    settle(replica);
}

/// A promise of a decided log that was accepted in `round`.
fn promise(round: u32, starts: &[(u32, u64)], end: u64) -> Message {
    Message::Promise(Promise {
        ballot: ballot(5, 1),
        accepted_ballot: ballot(round, 2),
        log_start: 0,
        durable_end: end,
        faulty_end: None,
        decided_end: end,
        deleted_end: 0,
        rounds: rounds(starts),
    })
}

#[test]
fn follower_keeps_decided_batches_that_the_leader_lacks() {
    // The leader's log is shorter, has other batches there, or differs before the part it sends.
    for message in [adopt(4, 2, 4), adopt(4, 2, 12), adopt(8, 3, 12)] {
        for mut replica in witnesses(8) {
            promise_to_b(&mut replica);
            assert_eq!(replica.handle_message(B, message.clone()), Err(InputError::Diverged));
            assert_eq!((outputs(&mut replica), replica.log_end()), (vec![], 10));
        }
    }
}

#[test]
fn follower_truncates_batches_beyond_its_decided_end() {
    for message in [adopt(8, 2, 8), adopt(8, 2, 12)] {
        for mut replica in witnesses(8) {
            promise_to_b(&mut replica);
            replica.handle_message(B, message.clone()).unwrap();
            assert!(matches!(outputs(&mut replica)[0], Output::Truncate { end: 8, .. }));
        }
    }
}

#[test]
fn candidate_diverges_once_every_quorum_lacks_its_decided_batches() {
    for message in [promise(3, &[(2, 0)], 4), promise(3, &[(2, 0), (3, 4)], 12)] {
        for mut replica in witnesses(8) {
            campaign(&mut replica);
            let first = replica.handle_message(B, message.clone());
            assert_eq!(first, Err(InputError::ContradictsDecided));
            assert_eq!(replica.handle_message(C, message.clone()), Err(InputError::Diverged));
            assert_eq!((outputs(&mut replica), replica.log_end()), (vec![], 10));
        }
    }
}

#[test]
fn candidate_leads_with_the_quorum_that_shares_its_history() {
    for mut replica in witnesses(8) {
        campaign(&mut replica);
        replica.handle_message(B, promise(3, &[(2, 0), (3, 4)], 12)).unwrap_err();
        replica.handle_message(C, promise(2, &[(2, 0)], 4)).unwrap();
        assert!(matches!(replica.role(), Role::Leader { .. }));
        assert_eq!(replica.log_end(), 10);
    }
}

#[test]
fn candidate_does_not_lead_with_a_promiser_that_has_decided_other_batches() {
    for mut replica in witnesses(8) {
        campaign(&mut replica);
        replica.handle_message(B, promise(1, &[(1, 0)], 6)).unwrap_err();
        assert_eq!(replica.role(), Role::Candidate);
    }
}

#[test]
fn only_the_first_campaign_skips_rounds() {
    let config = ElectionConfig::new(ME, ReplicaSet::new(&[ME]), 0);
    let mut election = Election::new(ElectionConfig { skipped_rounds: 70, ..config }, ballot(2, 1));
    (0..100).for_each(|_| election.handle_tick());
    let campaigns = std::iter::from_fn(|| election.poll_output()).filter_map(|it| match it {
        ElectionOutput::Campaign { ballot } => Some(ballot.round),
        ElectionOutput::Heartbeat { .. } => None,
    });
    assert_eq!(campaigns.take(2).collect::<Vec<_>>(), [73, 74]);
}
