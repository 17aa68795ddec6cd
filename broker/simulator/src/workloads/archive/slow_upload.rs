//! A scripted run in which each upload outlasts several passes of the cleanup. Random faults are
//! too short for that, and the cleanup deletes only what two passes have found unused.

use synod_cluster::metadata::TopicId;

use crate::agenda::{MS, SECOND};
use crate::bugs::bug::{Bug, Plant};
use crate::checks::violation::{Checked, demand};
use crate::options::Options;
use crate::workloads::clients::key_of;
use crate::workloads::flags::Workload;
use crate::world::{Event, World};

fn upload_count(world: &World) -> u64 {
    let partition = world.controller.image().partition(TopicId::of(key_of(0)), 0);
    partition.and_then(|found| found.archived.as_ref()).map_or(0, |archived| archived.version)
}

/// The store lists each uploaded object for seconds before it responds to the uploader.
pub(crate) fn clean_up_during_slow_uploads(bug: Option<Bug>) -> Checked {
    let _plant = Plant::new(bug);
    let workload = Workload { archives: true, ..Workload::GOVERNED };
    let mut options = Options { workload, partition_count: 1, ..Options::calm(1, 1) };
    options.load.producer_count = 1;
    options.load.pause = (100 * MS, 300 * MS);
    let mut world = World::of(1, options, Vec::new(), bug, false);
    world.archive.tiering = 0;
    world.archive.fault_percent = 0;
    world.archive.outage = 0..0;
    world.agenda.retain(|event| !matches!(event, Event::Heal));
    world.run_until(5 * SECOND)?;

    // A backup would pause the cleanup.
    world.agenda.retain(|event| !matches!(event, Event::Administer));
    world.run_until(6 * SECOND)?;
    world.archive.upload_response_delay = 2 * SECOND;
    let earlier_count = upload_count(&world);
    for second in 7..40 {
        world.run_until(second * SECOND)?;
        world.invariants.check_archive(world.controller.image())?;
    }
    let slow_count = upload_count(&world) - earlier_count;
    demand("simulator", slow_count >= 3, || format!("only {slow_count} slow uploads have ended"))
}

#[test]
fn cleanup_deletes_a_slow_upload_only_with_the_planted_bug() {
    assert_eq!(clean_up_during_slow_uploads(None), Ok(()));
    let result = clean_up_during_slow_uploads(Bug::by_name("pending-upload-deleted"));
    assert_eq!(result.map_err(|violation| violation.invariant), Err("S30 object store"));
}
