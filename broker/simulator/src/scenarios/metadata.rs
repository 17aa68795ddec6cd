//! Scenarios with controller elections, voter changes and failing state logs.

use std::ops::Range;

use synod_cluster::controller::request::{ChangeReplicas, NewReplicas, Operate};
use synod_cluster::controller::{Ask, ControllerRequest};
use synod_cluster::metadata::MetadataImage;
use synod_cluster::metadata::cordon::REBALANCING;
use synod_cluster::metadata::record::ConfigScope;
use synod_log::key::PartitionKey;
use synod_paxos::Role;
use synod_replica::metadata_quorum::METADATA_KEY;
use synod_wire::messages::operate_cluster::ClusterOperation;

use super::run_scenario;
use crate::agenda::{MS, Micros, SECOND};
use crate::cluster::process::{Input, machine_of};
use crate::faults::plan::{Fault, StorageFault};
use crate::options::Options;
use crate::workloads::admin::create_with;
use crate::workloads::groups::OFFSETS_ID;
use crate::world::{Event, World};

impl World {
    /// Runs until the cluster is idle, and returns the controller.
    pub(super) fn settle(&mut self) -> usize {
        self.run_until(self.now + 3 * SECOND).unwrap();
        self.controller_broker().expect("a controller")
    }

    /// Gives the controller all requests in one turn.
    fn ask_controller(&mut self, asks: impl IntoIterator<Item = Ask>) {
        let inputs = asks.into_iter().map(|ask| Input::Ask(ControllerRequest::new(ask).0));
        self.turn(self.controller_broker().expect("a controller"), inputs.collect()).unwrap();
    }

    /// The broker that the newest metadata names as the controller.
    fn recorded_controller(&self) -> Option<usize> {
        self.controller.image().controller_id().map(|it| machine_of(it.0))
    }
}

fn set_votes(brokers: Range<usize>, votes: bool) -> impl Iterator<Item = Ask> {
    let operations = brokers.map(move |broker| ClusterOperation::Vote(broker as i32 + 1, votes));
    operations.map(|it| Ask::Operate(Operate::new(it, false)))
}

fn has_voters(image: &MetadataImage, brokers: Range<usize>) -> bool {
    image.membership().is_some_and(|it| it.voters.iter().map(|id| machine_of(id.0)).eq(brokers))
}

/// Outgoing voters may not campaign, and the new ones still consider themselves observers.
#[test]
fn controller_is_elected_after_all_new_voters_missed_their_addition() {
    const OLD: Range<usize> = 0..3;
    const NEW: Range<usize> = 3..6;
    let knows = |world: &World, broker: usize| {
        has_voters(&world.machines[broker].process.as_ref().unwrap().image(), NEW)
    };
    run_scenario(&Options { partition_count: 1, ..Options::calm(6, 3) }, |world| {
        world.settle();
        world.ask_controller(set_votes(NEW, false));
        world.reach("the first three brokers vote", |it| has_voters(it.controller.image(), OLD));
        let controller = world.settle();
        world.ask_controller(set_votes(NEW, true).chain(set_votes(OLD, false)));
        world.reach("the change is decided", |it| knows(it, controller));
        let membership = world.controller.image().membership().unwrap();
        assert!(membership.old_voters.iter().map(|id| machine_of(id.0)).eq(OLD));

        world.network.cut(&NEW.map(|to| (controller, to)).collect::<Vec<_>>());
        world.agenda.retain(|event| match event {
            Event::Input { broker, input: Input::Packet(..), .. } => OLD.contains(broker),
            _ => true,
        });
        let informed = |world: &World| (0..6).filter(|it| knows(world, *it)).collect::<Vec<_>>();
        world.reach("only the old voters know it", |it| informed(it) == Vec::from_iter(OLD));
        world.end(controller, true, None);
        world.reach("a new voter is the controller", |world| {
            world.recorded_controller().is_some_and(|it| NEW.contains(&it))
        });
    });
}

/// The log rejects the controller's first record for as long as the quorum counts as lost.
#[test]
fn leader_that_becomes_ready_without_a_quorum_becomes_the_controller() {
    let unready_leader = |world: &World| {
        let role = |broker| world.replica(broker, METADATA_KEY).map(|it| it.role());
        (0..3).find(|it| matches!(role(*it), Some(Role::Leader { ready: false, .. })))
    };
    run_scenario(&Options::calm(3, 3), |world| {
        let old = world.settle();
        world.end(old, false, None);
        world.reach("a successor is elected", |it| unready_leader(it).is_some());
        let leader = unready_leader(world).unwrap();
        let follower = (0..3).find(|it| ![old, leader].contains(it)).unwrap();
        world.machines[follower].paused_until = Micros::MAX;
        world.reach_replica((leader, METADATA_KEY), "the quorum is lost", |it| {
            matches!(it.role(), Role::Leader { ready: false, quorum: false, .. })
        });
        world.machines[follower].paused_until = world.now;
        world.agenda.add(world.now, Event::Wake { broker: follower });
        let replica = world.reach_replica((leader, METADATA_KEY), "it is ready first", |it| {
            matches!(it.role(), Role::Leader { ready: true, quorum: false, .. })
        });
        let round = replica.ballot().round;
        world.reach("it is the controller in that round", |world| {
            world.controller.image().controller_round() == Some(round)
        });
    });
}

#[test]
fn controller_recovers_from_a_failed_write_or_sync_of_the_metadata_log() {
    for fault in [StorageFault::Write, StorageFault::Sync] {
        run_scenario(&Options::calm(3, 3), |world| {
            let broker = world.settle();
            world.strike(Fault::Storage { broker, fault });
            world.ask_controller([create_with(([7; 16], "new", 1, 3), &[])]);
            world.reach("the controller has stopped", |it| !it.machines[broker].is_up());
        });
    }
}

#[test]
fn replay_that_fails_in_a_power_loss_is_not_a_violation() {
    const KEY: PartitionKey = PartitionKey { topic: OFFSETS_ID, partition: 0 };
    run_scenario(&Options { groups: true, small_log_size: 200, ..Options::calm(3, 3) }, |world| {
        world.reach("the group log has records", |it| it.invariants.decided.end(KEY) >= 5);
        let old = world.leader(KEY).unwrap();
        world.end(old, false, None);
        world.reach("the coordinator has moved", |it| it.leader(KEY) != Some(old));
        let broker = world.leader(KEY).unwrap();
        let replay = |world: &World| world.machines[broker].process.as_ref()?.replay_job();
        world.reach("the replay is pending", |it| replay(it).is_some());
        world.strike(Fault::PowerOff { broker, operations: 0, down: SECOND });
        world.turn(broker, vec![Input::Job(replay(world).unwrap())]).unwrap();
        let machine = &world.machines[broker];
        assert!(!machine.is_up() || !machine.storage.is_powered(), "the replay lost power");
    });
}

/// Assigns all six partitions of the first topic to the same brokers, which is far from balanced.
fn assign_all(replicas: &[i32]) -> Ask {
    let partitions = (0..6).map(|partition| NewReplicas {
        topic: "lasting".into(),
        partition,
        replicas: Some(replicas.to_vec()),
    });
    Ask::ChangeReplicas(ChangeReplicas { partitions: partitions.collect(), may_change_count: true })
}

#[test]
#[ignore = "slow: only computes"]
fn reassignment_at_any_stage_of_a_rebalance_is_not_undone() {
    let is_at_rest = |world: &World| {
        let is_rebalancing =
            world.controller.image().has_flag(ConfigScope::AllBrokers, REBALANCING);
        !is_rebalancing && !world.controller.is_moving()
    };
    run_scenario(&Options::calm(3, 1), |world| {
        world.settle();
        for delay_ms in [0, 5, 25, 50, 75, 100, 200, 400] {
            world.ask_controller([assign_all(&[1])]);
            world.settle();
            world.ask_controller([Ask::Operate(Operate::new(ClusterOperation::Rebalance, false))]);
            world.run_until(world.now + delay_ms * MS).unwrap();
            world.ask_controller([assign_all(&[1, 2])]);
            world.settle();
            world.reach("the rebalance has ended", is_at_rest);
            for (key, known) in world.controller.image().partitions() {
                let numbers: Vec<_> = known.replicas.iter().map(|id| id.number()).collect();
                assert_eq!(numbers, [1, 2], "{key}, after {delay_ms} ms");
            }
        }
    });
}

/// `Prepare`, `Promise` and `Adopt` take 300 ms. Asking for the membership would add 200 ms.
#[test]
fn far_broker_adopts_the_round_of_a_new_membership_without_asking_for_it() {
    const NEAR: Range<usize> = 0..4;
    const FAR: usize = 4;
    let round = |world: &World, broker| {
        world.replica(broker, METADATA_KEY).unwrap().replica().accepted_ballot().round
    };
    run_scenario(&Options { partition_count: 1, ..Options::calm(5, 3) }, |world| {
        world.settle();
        world.ask_controller(set_votes(FAR..FAR + 1, false));
        for round_trip in [70, 140, 200] {
            NEAR.for_each(|near| world.network.separate(near, FAR, round_trip * MS, 0));
            world.settle();
        }
        let controller = world.settle();
        let old_round = round(world, controller);
        // The voters stay, so only one round follows.
        let voters = world.controller.image().voters();
        let observer = NEAR.into_iter().find(|it| voters.iter().all(|id| machine_of(id.0) != *it));
        world.ask_controller(observer.into_iter().flat_map(|it| set_votes(it..it + 1, false)));
        world.reach("the next round is adopted", |it| round(it, controller) > old_round);
        world.run_until(world.now + 350 * MS).unwrap();
        assert_eq!(round(world, FAR), round(world, controller));
    });
}
