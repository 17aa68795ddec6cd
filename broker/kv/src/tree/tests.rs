use std::collections::BTreeMap;
use std::path::Path;

use synod_cluster::state_log::set_small_log_size;
use synod_log::random::Random;
use synod_log::{MemoryStorage, Storage};
use synod_replica::testing::each_seed;

use super::*;

type Model = BTreeMap<Key, Bytes>;

fn disk(seed: u64) -> (MemoryStorage, CheckpointDir) {
    let storage = MemoryStorage::new(seed);
    storage.create_dir(Path::new("/tables")).unwrap();
    storage.sync_dir(Path::new("/")).unwrap();
    (storage.clone(), CheckpointDir { storage: Arc::new(storage), path: "/tables".into() })
}

fn key(random: &mut Random) -> Key {
    (0..=random.index(4)).map(|_| [0, b'a', b'b', 0xfe][random.index(4)]).collect()
}

fn live(tree: &Tree, from: Key) -> Model {
    let entries = tree.scan(from..Key::from(b"\xff"));
    entries.filter_map(|(key, value)| Some((key, value?))).collect()
}

fn save(tree: &mut Tree, dir: &CheckpointDir, number: u64) {
    tree.freeze(number, Bytes::new());
    let flushed = tree.flush(dir, |_, value| value).unwrap();
    tree.handle_flushed(flushed);
}

#[test]
fn tree_behaves_like_a_map_and_reopens_with_its_last_flush() {
    each_seed(30, |seed| {
        set_small_log_size(800);
        let ((storage, mut dir), mut random) = (disk(seed), Random::new(seed));
        let (mut tree, mut model) = (Tree::default(), Model::new());
        let (mut frozen, mut saved) = (None, Model::new());
        for number in 0..1000 {
            let key = key(&mut random);
            match random.index(40) {
                0..18 => {
                    let value = Bytes::from(vec![number as u8; random.index(30)]);
                    tree.insert(key.clone(), value.clone());
                    model.insert(key, value);
                }
                18..30 => model.remove(&key).into_iter().for_each(|_| tree.remove(key.clone())),
                30..33 => assert_eq!(live(&tree, key.clone()), model.clone().split_off(&key)),
                33..36 => {
                    tree.freeze(number, Bytes::new());
                    frozen.get_or_insert_with(|| model.clone());
                }
                36..39 if frozen.is_some() => {
                    tree.handle_flushed(tree.flush(&dir, |_, value| value).unwrap());
                    saved = frozen.take().unwrap();
                    assert_eq!(storage.list(&dir.path).unwrap().len(), tree.tables.len());
                }
                39 if tree.saved_number().is_some() => {
                    storage.crash();
                    dir.storage = Arc::new(storage.clone());
                    (tree, model, frozen) = (Tree::open(&dir).unwrap().0, saved.clone(), None);
                }
                _ => {}
            }
            let key = self::key(&mut random);
            assert_eq!(tree.get(&key).as_ref(), model.get(&key));
        }
        assert!(!tree.is_corrupt() && (1..8).contains(&tree.tables.len()));
    });
}

#[test]
fn every_corrupt_byte_is_detected_and_not_merged_into_a_new_table() {
    set_small_log_size(400);
    let ((storage, dir), mut tree) = (disk(1), Tree::default());
    (b'a'..b'k').for_each(|key| tree.insert(vec![key].into(), "value".into()));
    save(&mut tree, &dir, 1);
    let path = dir.path.join(&tree.tables[0].name);
    for position in 0..storage.content(&path).unwrap().len() as u64 {
        storage.flip_bit(&path, position, 3).unwrap();
        if let Ok((mut tree, _)) = Tree::open(&dir) {
            (b'k'..b'z').for_each(|key| tree.insert(vec![key].into(), Bytes::new()));
            tree.freeze(2, Bytes::new());
            assert!(tree.flush(&dir, |_, value| value).is_err(), "byte {position}");
            assert!(tree.is_corrupt() && storage.list(&dir.path).unwrap().len() == 1);
        }
        storage.flip_bit(&path, position, 3).unwrap();
    }
}

#[test]
fn removed_entries_leave_the_files_and_most_absent_keys_need_no_read() {
    let ((storage, dir), mut tree) = (disk(1), Tree::default());
    let key = |number: u32| Key::from_vec(format!("key/{number}").into());
    (0..5000).for_each(|number| tree.insert(key(number), Bytes::new()));
    save(&mut tree, &dir, 1);
    let filter = &tree.tables[0].footer.filter;
    assert!((5000..10_000).filter(|it| Probe::of(&key(*it)).may_be_in(filter)).count() < 150);
    (0..5000).for_each(|number| tree.remove(key(number)));
    save(&mut tree, &dir, 2);
    assert_eq!(
        (storage.list(&dir.path).unwrap().len(), tree.tables[0].footer.blocks.len()),
        (1, 0)
    );
    assert!(live(&Tree::open(&dir).unwrap().0, Key::new()).is_empty());
}

#[test]
fn tables_are_not_merged_where_the_disk_has_little_space() {
    let ((storage, dir), mut tree) = (disk(1), Tree::default());
    let key = |number: u32| Key::from(&number.to_be_bytes());
    (0..1000).for_each(|number| tree.insert(key(number), vec![0; 1000].into()));
    save(&mut tree, &dir, 1);
    storage.set_capacity(Some(tree.tables[0].size() * 3 / 2));
    (1000..2000).for_each(|number| tree.insert(key(number), Bytes::new()));
    save(&mut tree, &dir, 2);
    assert_eq!((tree.tables.len(), live(&tree, Key::new()).len()), (2, 2000));
}
