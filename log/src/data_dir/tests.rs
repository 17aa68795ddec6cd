//! Tests of interrupted first startups, wrong owners, missing files and partition deletion.

use super::*;
use crate::journal::JournalRecord;
use crate::memory::{Fault, MemoryStorage};

const CLUSTER: ClusterId = ClusterId([1; 16]);
const OTHER: ClusterId = ClusterId([2; 16]);

fn root() -> &'static Path {
    Path::new("/var/data")
}

fn open(disk: &MemoryStorage) -> Result<DataDir, DataDirError> {
    DataDir::open(Arc::new(disk.clone()), root(), ClusterClaim::AnyOrNew(CLUSTER), 1)
}

fn key(partition: u32) -> PartitionKey {
    PartitionKey { topic: [0xab; 16], partition }
}

fn message(disk: &MemoryStorage) -> String {
    match open(disk) {
        Ok(_) => panic!("opening should have failed"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn first_startup_recovers_from_a_power_loss_at_any_point() {
    let disk = MemoryStorage::new(0);
    open(&disk).expect("healthy");
    let operations = disk.operation_count();
    for operation in 0..operations {
        for (seed, claim) in (0..8).map(|seed| (seed, ClusterClaim::AnyOrNew(CLUSTER))) {
            let disk = MemoryStorage::new(seed);
            disk.schedule(operation, Fault::PowerOff);
            assert!(open(&disk).is_err(), "operation {operation}");
            if seed % 4 == 0 {
                disk.kill()
            } else {
                disk.crash()
            }
            let open = || DataDir::open(Arc::new(disk.clone()), root(), claim, 1);
            let dir = open().unwrap_or_else(|error| panic!("operation {operation}: {error}"));
            dir.open_journal(JournalConfig::default()).expect("a whole journal");
            drop(dir);
            disk.crash();
            let dir = open().expect("the formatted directory survives a crash");
            assert!(!dir.is_new(), "operation {operation}");
        }
    }
}

#[test]
fn directory_rejects_another_process_cluster_or_node() {
    let disk = MemoryStorage::new(0);
    let dir = open(&disk).expect("healthy");
    assert!(dir.is_new());
    assert_eq!(dir.identity(), Identity { cluster_id: CLUSTER, node_id: 1 });
    assert_eq!(
        message(&disk),
        "/var/data is in use by another process; each broker needs its own data directory"
    );
    drop(dir);
    let storage: Arc<dyn Storage> = Arc::new(disk.clone());
    let again = |claim, node| DataDir::open(Arc::clone(&storage), root(), claim, node);
    let dir = again(ClusterClaim::AnyOrNew(OTHER), 1).expect("any cluster will do");
    assert_eq!(dir.identity().cluster_id, CLUSTER);
    assert!(!dir.is_new());
    drop(dir);
    let error = again(ClusterClaim::Expect(OTHER), 1).expect_err("another cluster");
    assert!(matches!(error, DataDirError::WrongCluster { found: CLUSTER, expected: OTHER, .. }));
    let error = again(ClusterClaim::AnyOrNew(CLUSTER), 2).expect_err("another node");
    assert!(matches!(error, DataDirError::WrongNode { found: 1, expected: 2, .. }));
    // And a journal copied from elsewhere is noticed even with the right meta file.
    let foreign = Identity { cluster_id: OTHER, node_id: 1 };
    JournalStore::create(&disk, &root().join(JOURNAL), foreign).expect("healthy");
    let dir = again(ClusterClaim::Expect(CLUSTER), 1).expect("meta is right");
    let error = dir.open_journal(JournalConfig::default()).expect_err("a foreign journal");
    assert!(matches!(error, JournalOpenError::Foreign { .. }));
}

#[test]
fn missing_files_are_an_error_and_not_treated_as_empty() {
    let broken = |break_it: &dyn Fn(&MemoryStorage)| {
        let disk = MemoryStorage::new(0);
        let dir = open(&disk).expect("healthy");
        let opened = dir.open_journal(JournalConfig::default()).expect("healthy");
        let mark = JournalRecord::Mark { key: key(0), durable_end: 9 };
        opened.journal.submit_and_wait(vec![mark]).expect("healthy");
        dir.create_partition(key(0)).expect("healthy");
        drop((dir, opened));
        break_it(&disk);
        message(&disk)
    };
    let lost = |missing: &str| {
        format!(
            "/var/data has lost its {missing}; restore it, or move the directory away and start \
             with an empty one"
        )
    };
    let remove = |name: &'static str| {
        move |disk: &MemoryStorage| disk.remove_file(&root().join(name)).expect("healthy")
    };
    assert_eq!(broken(&remove(JOURNAL)), lost("journal"));
    assert_eq!(broken(&remove(META)), lost("meta"));
    assert_eq!(
        broken(&|disk| remove_tree(disk, &root().join(PARTITIONS)).expect("healthy")),
        lost("partitions")
    );
    // Even without partition directories, a used journal shows that `meta` once existed.
    assert_eq!(
        broken(&|disk| {
            remove(META)(disk);
            remove_tree(disk, &root().join(PARTITIONS)).expect("healthy");
        }),
        lost("meta")
    );
}

#[test]
fn foreign_newer_corrupt_and_read_only_directories_get_clear_errors() {
    let disk = MemoryStorage::new(0);
    create_dirs(&disk, root()).expect("healthy");
    disk.install(&root().join("thesis.odt"), b"years of work").expect("healthy");
    assert!(message(&disk).contains("it contains \"thesis.odt\""));
    assert!(!disk.exists(&root().join(META)).expect("healthy"), "the directory was not formatted");

    let disk = MemoryStorage::new(0);
    drop(open(&disk).expect("healthy"));
    let meta = String::from_utf8(disk.content(&root().join(META)).expect("exists")).expect("text");
    disk.install(&root().join(META), meta.replace("format 2", "format 4").as_bytes()).expect("ok");
    assert_eq!(
        message(&disk),
        "/var/data has format 4, but this release reads only up to 3; use a newer release"
    );
    disk.install(&root().join(META), meta.replace("node 1", "node 2").as_bytes()).expect("ok");
    assert_eq!(message(&disk), "/var/data/meta: the checksum does not match; restore the file");
    disk.install(&root().join(META), meta.as_bytes()).expect("ok");
    disk.set_read_only(true);
    assert!(message(&disk).starts_with("/var/data is not writable: "));
    disk.set_read_only(false);
    open(&disk).expect("the restored directory opens");
}

#[test]
fn partition_creation_and_deletion_are_atomic_across_crashes() {
    for seed in 0..40 {
        let disk = MemoryStorage::new(seed);
        let dir = open(&disk).expect("healthy");
        for partition in [2, 0, 1] {
            let path = dir.create_partition(key(partition)).expect("healthy");
            replace_file(&disk, &path.join("segment"), b"records").expect("healthy");
        }
        dir.create_partition(key(1)).expect("creating it again changes nothing");
        drop(dir);
        disk.crash();
        let dir = open(&disk).expect("healthy");
        assert_eq!(dir.partitions().expect("healthy"), [key(0), key(1), key(2)]);
        dir.delete_partition(key(1)).expect("healthy");
        dir.delete_partition(key(1)).expect("deleting it again changes nothing");
        let unknown = root().join(PARTITIONS).join("lost-and-found");
        disk.create_dir(&unknown).expect("healthy");
        disk.sync_dir(&root().join(PARTITIONS)).expect("healthy");
        if seed % 2 == 0 {
            // Lose power at some point of the purge.
            disk.schedule(disk.operation_count() + seed % 9, Fault::PowerOff);
        }
        let purged = dir.purge_deleted();
        assert!(seed % 2 == 0 || matches!(purged, Ok(1)));
        drop(dir);
        disk.crash();
        let disk = disk.fork(seed);
        let dir = open(&disk).expect("healthy");
        assert_eq!(dir.partitions().expect("healthy"), [key(0), key(2)]);
        dir.purge_deleted().expect("healthy");
        assert_eq!(disk.list(&root().join(PARTITIONS)).expect("healthy").len(), 3);
        assert!(disk.exists(&unknown).expect("healthy"), "unrecognized entries are kept");
        for partition in [0, 2] {
            let segment = dir.partition_path(key(partition)).join("segment");
            assert_eq!(disk.content(&segment).expect("exists"), b"records");
        }
    }
}

#[test]
fn suspect_marker_persists_until_it_is_cleared() {
    let disk = MemoryStorage::new(0);
    let dir = open(&disk).expect("healthy");
    assert_eq!(dir.suspect(), None);
    dir.mark_suspect(&"sync failed ".repeat(1000)).expect("healthy");
    drop(dir);
    disk.crash();
    let mut dir = open(&disk).expect("healthy");
    assert!(dir.suspect().expect("noted").starts_with("sync failed sync failed"));
    dir.clear_suspect().expect("healthy");
    assert_eq!(dir.suspect(), None);
    drop(dir);
    disk.crash();
    assert_eq!(open(&disk).expect("healthy").suspect(), None);
}

#[test]
fn wal_flag_changes_atomically_across_a_power_loss() {
    let format = |disk: &MemoryStorage| {
        let meta = disk.content(&root().join(META)).expect("exists");
        let text = String::from_utf8(meta).expect("text");
        text.lines().nth(1).expect("a format").to_owned()
    };
    let disk = MemoryStorage::new(0);
    drop(open(&disk).expect("healthy"));
    for uses_wal in [true, true, false, false] {
        open(&disk).expect("healthy").set_uses_wal(uses_wal).expect("healthy");
        disk.crash();
        assert_eq!(format(&disk), if uses_wal { "format 3" } else { "format 2" });
    }
    let begin = disk.operation_count();
    open(&disk).expect("healthy").set_uses_wal(true).expect("healthy");
    for operation in 0..disk.operation_count() - begin {
        let disk = MemoryStorage::new(operation);
        drop(open(&disk).expect("healthy"));
        let dir = open(&disk).expect("healthy");
        disk.schedule(disk.operation_count() + operation, Fault::PowerOff);
        let noted = dir.set_uses_wal(true).is_ok();
        drop(dir);
        disk.crash();
        // Forking discards the scheduled fault if it has not fired.
        let disk = disk.fork(operation);
        let found = format(&disk);
        assert!(found == "format 3" || !noted && found == "format 2", "{operation}: {found}");
        drop(open(&disk).expect("one format or the other"));
    }
}
