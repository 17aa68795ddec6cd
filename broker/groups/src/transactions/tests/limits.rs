//! Timeouts, expiry of idle ids, and memory limits.

use synod_cluster::config::{ByteSize, MemoryConfig};
use synod_replica::memory::Budgets;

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

const EIGHT_DAYS_MS: u64 = 8 * 24 * 60 * 60 * 1000;

#[test]
fn all_idle_ids_expire_within_seconds_except_those_used_again() {
    let mut lab = Lab::new();
    for number in 0..10_000 {
        lab.init(&format!("flink-{number}"), None);
        if number % 1000 == 999 {
            lab.step();
        }
    }
    let ids = |lab: &Lab| -> Vec<Str> {
        lab.coordinator.log().state().iter().map(|(id, _)| id.clone()).collect()
    };
    assert_eq!(ids(&lab).len(), 10_000);
    lab.pass(EIGHT_DAYS_MS);
    let used_again = ids(&lab).swap_remove(0);
    lab.initialized(&used_again).unwrap();
    (0..3).for_each(|_| lab.pass(1000));
    assert_eq!(ids(&lab), [used_again]);
}

#[test]
fn tombstones_of_long_ids_fit_into_a_batch() {
    let mut lab = Lab::new();
    for number in 0..100 {
        lab.initialized(&format!("{number:030000}")).unwrap();
    }
    let before = lab.log.len();
    lab.pass(EIGHT_DAYS_MS);
    let size: usize = lab.log[before..].iter().map(|it| it.key.as_ref().unwrap().len()).sum();
    assert!((1..1 << 20).contains(&size), "{size} bytes");
}

fn limited() -> (Lab, Budgets) {
    let (transactional_ids, open_transactions) = (ByteSize(10_000), ByteSize(10_000));
    let config = MemoryConfig { transactional_ids, open_transactions, ..MemoryConfig::default() };
    let (mut lab, budgets) = (Lab::new(), Budgets::new(&config));
    lab.coordinator = lab.coordinator.with_budgets(&budgets);
    (lab, budgets)
}

#[test]
fn new_ids_are_rejected_at_the_limit_until_idle_ones_expire() {
    let (mut lab, budgets) = limited();
    lab.initialized("old").unwrap();
    let mut flood: Vec<_> = (0..100).map(|it| lab.init(&format!("flood-{it}"), None)).collect();
    assert_eq!(lab.now(flood.pop().unwrap()), Err(TransactionError::TooManyIds));
    assert!((8_000..=10_000).contains(&budgets.transactional_ids.used()));
    let who = lab.initialized("old").unwrap();
    lab.added("old", who, &[1]).unwrap();
    let answer = lab.end("old", who, Outcome::Commit);
    assert_eq!(lab.now(answer), Ok(who));
    lab.mark_all();
    lab.pass(EIGHT_DAYS_MS);
    assert_eq!(budgets.all().map(|it| it.used()), [0; 8]);
    lab.initialized("new").unwrap();
}

#[test]
fn one_transaction_gets_half_of_the_budget_and_can_still_end() {
    let (mut lab, budgets) = limited();
    let [large, small] = ["large", "small"].map(|id| lab.initialized(id).unwrap());
    let added = (0..100).map(|partition| lab.added("large", large, &[partition]));
    assert_eq!(added.collect::<Result<Vec<_>, _>>(), Err(TransactionError::Busy));
    assert!((4_500..=5_000).contains(&budgets.open_transactions.used()));
    lab.added("small", small, &[1]).unwrap();
    let answer = lab.end("large", large, Outcome::Abort);
    assert_eq!(lab.now(answer), Ok(large));
}
