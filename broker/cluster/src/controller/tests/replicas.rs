//! Reassignment tests: operator requests, the steps of a reassignment, and drained brokers.

use std::collections::BTreeSet;

use synod_wire::messages::operate_cluster::{ClusterOperation as Operation, Outlook};

use super::{failover::Net, *};
use crate::controller::{
    admit, advance_replicas, begin_moves, change_replicas, operate,
    plan::{Move, Survey, plan},
    request::{Admit, AdvanceReplicas, ChangeReplicas, LedPartition, NewReplicas, Operate},
    request::{CreatePartitions, MorePartitions},
    unblock,
};
use crate::metadata::cordon::{REBALANCING, flag};
use crate::metadata::record::ConfigScope;
use crate::metadata::{AdminErrorKind as Kind, Membership, PartitionImage, ReplicaChange};

fn ids(brokers: &[u32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}

fn partition(net: &Net) -> &PartitionImage {
    &net.cluster.image.topic("t").unwrap().partitions[0]
}

pub(super) fn change(net: &mut Net, replicas: Option<&[i32]>) -> Option<Kind> {
    let replicas = replicas.map(<[i32]>::to_vec);
    let item = NewReplicas { topic: "t".into(), partition: 0, replicas };
    let request = ChangeReplicas { partitions: vec![item], may_change_count: true };
    let (records, outcomes) = change_replicas(&net.cluster.image, &request, &net.connectivity);
    net.cluster.take(records);
    kinds(&outcomes)[0]
}

/// The present leader says that the last step is through.
pub(super) fn advance(net: &mut Net) {
    let topic = net.cluster.image.topic("t").unwrap().id;
    let PartitionImage { leader, round, .. } = *partition(net);
    let partitions = vec![LedPartition { topic, partition: 0, round }];
    for (broker, round) in [(BrokerId(9), round), (leader, round - 1)] {
        let partitions = vec![LedPartition { round, ..partitions[0] }];
        let request = AdvanceReplicas { broker, partitions };
        let (records, _) = advance_replicas(&net.cluster.image, &request, &net.connectivity);
        assert!(records.is_empty(), "{broker} does not lead in round {round}");
    }
    let request = AdvanceReplicas { broker: leader, partitions };
    let (records, _) = advance_replicas(&net.cluster.image, &request, &net.connectivity);
    net.cluster.take(records);
}

#[test]
fn old_and_new_replicas_decide_together_before_the_new_ones_do_alone() {
    let mut net = Net::of(5).with_partition(&[1, 2, 3]);
    assert_eq!(change(&mut net, Some(&[4, 5, 3])), None);
    let steps = [
        (ids(&[1, 2, 3]), Some(ReplicaChange::Copying(ids(&[4, 5, 3])))),
        (ids(&[4, 5, 3]), Some(ReplicaChange::Joint(ids(&[1, 2, 3])))),
        (ids(&[4, 5, 3]), Some(ReplicaChange::Leaving(ids(&[1, 2])))),
        (ids(&[4, 5, 3]), None),
    ];
    let mut round = 1;
    for (replicas, step) in steps {
        let now = partition(&net);
        assert_eq!((&*now.replicas, now.change.as_deref()), (&*replicas, step.as_ref()));
        assert!(now.replicas.contains(&now.leader), "a voter leads");
        assert!(now.round > round || step.is_none(), "each set of voters has its own rounds");
        round = now.round;
        advance(&mut net);
    }
}

#[test]
fn leaving_leader_hands_over_to_the_preferred_one_even_if_that_leads_more() {
    let mut net = Net::of(4).with_partition(&[1, 2, 3]);
    let other = NewTopic { assignments: vec![(0, vec![2, 3, 4])], ..net.cluster.topic("other") };
    net.cluster.create(vec![other]).remove(0).unwrap();
    assert_eq!(change(&mut net, Some(&[2, 3, 4])), None);
    advance(&mut net);
    assert_eq!(partition(&net).leader, BrokerId(2));
}

#[test]
fn reassignment_can_be_cancelled_until_the_new_replicas_decide_alone() {
    for steps in 0..2 {
        let mut net = Net::of(4).with_partition(&[1, 2, 3]);
        assert_eq!(change(&mut net, None), Some(Kind::NoReassignment));
        change(&mut net, Some(&[4, 2, 3]));
        (0..steps).for_each(|_| advance(&mut net));
        assert_eq!(change(&mut net, None), None, "after {steps} steps");
        let now = partition(&net);
        assert_eq!(*now.replicas, *ids(&[1, 2, 3]));
        assert_eq!(now.change.as_deref(), Some(&ReplicaChange::Leaving(ids(&[4]))));
    }
}

fn ask(net: &mut Net, operation: Operation) -> Result<Outlook, Kind> {
    let request = Operate::new(operation, false);
    let (records, outcome) =
        operate(&net.cluster.image, &request, &net.cluster.context, &net.connectivity);
    net.cluster.take(records);
    outcome.map_err(|it| it.kind)
}

/// Founders whose version is raised.
fn founders(count: u32) -> Net {
    let mut net = Net::of(count);
    net.cluster.context.membership =
        Membership::of((1..=count).map(|id| (id, format!("d{id}"), format!("a:{id}")))).into();
    assert_eq!(ask(&mut net, Operation::Upgrade(Some(LEVEL + 1))), Err(Kind::InvalidVersion));
    assert_eq!(ask(&mut net, Operation::Upgrade(None)).unwrap().version, LEVEL);
    assert_eq!(ask(&mut net, Operation::Upgrade(Some(LEVEL - 1))), Err(Kind::InvalidVersion));
    net
}

/// A broker is lost, or is back; then the controller looks at what that blocks.
fn toggle(net: &mut Net, id: u32) {
    let known = net.cluster.image.broker(BrokerId(id)).unwrap();
    let (broker, incarnation) = (known.id, known.incarnation);
    net.cluster.take(vec![match known.lost {
        true => MetadataRecord::BrokerReturned { broker, incarnation },
        false => MetadataRecord::BrokerLost { broker, incarnation, is_stopping: false },
    }]);
    look(net);
}

fn look(net: &mut Net) {
    net.cluster.take(unblock(
        &net.cluster.image,
        &net.connectivity,
        &net.cluster.context,
        &Survey::default(),
        &[].into(),
    ));
}

#[test]
fn drain_moves_the_replicas_that_other_brokers_can_take() {
    let mut net = founders(4).with_topic(400, 3);
    let count = ask(&mut net, Operation::Drain(2)).unwrap().move_count;
    let mut moves = plan(&net.cluster.image, &Survey::default());
    assert!(moves.iter().all(|it| it.to.len() == 3 && !it.to.contains(&BrokerId(2))));
    let records = begin_moves(&net.cluster.image, &net.connectivity, &mut moves);
    assert!(!moves.is_empty() && records.len() + moves.len() == count, "some at a time");
    net.cluster.take(records);
    assert_eq!(
        begin_moves(&net.cluster.image, &net.connectivity, &mut moves),
        [],
        "the rest waits"
    );
    assert_eq!(ask(&mut net, Operation::Remove(2)), Err(Kind::InvalidRequest));
    let outlook = ask(&mut founders(3).with_topic(2, 3), Operation::Drain(2)).unwrap();
    assert_eq!((outlook.stuck_count, outlook.stranded_count), (2, 2));
}

#[test]
fn a_broker_whose_new_disk_never_comes_can_be_drained() {
    let mut net = founders(4).with_partition(&[1, 2, 3]);
    toggle(&mut net, 2);
    let outlook = ask(&mut net, Operation::Replace(2)).unwrap();
    assert_eq!((outlook.stuck_count, outlook.stranded_count), (1, 0), "it waits for the disk");
    let outlook = ask(&mut net, Operation::Drain(2)).unwrap();
    assert_eq!((outlook.stuck_count, &*outlook.moves[0].to), (0, &[1, 4, 3][..]));
}

#[test]
fn removal_dry_run_reports_the_drain_and_rejects_an_irreplaceable_voter() {
    let rehearse = |net: Net| {
        let operation = Operation::Remove(2);
        let request = Operate::new(operation, true);
        let (records, outlook) =
            operate(&net.cluster.image, &request, &net.cluster.context, &net.connectivity);
        assert_eq!(records, []);
        outlook.map(|it| it.move_count).map_err(|it| it.kind)
    };
    assert_eq!(rehearse(founders(4).with_partition(&[1, 2])), Ok(1));
    assert_eq!(rehearse(founders(3).with_partition(&[1, 2])), Err(Kind::InvalidRequest));
}

#[test]
fn an_observer_can_be_kept_from_ever_voting() {
    let mut net = founders(8);
    assert_eq!(ask(&mut net, Operation::Vote(8, false)).unwrap().voters, [1, 2, 3, 4, 5]);
    assert_eq!(net.cluster.image.membership().unwrap().numbered(8).unwrap().votes, Some(false));
}

#[test]
fn repeated_vote_command_writes_no_membership() {
    let mut net = founders(8);
    let request = Operate::new(Operation::Vote(8, true), false);
    let decide =
        |net: &Net| operate(&net.cluster.image, &request, &net.cluster.context, &net.connectivity);
    let (records, _) = decide(&net);
    assert_eq!(records.len(), 1);
    net.cluster.take(records);
    let (records, outlook) = decide(&net);
    assert_eq!((records, outlook.is_ok()), (Vec::new(), true));
}

#[test]
fn one_of_two_replicas_continues_alone_if_allowed_and_the_other_must_catch_up_first() {
    let mut net = founders(3).with_partition(&[2, 3]);
    toggle(&mut net, 2);
    assert_eq!(*partition(&net).replicas, *ids(&[2, 3]), "by default it needs both");
    toggle(&mut net, 2);
    let topic = net.cluster.image.topics().next().unwrap().id;
    net.cluster.take(vec![MetadataRecord::ConfigSet {
        resource: crate::metadata::record::ConfigScope::Topic(topic),
        name: "min.insync.replicas".into(),
        value: "1".into(),
    }]);
    toggle(&mut net, 2);
    assert_eq!((&*partition(&net).replicas, partition(&net).reassignment()), (&*ids(&[3]), None));
    assert_eq!(change(&mut net, None), Some(Kind::NoReassignment));
    toggle(&mut net, 2);
    for _ in 0..2 {
        toggle(&mut net, 3);
        assert_eq!(partition(&net).established(), ids(&[3]));
        assert_eq!(ask(&mut net, Operation::Replace(3)), Err(Kind::InvalidRequest));
        toggle(&mut net, 3);
        advance(&mut net);
    }
    toggle(&mut net, 3);
    assert_eq!(*partition(&net).replicas, *ids(&[2]));
}

#[test]
fn a_lost_majority_is_given_up_only_by_unsafe_recovery() {
    let mut net = founders(5).with_partition(&[3, 4, 5]);
    assert_eq!(ask(&mut net, Operation::Replace(3)), Err(Kind::InvalidRequest), "it runs");
    toggle(&mut net, 3);
    ask(&mut net, Operation::Replace(3)).unwrap();
    toggle(&mut net, 4);
    assert_eq!(ask(&mut net, Operation::Replace(4)), Err(Kind::InvalidRequest));
    assert_eq!(partition(&net).replicas.len(), 3);
    assert_eq!(ask(&mut net, Operation::UnsafeRecover(vec![4])).unwrap().losses[0].survivors, [5]);
    look(&mut net);
    assert_eq!(*partition(&net).replicas, *ids(&[5]));
}

#[test]
fn data_directory_ids_are_never_reused() {
    let mut net = founders(3);
    let join = |net: &mut Net, number, directory: &str| {
        let request = Admit {
            number,
            directory: directory.into(),
            address: format!("{directory}:1"),
            only_replaces: false,
        };
        let (records, outcome) = admit(&net.cluster.image, &request, &net.cluster.context);
        net.cluster.take(records);
        outcome.ok()?.members.iter().find(|it| it.address == request.address).map(|it| it.id)
    };
    assert_eq!([join(&mut net, None, "x"), join(&mut net, None, "x")], [Some(BrokerId(4)); 2]);
    assert_eq!(join(&mut net, Some(3), "y"), None, "the number is taken");
    assert_eq!(join(&mut net, Some(3), "d3"), None, "a copy from before its first start");
    let mut seen = BTreeSet::from([BrokerId(4)]);
    for (operation, directory) in
        [(Operation::Replace(4), "p"), (Operation::Remove(4), "q"), (Operation::Replace(4), "r")]
    {
        ask(&mut net, operation).unwrap();
        let id = join(&mut net, Some(4), directory).unwrap();
        assert!(id.number() == 4 && seen.insert(id), "{id:?}");
    }
    assert!(register_broker(&net.cluster.image, &registration(4, 1)).1.is_err());
    let older = RegisterBroker { level: LEVEL - 1, ..registration(3, 1) };
    assert!(register_broker(&net.cluster.image, &older).1.is_err());
}

#[test]
fn broker_awaits_its_vote_until_the_new_voters_decide_alone() {
    let awaiting = |count, membership: &Membership| {
        let image = Cluster::of(count).image;
        let ids = membership.ids().filter(|id| awaits_vote(&image, membership, *id));
        ids.map(BrokerId::number).collect::<Vec<_>>()
    };
    let members = |count| Membership::of((1..=count).map(|id| (id, String::new(), String::new())));
    let with_voters = |count, voters: &[u32]| Membership { voters: ids(voters), ..members(count) };
    assert_eq!(awaiting(2, &with_voters(2, &[1])), [0; 0], "two brokers keep one voter");
    assert_eq!(awaiting(3, &with_voters(3, &[1])), [2, 3]);
    assert_eq!(awaiting(4, &with_voters(4, &[1, 2, 3])), [0; 0]);
    assert_eq!(awaiting(5, &with_voters(5, &[1, 2, 3])), [4, 5]);

    let mut membership = members(3);
    membership.replace(&membership.members[1].clone());
    assert_eq!(awaiting(3, &membership), [2], "the lost disk still has the vote");
    membership.old_voters = std::mem::replace(&mut membership.voters, ids(&[1, 3]));
    membership.voters.extend(BrokerId(2).successor());
    assert_eq!(awaiting(3, &membership), [2], "the old voters are still needed");
    membership.old_voters.clear();
    assert_eq!(awaiting(3, &membership), [0; 0]);
}

/// A partition on brokers 1 and 2, and the rebalancer's records that move it to 1 and 3.
fn automatic_move() -> (Net, Vec<MetadataRecord>) {
    let mut net = founders(4).with_partition(&[1, 2]);
    ask(&mut net, Operation::Rebalance).unwrap();
    let key = net.cluster.image.topic_id("t").unwrap().partition(0);
    let mut moves = vec![Move { key, from: ids(&[1, 2]), to: ids(&[1, 3]), stuck: None }];
    let records = begin_moves(&net.cluster.image, &net.connectivity, &mut moves);
    assert_eq!(records.len(), 1);
    (net, records)
}

#[test]
fn automatic_move_is_dropped_if_an_operator_came_first() {
    let requests: [fn(&mut Net); 5] = [
        |net| assert_eq!(change(net, Some(&[1, 2])), None),
        |net| assert_eq!(change(net, Some(&[1, 2, 4])), None),
        |net| assert!(ask(net, Operation::Drain(3)).is_ok()),
        |net| assert!(ask(net, Operation::BeginMaintenance(3)).is_ok()),
        |net| {
            toggle(net, 3);
            ask(net, Operation::Remove(3)).unwrap();
        },
    ];
    for (index, request) in requests.into_iter().enumerate() {
        let (mut net, records) = automatic_move();
        let planned = net.cluster.image.clone();
        net.cluster = net.cluster.with_topic("unrelated", 1);
        assert_eq!(drop_outdated(&planned, &net.cluster.image, records.clone()), records);
        net.cluster.image = planned.clone();
        request(&mut net);
        assert_eq!(drop_outdated(&planned, &net.cluster.image, records), [], "request {index}");
    }
}

#[test]
fn failover_to_a_much_higher_round_does_not_restore_the_previous_replicas() {
    let mut net = founders(3).with_partition(&[1, 2]);
    let planned = net.cluster.image.clone();
    let failover = MetadataRecord::LeaderAssigned {
        topic: planned.topic_id("t").unwrap(),
        partition: 0,
        leader: BrokerId(1),
        round: 9,
        replicas: ids(&[1, 2]),
    };
    change(&mut net, Some(&[2, 1]));
    assert_eq!(drop_outdated(&planned, &net.cluster.image, vec![failover]), []);
}

#[test]
fn end_of_a_rebalance_does_not_cancel_the_next_one() {
    let (mut net, _) = automatic_move();
    let planned = net.cluster.image.clone();
    let end = vec![flag(ConfigScope::AllBrokers, REBALANCING, false)];
    assert_eq!(drop_outdated(&planned, &planned, end.clone()), end);
    ask(&mut net, Operation::Rebalance).unwrap();
    assert_eq!(drop_outdated(&planned, &net.cluster.image, end), []);
}

#[test]
fn operator_replaces_or_cancels_an_automatic_move_and_the_partition_stays_pinned() {
    let wanted: &[i32] = &[4, 2, 1];
    let cases = [(Some(wanted), 0..4, ids(&[4, 2, 1])), (None, 0..2, ids(&[1, 2]))];
    for (replicas, step_counts, expected) in cases {
        for step_count in step_counts {
            let (mut net, records) = automatic_move();
            net.cluster.take(records);
            (0..step_count).for_each(|_| advance(&mut net));
            assert_eq!(change(&mut net, replicas), None);
            (0..3).for_each(|_| advance(&mut net));
            assert_eq!(*partition(&net).replicas, *expected);
            assert!(partition(&net).is_pinned, "{replicas:?} after {step_count} steps");
        }
    }
}

/// The replay of an old log must build the same image as the snapshots in it.
#[test]
fn new_round_releases_a_pin_at_cluster_version_8() {
    let mut net = Net::of(3).with_partition(&[1]);
    net.cluster.take(vec![MetadataRecord::VersionRaised { version: 8 }]);
    change(&mut net, Some(&[2]));
    assert!(partition(&net).is_pinned);
    advance(&mut net);
    assert!(!partition(&net).is_pinned);
}

#[test]
fn partitions_added_during_a_reassignment_get_its_replication_factor() {
    for assignments in [None, Some(vec![vec![2, 3]])] {
        let mut net = founders(3).with_partition(&[1]);
        change(&mut net, Some(&[1, 2]));
        let topics = vec![MorePartitions { name: "t".into(), count: 2, assignments }];
        let request = CreatePartitions { topics, validate_only: false };
        let (records, _) = create_partitions(&net.cluster.image, &request, &net.cluster.context);
        net.cluster.take(records);
        assert_eq!(net.cluster.image.topic("t").unwrap().partitions[1].replicas.len(), 2);
    }
}

#[test]
fn replaced_disk_gets_no_replica_that_is_too_large_for_it() {
    let mut net = founders(3).with_partition(&[1, 2, 3]);
    toggle(&mut net, 2);
    ask(&mut net, Operation::Replace(2)).unwrap();
    let key = net.cluster.image.topic_id("t").unwrap().partition(0);
    let disk = disks::Disk { free_size: 1000, total_size: 1000, is_full: false };
    let mut survey = Survey::default();
    survey.disks.0.insert(BrokerId(2).successor().unwrap(), disk);
    for (size, lacks_space) in [(900, false), (1100, true)] {
        survey.sizes.insert(key, size);
        assert_eq!(plan(&net.cluster.image, &survey)[0].lacks_space(), lacks_space);
    }
}
