//! Lease expiry tests.

use synod_cluster::state_log::NotDone;
use synod_etcd::messages::{LeaseKeepAliveRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest};

use super::*;
use crate::limits::ADOPTED_LEASES;

impl Leader {
    fn left(&mut self, id: i64) -> i64 {
        self.ask::<LeaseResponse>(LeaseTimeToLiveRequest { id, keys: false }).unwrap().ttl
    }

    fn renew(&mut self, id: i64) -> i64 {
        self.ask::<LeaseResponse>(LeaseKeepAliveRequest { id }).unwrap().ttl
    }
}

#[test]
fn a_lease_ends_on_time_with_its_keys_however_the_wall_clock_jumps() {
    let mut leader = Leader::new();
    leader.grant(1, 10);
    for (key, lease) in [("a", 1), ("b", 1), ("freed", 1), ("freed", 0)] {
        leader.put(key, 0, lease).unwrap();
    }
    for wall_ms in [1 << 50, -1] {
        assert_eq!(leader.renew(1), 10);
        leader.now.wall_ms = wall_ms;
        leader.pass(9);
    }
    assert_eq!((leader.left(1), leader.store().totals.key_count), (1, 3));
    leader.pass(1);
    assert_eq!(
        (leader.left(1), leader.store().totals.key_count, leader.store().revision()),
        (-1, 1, 6)
    );
}

#[test]
fn new_leader_resumes_the_remaining_ttl_unless_the_lease_was_renewed() {
    let mut leader = Leader::new();
    leader.grant(1, 300);
    leader.grant(2, 300);
    leader.pass(130);
    leader.renew(2);
    leader.next_round();
    assert_eq!((leader.left(1), leader.left(2)), (180, 300));
}

#[test]
fn late_renewal_expires_the_lease_permanently() {
    let mut leader = Leader::new();
    leader.grant(1, 2);
    leader.now.mono_ms += 2000;
    assert_eq!(leader.renew(1), 0);
    leader.next_round();
    assert_eq!(leader.left(1), -1);
}

#[test]
fn expiry_spares_a_new_lease_of_the_same_id() {
    let mut leader = Leader::new();
    leader.grant(1, 2);
    leader.pass(1);
    leader.send(LeaseRevokeRequest { id: 1 });
    leader.send(LeaseGrantRequest { id: 1, ttl: 60 });
    leader.pass(1);
    assert_eq!(leader.left(1), 60);
}

#[test]
fn grant_interrupted_by_a_failover_is_not_retried_and_its_lease_expires() {
    let (mut leader, grant) = (Leader::new(), Ask::Grant(LeaseGrantRequest { id: 1, ttl: 5 }));
    let outcome = leader.send(grant.clone());
    let proposal = leader.service.poll_proposal().unwrap();
    leader.service.log_mut().handle_lost_leadership();
    assert_eq!(outcome.try_recv().unwrap().into_answer(), Error::LEADER_CHANGED.into());
    assert!(!grant.may_repeat(&Error::LEADER_CHANGED));
    leader.service.handle_decided(0, &proposal.records).unwrap();
    leader.next_round();
    assert_eq!(leader.left(1), 5);
    leader.pass(5);
    assert_eq!(leader.left(1), -1);
}

#[test]
fn full_disk_rejects_writes_and_postpones_expiry() {
    let mut leader = Leader::new();
    leader.grant(1, 2);
    leader.now.mono_ms += 2000;
    leader.service.handle_tick(leader.now);
    let outcome = leader.send(put("a", 0, 0));
    leader.service.poll_proposal().unwrap();
    leader.service.handle_refused(NotDone::DiskFull);
    assert_eq!(outcome.try_recv().unwrap().into_answer(), Error::NO_SPACE.into());
    assert!(!leader.decide(), "it does not spin");
    leader.pass(1);
    assert_eq!((leader.left(1), leader.store().totals.key_count), (-1, 0));
}

#[test]
fn requests_are_served_while_many_leases_expire() {
    let mut leader = Leader::new();
    (1..=ADOPTED_LEASES as i64 + 1).for_each(|id| leader.grant(id, 2));
    leader.next_round();
    leader.pass(1);
    leader.now.mono_ms += 1000;
    leader.service.handle_tick(leader.now);
    assert!(leader.decide());
    let outcome = leader.send(put("a", 0, 0));
    assert!(leader.decide() && outcome.try_recv().is_ok());
    assert!(leader.store().totals.lease_count as usize > ADOPTED_LEASES * 9 / 10);
    while leader.decide() {}
    assert_eq!(leader.store().totals.lease_count, 0);
}

#[test]
#[ignore = "manual: takes a minute"]
fn a_million_leases_are_listed_adopted_and_ended() {
    const COUNT: usize = 1_000_000;
    let mut leader = Leader::new();
    (1..=COUNT as i64).for_each(|id| leader.grant(id, 100));
    let outcome = leader.send(synod_etcd::messages::LeaseLeasesRequest::default());
    leader.decide();
    let Ok(Outcome::Long(list)) = outcome.try_recv() else { panic!("listed on the shard") };
    let listed: synod_etcd::messages::LeaseLeasesResponse = list().into_result().unwrap();
    assert_eq!(listed.leases.len(), COUNT);
    leader.next_round();
    leader.pass(99);
    assert_eq!(leader.store().totals.lease_count, COUNT as u64);
    leader.pass(1);
    assert_eq!(leader.store().totals.lease_count, 0);
}
