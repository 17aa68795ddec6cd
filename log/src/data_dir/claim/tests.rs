//! Tests of directory ids, incarnations and memberships across crashes and format upgrades.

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

/// Simulates a startup: claims the directory, joins the cluster if necessary, and opens it.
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

/// The cluster rejects an incarnation that reuses the number of another one.
#[test]
fn incarnations_are_counted_on_a_full_disk() {
    let disk = MemoryStorage::new(0);
    drop(start(&disk).expect("healthy"));
    disk.set_capacity(Some(0));
    for expected in 2..5 {
        assert_eq!(claim(&disk).expect("a full disk does not prevent a claim").start(), expected);
        disk.crash();
    }
    disk.set_capacity(None);
    let (_, number, dir) = start(&disk).expect("healthy");
    assert_eq!(number, 5);
    drop(dir);
    disk.crash();
    assert_eq!(claim(&disk).expect("healthy").start(), 6);
}

/// The directory id is durable once `claim` returns, and the membership once `join` returns. No
/// incarnation number is reused.
#[test]
fn identity_survives_a_power_loss_at_any_point_of_the_first_startup() {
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
fn format_1_directory_gets_a_directory_id() {
    let disk = MemoryStorage::new(0);
    let dir = DataDir::open(Arc::new(disk.clone()), root(), ALONE, 2).expect("healthy");
    let identity = dir.identity();
    drop(dir);
    let meta = String::from_utf8(disk.content(&root().join(META)).expect("exists")).expect("text");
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
    assert_eq!(disk.content(&root().join(META)).expect("exists"), old.as_bytes());
}

/// Converts the text of a `meta` file to format 1.
fn old_meta(meta: &str) -> String {
    let text = meta.replace("format 2", "format 1");
    let (text, _) = text.split_once("crc32").expect("a checksum");
    format!("{text}crc32 {:08x}\n", crc32fast::hash(text.as_bytes()))
}

fn drawn(claimed: &ClaimedDir, random: u8) -> Start {
    Start { number: claimed.start(), random: [random; 16] }
}

/// Runs an incarnation that requests registration, and receives the confirmation if `hears`.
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
fn history_has_every_possibly_registered_incarnation_and_an_older_copy_does_not() {
    let disk = MemoryStorage::new(0);
    let (first, _) = ask(&disk, 1, true);
    let copy = disk.fork(1);
    let (second, incarnation_history) = ask(&disk, 2, false);
    assert_eq!(incarnation_history, IncarnationHistory { since: 1, starts: vec![first] });
    // An incarnation that does not request registration is not added to the history.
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

/// The last confirmed incarnation is kept, however many unconfirmed ones follow.
#[test]
fn incarnation_history_is_bounded() {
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
    // Confirming an incarnation of another copy changes nothing.
    claimed.starts().confirm(Start { random: [0; 16], ..last }).expect("healthy");
    assert!(claimed.starts().incarnation_history().has(known));
    claimed.starts().confirm(last).expect("healthy");
    assert_eq!(claimed.starts().incarnation_history().starts, [last]);
}

#[test]
fn rejection_of_an_older_copy_is_persistent() {
    let disk = MemoryStorage::new(0);
    drop(start(&disk).expect("healthy"));
    disk.set_capacity(Some(0));
    claim(&disk).expect("healthy").starts().refuse(7).expect("needs no disk space");
    disk.crash();
    for _ in 0..3 {
        let refused = claim(&disk).expect_err("an older copy").to_string();
        assert!(refused.starts_with("/var/data is an older copy: incarnation 7 of"), "{refused}");
    }
}

/// The fixtures were written by two startups of node 1 with a build without incarnation histories.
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
        // Any incarnation before the upgrade is accepted as this directory's, and no later one.
        assert_eq!(
            claimed.starts().incarnation_history(),
            IncarnationHistory { since: 3, starts: Vec::new() }
        );
    }
    // The old build runs again. It updates only the count: in the node identity file, or on a full
    // disk in `starts`.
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
fn lost_and_corrupt_node_identities_are_rejected() {
    let broken = |break_it: &dyn Fn(&MemoryStorage)| {
        let disk = MemoryStorage::new(0);
        drop(start(&disk).expect("healthy"));
        break_it(&disk);
        claim(&disk).expect_err("refused").to_string()
    };
    let lost = broken(&|disk| disk.remove_file(&root().join(NODE_IDENTITY)).expect("healthy"));
    assert!(lost.starts_with("/var/data has lost its enrolment; restore it"), "{lost}");
    // A formatted directory without `meta` must not count as empty: its promises may be lost.
    let lost = broken(&|disk| disk.remove_file(&root().join(META)).expect("healthy"));
    assert!(lost.starts_with("/var/data has lost its meta; restore it"), "{lost}");
    let corrupted = broken(&|disk| {
        let path = root().join(NODE_IDENTITY);
        let mut content = disk.content(&path).expect("exists");
        content[60] ^= 1;
        disk.install(&path, &content).expect("healthy");
    });
    assert!(corrupted.starts_with("/var/data/enrolment: "), "{corrupted}");
    assert!(corrupted.ends_with("restore the file"), "{corrupted}");
}

#[test]
fn another_nodes_directory_is_rejected_even_before_it_has_data() {
    let disk = MemoryStorage::new(0);
    drop(claim(&disk).expect("healthy"));
    let error = DataDir::claim(Arc::new(disk.clone()), root(), 3, NEW).expect_err("node 2's");
    assert!(matches!(error, DataDirError::WrongNode { found: 2, expected: 3, .. }), "{error}");
}
