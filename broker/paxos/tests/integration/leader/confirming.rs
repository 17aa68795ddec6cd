//! Leadership checks: a quorum must confirm the check's ballot and number.

use synod_paxos::{Confirm, Confirmed};

use super::*;

fn confirm(number: u64) -> Message {
    Message::Confirm(Confirm { ballot: b5(), number })
}

fn confirmed(number: u64) -> Message {
    Message::Confirmed(Confirmed { ballot: b5(), number })
}

/// Drains the outputs and returns the messages with their receivers.
fn sent(replica: &mut Replica) -> Vec<(NodeId, Message)> {
    let sends = outputs(replica).into_iter().filter_map(|output| match output {
        Output::Send { to, message, .. } => Some((to, message)),
        _ => None,
    });
    sends.collect()
}

#[test]
fn check_is_confirmed_by_a_quorum_of_responses_to_it() {
    let mut replica = leader();
    assert_eq!(replica.confirmed(), 0);
    assert_eq!(replica.handle_confirm(), Ok(1));
    assert_eq!(sent(&mut replica), [(B, confirm(1)), (C, confirm(1))]);
    assert_eq!(replica.confirmed(), 0, "the leader alone is not a quorum");
    assert_eq!(replica.handle_confirm(), Ok(2));
    outputs(&mut replica);
    take(&mut replica, B, confirmed(1));
    assert_eq!(replica.confirmed(), 1, "the response may predate the second check");
    take(&mut replica, C, confirmed(2));
    assert_eq!(replica.confirmed(), 2);
    take(&mut replica, B, confirmed(1));
    assert_eq!(replica.confirmed(), 2, "a late response does not lower the number");
}

#[test]
fn unconfirmed_check_is_resent_on_the_next_tick() {
    let mut replica = leader();
    assert_eq!(replica.handle_confirm(), Ok(1));
    outputs(&mut replica);
    replica.handle_tick();
    let asked = sent(&mut replica);
    assert!(asked.contains(&(B, confirm(1))) && asked.contains(&(C, confirm(1))), "{asked:?}");
    take(&mut replica, C, confirmed(1));
    replica.handle_tick();
    let asked = sent(&mut replica);
    assert!(!asked.iter().any(|(_, message)| matches!(message, Message::Confirm(_))), "{asked:?}");
}

#[test]
fn a_superseded_leader_is_never_confirmed() {
    let mut replica = leader();
    assert_eq!(replica.handle_confirm(), Ok(1));
    take(&mut replica, B, Message::Nack(Nack { ballot: b5(), promised: ballot(6, C.0) }));
    take(&mut replica, C, confirmed(1));
    assert_eq!(replica.confirmed(), 0);
    assert!(matches!(replica.handle_confirm(), Err(ProposeError::NotLeader { .. })));
}

#[test]
fn confirmations_of_another_ballot_or_an_unsent_check_are_ignored() {
    let mut replica = leader();
    take(&mut replica, B, confirmed(9));
    assert_eq!(replica.handle_confirm(), Ok(1));
    assert_eq!(replica.confirmed(), 0, "a check cannot be confirmed before it starts");
    let other = Confirmed { ballot: ballot(4, ME.0), number: 1 };
    take(&mut replica, B, Message::Confirmed(other));
    take(&mut replica, NodeId(9), confirmed(1));
    assert_eq!(replica.confirmed(), 0);
}

#[test]
fn voter_rejects_confirm_for_any_ballot_but_the_promised_one() {
    let mut replica = leader();
    let other = |round| Message::Confirm(Confirm { ballot: ballot(round, C.0), number: 7 });
    for round in [4, 6] {
        // Round 4 is below the promised round; round 6 is above it and was never promised.
        take(&mut replica, C, other(round));
        let refused = sent(&mut replica);
        assert!(matches!(refused.as_slice(), [(C, Message::Nack(_))]), "{refused:?}");
    }
}
