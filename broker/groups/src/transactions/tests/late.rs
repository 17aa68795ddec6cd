//! EndTxn requests that arrive after their transaction has ended.

use super::*;

#[test]
fn late_end_is_also_rejected_by_a_new_coordinator() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("begun");
    let end = |lab: &mut Lab, connection| {
        let end = End { who, outcome: Outcome::Commit, connection, next: Next::SameEpoch };
        let answer = lab.ask(|reply| TransactionRequest::End("a".into(), end, reply));
        lab.now(answer).err()
    };
    lab.take_over();
    let answer =
        lab.ask(|reply| TransactionRequest::Add("a".into(), who, [on(1)].into(), 5, reply));
    lab.now(answer).expect("added");
    assert_eq!(end(&mut lab, 3), Some(TransactionError::Concurrent));
    lab.take_over();
    let again = Some(TransactionError::Concurrent);
    assert_eq!([3, 4, 5, 5].map(|it| end(&mut lab, it)), [again, again, again, None]);
}

#[test]
fn late_end_is_rejected_after_a_late_add_of_the_same_connection() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("begun");
    let add = |lab: &mut Lab, connection| {
        let add =
            |reply| TransactionRequest::Add("a".into(), who, [on(1)].into(), connection, reply);
        let answer = lab.ask(add);
        lab.now(answer).expect("added");
    };
    let abort = |lab: &mut Lab, connection| {
        let end = End { who, outcome: Outcome::Abort, connection, next: Next::SameEpoch };
        let answer = lab.ask(|reply| TransactionRequest::End("a".into(), end, reply));
        lab.now(answer).err()
    };
    add(&mut lab, 5);
    add(&mut lab, 3);
    assert_eq!(abort(&mut lab, 3), Some(TransactionError::Concurrent));
    lab.take_over();
    add(&mut lab, 3);
    assert_eq!(abort(&mut lab, 3), Some(TransactionError::Concurrent), "a new coordinator");
    assert_eq!(abort(&mut lab, 3), None, "its client still waits");
}
