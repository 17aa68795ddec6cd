//! Ids, starts and memberships over crashes, and directories from before there were any.

use super::*;
use crate::identity::{IncarnationHistory, Member, Start};
use crate::memory::{Fault, MemoryStorage};

const NEW: DirectoryId = DirectoryId([7; 16]);
const CLUSTER: ClusterId = ClusterId([9; 16]);
const ALONE: ClusterClaim = ClusterClaim::AnyOrNew(ClusterId([1; 16]));

fn root() -> &'static Path {
    Path::new("/var/data")
}

fn claim(disk: &MemoryStorage) -> Result<ClaimedDir, DataDirError> {
    DataDir::claim(Arc::new(disk.clone()), root(), 2, NEW)
}

fn initial_membership(own: DirectoryId) -> InitialMembership {
    let member = |node_id, directory| Member { node_id, directory };
    let members = vec![member(1, DirectoryId([1; 16])), member(2, own)];
    InitialMembership { cluster_id: CLUSTER, members }
}

/// One start of a broker: claims, joins its cluster if it has none, opens.
fn start(disk: &MemoryStorage) -> Result<(DirectoryId, u64, DataDir), DataDirError> {
    let mut claimed = claim(disk)?;
    if claimed.initial_membership().is_none() {
        claimed.join(initial_membership(claimed.directory()))?;
    }
    let (directory, number) = (claimed.directory(), claimed.start());
    assert_eq!(claimed.initial_membership(), Some(&initial_membership(directory)));
    Ok((directory, number, claimed.open(ALONE)?))
}

#[test]
fn each_start_is_counted_and_the_id_stays() {
    let disk = MemoryStorage::new(0);
    for expected in 1..=4 {
        let claimed = claim(&disk).expect("healthy");
        assert_eq!((claimed.directory(), claimed.start()), (NEW, expected));
        assert_eq!(claimed.initial_membership(), None);
        assert!(matches!(claim(&disk), Err(DataDirError::InUse { .. })));
        drop(claimed);
        disk.crash();
    }
    let (directory, number, dir) = start(&disk).expect("healthy");
    assert_eq!((directory, number), (NEW, 5));
    assert_eq!(dir.identity(), Identity { cluster_id: CLUSTER, node_id: 2 });
    assert!(dir.is_new());
    drop(dir);
    disk.crash();
    let (directory, number, dir) = start(&disk).expect("healthy");
    assert_eq!((directory, number), (NEW, 6));
    assert!(!dir.is_new());
}

/// The cluster refuses a start whose number it knows of another one.
#[test]
fn a_full_disk_counts_starts_as_well() {
    let disk = MemoryStorage::new(0);
    drop(start(&disk).expect("healthy"));
    disk.set_capacity(Some(0));
    for expected in 2..5 {
        assert_eq!(claim(&disk).expect("a full disk is an ordinary one").start(), expected);
        disk.crash();
    }
    disk.set_capacity(None);
    let (_, number, dir) = start(&disk).expect("healthy");
    assert_eq!(number, 5);
    drop(dir);
    disk.crash();
    assert_eq!(claim(&disk).expect("healthy").start(), 6);
}

/// Whatever was told to others before the power went holds after it: the id once a claim returned,
/// the membership once joining returned; and no start has the number of an earlier one.
#[test]
fn the_power_may_go_anywhere() {
    let disk = MemoryStorage::new(0);
    drop(start(&disk).expect("healthy"));
    let operations = disk.operation_count();
    for (operation, seed) in (0..operations).flat_map(|o| (0..6).map(move |seed| (o, seed))) {
        let disk = MemoryStorage::new(seed);
        disk.schedule(operation, Fault::PowerOff);
        let mut told = None;
        let mut joined = false;
        if let Ok(mut claimed) = claim(&disk) {
            told = Some(claimed.start());
            if claimed.join(initial_membership(NEW)).is_ok() {
                joined = true;
                assert!(claimed.open(ALONE).is_err(), "operation {operation}");
            }
        }
        disk.crash();
        let other = DirectoryId([8; 16]);
        let claimed = DataDir::claim(Arc::new(disk.clone()), root(), 2, other);
        let claimed = claimed.unwrap_or_else(|error| panic!("operation {operation}: {error}"));
        if let Some(number) = told {
            assert_eq!(claimed.directory(), NEW, "operation {operation}");
            assert!(claimed.start() > number, "operation {operation}");
        }
        assert!(
            !joined || claimed.initial_membership() == Some(&initial_membership(NEW)),
            "{operation}"
        );
        drop(claimed);
        let (_, _, dir) = start(&disk).expect("a whole directory");
        assert_eq!(dir.identity().cluster_id, CLUSTER);
        dir.open_journal(crate::journal::JournalConfig::default()).expect("a whole journal");
    }
}

#[test]
fn a_directory_from_before_there_were_ids_gets_one() {
    let disk = MemoryStorage::new(0);
    let dir = DataDir::open(Arc::new(disk.clone()), root(), ALONE, 2).expect("healthy");
    let identity = dir.identity();
    drop(dir);
    let meta = String::from_utf8(disk.content(&root().join(META)).expect("there")).expect("text");
    let old = old_meta(&meta);
    disk.install(&root().join(META), old.as_bytes()).expect("healthy");
    for newer in [NODE_IDENTITY, STARTS] {
        disk.remove_file(&root().join(newer)).expect("healthy");
    }
    let claimed = claim(&disk).expect("old but intact");
    assert!(claimed.is_alone());
    assert_eq!((claimed.directory(), claimed.start()), (NEW, 1));
    let dir = claimed.open(ALONE).expect("old but intact");
    assert_eq!(dir.identity(), identity);
    drop(dir);
    disk.crash();
    assert_eq!(claim(&disk).expect("valid").directory(), NEW, "the id stays");
    assert_eq!(disk.content(&root().join(META)).expect("there"), old.as_bytes());
}

/// What format 1 wrote.
fn old_meta(meta: &str) -> String {
    let text = meta.replace("format 2", "format 1");
    let (text, _) = text.split_once("crc32").expect("a checksum");
    format!("{text}crc32 {:08x}\n", crc32fast::hash(text.as_bytes()))
}

fn drawn(claimed: &ClaimedDir, random: u8) -> Start {
    Start { number: claimed.start(), random: [random; 16] }
}

/// A start that asks to be registered under a random number; `hears` of its registration or not.
fn ask(disk: &MemoryStorage, random: u8, hears: bool) -> (Start, IncarnationHistory) {
    let claimed = claim(disk).expect("healthy");
    let (start, incarnation_history) =
        (drawn(&claimed, random), claimed.starts().incarnation_history());
    claimed.starts().add(start).expect("healthy");
    if hears {
        claimed.starts().confirm(start).expect("healthy");
    }
    drop(claimed);
    disk.crash();
    (start, incarnation_history)
}

#[test]
fn a_directory_goes_back_to_every_start_that_others_may_know_and_a_copy_does_not() {
    let disk = MemoryStorage::new(0);
    let (first, _) = ask(&disk, 1, true);
    let copy = disk.fork(1);
    let (second, incarnation_history) = ask(&disk, 2, false);
    assert_eq!(incarnation_history, IncarnationHistory { since: 1, starts: vec![first] });
    // One that asks nobody leaves no trace.
    drop(claim(&disk).expect("healthy"));
    disk.set_capacity(Some(0));
    let (fourth, incarnation_history) = ask(&disk, 4, true);
    assert_eq!(incarnation_history, IncarnationHistory { since: 1, starts: vec![first, second] });
    let incarnation_history = claim(&disk).expect("healthy").starts().incarnation_history();
    assert_eq!(incarnation_history, IncarnationHistory { since: 4, starts: vec![fourth] });
    assert!(
        incarnation_history.has(first)
            && incarnation_history.has(second)
            && incarnation_history.has(fourth)
    );
    for random in 10..20 {
        let (_, incarnation_history) = ask(&copy, random, false);
        assert!(
            incarnation_history.has(first)
                && !incarnation_history.has(second)
                && !incarnation_history.has(fourth)
        );
    }
}

/// However many starts hear nothing, what the cluster knows is not forgotten.
#[test]
fn few_starts_are_remembered() {
    let disk = MemoryStorage::new(0);
    let (known, _) = ask(&disk, 1, true);
    let last = (2..100).map(|random| ask(&disk, random, false)).reduce(|_, latest| latest);
    let (last, incarnation_history) = last.expect("some");
    assert!(
        incarnation_history.has(known) && incarnation_history.starts.len() < 20,
        "{incarnation_history:?}"
    );
    let claimed = claim(&disk).expect("healthy");
    assert!(claimed.starts().incarnation_history().has(last));
    // A start of somebody else settles nothing.
    claimed.starts().confirm(Start { random: [0; 16], ..last }).expect("healthy");
    assert!(claimed.starts().incarnation_history().has(known));
    claimed.starts().confirm(last).expect("healthy");
    assert_eq!(claimed.starts().incarnation_history().starts, [last]);
}

#[test]
fn a_refused_copy_stays_refused() {
    let disk = MemoryStorage::new(0);
    drop(start(&disk).expect("healthy"));
    disk.set_capacity(Some(0));
    claim(&disk).expect("healthy").starts().refuse(7).expect("it takes no space");
    disk.crash();
    for _ in 0..3 {
        let refused = claim(&disk).expect_err("an older copy").to_string();
        assert!(refused.starts_with("/var/data is an older copy: incarnation 7 of"), "{refused}");
    }
}

/// The files are as builds without incarnation histories wrote them, at two starts of node 1.
#[test]
fn a_directory_from_before_incarnation_histories_gets_one_and_keeps_it() {
    let disk = MemoryStorage::new(0);
    create_dirs(&disk, root()).expect("healthy");
    disk.install(&root().join(META), include_bytes!("../../../tests/fixtures/data-dir/meta"))
        .expect("healthy");
    let node_identity = include_bytes!("../../../tests/fixtures/data-dir/enrolment");
    disk.install(&root().join(NODE_IDENTITY), node_identity).expect("healthy");
    let starts = include_bytes!("../../../tests/fixtures/data-dir/starts");
    disk.install(&root().join(STARTS), starts).expect("healthy");
    let claim = || DataDir::claim(Arc::new(disk.clone()), root(), 1, NEW).expect("valid");
    for number in 3..6 {
        let claimed = claim();
        assert_eq!(claimed.start(), number);
        // Whatever is known of the time before may be its own, and nothing later.
        assert_eq!(
            claimed.starts().incarnation_history(),
            IncarnationHistory { since: 3, starts: Vec::new() }
        );
    }
    // That build again, which counts in its own way: in the node identity file, or on a full disk
    // here.
    disk.install(&root().join(NODE_IDENTITY), node_identity).expect("healthy");
    let mut counted = 9_u64.to_le_bytes().to_vec();
    counted.extend(crc32fast::hash(&counted).to_le_bytes());
    disk.overwrite(&root().join(STARTS), 0, &counted).expect("healthy");
    assert_eq!(
        claim().starts().incarnation_history(),
        IncarnationHistory { since: 10, starts: Vec::new() }
    );
}

#[test]
fn lost_and_corrupt_node_identities_are_refused() {
    let broken = |break_it: &dyn Fn(&MemoryStorage)| {
        let disk = MemoryStorage::new(0);
        drop(start(&disk).expect("healthy"));
        break_it(&disk);
        claim(&disk).expect_err("refused").to_string()
    };
    let lost = broken(&|disk| disk.remove_file(&root().join(NODE_IDENTITY)).expect("healthy"));
    assert!(lost.starts_with("/var/data has lost its enrolment; restore it"), "{lost}");
    // A node identity file alone is no empty directory: what it promised is gone.
    let lost = broken(&|disk| disk.remove_file(&root().join(META)).expect("healthy"));
    assert!(lost.starts_with("/var/data has lost its meta; restore it"), "{lost}");
    let corrupted = broken(&|disk| {
        let path = root().join(NODE_IDENTITY);
        let mut content = disk.content(&path).expect("there");
        content[60] ^= 1;
        disk.install(&path, &content).expect("healthy");
    });
    assert!(corrupted.starts_with("/var/data/enrolment: "), "{corrupted}");
    assert!(corrupted.ends_with("restore the file"), "{corrupted}");
}

#[test]
fn another_nodes_directory_is_refused_even_before_it_has_data() {
    let disk = MemoryStorage::new(0);
    drop(claim(&disk).expect("healthy"));
    let error = DataDir::claim(Arc::new(disk.clone()), root(), 3, NEW).expect_err("node 2's");
    assert!(matches!(error, DataDirError::WrongNode { found: 2, expected: 3, .. }), "{error}");
}
