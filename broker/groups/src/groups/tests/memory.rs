//! Memory limits of groups.

use synod_cluster::config::{ByteSize, MemoryConfig};
use synod_replica::memory::{Budgets, Charge};

use super::*;
use crate::groups::request::EndTransaction;

const LIMIT: u64 = 100_000;

pub(super) fn limited() -> (Lab, Budgets) {
    let limit = ByteSize(LIMIT);
    let budgets =
        Budgets::new(&MemoryConfig { offsets: limit, members: limit, ..Default::default() });
    let mut lab = Lab::new();
    lab.coordinator = coordinator(AppliedState::default(), &lab.config).with_budgets(&budgets);
    lab.coordinator.log_mut().handle_leading();
    lab.coordinator.begin(1, lab.now);
    (lab, budgets)
}

/// A commit from outside the group.
fn commit(group: &str, index: i32, producer_id: Option<i64>) -> Commit {
    let claim = Claim { group: group.into(), ..claim(&Str::EMPTY, -1) };
    let offsets = vec![(partition("t", index), CommittedOffset::default())];
    Commit { claim, producer_id, offsets, ..Commit::default() }
}

fn send(lab: &mut Lab, commit: Commit) -> Result<(), GroupError> {
    lab.ask(|reply| GroupRequest::Commit(commit, reply)).now()?[0]
}

#[test]
fn flood_of_groups_is_rejected_while_existing_groups_commit_and_grow() {
    let (mut lab, budgets) = limited();
    send(&mut lab, commit("g", 0, None)).unwrap();
    // All arrive before the first is decided.
    lab.deciding = false;
    let flood = (0..200).map(|it| commit(&format!("flood-{it}"), 0, None));
    let flood: Vec<_> = flood.map(|it| lab.ask(|reply| GroupRequest::Commit(it, reply))).collect();
    lab.deciding = true;
    lab.step();
    let last = flood.into_iter().map(Waiting::now).next_back();
    assert_eq!(last, Some(Ok(vec![Err(GroupError::TooManyGroups)])));
    assert!((LIMIT / 2..LIMIT * 3 / 4).contains(&budgets.offsets.used()));
    assert_eq!(send(&mut lab, commit("new", 0, Some(7))), Err(GroupError::TooManyGroups));
    let joined = lab.send_join(Join { group: "new".into(), ..join("") }).now();
    assert_eq!(joined.error, Some(GroupError::TooManyGroups));
    assert_eq!(send(&mut lab, commit("g", 1, None)), Ok(()));
    lab.delete(&["flood-0", "flood-1", "flood-2"]);
    assert_eq!(send(&mut lab, commit("new", 0, None)), Ok(()));
}

#[test]
fn existing_group_rebalances_and_commits_when_the_offsets_budget_is_exceeded() {
    let (mut lab, budgets) = limited();
    send(&mut lab, commit("g", 0, None)).unwrap();
    let after_failover = Charge::new(&budgets.offsets);
    after_failover.set(2 * LIMIT);
    assert_eq!(send(&mut lab, commit("g", 1, None)), Err(GroupError::Busy));
    assert_eq!(send(&mut lab, commit("g", 0, Some(7))), Ok(()));
    let members = lab.stable(3);
    assert_eq!(lab.send_commit(&members[0], 5).now(), Ok(vec![Ok(())]));
}

#[test]
fn one_group_gets_half_of_the_members_budget() {
    let (mut lab, budgets) = limited();
    let errors: Vec<_> = (0..100).map(|_| lab.send_join(join("")).now().error).collect();
    assert_eq!(errors.last(), Some(&Some(GroupError::Busy)));
    assert!(budgets.members.used().abs_diff(LIMIT / 2) < 2000);
    let other = lab.send_join(Join { group: "other".into(), ..join("") }).now();
    assert_eq!(other.error, Some(GroupError::MemberIdRequired));
    lab.pass(11_000);
    assert_eq!(budgets.members.used(), 0);
}

#[test]
fn oversized_assignment_is_rejected() {
    let (mut lab, _) = limited();
    let (id, waiting) = lab.send_new_join();
    lab.pass(4_000);
    let leader = claim(&id, joined(&waiting.now()).generation);
    let assignment = "a".repeat(LIMIT as usize).leak();
    let synced = lab.send_sync(leader, &[(&id, assignment)]);
    lab.pass(100);
    assert_eq!(synced.now().err(), Some(GroupError::Busy));
}

#[test]
fn all_memory_is_freed_with_its_state_or_its_coordinator() {
    let (mut lab, budgets) = limited();
    let used = || budgets.all().map(|it| it.used());
    let members = lab.stable(2);
    lab.send_commit(&members[0], 5).now().unwrap();
    send(&mut lab, commit("g", 1, Some(7))).unwrap();
    assert_eq!(used().map(|it| it > 0), [false, true, true, false, true, false, false, false]);
    let end = EndTransaction { producer_id: 7, is_commit: true, marker: 1 };
    lab.ask(|reply| GroupRequest::EndTransaction(end, reply)).now().unwrap();
    for member in &members {
        lab.send_leave(&member.member).now().unwrap();
    }
    lab.delete(&["g"]);
    assert_eq!(used(), [0; 8]);
    lab.stable(1);
    lab.take_over();
    assert_eq!(used(), [0; 8]);
}
