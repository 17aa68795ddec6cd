//! Planned moves of leadership.

use super::{failover::Net, *};
use crate::controller::{
    elect_leaders,
    pacing::Pacing,
    request::{ElectLeaders, LedPartition, ReturnLeadership, ShutDown, SlowLeader},
    return_leadership, shut_down, slow_leaders,
};
use crate::failure_detection::link_history::CALM_TICKS;
use crate::metadata::AdminErrorKind as Kind;
use crate::metadata::cordon::{MAINTENANCE, flag};
use crate::metadata::record::ConfigScope;

fn incarnation() -> IncarnationId {
    IncarnationId([1; 16])
}

/// Brokers 1 to 3, partition 0 of "t" on 2, 3, 1 and led by 3, all healthy again.
fn moved() -> Net {
    let mut net = Net::of(3).with_partition(&[2, 3, 1]);
    assign_leader(&mut net, 3);
    net.pass(CALM_TICKS);
    net
}

fn assign_leader(net: &mut Net, leader: u32) {
    let topic = net.cluster.image.topic("t").unwrap();
    let replicas = topic.partitions[0].replicas.to_vec();
    let (topic, leader, round) = (topic.id, BrokerId(leader), net.round() + 1);
    net.cluster.take(vec![MetadataRecord::LeaderAssigned {
        topic,
        partition: 0,
        leader,
        round,
        replicas,
    }]);
}

fn nominate(net: &Net, broker: u32, round: u32) -> ReturnLeadership {
    let topic = net.cluster.image.topic("t").unwrap().id;
    let one = LedPartition { topic, partition: 0, round };
    // Named twice it moves once; one that does not exist does not matter.
    let absent = LedPartition { partition: 9, ..one };
    ReturnLeadership { broker: BrokerId(broker), partitions: vec![one, one, absent] }
}

#[test]
fn a_nominated_preferred_leader_gets_its_partition_back() {
    let mut net = moved();
    for (broker, round) in [(3, 1), (1, 2), (2, 2)] {
        let request = nominate(&net, broker, round);
        let (records, _) = return_leadership(&net.cluster.image, &request, &net.connectivity);
        assert!(records.is_empty(), "{broker} {round}: not the leader of now");
    }
    let request = nominate(&net, 3, 2);
    let (records, _) = return_leadership(&net.cluster.image, &request, &net.connectivity);
    assert_eq!(records.len(), 1);
    net.cluster.take(records);
    assert_eq!((net.leader(), net.round()), (2, 3));
}

#[test]
fn preferred_leader_that_just_returned_or_is_cut_off_waits() {
    let mut net = moved();
    net.cut(2, 1);
    net.cut(2, 3);
    net.pass(30);
    let request = nominate(&net, 3, 2);
    let (records, _) = return_leadership(&net.cluster.image, &request, &net.connectivity);
    assert!(records.is_empty(), "cut off");
    let mut net = moved();
    net.kill(2);
    net.pass(15);
    net.heal();
    net.pass(30);
    assert!(net.cluster.image.is_live(BrokerId(2)));
    assert!(net.connectivity.steady_ticks(BrokerId(2)) < CALM_TICKS);
    let request = nominate(&net, 3, 2);
    let (records, _) = return_leadership(&net.cluster.image, &request, &net.connectivity);
    assert!(records.is_empty(), "back since a moment ago");
}

#[test]
fn preferred_leader_with_flapping_links_waits_until_the_link_history_expires() {
    // To the controller, or between replicas, where the controller itself is none.
    for (links, replicas) in [([(2, 1), (2, 1)], [2, 3, 1]), ([(2, 3), (2, 4)], [2, 3, 4])] {
        let mut net = Net::of(4).with_partition(&replicas);
        assign_leader(&mut net, 3);
        for _ in 0..2 {
            links.iter().for_each(|(a, b)| net.cut(*a, *b));
            net.pass(15);
            net.heal();
            net.pass(150);
        }
        let (leader, round) = (net.leader(), net.round());
        assert_eq!(leader, 3);
        let returned = |net: &Net| {
            let request = nominate(net, leader, round);
            return_leadership(&net.cluster.image, &request, &net.connectivity).0.len()
        };
        assert_eq!(returned(&net), 0, "{links:?}: lost twice within a minute");
        net.pass(1_200);
        assert_eq!(returned(&net), 1, "{links:?}");
    }
}

#[test]
fn stopping_broker_hands_over_leadership_evenly_and_is_marked_lost() {
    let mut net = Net::of(4).with_topic(40, 3);
    let request = ShutDown { broker: BrokerId(2), incarnation: incarnation() };
    let (records, outcome) = shut_down(&net.cluster.image, &request, &net.connectivity);
    outcome.unwrap();
    net.cluster.take(records);
    let leads = net.leads();
    assert_eq!(leads[1], 0, "{leads:?}");
    let others = [leads[0], leads[2], leads[3]];
    assert!(others.iter().max().unwrap() - others.iter().min().unwrap() <= 2, "{leads:?}");
    assert!(!net.cluster.image.is_live(BrokerId(2)));
    // Said twice it changes nothing more; another incarnation cannot say it.
    let (records, outcome) = shut_down(&net.cluster.image, &request, &net.connectivity);
    assert_eq!((records, outcome), (vec![], Ok(())));
    let request = ShutDown { incarnation: IncarnationId([9; 16]), ..request };
    let (records, outcome) = shut_down(&net.cluster.image, &request, &net.connectivity);
    assert_eq!((records, outcome.unwrap_err().kind), (vec![], Kind::StaleIncarnation));
}

#[test]
fn stopping_broker_stays_lost_under_a_controller_that_has_not_seen_its_request() {
    let mut net = Net::of(3).with_topic(3, 3);
    let request = ShutDown { broker: BrokerId(2), incarnation: incarnation() };
    let (records, _) = shut_down(&net.cluster.image, &request, &net.connectivity);
    net.cluster.take(records);
    net.pass(100);
    assert!(net.cluster.image.broker(BrokerId(2)).is_some_and(|it| it.lost && it.is_stopping));
}

#[test]
fn partition_without_another_eligible_leader_is_not_handed_over() {
    let mut net = Net::of(3).with_partition(&[2]);
    let request = ShutDown { broker: BrokerId(2), incarnation: incarnation() };
    let (records, _) = shut_down(&net.cluster.image, &request, &net.connectivity);
    net.cluster.take(records);
    assert_eq!((net.leader(), net.round()), (2, FIRST_ROUND));
}

fn elect(net: &mut Net, preferred: bool, names: Option<&[(&str, i32)]>) -> Vec<Option<Kind>> {
    let partitions =
        names.map(|names| names.iter().map(|(name, index)| ((*name).into(), *index)).collect());
    let request = ElectLeaders { preferred, partitions, in_sync: None };
    let (records, outcomes) = elect_leaders(&net.cluster.image, &request, &net.connectivity);
    net.cluster.take(records);
    outcomes.into_iter().map(|it| it.outcome.err().map(|error| error.kind)).collect()
}

#[test]
fn an_operator_moves_leaders_to_the_preferred_replicas() {
    let mut net = moved();
    let names: &[_] = &[("t", 0), ("t", 0), ("t", 1), ("t", -1), ("u", 0)];
    let unknown = Some(Kind::UnknownTopic);
    let outcomes = elect(&mut net, true, Some(names));
    assert_eq!(outcomes, [None, unknown, unknown, unknown]);
    assert_eq!((net.leader(), net.round()), (2, 3));
    let outcomes = elect(&mut net, true, Some(&[("t", 0)]));
    assert_eq!(outcomes, [Some(Kind::ElectionNotNeeded)]);
    assert_eq!(elect(&mut net, true, None), [], "of all only what was moved");
    assign_leader(&mut net, 1);
    assert_eq!(elect(&mut net, true, None), [None]);
    assert_eq!(net.leader(), 2);
}

#[test]
fn unavailable_preferred_replica_is_not_elected() {
    let mut net = moved();
    net.kill(2);
    net.pass(30);
    let outcomes = elect(&mut net, true, Some(&[("t", 0)]));
    assert_eq!(outcomes, [Some(Kind::PreferredLeaderNotAvailable)]);
    assert_eq!((net.leader(), net.round()), (3, 2));
}

#[test]
fn unclean_election_still_requires_a_majority() {
    let mut net = moved();
    let outcomes = elect(&mut net, false, Some(&[("t", 0)]));
    assert_eq!(outcomes, [Some(Kind::ElectionNotNeeded)]);
    // No majority is left: there is nothing to gain.
    net.kill(2);
    net.kill(3);
    net.pass(30);
    let outcomes = elect(&mut net, false, Some(&[("t", 0)]));
    assert_eq!(outcomes, [Some(Kind::EligibleLeadersNotAvailable)]);
    assert_eq!((net.leader(), net.round()), (3, 2));
}

#[test]
fn preferred_replica_is_elected_only_if_it_is_in_sync() {
    let net = moved();
    let topic = net.cluster.image.topic_id("t").unwrap();
    for (broker, error) in [(1, Some(Kind::PreferredLeaderNotAvailable)), (2, None)] {
        let in_sync = Some([(topic, 0, BrokerId(broker))].into());
        let request = ElectLeaders { preferred: true, partitions: None, in_sync };
        let (records, outcomes) = elect_leaders(&net.cluster.image, &request, &net.connectivity);
        assert_eq!(outcomes[0].outcome.as_ref().err().map(|error| error.kind), error);
        assert_eq!(records.is_empty(), error.is_some());
    }
}

#[test]
fn preferred_replica_in_maintenance_is_not_elected() {
    let mut net = moved();
    net.cluster.take(vec![flag(ConfigScope::Broker(BrokerId(2)), MAINTENANCE, true)]);
    assert_eq!(elect(&mut net, true, None), [Some(Kind::PreferredLeaderNotAvailable)]);
}

/// The second at which broker 2 loses its partition, if these brokers report once a second.
fn second_of_relief(mut net: Net, reporters: impl Fn(u32) -> &'static [u32]) -> Option<u32> {
    let mut pacing = Pacing::default();
    let topic = net.cluster.image.topic("t").unwrap().id;
    (0..20).find(|second| {
        for broker in reporters(*second) {
            let partitions = vec![LedPartition { topic, partition: 0, round: 1 }];
            let mut report = SlowLeader { broker: BrokerId(*broker), partitions };
            let image = &net.cluster.image;
            slow_leaders::select(image, &mut report, &net.connectivity, &mut pacing);
            let records = slow_leaders::relieve(image, &report, &net.connectivity);
            net.cluster.take(records);
        }
        (0..20).for_each(|_| pacing.handle_tick());
        net.leader() != 2
    })
}

#[test]
fn slow_leader_is_relieved_only_if_that_lasts_and_a_majority_is_well_without_it() {
    let net = |replicas| Net::of(3).with_partition(replicas);
    assert_eq!(second_of_relief(net(&[2, 3, 1]), |_| &[2]), Some(4));
    let now_and_then = |second| if second % 4 < 3 { &[2][..] } else { &[] };
    assert_eq!(second_of_relief(net(&[2, 3, 1]), now_and_then), None);
    assert_eq!(second_of_relief(net(&[2, 3, 1]), |_| &[3, 2]), None, "a follower is slow too");
    assert_eq!(second_of_relief(net(&[2, 3]), |_| &[2]), None, "both replicas are needed");
    let mut degraded = net(&[2, 3, 1]);
    degraded.kill(3);
    degraded.pass(30);
    assert_eq!(second_of_relief(degraded, |_| &[2]), None, "a follower is down");
}
