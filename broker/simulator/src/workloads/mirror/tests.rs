use super::*;
use crate::cluster::process::machine_of;
use crate::faults::plan::Fault;
use crate::options::Options;
use crate::workloads::flags::Workload;

/// The progress of a promotion: the topic's state, and each partition's version and log end.
fn progress(world: &World) -> impl PartialEq + use<> {
    let topic = world.controller.image().topic(MIRROR_TOPIC);
    let version =
        |it: &synod_cluster::metadata::PartitionImage| it.mirror.as_ref().map(|it| it.version);
    let versions: Vec<_> = topic.iter().flat_map(|it| &it.partitions).map(version).collect();
    let ends = [0, 1].map(|it| world.invariants.decided.end(key_of(it)));
    (
        topic.map(|it| it.mirror_state()),
        versions,
        ends,
        world.invariants.mirrors[0].source_ends.len(),
    )
}

/// Kills a broker after so many steps of a promotion. Returns whether it had that many.
fn kill_after(step_count: usize, is_failover: bool, victim: fn(&World) -> Option<usize>) -> bool {
    const CUT_OVER: Micros = 2 * SECOND;
    let workload = Workload { mirrors: true, ..Workload::GOVERNED };
    let options = Options { workload, is_lean: true, ..Options::calm(3, 3) };
    let mut world = World::of(1, options, Vec::new(), None, false);
    (world.mirror.cut_over, world.mirror.is_unreliable) = ((CUT_OVER, is_failover), false);
    world.run_until(CUT_OVER).unwrap();
    for _ in 0..step_count {
        let before = progress(&world);
        while progress(&world) == before {
            if world.controller.image().topic(MIRROR_TOPIC).unwrap().mirror_state().is_none() {
                return false;
            }
            world.step().unwrap();
        }
    }
    let broker = victim(&world).expect("a broker leads");
    world.strike(Fault::Kill { broker, down: SECOND });
    world.agenda.add(world.now + SECOND, Event::Heal);
    while !world.is_over {
        let outcome = world.step();
        assert_eq!(outcome, Ok(()), "step {step_count}, failover: {is_failover}, broker {broker}");
    }
    true
}

#[test]
#[ignore = "slow: only computes"]
fn a_promotion_survives_the_death_of_a_leader_or_the_controller_at_every_step() {
    let victims: [fn(&World) -> Option<usize>; 3] = [
        |world| world.leader(key_of(0)),
        |world| world.leader(key_of(1)),
        |world| world.controller.image().controller_id().map(|it| machine_of(it.0)),
    ];
    for (is_failover, victim) in
        [false, true].into_iter().flat_map(|it| victims.map(|who| (it, who)))
    {
        let step_count = (0..).take_while(|it| kill_after(*it, is_failover, victim)).count();
        assert!(step_count > 3, "only {step_count} steps");
    }
}

/// A replica that is added later must see the transaction, or it would not abort it in a failover.
#[test]
fn open_transaction_is_kept_when_the_source_deletes_its_beginning() {
    let workload = Workload { mirrors: true, ..Workload::GOVERNED };
    let options = Options { workload, is_lean: true, ..Options::calm(3, 3) };
    let (mut world, key) = (World::of(1, options, Vec::new(), None, false), key_of(0));
    world.reach("the topic exists", |it| it.leader(key).is_some());
    // Only this script changes the source.
    world.agenda.retain(|event| !matches!(event, Event::Mirror));
    world.healed_at = Some(world.now);
    world.mirror.logs[0] = SourceLog::new(0);
    let copy_batch_of = |world: &mut World, producer| {
        world.mirror.logs[0].write(producer, &mut world.mirror.random);
        for _ in 0..5 * SECOND / STEP {
            world.serve_reads();
            world.run_until(world.now + STEP).unwrap();
        }
        assert_eq!(world.invariants.decided.end(key), world.mirror.logs[0].end());
        world.mirror.logs[0].end()
    };
    let (idempotent, transactional) = (0, 1);
    let transaction_start = copy_batch_of(&mut world, idempotent);
    let end = copy_batch_of(&mut world, transactional);
    world.mirror.logs[0].delete_before(end);
    world.invariants.deletion.allow(key, end);
    copy_batch_of(&mut world, idempotent);
    let view = world.view(world.leader(key).unwrap(), key).unwrap();
    assert_eq!(view.log().start(), transaction_start);
}
