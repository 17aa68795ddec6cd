use std::collections::BTreeMap;

use synod_cluster::controller::request::ElectLeaders;
use synod_cluster::metadata::TopicId;
use synod_cluster::metadata::archive::Archived;

use super::*;
use crate::agenda::MS;
use crate::cluster::process::Input;
use crate::faults::plan::{Fault, around};
use crate::invariants::s30_archive::split;
use crate::options::Options;
use crate::scenarios::run_scenario;
use crate::workloads::clients::key_of;
use crate::workloads::flags::Workload;
use crate::world::Event;

const KEY: PartitionKey = key_of(0);

fn archived(world: &World) -> Archived {
    let partition = world.controller.image().partition(TopicId::of(KEY), KEY.partition);
    partition.and_then(|it| it.archived.as_deref()).cloned().unwrap_or_default()
}

/// Returns the end of the records that the backup has uploaded.
fn back_up(world: &mut World) -> u64 {
    world.reach("records are decided", |world| world.invariants.decided.end(KEY) > 10);
    world.invariants.archive.requested.insert("first".into(), BTreeMap::new());
    world.send_backup_command(BackupCommand::CreateBackup { name: "first".into(), full: false });
    world.reach("the backup is complete", |world| {
        !world.controller.image().catalog().backups.is_empty()
    });
    archived(world).end()
}

/// Cuts the leader off, and has it delete up to the middle of a batch after `after`. Returns that
/// batch's base offset.
fn delete_on_leader_alone(world: &mut World, leader: usize, after: u64) -> u64 {
    world.reach("more records are decided", |world| world.invariants.decided.end(KEY) > after + 40);
    let view = world.view(leader, KEY).unwrap();
    let bytes = world.bytes_of(leader, KEY, after, view.high_watermark()).unwrap();
    let batch = split(&bytes).skip(1).find(|it| it.header().offset_count() > 1).unwrap();
    let end = batch.base_offset() + 1;
    world.strike(Fault::Cut { links: around(world.machines.len(), leader), lasts: 60 * SECOND });
    world.invariants.deletion.allow(KEY, end);
    world.turn(leader, vec![Input::Delete(KEY, Some(end))]).unwrap();
    batch.base_offset()
}

/// Repeats a request until it has had its effect: it may go to a broker that is cut off.
fn request_until(world: &mut World, request: fn(&mut World), is_done: impl Fn(&World) -> bool) {
    for _ in 0..20 {
        request(world);
        world.run_until(world.now + SECOND).unwrap();
        if is_done(world) {
            return;
        }
    }
    panic!("the request had no effect\n{}", world.describe());
}

fn elect_preferred_leaders(world: &mut World) {
    let elect = ElectLeaders { preferred: true, partitions: None, in_sync: None };
    world.hand_in(ControllerRequest::new(Ask::ElectLeaders(elect)).0);
}

/// The next leader does not learn of the deletion, and tiers the log from its old start.
#[test]
fn deletion_by_a_minority_just_before_tiering_loses_only_the_requested_records() {
    let workload = Workload { archives: true, ..Workload::GOVERNED };
    let mut options = Options { workload, partition_count: 1, ..Options::calm(3, 3) };
    options.load.producer_count = 1;
    options.load.pause = (50 * MS, 100 * MS);
    run_scenario(&options, |world| {
        // Only this script uses the store, until its end.
        world.agenda.retain(|event| !matches!(event, Event::Administer));
        world.archive.fault_percent = 0;
        world.archive.outage = 0..0;
        let uploaded_end = back_up(world);
        world.archive.outage = 0..Micros::MAX;
        let old = world.leader(KEY).unwrap();
        let kept_start = delete_on_leader_alone(world, old, uploaded_end);
        world.reach("another broker leads", |world| world.leader(KEY).is_some_and(|it| it != old));
        let is_tiered = |world: &World| archived(world).is_tiered;
        request_until(world, |world| world.enable_tiering(&["lasting"]), is_tiered);
        world.network.heal(world.now);
        request_until(world, elect_preferred_leaders, |world| world.leader(KEY) == Some(old));
        world.archive.outage = 0..0;
        world.reach("uploads go on", |world| archived(world).tiered_end() > kept_start);

        let tiered = archived(world);
        assert_eq!(tiered.start, 0);
        let objects = &world.invariants.archive.objects;
        let bytes = objects.read(tiered.root.as_ref(), 0..tiered.tiered_end()).unwrap();
        let gaps = split(&bytes).filter(|it| it.header().is_gap());
        let gaps = Vec::from_iter(gaps.map(|it| (it.base_offset(), it.end_offset())));
        assert_eq!(gaps, [(uploaded_end, kept_start)]);
        world.agenda.add(world.now, Event::Administer);
    });
}
