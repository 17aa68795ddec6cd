//! Several clusters share a store that fails requests and leaves entries out of its listings. They
//! back up, restore, trim, end, adopt and clean up at random. Everything that a running cluster or
//! a listed backup refers to must stay readable, and in the end all else must be deleted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_cluster::metadata::archive::Extent;
use synod_wire::backup::BackupInfo;

use super::*;
use crate::agenda::MS;
use crate::cluster::process::Input;
use crate::invariants::s30_archive::Objects;
use crate::options::Options;
use crate::workloads::clients::key_of;
use crate::workloads::flags::Workload;
use crate::world::Event;

const IDS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const GRACE_PERIOD: Duration = Duration::from_secs(4);

/// Each cluster in turn runs for this time.
const SLICE: Micros = 20 * MS;

struct Cluster {
    world: World,
    /// The backup from which it is restored.
    origin: Option<String>,
}

struct Shared {
    random: Random,
    objects: Objects,
    running: Vec<Cluster>,
    started_count: usize,
    name_count: usize,
}

fn full_name(info: &BackupInfo) -> String {
    format!("{}@{}", info.name, info.cluster_id)
}

impl Cluster {
    fn new(seed: u64, id: &'static str, origin: Option<String>) -> Cluster {
        let workload = Workload { archives: true, ..Workload::GOVERNED };
        let is_restored = origin.is_some();
        let mut options = Options {
            workload,
            partition_count: 2,
            is_restored,
            is_lean: is_restored,
            ..Options::calm(1, 1)
        };
        options.load.producer_count = usize::from(!is_restored);
        options.load.pause = (100 * MS, 300 * MS);
        let mut world = World::of(seed, options, Vec::new(), None, false);
        world.setting.cluster_id = id;
        Arc::make_mut(&mut world.setting.config).object_store.cleanup_grace_period = GRACE_PERIOD;
        world.archive.fault_percent = 15;
        if !is_restored {
            world.reach("the topic exists", |it| it.leader(key_of(0)).is_some());
            world.enable_tiering(&["lasting"]);
        }
        world.agenda.retain(|event| !matches!(event, Event::Administer | Event::Heal));
        Cluster { world, origin }
    }

    fn is_ready(&self) -> bool {
        self.world.controller.image().topic("lasting").is_some()
    }

    fn tiered_roots(&self) -> impl Iterator<Item = &Extent> {
        let partitions = self.world.controller.image().partitions();
        partitions
            .filter_map(|(_, it)| it.archived.as_ref().filter(|it| it.is_tiered)?.root.as_ref())
    }

    fn begin_restore(&self) {
        let archive = self.world.machines[0].process.as_ref().and_then(|it| it.archive.as_ref());
        if let Some((archive, origin)) = archive.zip(self.origin.clone()) {
            archive.hub.restore_cluster(origin, Reply::new(drop));
        }
    }

    /// Deletes this percentage of the records of each partition.
    fn trim(&mut self, percent: u64) {
        let world = &mut self.world;
        for key in Vec::from_iter(world.controller.image().partitions().map(|(key, _)| key)) {
            let Some(view) = world.view(0, key).filter(|it| !it.config().is_restoring) else {
                continue;
            };
            let end =
                view.start() + view.high_watermark().saturating_sub(view.start()) * percent / 100;
            world.invariants.deletion.allow(key, end);
            world.turn(0, vec![Input::Delete(key, Some(end))]).unwrap();
        }
    }
}

impl Shared {
    fn new(seed: u64) -> Shared {
        let first = Cluster::new(seed, IDS[0], None);
        let objects = first.world.invariants.archive.objects.clone();
        Shared {
            random: Random::of(seed, 78),
            objects,
            running: vec![first],
            started_count: 1,
            name_count: 0,
        }
    }

    fn run_for(&mut self, time: Micros) {
        for _ in 0..time / SLICE {
            for Cluster { world, .. } in &mut self.running {
                world.invariants.archive.objects = std::mem::take(&mut self.objects);
                world.run_until(world.now + SLICE).unwrap();
                self.objects = std::mem::take(&mut world.invariants.archive.objects);
            }
        }
        self.check();
    }

    fn check(&self) {
        let check = |user: &str, root: &Extent| {
            if let Err(violation) = self.objects.read(Some(root), root.start..root.end) {
                panic!("{user}: {violation}");
            }
        };
        for cluster in &self.running {
            cluster.tiered_roots().for_each(|it| check(cluster.world.setting.cluster_id, it));
        }
        for backup in self.objects.entries() {
            let contents = self.objects.contents(&backup).unwrap();
            let roots = contents.partitions().filter_map(|(.., saved)| saved.root.as_ref());
            roots.for_each(|it| check(&full_name(&backup.info), it));
        }
    }

    /// An operator does something to one of the clusters.
    fn operate(&mut self) {
        self.running.iter().for_each(Cluster::begin_restore);
        let random = &mut self.random;
        let index = random.index(self.running.len());
        let backups = Vec::from_iter(self.objects.entries().map(|it| full_name(&it.info)));
        let any_backup = backups.get(random.index(backups.len().max(1))).cloned();
        let has_other = self.running.iter().filter(|it| it.is_ready()).count() > 1;
        self.name_count += 1;
        let name = format!("n{}", self.name_count);
        let command = match (random.below(100), any_backup) {
            (0..4, _) if has_other => return drop(self.running.remove(index)),
            (4..10, origin @ Some(_)) if self.started_count < IDS.len() => {
                self.running.push(Cluster::new(random.next(), IDS[self.started_count], origin));
                self.started_count += 1;
                return;
            }
            _ if !self.running[index].is_ready() => return,
            (10..25, _) => return self.running[index].trim(random.below(60)),
            (25..28, _) => return self.running[index].world.end(0, true, Some(10 * MS)),
            (28..40, _) => BackupCommand::CreateBackup { name, full: random.chance(10) },
            // That cluster may well be running.
            (40..55, _) => {
                BackupCommand::AdoptCluster(random.pick(&IDS[..self.started_count]).into())
            }
            (55..90, Some(backup)) => BackupCommand::DeleteBackup { backup, force: true },
            (90..93, Some(backup)) if self.running[index].origin.is_some() => {
                BackupCommand::RestoreTopic {
                    backup,
                    topic: "lasting".into(),
                    name,
                    skip_corrupt: false,
                }
            }
            _ => return,
        };
        self.running[index].world.send_backup_command(command);
    }

    /// The newest cluster adopts all others, and deletes every backup and record.
    fn empty(&mut self) {
        self.running.retain(Cluster::is_ready);
        self.running.drain(..self.running.len() - 1);
        self.running[0].world.archive.fault_percent = 0;
        self.running[0].world.clients.quiet = true;
        let is_data = |name: &&String| name.contains("/topics/") || name.contains("/contents/");
        for _ in 0..30 {
            let last = &mut self.running[0];
            last.trim(100);
            for id in IDS {
                last.world.send_backup_command(BackupCommand::AdoptCluster(id.into()));
            }
            for backup in self.objects.entries().chain(
                last.world
                    .controller
                    .image()
                    .catalog()
                    .backups
                    .clone()
                    .iter()
                    .map(|it| (**it).clone()),
            ) {
                let backup = full_name(&backup.info);
                last.world
                    .send_backup_command(BackupCommand::DeleteBackup { backup, force: false });
            }
            self.run_for(SECOND);
            if !self.objects.all.keys().any(|it| is_data(&it)) {
                return;
            }
        }
        let remaining = Vec::from_iter(self.objects.all.keys().filter(is_data));
        panic!("{remaining:?} remain: {:?}", self.running[0].world.controller.image().catalog());
    }
}

fn run(seeds: impl IntoIterator<Item = u64>) {
    let mut seen = BTreeMap::from([("a restore of a restore", false), ("an adoption", false)]);
    let seeds = Vec::from_iter(seeds);
    // Any change of the broker changes what a seed does, so more follow until all cases are seen.
    for (count, seed) in seeds.iter().copied().chain(1_000..1_300).enumerate() {
        if count >= seeds.len() && seen.values().all(|it| *it) {
            break;
        }
        println!("seed {seed}");
        let mut shared = Shared::new(seed);
        for _ in 0..150 {
            shared.run_for(300 * MS);
            shared.operate();
        }
        for cluster in shared.running.iter().filter(|it| it.is_ready()) {
            if cluster.origin.as_ref().is_some_and(|it| !it.ends_with("@a")) {
                seen.insert("a restore of a restore", true);
            }
            if !cluster.world.controller.image().catalog().state.adopted.is_empty() {
                seen.insert("an adoption", true);
            }
        }
        shared.empty();
    }
    assert!(seen.values().all(|it| *it), "{seen:?}");
}

#[test]
fn clusters_in_one_faulty_store_lose_nothing_and_free_all_else() {
    // With seed 40, a cluster ends before it has published any claims.
    run([0, 1, 2, 40]);
}

#[test]
#[ignore = "long"]
fn clusters_in_one_faulty_store_lose_nothing_with_many_seeds() {
    run(3..300);
}
