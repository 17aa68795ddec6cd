//! Timeouts, expiry of idle ids, and memory limits.

use super::*;

impl Lab {
    fn initialized(&mut self, id: &str) -> Result<Producer, TransactionError> {
        let answer = self.init(id, None);
        self.now(answer)
    }

    fn added(&mut self, id: &str, who: Producer, to: &[i32]) -> Result<u64, TransactionError> {
        let answer = self.add(id, who, to);
        self.now(answer)
    }
}

#[test]
fn transaction_timeout_keeps_running_across_coordinators() {
    let mut lab = Lab::new();
    let who = lab.initialized("a").unwrap();
    lab.added("a", who, &[1]).unwrap();
    for _ in 0..2 {
        lab.pass(29_000);
        // Each broker has its own monotonic clock.
        lab.now.mono_ms = 0;
        lab.take_over();
    }
    lab.pass(1_999);
    assert_eq!(lab.phase("a"), Phase::Ongoing);
    lab.pass(1);
    assert_eq!(lab.phase("a"), Phase::Prepared(Outcome::Abort));
}

#[test]
fn coordinator_with_a_slow_clock_waits_one_timeout_at_most() {
    let mut lab = Lab::new();
    let who = lab.initialized("a").unwrap();
    lab.added("a", who, &[1]).unwrap();
    lab.now.wall_ms -= 1_000_000_000;
    lab.take_over();
    lab.pass(59_999);
    assert_eq!(lab.phase("a"), Phase::Ongoing);
    lab.pass(1);
    assert_eq!(lab.phase("a"), Phase::Prepared(Outcome::Abort));
}
