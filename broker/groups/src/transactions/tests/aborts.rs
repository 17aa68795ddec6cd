//! An operator's abort of one particular transaction.

use super::*;

impl Lab {
    /// Returns when the transaction began.
    fn open(&mut self, who: Producer) -> i64 {
        self.pass(1);
        let answer = self.add("a", who, &[1]);
        self.now(answer).expect("opened");
        self.now.wall_ms
    }

    fn abort(&mut self, started_ms: i64) -> Result<(), TransactionError> {
        let answer = self.ask(|reply| TransactionRequest::Abort("a".into(), started_ms, reply));
        self.now(answer)
    }
}

#[test]
fn abort_of_a_committed_transaction_spares_the_next_one_with_the_same_epoch() {
    let mut lab = Lab::new();
    assert_eq!(lab.abort(1), Err(TransactionError::InvalidState), "the id is unknown");
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("begun");
    let first_ms = lab.open(who);
    let answer = lab.end("a", who, Outcome::Commit);
    lab.now(answer).expect("committed");
    assert_eq!(lab.abort(first_ms), Err(TransactionError::InvalidState));
    lab.mark_all();
    lab.open(who);
    assert_eq!(lab.abort(first_ms), Err(TransactionError::InvalidState));
    let answer = lab.end("a", who, Outcome::Commit);
    assert_eq!(lab.now(answer), Ok(who));
}

#[test]
fn abort_fences_the_producer_and_can_be_repeated_until_the_markers_are_written() {
    let mut lab = Lab::new();
    let answer = lab.init("a", None);
    let who = lab.now(answer).expect("begun");
    let started_ms = lab.open(who);
    assert_eq!([lab.abort(started_ms), lab.abort(started_ms)], [Ok(()); 2]);
    assert_eq!(Vec::from_iter(lab.mark_all().iter().map(|it| it.outcome)), [Outcome::Abort]);
    let answer = lab.init("a", Some(who));
    assert_eq!(lab.now(answer), Err(TransactionError::Fenced));
}
